# Generated from the types in crds/src: make t CRATE=crds UPDATE_CRDS=1 writes it again.
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  annotations:
    argocd.argoproj.io/sync-options: Prune=false,Delete=false
    helm.sh/resource-policy: keep
    kustomize.toolkit.fluxcd.io/prune: disabled
  name: warmuppolicies.forebay.io
spec:
  group: forebay.io
  names:
    categories:
    - forebay
    kind: WarmupPolicy
    plural: warmuppolicies
    shortNames:
    - warmup
    singular: warmuppolicy
  scope: Namespaced
  versions:
  - additionalPrinterColumns:
    - description: Dataset whose files are loaded.
      jsonPath: .spec.datasetRef.name
      name: Dataset
      type: string
    - description: Whether the last run loaded all files.
      jsonPath: .status.conditions[?(@.type=="Complete")].status
      name: Complete
      type: string
    - description: Loaded share of the data.
      jsonPath: .status.summary.progress
      name: Progress
      type: string
    - description: Loaded files and all files of the run.
      jsonPath: .status.summary.files
      name: Files
      type: string
    - description: Number of files that could not be loaded.
      jsonPath: .status.run.files.failed
      name: Failed
      type: integer
    - description: Estimated remaining time of the run.
      jsonPath: .status.summary.eta
      name: ETA
      type: string
    - description: Time at which a run last completed with all files loaded.
      jsonPath: .status.lastSuccessTime
      name: Last success
      type: date
    - jsonPath: .metadata.creationTimestamp
      name: Age
      type: date
    - description: Reason of the condition Complete.
      jsonPath: .status.conditions[?(@.type=="Complete")].reason
      name: Reason
      priority: 1
      type: string
    name: v1alpha1
    schema:
      openAPIV3Schema:
        description: >-
          WarmupPolicy loads files of a Dataset into the cache before they are read, once
          or on a schedule.
        properties:
          spec:
            description: Files to load, and when and where to load them.
            properties:
              datasetRef:
                description: Dataset whose files are loaded. Cannot be changed.
                properties:
                  name:
                    description: Name of the Dataset.
                    maxLength: 63
                    minLength: 1
                    type: string
                required:
                - name
                type: object
                x-kubernetes-validations:
                - message: "cannot be changed: create another WarmupPolicy"
                  rule: self == oldSelf
              fileList:
                description: "Loads only the files that this text file in the Dataset names, such as `lists/hot.txt`: one on each line, relative to the root of the Dataset or as a URI of its store. With `follow`, each change of the list is loaded, and files that have left it are released. Defaults to all files."
                maxLength: 1024
                minLength: 1
                type: string
                x-kubernetes-validations:
                - message: >-
                    must be a path relative to the root of the Dataset, without . and .., such as
                    lists/hot.txt
                  rule: self.matches('^[^/]+(/[^/]+)*$') && !self.matches('(^|/)[.][.]?(/|$)')
              follow:
                description: "Whether to go on after a run: loads new files as the `sync` setting of their mount finds them, and every hour releases pinned files that have become older than `newerThan`. Defaults to false."
                type: boolean
              gateTimeout:
                description: >-
                  How long a pod with the scheduling gate `forebay.io/warmup` waits for this
                  policy at most, counted from its creation. Defaults to `1h`, and to no limit with
                  `waitFor`.
                maxLength: 40
                type: string
                x-kubernetes-validations:
                - message: must be a duration such as 500ms, 30s, 5m, 1h30m or 14d
                  rule: >-
                    self.matches('^([1-9][0-9]{0,10}(ms|s|m|h|d)|([0-9]{1,5}d)?([0-9]{1,5}h)?([0-9]{1,5}(m|min))?([0-9]{1,5}(s|sec))?([0-9]{1,5}ms)?)$') && self.matches('[1-9]')
              include:
                default:
                - "**"
                description: >-
                  Files to load, as glob patterns relative to the root of the Dataset, such as
                  `train/**` or `*.parquet`; `**` matches any number of directories. Defaults to all
                  files.
                items:
                  maxLength: 1024
                  minLength: 1
                  type: string
                maxItems: 64
                minItems: 1
                type: array
                x-kubernetes-list-type: set
                x-kubernetes-validations:
                - message: "patterns must not start with /: use train/** instead of /train/**"
                  rule: self.all(glob, !glob.startsWith('/'))
              limits:
                description: Limits on resources that a run uses. Defaults to none.
                properties:
                  bandwidth:
                    description: >-
                      Maximum bytes per second read from the under stores by all workers together,
                      such as `200Mi`. Defaults to no limit.
                    maxLength: 28
                    type: string
                    x-kubernetes-validations:
                    - message: >-
                        must be a size in bytes such as 512Mi, 10Gi or 1.5Ti, at least 1 and less than
                        8Ei
                      rule: >-
                        self.matches('^[1-9][0-9]*([.][0-9]{1,9})?(k|M|G|T|P|E|Ki|Mi|Gi|Ti|Pi|Ei)?$')
                        && quantity(self).compareTo(quantity('8Ei')) < 0
                type: object
              newerThan:
                description: >-
                  Loads only files that were modified within this time before the run, such as
                  `14d` or `12h`. Defaults to files of any age.
                maxLength: 40
                type: string
                x-kubernetes-validations:
                - message: must be a duration such as 500ms, 30s, 5m, 1h30m or 14d
                  rule: >-
                    self.matches('^([1-9][0-9]{0,10}(ms|s|m|h|d)|([0-9]{1,5}d)?([0-9]{1,5}h)?([0-9]{1,5}(m|min))?([0-9]{1,5}(s|sec))?([0-9]{1,5}ms)?)$') && self.matches('[1-9]')
              pin:
                default: false
                description: >-
                  Whether to protect the files from eviction until the policy is changed or
                  deleted. With `newerThan`, each run releases the files that have become too old.
                  Defaults to false.
                type: boolean
              placement:
                description: "Nodes on which to cache the files: `{everyNode: {}}` or `{replicas: 2}`. Defaults to one copy in the cluster."
                properties:
                  everyNode:
                    description: "`{}` caches a copy on every node that has a worker, including nodes that are added later."
                    type: object
                  replicas:
                    description: Number of copies on different nodes, 1 to 64.
                    maximum: 64.0
                    minimum: 1.0
                    type: integer
                type: object
                x-kubernetes-validations:
                - message: requires exactly one of everyNode and replicas
                  rule: has(self.everyNode) != has(self.replicas)
              schedule:
                description: >-
                  When to run. Defaults to one run when the policy is created, and another after
                  each change of its spec.
                properties:
                  cron:
                    description: "Schedule in cron format: `0 3 * * *` runs daily at 3:00, `*/30 8-18 * * MON-FRI` every 30 minutes during working hours. The fields are minute, hour, day of the month, month and day of the week."
                    maxLength: 100
                    type: string
                    x-kubernetes-validations:
                    - message: >-
                        must have five fields (minute, hour, day of the month, month, day of the week),
                        such as "0 3 * * *"
                      rule: >-
                        self.matches('^([*]|([0-5]?[0-9])(-([0-5]?[0-9]))?)(/[1-9][0-9]?)?(,([*]|([0-5]?[0-9])(-([0-5]?[0-9]))?)(/[1-9][0-9]?)?)* ([*]|([01]?[0-9]|2[0-3])(-([01]?[0-9]|2[0-3]))?)(/[1-9][0-9]?)?(,([*]|([01]?[0-9]|2[0-3])(-([01]?[0-9]|2[0-3]))?)(/[1-9][0-9]?)?)* ([*]|(0?[1-9]|[12][0-9]|3[01])(-(0?[1-9]|[12][0-9]|3[01]))?)(/[1-9][0-9]?)?(,([*]|(0?[1-9]|[12][0-9]|3[01])(-(0?[1-9]|[12][0-9]|3[01]))?)(/[1-9][0-9]?)?)* ([*]|(0?[1-9]|1[0-2]|JAN|FEB|MAR|APR|MAY|JUN|JUL|AUG|SEP|OCT|NOV|DEC)(-(0?[1-9]|1[0-2]|JAN|FEB|MAR|APR|MAY|JUN|JUL|AUG|SEP|OCT|NOV|DEC))?)(/[1-9][0-9]?)?(,([*]|(0?[1-9]|1[0-2]|JAN|FEB|MAR|APR|MAY|JUN|JUL|AUG|SEP|OCT|NOV|DEC)(-(0?[1-9]|1[0-2]|JAN|FEB|MAR|APR|MAY|JUN|JUL|AUG|SEP|OCT|NOV|DEC))?)(/[1-9][0-9]?)?)* ([*]|([0-7]|SUN|MON|TUE|WED|THU|FRI|SAT)(-([0-7]|SUN|MON|TUE|WED|THU|FRI|SAT))?)(/[1-9][0-9]?)?(,([*]|([0-7]|SUN|MON|TUE|WED|THU|FRI|SAT)(-([0-7]|SUN|MON|TUE|WED|THU|FRI|SAT))?)(/[1-9][0-9]?)?)*$')
                  timeZone:
                    default: UTC
                    description: IANA name of the time zone of `cron`, such as `Europe/Berlin`. Defaults to UTC.
                    maxLength: 64
                    type: string
                    x-kubernetes-validations:
                    - message: must be the IANA name of a time zone, such as Europe/Berlin or UTC
                      rule: self.matches('^[A-Z][A-Za-z0-9_+-]*(/[A-Za-z0-9_+-]+)*$') && self != 'Local'
                required:
                - cron
                type: object
              waitFor:
                description: >-
                  Starts each run only when the store has this file, such as `day=31/_SUCCESS`,
                  relative to the root of the Dataset. Defaults to starting at once.
                maxLength: 1024
                minLength: 1
                type: string
                x-kubernetes-validations:
                - message: >-
                    must be a path relative to the root of the Dataset, without . and .., such as
                    day=31/_SUCCESS
                  rule: self.matches('^[^/]+(/[^/]+)*$') && !self.matches('(^|/)[.][.]?(/|$)')
            required:
            - datasetRef
            type: object
          status:
            default:
              observedGeneration: -1
            description: Most recently observed state of the WarmupPolicy.
            properties:
              conditions:
                description: "`Ready`: the policy can run. `Progressing`: a run is in progress. `Complete`: the last run loaded all files. `Degraded`: some files could not be loaded. `Reconciling` or `Stalled`: the policy cannot run yet, or not at all."
                items:
                  description: >-
                    Condition contains details for one aspect of the current state of this API
                    Resource.
                  properties:
                    lastTransitionTime:
                      description: >-
                        lastTransitionTime is the last time the condition transitioned from one status
                        to another. This should be when the underlying condition changed.  If that is not
                        known, then using the time when the API field changed is acceptable.
                      format: date-time
                      type: string
                    message:
                      description: >-
                        message is a human readable message indicating details about the transition.
                        This may be an empty string.
                      type: string
                    observedGeneration:
                      description: >-
                        observedGeneration represents the .metadata.generation that the condition was
                        set based upon. For instance, if .metadata.generation is currently 12, but the
                        .status.conditions[x].observedGeneration is 9, the condition is out of date with
                        respect to the current state of the instance.
                      format: int64
                      type: integer
                    reason:
                      description: >-
                        reason contains a programmatic identifier indicating the reason for the
                        condition's last transition. Producers of specific condition types may define expected
                        values and meanings for this field, and whether the values are considered a
                        guaranteed API. The value should be a CamelCase string. This field may not be empty.
                      type: string
                    status:
                      description: status of the condition, one of True, False, Unknown.
                      type: string
                    type:
                      description: type of condition in CamelCase or in foo.example.com/CamelCase.
                      type: string
                  required:
                  - lastTransitionTime
                  - message
                  - reason
                  - status
                  - type
                  type: object
                type: array
                x-kubernetes-list-map-keys:
                - type
                x-kubernetes-list-type: map
              lastSuccessTime:
                description: Time at which a run last completed with all files loaded.
                format: date-time
                type: string
              loadedAsOf:
                description: >-
                  All files that the store had at this time were loaded. Pods that were created
                  before it may pass their gate.
                format: date-time
                type: string
              nextRunTime:
                description: Time of the next scheduled run.
                format: date-time
                type: string
              observedGeneration:
                description: The `metadata.generation` that this status describes.
                format: int64
                type: integer
              run:
                description: Current run, or the last one if none is in progress.
                properties:
                  bytes:
                    description: Progress in bytes.
                    properties:
                      done:
                        description: Loaded bytes, including those of incomplete files.
                        minimum: 0.0
                        type: integer
                      total:
                        description: Total size of the files in bytes, not counting further copies.
                        minimum: 0.0
                        type: integer
                    required:
                    - done
                    - total
                    type: object
                  completionTime:
                    description: Time at which the run completed. Absent while it is in progress.
                    format: date-time
                    type: string
                  estimatedCompletionTime:
                    description: Estimated time of completion.
                    format: date-time
                    type: string
                  failed:
                    description: The first 20 files that could not be loaded.
                    items:
                      description: A file that could not be loaded.
                      properties:
                        path:
                          description: Path of the file in the Dataset.
                          type: string
                        reason:
                          description: Why loading failed, and what to do.
                          type: string
                      required:
                      - path
                      - reason
                      type: object
                    maxItems: 20
                    type: array
                    x-kubernetes-list-type: atomic
                  files:
                    description: Progress in files.
                    properties:
                      done:
                        description: Number of files that are completely cached on all nodes of the placement.
                        minimum: 0.0
                        type: integer
                      failed:
                        description: Number of files that could not be loaded.
                        minimum: 0.0
                        type: integer
                      total:
                        description: Number of files.
                        minimum: 0.0
                        type: integer
                    required:
                    - done
                    - failed
                    - total
                    type: object
                  generation:
                    description: The `metadata.generation` of the policy that the run carries out.
                    format: int64
                    type: integer
                  listed:
                    description: Whether all files of the run are known. Until then, `total` grows.
                    type: boolean
                  startTime:
                    description: Time at which the run started.
                    format: date-time
                    type: string
                required:
                - bytes
                - files
                - generation
                - listed
                - startTime
                type: object
              summary:
                description: "Summary for `kubectl get`. Its format may change: programs should read the other fields."
                properties:
                  eta:
                    description: >-
                      Estimated remaining time, such as `3m`. Absent if the run has completed or
                      there is no estimate.
                    type: string
                  files:
                    description: >-
                      Loaded files and all files, such as `1140/2000`, or `1140/>2000` until all
                      files are known.
                    type: string
                  progress:
                    description: >-
                      Loaded share of the data, such as `57%`, or loaded bytes, such as `12.4Gi`,
                      until all files are known.
                    type: string
                required:
                - files
                - progress
                type: object
              waitingPods:
                description: >-
                  Number of pods that wait for this policy behind the scheduling gate. Absent if
                  there are none.
                minimum: 0.0
                type: integer
            type: object
        required:
        - spec
        title: WarmupPolicy
        type: object
        x-kubernetes-validations:
        - message: "metadata.name: must be at most 63 characters"
          rule: self.metadata.name.size() <= 63
    served: true
    storage: true
    subresources:
      status: {}
