apiVersion: forebay.io/v1alpha1
kind: CacheCluster
metadata: {name: demo}
spec:
  masters: {replicas: 1, storage: {size: 10Gi, storageClassName: fast}}
  workers:
  - name: default
    tiers:
    - {medium: SSD, quota: 10Gi, hostPath: /var/lib/forebay}
---
refused: "spec.masters.replicas: must be 1, 3 or 5: an even number tolerates no more failures than the odd number below it"
spec: {masters: {replicas: 2}}
---
accepted: grow and shrink
spec: {masters: {replicas: 5}}
---
refusedEdit: "spec.masters.storage: storageClassName cannot be changed: restore a backup into a new CacheCluster"
spec: {masters: null}
---
refused: "metadata.name: must be at most 40 lower-case letters, digits and -, starting with a letter, because Service names contain it"
metadata: {name: demo.example}
---
refused: "metadata.name: must be at most 40 lower-case letters, digits and -, starting with a letter, because Service names contain it"
metadata: {name: a-name-of-forty-one-letters-is-one-too-long}
---
refused: "spec.masters.storage.size: must be a size in bytes such as 512Mi, 10Gi or 1.5Ti, at least 1 and less than 8Ei"
spec: {masters: {storage: {size: 10GiB}}}
---
refusedEdit: "spec.masters.storage.size: cannot be decreased"
spec: {masters: {storage: {size: 9Gi}}}
---
refused: "spec.masters.storage.size: must be at least 1Gi"
spec: {masters: {storage: {size: 1G}}}
---
accepted: a volume may grow
spec: {masters: {storage: {size: 1.5Ti}}}
---
refusedEdit: "spec.masters.storage: storageClassName cannot be changed: restore a backup into a new CacheCluster"
spec: {masters: {storage: {storageClassName: slow}}}
---
refusedEdit: "spec.masters.storage: storageClassName cannot be changed: restore a backup into a new CacheCluster"
spec: {masters: {storage: {storageClassName: null}}}
---
refused: 'spec: "workers" is a required property'
spec: {workers: null}
---
refused: "spec.workers: duplicate value"
spec:
  workers:
  - {name: a, tiers: [{medium: MEM, quota: 1Gi}]}
  - {name: a, tiers: [{medium: MEM, quota: 2Gi}]}
---
refused: "spec.workers[0].name: must be lower-case letters, digits and -, starting with a letter, such as gpu"
spec: {workers: [{name: GPU, tiers: [{medium: MEM, quota: 1Gi}]}]}
---
refused: "spec.workers[0].tier: unknown field"
spec: {workers: [{name: a, tier: [], tiers: [{medium: MEM, quota: 1Gi}]}]}
---
refused: 'spec.workers.0.tiers.0.medium: "NVME" is not one of "MEM", "SSD" or "HDD"'
spec: {workers: [{name: a, tiers: [{medium: NVME, quota: 1Gi, hostPath: /mnt/a}]}]}
---
refused: "spec.workers[0].tiers[0]: a MEM tier does not accept hostPath, emptyDir and volumeClaim"
spec: {workers: [{name: a, tiers: [{medium: MEM, quota: 1Gi, hostPath: /mnt/a}]}]}
---
refused: "spec.workers[0].tiers[0]: an SSD or HDD tier requires exactly one of hostPath, emptyDir and volumeClaim"
spec: {workers: [{name: a, tiers: [{medium: SSD, quota: 1Gi}]}]}
---
refused: "spec.workers[0].tiers[0]: an SSD or HDD tier requires exactly one of hostPath, emptyDir and volumeClaim"
spec: {workers: [{name: a, tiers: [{medium: SSD, quota: 1Gi, emptyDir: {}, hostPath: /mnt/a}]}]}
---
refused: "spec.workers[0].tiers[0]: requireMountPoint needs hostPath"
spec: {workers: [{name: a, tiers: [{medium: SSD, quota: 1Gi, emptyDir: {}, requireMountPoint: true}]}]}
---
accepted: tiers of all kinds, in directories that only look alike
spec:
  workers:
  - name: a
    tiers:
    - {medium: MEM, quota: 4Gi}
    - {medium: SSD, quota: 1Ti, hostPath: /mnt/a}
    - {medium: SSD, quota: 1Ti, hostPath: /mnt/a2}
    - {medium: SSD, quota: 64Mi, emptyDir: {}}
    - {medium: HDD, quota: 1.5T, volumeClaim: {storageClassName: disk}}
---
refused: "spec.workers[0].tiers[0]: quota must be at least 64Mi"
spec: {workers: [{name: a, tiers: [{medium: MEM, quota: 64M}]}]}
---
refused: "spec.workers[0].tiers: each tier must have its own hostPath, and none may be inside another"
spec:
  workers:
  - name: a
    tiers:
    - {medium: SSD, quota: 1Gi, hostPath: /mnt/a}
    - {medium: MEM, quota: 1Gi}
    - {medium: HDD, quota: 1Gi, hostPath: /mnt/a/b}
---
refused: "spec.workers[0].tiers[0].hostPath: must be an absolute path without . and .., such as /var/lib/forebay, and not /, /proc, /sys or /dev"
spec: {workers: [{name: a, tiers: [{medium: SSD, quota: 1Gi, hostPath: /mnt/../etc}]}]}
---
refused: "spec.workers[0].tiers[0].hostPath: must be an absolute path without . and .., such as /var/lib/forebay, and not /, /proc, /sys or /dev"
spec: {workers: [{name: a, tiers: [{medium: SSD, quota: 1Gi, hostPath: /}]}]}
---
refused: "spec.workers[0].tiers[0].hostPath: must be an absolute path without . and .., such as /var/lib/forebay, and not /, /proc, /sys or /dev"
spec: {workers: [{name: a, tiers: [{medium: SSD, quota: 1Gi, hostPath: /dev/shm}]}]}
---
refused: "spec.workers[0].watermarks: low must be less than high"
spec: {workers: [{name: a, watermarks: {high: 90}, tiers: [{medium: MEM, quota: 1Gi}]}]}
---
refused: "spec.workers[0].resources: requests.memory must not exceed limits.memory"
spec: {workers: [{name: a, resources: {requests: {memory: 2Gi}, limits: {memory: 2G}}, tiers: [{medium: MEM, quota: 1Gi}]}]}
---
refused: 'spec.masters.resources.limits.cpu: "2 cores" does not match "^([1-9][0-9]*m|0*[1-9][0-9]*([.][0-9]{1,3})?|0+[.]([1-9][0-9]{0,2}|0[1-9][0-9]?|00[1-9]))$"'
spec: {masters: {resources: {limits: {cpu: "2 cores"}}}}
---
refused: 'spec.masters.resources.limits.cpu: "0.000" does not match "^([1-9][0-9]*m|0*[1-9][0-9]*([.][0-9]{1,3})?|0+[.]([1-9][0-9]{0,2}|0[1-9][0-9]?|00[1-9]))$"'
spec: {masters: {resources: {limits: {cpu: "0.000"}}}}
---
refused: 'spec.masters.resources.limits.cpu: "0m" does not match "^([1-9][0-9]*m|0*[1-9][0-9]*([.][0-9]{1,3})?|0+[.]([1-9][0-9]{0,2}|0[1-9][0-9]?|00[1-9]))$"'
spec: {masters: {resources: {limits: {cpu: "0m"}}}}
---
refused: 'spec.masters.resources.limits.cpu: 0 is less than the minimum of 1.0'
spec: {masters: {resources: {limits: {cpu: 0}}}}
---
accepted: fractions of a core
spec: {masters: {resources: {requests: {cpu: "0.001"}, limits: {cpu: "0.50"}}}}
---
accepted: resources and places as in a pod
spec:
  masters:
    nodeSelector: {node-role.kubernetes.io/control-plane: ""}
    tolerations: [{operator: Exists}, {key: a, value: b, effect: NoExecute, tolerationSeconds: 30}]
    priorityClassName: high
    resources: {requests: {cpu: 500m, memory: 1Gi}, limits: {memory: 1Gi}}
---
refused: "spec.masters.tolerations[0]: operator Equal requires a key, and operator Exists does not accept a value"
spec: {masters: {tolerations: [{value: gpu}]}}
---
refused: "spec.masters.tolerations[0]: tolerationSeconds requires effect NoExecute"
spec: {masters: {tolerations: [{operator: Exists, tolerationSeconds: 30}]}}
---
refused: "spec.access.namespaces: * allows all namespaces and must be the only item"
spec: {access: {namespaces: [team-a, "*"]}}
---
refused: "spec.access.namespaces: must be names of namespaces such as team-a, or * for all namespaces"
spec: {access: {namespaces: ["team-*"]}}
---
refused: "spec.access.namespaces: duplicate value"
spec: {access: {namespaces: [team-a, team-a]}}
---
accepted: numbers of CPUs with and without quotes
spec: {masters: {resources: {requests: {cpu: 1}, limits: {cpu: "2"}}}}
---
accepted: what a pod template may set
spec:
  masters:
    env: [{name: HTTPS_PROXY, value: "http://proxy:3128"}]
    template:
      metadata: {labels: {team: data}, annotations: {sidecar.istio.io/inject: "false"}}
      spec: {imagePullSecrets: [{name: registry}], securityContext: {seLinuxOptions: {type: spc_t}}}
---
refused: "spec.masters.template.spec.hostNetwork: unknown field"
spec: {masters: {template: {spec: {hostNetwork: true}}}}
---
refused: "spec.masters.template.metadata: labels that start with forebay.io/ or app.kubernetes.io/ are set by the operator"
spec: {masters: {template: {metadata: {labels: {forebay.io/cluster: other}}}}}
---
accepted: an update of a fifth of the workers at a time
spec: {workers: [{name: a, updateStrategy: {rollingUpdate: {maxUnavailable: 20%}}, tiers: [{medium: MEM, quota: 1Gi}]}]}
---
accepted: an update of two workers at a time, which is paused
spec: {workers: [{name: a, updateStrategy: {type: OnDelete, rollingUpdate: {maxUnavailable: 2}}, tiers: [{medium: MEM, quota: 1Gi}]}]}
---
refused: 'spec.workers.0.updateStrategy.rollingUpdate.maxUnavailable: 0 is less than the minimum of 1.0'
spec: {workers: [{name: a, updateStrategy: {rollingUpdate: {maxUnavailable: 0}}, tiers: [{medium: MEM, quota: 1Gi}]}]}
---
refused: 'spec.workers.0.updateStrategy.rollingUpdate.maxUnavailable: 10000 is greater than the maximum of 9999.0'
spec: {workers: [{name: a, updateStrategy: {rollingUpdate: {maxUnavailable: 10000}}, tiers: [{medium: MEM, quota: 1Gi}]}]}
---
refused: 'spec.workers.0.updateStrategy.rollingUpdate.maxUnavailable: "101%" does not match "^([1-9][0-9]{0,3}|([1-9][0-9]?|100)%)$"'
spec: {workers: [{name: a, updateStrategy: {rollingUpdate: {maxUnavailable: 101%}}, tiers: [{medium: MEM, quota: 1Gi}]}]}
---
refused: "spec.workers.0.tiers.0.minFreePercent: 95 is greater than the maximum of 90.0"
spec: {workers: [{name: a, tiers: [{medium: SSD, quota: 1Gi, emptyDir: {}, minFreePercent: 95}]}]}
---
refusedEdit: "spec.masters.storage: memory cannot be changed: create another CacheCluster"
spec: {masters: {replicas: 3, storage: {memory: true, storageClassName: null}}}
---
refused: "spec.masters: storage.memory needs 3 or 5 replicas: a single master would lose all metadata with its pod"
spec: {masters: {replicas: 1, storage: {memory: true, storageClassName: null}}}
---
refused: "spec.masters.storage: memory excludes storageClassName"
spec: {masters: {replicas: 3, storage: {memory: true}}}
---
refused: "spec.workers[0].scrub.bandwidth: must be at least 1Mi"
spec: {workers: [{name: a, scrub: {bandwidth: 20Ki}, tiers: [{medium: MEM, quota: 1Gi}]}]}
---
accepted: a gateway needs no settings
spec: {gateway: {}}
---
accepted: a gateway with a certificate
spec: {gateway: {tls: {secretName: s3-certificate}, resources: {limits: {memory: 2Gi}}}}
---
refused: "spec.gateway.resources: requests.memory must not exceed limits.memory"
spec: {gateway: {resources: {requests: {memory: 2Gi}, limits: {memory: 1Gi}}}}
---
accepted: backups in a bucket
spec: {masters: {backup: {uri: "s3://backups", schedule: {cron: "0 3 * * *"}, auth: {secretRef: {name: keys}}}}}
---
refused: "spec.masters.backup: auth is required for a bucket"
spec: {masters: {backup: {uri: "s3://backups", schedule: {cron: "0 3 * * *"}}}}
---
refused: "spec.masters.backup: uri must name a bucket or HDFS"
spec: {masters: {backup: {uri: "pvc://nfs/backups", schedule: {cron: "0 3 * * *"}, auth: {secretRef: {name: keys}}}}}
---
refused: "spec.masters.backup: uri must name a bucket or HDFS"
spec: {masters: {backup: {uri: "hf://org/model", schedule: {cron: "0 3 * * *"}, auth: {secretRef: {name: keys}}}}}
---
accepted: claims as under stores
spec: {claims: [{name: nfs.v4}, {name: lustre, access: {namespaces: [team-a]}, writable: true, group: 2000}]}
---
refused: "spec.claims[0].name: must be the name of a PersistentVolumeClaim, such as shared-data"
spec: {claims: [{name: ../nfs}]}
---
refused: "spec.claims: duplicate value"
spec: {claims: [{name: nfs}, {name: nfs, writable: true}]}
---
refused: "spec.claims.0.group: 0 is less than the minimum of 1.0"
spec: {claims: [{name: nfs, group: 0}]}
---
accepted: the backups of another cluster
spec: {masters: {restoreFrom: {uri: "s3://backups", cluster: 0b9c3c1e-6f0a-4c1b-9d53-2a7e5f8d4c10, auth: {secretRef: {name: keys}}}}}
---
refused: "spec.masters.restoreFrom: auth is required for a bucket"
spec: {masters: {restoreFrom: {uri: "s3://backups", cluster: 0b9c3c1e-6f0a-4c1b-9d53-2a7e5f8d4c10}}}
---
refused: "spec.masters.restoreFrom.cluster: must be the ID of a cluster, such as 0b9c3c1e-6f0a-4c1b-9d53-2a7e5f8d4c10: list the directories below uri"
spec: {masters: {restoreFrom: {uri: "s3://backups", cluster: ../demo, auth: {secretRef: {name: keys}}}}}
---
accepted: a ServiceAccount, an affinity and spread constraints
spec:
  masters:
    template:
      spec:
        serviceAccountName: masters
        affinity:
          nodeAffinity:
            requiredDuringSchedulingIgnoredDuringExecution:
              nodeSelectorTerms: [{matchExpressions: [{key: pool, operator: NotIn, values: [spot]}]}]
        topologySpreadConstraints: [{maxSkew: 1, topologyKey: rack, whenUnsatisfiable: DoNotSchedule}]
