apiVersion: forebay.io/v1alpha1
kind: WarmupPolicy
metadata: {name: nightly}
spec:
  datasetRef: {name: imagenet}
  include: ["train/**"]
  newerThan: 14d
  schedule: {cron: "0 3 * * *", timeZone: Europe/Berlin}
  placement: {everyNode: {}}
  pin: true
  limits: {bandwidth: 200Mi}
---
refusedEdit: "spec.datasetRef: cannot be changed: create another WarmupPolicy"
spec: {datasetRef: {name: other}}
---
accepted: everything but the Dataset has a default
spec: {include: null, newerThan: null, schedule: null, placement: null, pin: null, limits: null}
---
refused: "spec.include: patterns must not start with /: use train/** instead of /train/**"
spec: {include: [/train/**]}
---
refused: "spec.include: duplicate value"
spec: {include: ["*", "*"]}
---
refused: "spec.newerThan: must be a duration such as 500ms, 30s, 5m, 1h30m or 14d"
spec: {newerThan: 2 weeks}
---
refused: "spec.newerThan: must be a duration such as 500ms, 30s, 5m, 1h30m or 14d"
spec: {newerThan: 0d}
---
refused: 'spec.schedule: "cron" is a required property'
spec: {schedule: {cron: null}}
---
refused: 'spec.schedule.cron: must have five fields (minute, hour, day of the month, month, day of the week), such as "0 3 * * *"'
spec: {schedule: {cron: "@daily"}}
---
refused: 'spec.schedule.cron: must have five fields (minute, hour, day of the month, month, day of the week), such as "0 3 * * *"'
spec: {schedule: {cron: "0 24 * * *"}}
---
refused: 'spec.schedule.cron: must have five fields (minute, hour, day of the month, month, day of the week), such as "0 3 * * *"'
spec: {schedule: {cron: "0 0 3 * * *"}}
---
accepted: lists, ranges, steps and names
spec: {schedule: {cron: "*/15,59 0-6,22-23/2 1,15 JAN-MAR,12 MON-FRI", timeZone: America/Argentina/Buenos_Aires}}
---
refused: "spec.schedule.timeZone: must be the IANA name of a time zone, such as Europe/Berlin or UTC"
spec: {schedule: {timeZone: Local}}
---
refused: "spec.schedule.timeZone: must be the IANA name of a time zone, such as Europe/Berlin or UTC"
spec: {schedule: {timeZone: "+02:00"}}
---
accepted: copies instead of every node
spec: {placement: {everyNode: null, replicas: 2}}
---
refused: "spec.placement: requires exactly one of everyNode and replicas"
spec: {placement: {replicas: 2}}
---
refused: "spec.placement: requires exactly one of everyNode and replicas"
spec: {placement: {everyNode: null}}
---
refused: "spec.placement.replicas: 0 is less than the minimum of 1.0"
spec: {placement: {everyNode: null, replicas: 0}}
---
refused: "spec.limits.bandwidth: must be a size in bytes such as 512Mi, 10Gi or 1.5Ti, at least 1 and less than 8Ei"
spec: {limits: {bandwidth: 200MB/s}}
---
accepted: a time limit for gated pods
spec: {gateTimeout: 2h30m}
---
refused: "spec.gateTimeout: must be a duration such as 500ms, 30s, 5m, 1h30m or 14d"
spec: {gateTimeout: 0s}
---
accepted: a list names the files
spec: {fileList: lists/.hot.txt, follow: true}
---
refused: "spec.fileList: must be a path relative to the root of the Dataset, without . and .., such as lists/hot.txt"
spec: {fileList: ../other/hot.txt}
---
refused: "spec.waitFor: must be a path relative to the root of the Dataset, without . and .., such as day=31/_SUCCESS"
spec: {waitFor: /day=31/_SUCCESS}
