# Generated from the types in crds/src: make t CRATE=crds UPDATE_CRDS=1 writes it again.
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  annotations:
    argocd.argoproj.io/sync-options: Prune=false,Delete=false
    helm.sh/resource-policy: keep
    kustomize.toolkit.fluxcd.io/prune: disabled
  name: cacheclusters.forebay.io
spec:
  group: forebay.io
  names:
    categories:
    - forebay
    kind: CacheCluster
    plural: cacheclusters
    shortNames:
    - fbcc
    - cc
    singular: cachecluster
  scope: Namespaced
  versions:
  - additionalPrinterColumns:
    - description: Whether masters and workers are available.
      jsonPath: .status.conditions[?(@.type=="Ready")].status
      name: Ready
      type: string
    - description: Whether a part of the cluster has failed.
      jsonPath: .status.conditions[?(@.type=="Degraded")].status
      name: Degraded
      type: string
    - description: Ready and desired masters.
      jsonPath: .status.summary.masters
      name: Masters
      type: string
    - description: Ready and desired workers.
      jsonPath: .status.summary.workers
      name: Workers
      type: string
    - description: Total capacity of all tiers.
      jsonPath: .status.summary.capacity
      name: Capacity
      type: string
    - description: Share of the capacity in use.
      jsonPath: .status.summary.used
      name: Used
      type: string
    - description: Number of Datasets that use the cluster.
      jsonPath: .status.usedBy.count
      name: Datasets
      type: integer
    - jsonPath: .metadata.creationTimestamp
      name: Age
      type: date
    - description: Reason of the condition Ready.
      jsonPath: .status.conditions[?(@.type=="Ready")].reason
      name: Reason
      type: string
    name: v1alpha1
    schema:
      openAPIV3Schema:
        description: >-
          CacheCluster is a distributed cache for remote data in the memory and on the
          disks of nodes. Masters manage metadata, workers store cached data. Datasets define
          what is cached.
        properties:
          spec:
            description: Desired masters and workers.
            properties:
              access:
                description: >-
                  Namespaces whose Datasets may use this cluster, in addition to the cluster's
                  own. Defaults to none.
                properties:
                  namespaces:
                    description: >-
                      Names of the namespaces, such as `team-a`; `*` alone allows all namespaces.
                      Removing a name stops new uses and new pods, but no running ones. Defaults to none.
                    items:
                      maxLength: 63
                      type: string
                    maxItems: 256
                    type: array
                    x-kubernetes-list-type: set
                    x-kubernetes-validations:
                    - message: must be names of namespaces such as team-a, or * for all namespaces
                      rule: self.all(n, n == '*' || n.matches('^[a-z0-9]([-a-z0-9]*[a-z0-9])?$'))
                    - message: "* allows all namespaces and must be the only item"
                      rule: "!('*' in self) || self.size() == 1"
                type: object
              allowedEndpoints:
                description: >-
                  Internal hosts and address ranges at which Datasets may have their stores, such
                  as `minio.storage.svc` or `10.20.0.0/16`. Public addresses are always allowed,
                  and private ones for Datasets in the cluster's own namespace. Defaults to none.
                items:
                  maxLength: 253
                  pattern: ^[-.:a-zA-Z0-9]+(/[0-9]{1,3})?$
                  type: string
                maxItems: 64
                type: array
              claims:
                description: "Claims that Datasets can cache as `pvc://CLAIM/DIRECTORY`, such as those of NFS, Lustre or CephFS: at most 8. A change restarts masters and workers, which cannot start while a claim cannot be mounted. Defaults to none."
                items:
                  description: A claim that all masters and workers mount.
                  properties:
                    access:
                      description: >-
                        Namespaces whose Datasets may use any directory of the claim, in addition to
                        the cluster's own. Defaults to none.
                      properties:
                        namespaces:
                          description: >-
                            Names of the namespaces, such as `team-a`; `*` alone allows all namespaces.
                            Removing a name stops new uses and new pods, but no running ones. Defaults to none.
                          items:
                            maxLength: 63
                            type: string
                          maxItems: 256
                          type: array
                          x-kubernetes-list-type: set
                          x-kubernetes-validations:
                          - message: must be names of namespaces such as team-a, or * for all namespaces
                            rule: self.all(n, n == '*' || n.matches('^[a-z0-9]([-a-z0-9]*[a-z0-9])?$'))
                          - message: "* allows all namespaces and must be the only item"
                            rule: "!('*' in self) || self.size() == 1"
                      type: object
                    group:
                      description: >-
                        Number of a group that masters and workers join, for files that only their
                        group may use. Defaults to none.
                      format: int32
                      minimum: 1.0
                      type: integer
                    name:
                      description: >-
                        Name of a PersistentVolumeClaim in the namespace of the CacheCluster. Several
                        nodes must be able to mount it.
                      maxLength: 253
                      type: string
                      x-kubernetes-validations:
                      - message: must be the name of a PersistentVolumeClaim, such as shared-data
                        rule: self.matches('^[a-z0-9]([-.a-z0-9]*[a-z0-9])?$')
                    writable:
                      description: >-
                        Whether Datasets with `write` may change it, as user 65532. Masters then start
                        with an init container that runs as root. Defaults to false.
                      type: boolean
                  required:
                  - name
                  type: object
                maxItems: 8
                type: array
                x-kubernetes-list-map-keys:
                - name
                x-kubernetes-list-type: map
              gateway:
                description: >-
                  Serves the claims of this cluster as S3 buckets, with a gateway beside each
                  worker; `{}` is enough. Each namespace with a claim gets keys in the Secrets
                  `NAME-s3` and `NAME-s3-read`. Defaults to none.
                properties:
                  resources:
                    description: >-
                      CPU and memory of each pod. Half of the memory limit is used for buffers and
                      metadata. Defaults to requests of 100m CPU and 512Mi memory, and a limit of 1Gi
                      memory.
                    properties:
                      limits:
                        description: CPU and memory that the pod cannot exceed.
                        properties:
                          cpu:
                            anyOf:
                            - {}
                            - {}
                            description: CPU cores, such as `2`, `"1.5"` or `500m`.
                            maxLength: 16
                            minimum: 1.0
                            pattern: >-
                              ^([1-9][0-9]*m|0*[1-9][0-9]*([.][0-9]{1,3})?|0+[.]([1-9][0-9]{0,2}|0[1-9][0-9]?|00[1-9]))$
                            x-kubernetes-int-or-string: true
                          memory:
                            description: Memory in bytes, such as `512Mi` or `4Gi`.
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
                      requests:
                        description: CPU and memory that are reserved for the pod.
                        properties:
                          cpu:
                            anyOf:
                            - {}
                            - {}
                            description: CPU cores, such as `2`, `"1.5"` or `500m`.
                            maxLength: 16
                            minimum: 1.0
                            pattern: >-
                              ^([1-9][0-9]*m|0*[1-9][0-9]*([.][0-9]{1,3})?|0+[.]([1-9][0-9]{0,2}|0[1-9][0-9]?|00[1-9]))$
                            x-kubernetes-int-or-string: true
                          memory:
                            description: Memory in bytes, such as `512Mi` or `4Gi`.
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
                    type: object
                    x-kubernetes-validations:
                    - message: requests.memory must not exceed limits.memory
                      rule: "!has(self.requests) || !has(self.limits) || !has(self.requests.memory) || !has(self.limits.memory) || !isQuantity(self.requests.memory) || !isQuantity(self.limits.memory) || quantity(self.requests.memory).compareTo(quantity(self.limits.memory)) <= 0"
                  tls:
                    description: >-
                      Serves only HTTPS, with a certificate of your own. Defaults to HTTP, and HTTPS
                      with a certificate of Forebay's authority.
                    properties:
                      secretName:
                        description: >-
                          Secret in the namespace of the CacheCluster with `tls.crt` and `tls.key` for
                          the host `NAME-s3.NAMESPACE.svc`. A renewed certificate needs no restart.
                        maxLength: 253
                        minLength: 1
                        type: string
                    required:
                    - secretName
                    type: object
                type: object
              image:
                description: >-
                  Container image of masters and workers, such as
                  `registry.example/forebay:0.6.0`. Changing it starts a rolling update. Defaults to the operator's own image.
                maxLength: 512
                minLength: 1
                type: string
              isDefault:
                description: >-
                  Serves the Datasets without `clusterRef` in the namespaces of `access` that
                  have no CacheCluster `default` of their own. Setting it needs the right to update
                  CacheClusters in all namespaces. Defaults to false.
                type: boolean
              kerberos:
                description: Kerberos identity of masters and workers, for HDFS. Defaults to none.
                properties:
                  secretRef:
                    description: >-
                      Secret in the namespace of the CacheCluster with the keys `keytab` and
                      `krb5.conf`. All Datasets of the cluster use HDFS as the first principal of the keytab.
                    properties:
                      name:
                        description: Name of the Secret.
                        maxLength: 253
                        minLength: 1
                        type: string
                    required:
                    - name
                    type: object
                required:
                - secretRef
                type: object
              limits:
                description: >-
                  Limits per namespace. A Dataset whose namespace has reached one has the
                  condition `Degraded`. Defaults to none.
                items:
                  description: >-
                    Limits for all Datasets of a namespace together. A limit that is not set does
                    not apply.
                  properties:
                    cache:
                      description: >-
                        Cached data on each worker, such as `200Gi`. Beyond it, the namespace's own
                        files are evicted.
                      maxLength: 28
                      type: string
                      x-kubernetes-validations:
                      - message: >-
                          must be a size in bytes such as 512Mi, 10Gi or 1.5Ti, at least 1 and less than
                          8Ei
                        rule: >-
                          self.matches('^[1-9][0-9]*([.][0-9]{1,9})?(k|M|G|T|P|E|Ki|Mi|Gi|Ti|Pi|Ei)?$')
                          && quantity(self).compareTo(quantity('8Ei')) < 0
                    files:
                      description: >-
                        Number of files that the masters know. Creating or listing further files fails
                        with `EDQUOT`.
                      minimum: 0.0
                      type: integer
                    mounts:
                      description: Number of mounts. Further ones are refused.
                      minimum: 0.0
                      type: integer
                    namespace:
                      description: Name of the namespace, or `*` for each namespace without an entry of its own.
                      maxLength: 63
                      minLength: 1
                      type: string
                    pinned:
                      description: >-
                        Pinned data on each worker, such as `50Gi`. Further files are loaded but not
                        pinned. Defaults to `cache`.
                      maxLength: 28
                      type: string
                      x-kubernetes-validations:
                      - message: >-
                          must be a size in bytes such as 512Mi, 10Gi or 1.5Ti, at least 1 and less than
                          8Ei
                        rule: >-
                          self.matches('^[1-9][0-9]*([.][0-9]{1,9})?(k|M|G|T|P|E|Ki|Mi|Gi|Ti|Pi|Ei)?$')
                          && quantity(self).compareTo(quantity('8Ei')) < 0
                    priority:
                      description: The order of eviction.
                      enum:
                      - low
                      - normal
                      - high
                      type: string
                    requests:
                      description: >-
                        Metadata requests per second that reach the masters, at least 10. Further ones
                        wait.
                      minimum: 10.0
                      type: integer
                  required:
                  - namespace
                  type: object
                maxItems: 256
                type: array
                x-kubernetes-list-map-keys:
                - namespace
                x-kubernetes-list-type: map
              masters:
                default:
                  replicas: 1
                  storage:
                    size: 10Gi
                description: >-
                  Settings of the masters, which manage metadata. Defaults to one master with a
                  10Gi volume of the default StorageClass.
                properties:
                  backup:
                    description: "Backups of the metadata, from which masters that have lost it start. Defaults to none: they start empty."
                    properties:
                      auth:
                        description: >-
                          How to authenticate to the store, with a Secret or ServiceAccount in the
                          namespace of the CacheCluster.
                        properties:
                          anonymous:
                            description: "`true` sends unsigned requests, for public buckets."
                            type: boolean
                          secretRef:
                            description: "Secret with the credentials, in the namespace of the Dataset. Its keys are, for s3: `AWS_ACCESS_KEY_ID`, `AWS_SECRET_ACCESS_KEY`, `AWS_SESSION_TOKEN` (optional), `ca.crt` (optional); for gs: `GOOGLE_SERVICE_ACCOUNT_KEY`, `ca.crt` (optional); for az: `AZURE_STORAGE_ACCOUNT_KEY`, `AZURE_STORAGE_SAS_TOKEN` or `AZURE_CLIENT_SECRET`, `ca.crt` (optional); for hf: `HF_TOKEN`, `ca.crt` (optional). Changes of the Secret take effect without a restart."
                            properties:
                              name:
                                description: Name of the Secret.
                                maxLength: 253
                                minLength: 1
                                type: string
                            required:
                            - name
                            type: object
                          serviceAccountName:
                            description: "ServiceAccount in the same namespace. Its tokens are exchanged for temporary credentials of the identity in the options: `roleArn` for s3, `identityProvider` for gs, `tenantId` and `clientId` for az. The author of this object must be allowed to create its tokens."
                            maxLength: 253
                            minLength: 1
                            pattern: ^[a-z0-9][-.a-z0-9]*$
                            type: string
                        type: object
                        x-kubernetes-validations:
                        - message: "requires exactly one of secretRef, serviceAccountName and anonymous: true"
                          rule: "[has(self.secretRef), has(self.serviceAccountName), has(self.anonymous) && self.anonymous].exists_one(x, x)"
                      keep:
                        default: 7
                        description: >-
                          Number of backups to keep. Those from before a loss stay until it is released.
                          Defaults to 7.
                        maximum: 1000.0
                        minimum: 1.0
                        type: integer
                      options:
                        description: Options of the store, as in the mount of a Dataset.
                        properties:
                          account:
                            description: Storage account. Only for az.
                            maxLength: 1024
                            type: string
                            x-kubernetes-validations:
                            - message: must be letters, digits, '.', '_' and '-'
                              rule: self.matches('^[A-Za-z0-9._-]+$')
                          acl:
                            description: >-
                              Canned ACL of uploads and copies, such as `bucket-owner-full-control`. Only for
                              s3 and gs.
                            maxLength: 1024
                            type: string
                            x-kubernetes-validations:
                            - message: must be letters, digits, '.', '_' and '-'
                              rule: self.matches('^[A-Za-z0-9._-]+$')
                          anonymous:
                            description: "`true` sends unsigned requests, for public buckets. Defaults to `false`. Only for s3, gs, az and hf."
                            x-kubernetes-preserve-unknown-fields: true
                          clientId:
                            description: "With a ServiceAccount or `AZURE_CLIENT_SECRET`: ID of the application or managed identity. Only for az."
                            maxLength: 1024
                            type: string
                            x-kubernetes-validations:
                            - message: must be letters, digits, '.', '_' and '-'
                              rule: self.matches('^[A-Za-z0-9._-]+$')
                          connectTimeout:
                            description: >-
                              Maximum time to connect, including TLS. Defaults to `5s`. Only for s3, gs, az
                              and hf.
                            maxLength: 1024
                            type: string
                            x-kubernetes-validations:
                            - message: must be a duration such as 500ms, 10s or 2m
                              rule: >-
                                self.matches('^([1-9][0-9]{0,10}(ms|s|m|h|d)|([0-9]{1,5}d)?([0-9]{1,5}h)?([0-9]{1,5}(m|min))?([0-9]{1,5}(s|sec))?([0-9]{1,5}ms)?)$') && self.matches('[1-9]')
                          connections:
                            anyOf:
                            - {}
                            - {}
                            description: >-
                              Maximum number of concurrent requests per process and mount. Defaults to `256`.
                              Only for s3, gs, az, hdfs and hf.
                            maximum: 10000.0
                            minimum: 1.0
                            pattern: ^[0-9]{1,7}$
                            x-kubernetes-int-or-string: true
                          dirMode:
                            description: Permissions of all directories.
                            maximum: 511.0
                            minimum: 0.0
                            type: integer
                          encryptionScope:
                            description: Encryption scope of uploads. Only for az.
                            maxLength: 1024
                            type: string
                            x-kubernetes-validations:
                            - message: must be letters, digits, '.', '_' and '-'
                              rule: self.matches('^[A-Za-z0-9._-]+$')
                          endpoint:
                            description: >-
                              URL of the service without the bucket, such as `https://host:port`. Only for
                              s3, gs, az and hf.
                            maxLength: 1024
                            type: string
                            x-kubernetes-validations:
                            - message: must be http://host:port or https://host:port, without user and query
                              rule: self.matches('^https?://[^@?#]+$')
                          fileMode:
                            description: Permissions of all files; `0755` lets programs be started.
                            maximum: 511.0
                            minimum: 0.0
                            type: integer
                          gid:
                            description: Number of the group of all files and directories.
                            format: int64
                            maximum: 4294967295.0
                            minimum: 0.0
                            type: integer
                          gkeCluster:
                            description: "With a ServiceAccount, in place of a provider: this cluster of GKE, `projects/ID/locations/LOCATION/clusters/NAME`. Only for gs."
                            maxLength: 1024
                            type: string
                            x-kubernetes-validations:
                            - message: must be the name of a cloud resource
                              rule: self.matches('^[A-Za-z0-9._:/@+=,-]+$')
                          identityProvider:
                            description: "With a ServiceAccount: the provider that trusts it, `projects/NUMBER/locations/global/workloadIdentityPools/POOL/providers/NAME`. Only for gs."
                            maxLength: 1024
                            type: string
                            x-kubernetes-validations:
                            - message: must be the name of a cloud resource
                              rule: self.matches('^[A-Za-z0-9._:/@+=,-]+$')
                          idleTimeout:
                            description: >-
                              Maximum pause within a response before the rest is requested again. Defaults to
                              `10s`. Only for s3, gs, az, hdfs and hf.
                            maxLength: 1024
                            type: string
                            x-kubernetes-validations:
                            - message: must be a duration such as 500ms, 10s or 2m
                              rule: >-
                                self.matches('^([1-9][0-9]{0,10}(ms|s|m|h|d)|([0-9]{1,5}d)?([0-9]{1,5}h)?([0-9]{1,5}(m|min))?([0-9]{1,5}(s|sec))?([0-9]{1,5}ms)?)$') && self.matches('[1-9]')
                          impersonate:
                            description: "With a ServiceAccount: email address of the Google service account that it acts as. Only for gs."
                            maxLength: 1024
                            type: string
                            x-kubernetes-validations:
                            - message: must be the name of a cloud resource
                              rule: self.matches('^[A-Za-z0-9._:/@+=,-]+$')
                          impersonationEndpoint:
                            description: "With `impersonate`: URL of the Service Account Credentials API, if it is not that of Google Cloud. Only for gs."
                            maxLength: 1024
                            type: string
                            x-kubernetes-validations:
                            - message: must be http://host:port or https://host:port, without user and query
                              rule: self.matches('^https?://[^@?#]+$')
                          kmsKeyName:
                            description: "Key of Cloud KMS for uploads and copies: `projects/P/locations/L/keyRings/R/cryptoKeys/K`. Only for gs."
                            maxLength: 1024
                            type: string
                            x-kubernetes-validations:
                            - message: must be the name of a cloud resource
                              rule: self.matches('^[A-Za-z0-9._:/@+=,-]+$')
                          links:
                            description: >-
                              With `copy`, `link` copies a file in the store, and fails if the new name
                              exists. Only for s3, gs, az, hdfs and pvc.
                            enum:
                            - "off"
                            - copy
                            type: string
                          listParallel:
                            anyOf:
                            - {}
                            - {}
                            description: >-
                              Maximum number of concurrent requests to list a large directory; `1` lists it
                              sequentially. Defaults to `16`. Only for s3, gs and hdfs.
                            maximum: 256.0
                            minimum: 1.0
                            pattern: ^[0-9]{1,7}$
                            x-kubernetes-int-or-string: true
                          listing:
                            description: "`false` for a bucket whose objects may be read but not listed: files open by path, and directories cannot be read. Defaults to `true`. Only for s3, gs and az."
                            type: boolean
                          opens:
                            description: "With `skip`, the kernel opens the files of a read-only mount without asking, which suits small files. `auto`: if they are frozen and mostly small. Defaults to `auto`."
                            enum:
                            - auto
                            - check
                            - skip
                            type: string
                          pathStyle:
                            description: "`true` requests `http://host/bucket/key`, `false` requests `http://bucket.host/key`. Only for s3."
                            x-kubernetes-preserve-unknown-fields: true
                          podIdentity:
                            description: "`true` uses the EKS Pod Identity of masters and workers, which `spec.podIdentity` of the CacheCluster must grant. Defaults to `false`. Only for s3."
                            type: boolean
                          region:
                            description: Region of the bucket. Only for s3.
                            maxLength: 1024
                            type: string
                            x-kubernetes-validations:
                            - message: must be letters, digits, '.', '_' and '-'
                              rule: self.matches('^[A-Za-z0-9._-]+$')
                          requestTimeout:
                            description: >-
                              Maximum time to wait for a response. Defaults to `15s`. Only for s3, gs, az,
                              hdfs and hf.
                            maxLength: 1024
                            type: string
                            x-kubernetes-validations:
                            - message: must be a duration such as 500ms, 10s or 2m
                              rule: >-
                                self.matches('^([1-9][0-9]{0,10}(ms|s|m|h|d)|([0-9]{1,5}d)?([0-9]{1,5}h)?([0-9]{1,5}(m|min))?([0-9]{1,5}(s|sec))?([0-9]{1,5}ms)?)$') && self.matches('[1-9]')
                          requesterPays:
                            description: "`true` pays for requests to a bucket whose owner has enabled Requester Pays. Defaults to `false`. Only for s3."
                            type: boolean
                          retries:
                            anyOf:
                            - {}
                            - {}
                            description: >-
                              Maximum number of retries of a request after transient failures. If it is set,
                              reads and uploads in mounts do not wait any longer. Defaults to `6`. Only for s3,
                              gs, az, hdfs and hf.
                            maximum: 100.0
                            minimum: 0.0
                            pattern: ^[0-9]{1,7}$
                            x-kubernetes-int-or-string: true
                          retryBudget:
                            anyOf:
                            - {}
                            - {}
                            description: >-
                              Number of retries that a mount can make in a row; ten successful requests
                              restore one. Defaults to `100`. Only for s3, gs, az, hdfs and hf.
                            maximum: 1000000.0
                            minimum: 0.0
                            pattern: ^[0-9]{1,7}$
                            x-kubernetes-int-or-string: true
                          roleArn:
                            description: "With a ServiceAccount: ARN of the IAM role that trusts it. Only for s3."
                            maxLength: 1024
                            type: string
                            x-kubernetes-validations:
                            - message: must be the name of a cloud resource
                              rule: self.matches('^[A-Za-z0-9._:/@+=,-]+$')
                          sse:
                            description: Server-side encryption that uploads and copies ask for. Only for s3.
                            enum:
                            - AES256
                            - aws:kms
                            - aws:kms:dsse
                            type: string
                          sseKmsKeyId:
                            description: >-
                              ID, ARN or alias of the KMS key for uploads and copies; implies `sse=aws:kms`.
                              Only for s3.
                            maxLength: 1024
                            type: string
                            x-kubernetes-validations:
                            - message: must be the name of a cloud resource
                              rule: self.matches('^[A-Za-z0-9._:/@+=,-]+$')
                          storageClass:
                            description: >-
                              Storage class of new objects, such as `STANDARD_IA` or `NEARLINE`; in Azure the
                              access tier, such as `Cool`. Only for s3, gs and az.
                            maxLength: 1024
                            type: string
                            x-kubernetes-validations:
                            - message: must be letters, digits, '.', '_' and '-'
                              rule: self.matches('^[A-Za-z0-9._-]+$')
                          symlinks:
                            description: >-
                              With `files`, read-only mounts list the file `NAME.rclonelink` instead of the
                              symbolic link `NAME`. Defaults to `show`. Only for s3, gs, az, hdfs and pvc.
                            enum:
                            - files
                            - show
                            type: string
                          syncRequests:
                            description: "Requests per minute with which `sync: auto` compares unchanged directories; changes in those then show up after up to an hour. Only for s3, gs, az and hdfs."
                            format: int64
                            maximum: 1000000.0
                            minimum: 1.0
                            type: integer
                          syncTimeout:
                            description: >-
                              Maximum time to compare cached metadata with the store; after that, cached
                              metadata is served, or an error if `sync` is `always`. Listings and other strict
                              calls wait six times as long. Defaults to `5s`. Only for s3, gs, az and hdfs.
                            maxLength: 1024
                            type: string
                            x-kubernetes-validations:
                            - message: must be a duration such as 500ms, 10s or 2m
                              rule: >-
                                self.matches('^([1-9][0-9]{0,10}(ms|s|m|h|d)|([0-9]{1,5}d)?([0-9]{1,5}h)?([0-9]{1,5}(m|min))?([0-9]{1,5}(s|sec))?([0-9]{1,5}ms)?)$') && self.matches('[1-9]')
                          tenantId:
                            description: "With a ServiceAccount or `AZURE_CLIENT_SECRET`: ID of the Microsoft Entra tenant. Only for az."
                            maxLength: 1024
                            type: string
                            x-kubernetes-validations:
                            - message: must be letters, digits, '.', '_' and '-'
                              rule: self.matches('^[A-Za-z0-9._-]+$')
                          tokenEndpoint:
                            description: "With a ServiceAccount: URL of the service that exchanges its token, such as `https://host:port`. Only for s3, gs and az."
                            maxLength: 1024
                            type: string
                            x-kubernetes-validations:
                            - message: must be http://host:port or https://host:port, without user and query
                              rule: self.matches('^https?://[^@?#]+$')
                          uid:
                            description: Number of the user who owns all files and directories.
                            format: int64
                            maximum: 4294967295.0
                            minimum: 0.0
                            type: integer
                          user:
                            description: User name that is sent to HDFS. Only for hdfs.
                            maxLength: 1024
                            type: string
                            x-kubernetes-validations:
                            - message: must be letters, digits, '.', '_' and '-'
                              rule: self.matches('^[A-Za-z0-9._-]+$')
                        type: object
                      schedule:
                        description: When to take a backup. The first one is taken at once.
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
                      uri:
                        description: >-
                          Where to keep them, such as `s3://backups/forebay`. They have the file names of
                          all Datasets, so no Dataset should reach that place.
                        maxLength: 1280
                        type: string
                        x-kubernetes-validations:
                        - message: >-
                            must be s3://bucket/prefix, gs://bucket/prefix, az://container/prefix,
                            hdfs://namenode:8020/directory, pvc://claim/directory or hf://org/model@revision, without
                            user, password and '?'
                          rule: >-
                            self.matches('^(s3://[A-Za-z0-9._-]{1,255}|gs://[A-Za-z0-9._-]{1,255}|az://[A-Za-z0-9._-]{1,255}|hdfs://[A-Za-z0-9.,_:-]{1,255}|pvc://[A-Za-z0-9.-]{1,255}|hf://[A-Za-z0-9._-]{1,255})(/[^?]*)?$')
                        - message: must have no empty name, . or .. in its path
                          rule: "!self.matches('^(pvc|hf)://.*(//|/[.][.]?(/|$))')"
                    required:
                    - schedule
                    - uri
                    type: object
                    x-kubernetes-validations:
                    - message: >-
                        supported options of s3:// are endpoint, region, pathStyle, anonymous,
                        requesterPays, roleArn, tokenEndpoint, podIdentity, storageClass, sse, sseKmsKeyId, acl,
                        connectTimeout, requestTimeout, syncTimeout, idleTimeout, connections,
                        listParallel, retryBudget, links, symlinks, fileMode, dirMode, uid, gid, retries, listing,
                        syncRequests, opens
                      rule: "!has(self.options) || !self.uri.startsWith('s3://') || !(has(self.options.identityProvider) || has(self.options.gkeCluster) || has(self.options.impersonate) || has(self.options.impersonationEndpoint) || has(self.options.kmsKeyName) || has(self.options.account) || has(self.options.tenantId) || has(self.options.clientId) || has(self.options.encryptionScope) || has(self.options.user))"
                    - message: >-
                        supported options of gs:// are endpoint, anonymous, identityProvider,
                        gkeCluster, impersonate, tokenEndpoint, impersonationEndpoint, storageClass, kmsKeyName,
                        acl, connectTimeout, requestTimeout, syncTimeout, idleTimeout, connections,
                        listParallel, retryBudget, links, symlinks, fileMode, dirMode, uid, gid, retries,
                        listing, syncRequests, opens
                      rule: "!has(self.options) || !self.uri.startsWith('gs://') || !(has(self.options.region) || has(self.options.requesterPays) || has(self.options.roleArn) || has(self.options.podIdentity) || has(self.options.sse) || has(self.options.sseKmsKeyId) || has(self.options.account) || has(self.options.tenantId) || has(self.options.clientId) || has(self.options.encryptionScope) || has(self.options.user))"
                    - message: >-
                        supported options of az:// are endpoint, anonymous, account, tenantId,
                        clientId, tokenEndpoint, storageClass, encryptionScope, connectTimeout, requestTimeout,
                        syncTimeout, idleTimeout, connections, retryBudget, links, symlinks, fileMode,
                        dirMode, uid, gid, retries, listing, syncRequests, opens
                      rule: "!has(self.options) || !self.uri.startsWith('az://') || !(has(self.options.region) || has(self.options.requesterPays) || has(self.options.roleArn) || has(self.options.podIdentity) || has(self.options.sse) || has(self.options.sseKmsKeyId) || has(self.options.acl) || has(self.options.listParallel) || has(self.options.identityProvider) || has(self.options.gkeCluster) || has(self.options.impersonate) || has(self.options.impersonationEndpoint) || has(self.options.kmsKeyName) || has(self.options.user))"
                    - message: >-
                        supported options of hdfs:// are user, requestTimeout, syncTimeout,
                        idleTimeout, connections, listParallel, retryBudget, links, symlinks, fileMode, dirMode,
                        uid, gid, retries, syncRequests, opens
                      rule: "!has(self.options) || !self.uri.startsWith('hdfs://') || !(has(self.options.endpoint) || has(self.options.region) || has(self.options.requesterPays) || has(self.options.roleArn) || has(self.options.tokenEndpoint) || has(self.options.podIdentity) || has(self.options.storageClass) || has(self.options.sse) || has(self.options.sseKmsKeyId) || has(self.options.acl) || has(self.options.connectTimeout) || has(self.options.listing) || has(self.options.identityProvider) || has(self.options.gkeCluster) || has(self.options.impersonate) || has(self.options.impersonationEndpoint) || has(self.options.kmsKeyName) || has(self.options.account) || has(self.options.tenantId) || has(self.options.clientId) || has(self.options.encryptionScope))"
                    - message: >-
                        supported options of pvc:// are links, symlinks, fileMode, dirMode, uid, gid,
                        opens
                      rule: "!has(self.options) || !self.uri.startsWith('pvc://') || !(has(self.options.endpoint) || has(self.options.region) || has(self.options.requesterPays) || has(self.options.roleArn) || has(self.options.tokenEndpoint) || has(self.options.podIdentity) || has(self.options.storageClass) || has(self.options.sse) || has(self.options.sseKmsKeyId) || has(self.options.acl) || has(self.options.connectTimeout) || has(self.options.requestTimeout) || has(self.options.syncTimeout) || has(self.options.idleTimeout) || has(self.options.connections) || has(self.options.listParallel) || has(self.options.retryBudget) || has(self.options.retries) || has(self.options.listing) || has(self.options.syncRequests) || has(self.options.identityProvider) || has(self.options.gkeCluster) || has(self.options.impersonate) || has(self.options.impersonationEndpoint) || has(self.options.kmsKeyName) || has(self.options.account) || has(self.options.tenantId) || has(self.options.clientId) || has(self.options.encryptionScope) || has(self.options.user))"
                    - message: >-
                        supported options of hf:// are endpoint, anonymous, connectTimeout,
                        requestTimeout, idleTimeout, connections, retryBudget, fileMode, dirMode, uid, gid, retries,
                        opens
                      rule: "!has(self.options) || !self.uri.startsWith('hf://') || !(has(self.options.region) || has(self.options.requesterPays) || has(self.options.roleArn) || has(self.options.tokenEndpoint) || has(self.options.podIdentity) || has(self.options.storageClass) || has(self.options.sse) || has(self.options.sseKmsKeyId) || has(self.options.acl) || has(self.options.syncTimeout) || has(self.options.listParallel) || has(self.options.links) || has(self.options.symlinks) || has(self.options.listing) || has(self.options.syncRequests) || has(self.options.identityProvider) || has(self.options.gkeCluster) || has(self.options.impersonate) || has(self.options.impersonationEndpoint) || has(self.options.kmsKeyName) || has(self.options.account) || has(self.options.tenantId) || has(self.options.clientId) || has(self.options.encryptionScope) || has(self.options.user))"
                    - message: auth is required for a bucket
                      rule: has(self.auth) || self.uri.startsWith('hdfs://')
                    - message: uri must name a bucket or HDFS
                      rule: "!self.uri.startsWith('pvc://') && !self.uri.startsWith('hf://')"
                  env:
                    description: >-
                      Environment variables of the containers, such as `HTTPS_PROXY`. Defaults to
                      none.
                    items:
                      description: An environment variable.
                      properties:
                        name:
                          description: Name of the variable.
                          maxLength: 253
                          minLength: 1
                          type: string
                        value:
                          description: Value of the variable.
                          maxLength: 4096
                          type: string
                      required:
                      - name
                      - value
                      type: object
                    maxItems: 64
                    type: array
                    x-kubernetes-list-map-keys:
                    - name
                    x-kubernetes-list-type: map
                  nodeSelector:
                    additionalProperties:
                      maxLength: 63
                      type: string
                    description: "Labels that a node must have to run the pods, such as `{node.kubernetes.io/instance-type: i4i.4xlarge}`. Defaults to all nodes."
                    maxProperties: 16
                    type: object
                  priorityClassName:
                    description: >-
                      Name of the PriorityClass of the pods. Defaults to the class `forebay`, which
                      the installation creates.
                    maxLength: 253
                    minLength: 1
                    type: string
                  replicas:
                    default: 1
                    description: "Number of masters: 1, 3 or 5. Three masters tolerate the failure of one, five the failure of two. Can be changed while the cluster is in use. Defaults to 1."
                    minimum: 0.0
                    type: integer
                    x-kubernetes-validations:
                    - message: "must be 1, 3 or 5: an even number tolerates no more failures than the odd number below it"
                      rule: self in [1, 3, 5]
                  resources:
                    description: >-
                      CPU and memory of each pod. Half of the memory limit is used for caches and
                      buffers; quotas of MEM tiers are added to it. Defaults to requests of 100m CPU and
                      512Mi memory, and a limit of 1Gi memory.
                    properties:
                      limits:
                        description: CPU and memory that the pod cannot exceed.
                        properties:
                          cpu:
                            anyOf:
                            - {}
                            - {}
                            description: CPU cores, such as `2`, `"1.5"` or `500m`.
                            maxLength: 16
                            minimum: 1.0
                            pattern: >-
                              ^([1-9][0-9]*m|0*[1-9][0-9]*([.][0-9]{1,3})?|0+[.]([1-9][0-9]{0,2}|0[1-9][0-9]?|00[1-9]))$
                            x-kubernetes-int-or-string: true
                          memory:
                            description: Memory in bytes, such as `512Mi` or `4Gi`.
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
                      requests:
                        description: CPU and memory that are reserved for the pod.
                        properties:
                          cpu:
                            anyOf:
                            - {}
                            - {}
                            description: CPU cores, such as `2`, `"1.5"` or `500m`.
                            maxLength: 16
                            minimum: 1.0
                            pattern: >-
                              ^([1-9][0-9]*m|0*[1-9][0-9]*([.][0-9]{1,3})?|0+[.]([1-9][0-9]{0,2}|0[1-9][0-9]?|00[1-9]))$
                            x-kubernetes-int-or-string: true
                          memory:
                            description: Memory in bytes, such as `512Mi` or `4Gi`.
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
                    type: object
                    x-kubernetes-validations:
                    - message: requests.memory must not exceed limits.memory
                      rule: "!has(self.requests) || !has(self.limits) || !has(self.requests.memory) || !has(self.limits.memory) || !isQuantity(self.requests.memory) || !isQuantity(self.limits.memory) || quantity(self.requests.memory).compareTo(quantity(self.limits.memory)) <= 0"
                  restoreFrom:
                    description: >-
                      Starts the cluster from the newest backup of another one. It has no effect once
                      the cluster has run, so it can stay in the manifest. Defaults to starting empty.
                    properties:
                      auth:
                        description: >-
                          How to authenticate to the store, with a Secret or ServiceAccount in the
                          namespace of the CacheCluster.
                        properties:
                          anonymous:
                            description: "`true` sends unsigned requests, for public buckets."
                            type: boolean
                          secretRef:
                            description: "Secret with the credentials, in the namespace of the Dataset. Its keys are, for s3: `AWS_ACCESS_KEY_ID`, `AWS_SECRET_ACCESS_KEY`, `AWS_SESSION_TOKEN` (optional), `ca.crt` (optional); for gs: `GOOGLE_SERVICE_ACCOUNT_KEY`, `ca.crt` (optional); for az: `AZURE_STORAGE_ACCOUNT_KEY`, `AZURE_STORAGE_SAS_TOKEN` or `AZURE_CLIENT_SECRET`, `ca.crt` (optional); for hf: `HF_TOKEN`, `ca.crt` (optional). Changes of the Secret take effect without a restart."
                            properties:
                              name:
                                description: Name of the Secret.
                                maxLength: 253
                                minLength: 1
                                type: string
                            required:
                            - name
                            type: object
                          serviceAccountName:
                            description: "ServiceAccount in the same namespace. Its tokens are exchanged for temporary credentials of the identity in the options: `roleArn` for s3, `identityProvider` for gs, `tenantId` and `clientId` for az. The author of this object must be allowed to create its tokens."
                            maxLength: 253
                            minLength: 1
                            pattern: ^[a-z0-9][-.a-z0-9]*$
                            type: string
                        type: object
                        x-kubernetes-validations:
                        - message: "requires exactly one of secretRef, serviceAccountName and anonymous: true"
                          rule: "[has(self.secretRef), has(self.serviceAccountName), has(self.anonymous) && self.anonymous].exists_one(x, x)"
                      cluster:
                        description: "ID of that cluster: its `status.masters.clusterId`, which is also the name of its directory below `uri`."
                        maxLength: 64
                        type: string
                        x-kubernetes-validations:
                        - message: "must be the ID of a cluster, such as 0b9c3c1e-6f0a-4c1b-9d53-2a7e5f8d4c10: list the directories below uri"
                          rule: self.matches('^[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}$')
                      options:
                        description: Options of the store, as in the mount of a Dataset.
                        properties:
                          account:
                            description: Storage account. Only for az.
                            maxLength: 1024
                            type: string
                            x-kubernetes-validations:
                            - message: must be letters, digits, '.', '_' and '-'
                              rule: self.matches('^[A-Za-z0-9._-]+$')
                          acl:
                            description: >-
                              Canned ACL of uploads and copies, such as `bucket-owner-full-control`. Only for
                              s3 and gs.
                            maxLength: 1024
                            type: string
                            x-kubernetes-validations:
                            - message: must be letters, digits, '.', '_' and '-'
                              rule: self.matches('^[A-Za-z0-9._-]+$')
                          anonymous:
                            description: "`true` sends unsigned requests, for public buckets. Defaults to `false`. Only for s3, gs, az and hf."
                            x-kubernetes-preserve-unknown-fields: true
                          clientId:
                            description: "With a ServiceAccount or `AZURE_CLIENT_SECRET`: ID of the application or managed identity. Only for az."
                            maxLength: 1024
                            type: string
                            x-kubernetes-validations:
                            - message: must be letters, digits, '.', '_' and '-'
                              rule: self.matches('^[A-Za-z0-9._-]+$')
                          connectTimeout:
                            description: >-
                              Maximum time to connect, including TLS. Defaults to `5s`. Only for s3, gs, az
                              and hf.
                            maxLength: 1024
                            type: string
                            x-kubernetes-validations:
                            - message: must be a duration such as 500ms, 10s or 2m
                              rule: >-
                                self.matches('^([1-9][0-9]{0,10}(ms|s|m|h|d)|([0-9]{1,5}d)?([0-9]{1,5}h)?([0-9]{1,5}(m|min))?([0-9]{1,5}(s|sec))?([0-9]{1,5}ms)?)$') && self.matches('[1-9]')
                          connections:
                            anyOf:
                            - {}
                            - {}
                            description: >-
                              Maximum number of concurrent requests per process and mount. Defaults to `256`.
                              Only for s3, gs, az, hdfs and hf.
                            maximum: 10000.0
                            minimum: 1.0
                            pattern: ^[0-9]{1,7}$
                            x-kubernetes-int-or-string: true
                          dirMode:
                            description: Permissions of all directories.
                            maximum: 511.0
                            minimum: 0.0
                            type: integer
                          encryptionScope:
                            description: Encryption scope of uploads. Only for az.
                            maxLength: 1024
                            type: string
                            x-kubernetes-validations:
                            - message: must be letters, digits, '.', '_' and '-'
                              rule: self.matches('^[A-Za-z0-9._-]+$')
                          endpoint:
                            description: >-
                              URL of the service without the bucket, such as `https://host:port`. Only for
                              s3, gs, az and hf.
                            maxLength: 1024
                            type: string
                            x-kubernetes-validations:
                            - message: must be http://host:port or https://host:port, without user and query
                              rule: self.matches('^https?://[^@?#]+$')
                          fileMode:
                            description: Permissions of all files; `0755` lets programs be started.
                            maximum: 511.0
                            minimum: 0.0
                            type: integer
                          gid:
                            description: Number of the group of all files and directories.
                            format: int64
                            maximum: 4294967295.0
                            minimum: 0.0
                            type: integer
                          gkeCluster:
                            description: "With a ServiceAccount, in place of a provider: this cluster of GKE, `projects/ID/locations/LOCATION/clusters/NAME`. Only for gs."
                            maxLength: 1024
                            type: string
                            x-kubernetes-validations:
                            - message: must be the name of a cloud resource
                              rule: self.matches('^[A-Za-z0-9._:/@+=,-]+$')
                          identityProvider:
                            description: "With a ServiceAccount: the provider that trusts it, `projects/NUMBER/locations/global/workloadIdentityPools/POOL/providers/NAME`. Only for gs."
                            maxLength: 1024
                            type: string
                            x-kubernetes-validations:
                            - message: must be the name of a cloud resource
                              rule: self.matches('^[A-Za-z0-9._:/@+=,-]+$')
                          idleTimeout:
                            description: >-
                              Maximum pause within a response before the rest is requested again. Defaults to
                              `10s`. Only for s3, gs, az, hdfs and hf.
                            maxLength: 1024
                            type: string
                            x-kubernetes-validations:
                            - message: must be a duration such as 500ms, 10s or 2m
                              rule: >-
                                self.matches('^([1-9][0-9]{0,10}(ms|s|m|h|d)|([0-9]{1,5}d)?([0-9]{1,5}h)?([0-9]{1,5}(m|min))?([0-9]{1,5}(s|sec))?([0-9]{1,5}ms)?)$') && self.matches('[1-9]')
                          impersonate:
                            description: "With a ServiceAccount: email address of the Google service account that it acts as. Only for gs."
                            maxLength: 1024
                            type: string
                            x-kubernetes-validations:
                            - message: must be the name of a cloud resource
                              rule: self.matches('^[A-Za-z0-9._:/@+=,-]+$')
                          impersonationEndpoint:
                            description: "With `impersonate`: URL of the Service Account Credentials API, if it is not that of Google Cloud. Only for gs."
                            maxLength: 1024
                            type: string
                            x-kubernetes-validations:
                            - message: must be http://host:port or https://host:port, without user and query
                              rule: self.matches('^https?://[^@?#]+$')
                          kmsKeyName:
                            description: "Key of Cloud KMS for uploads and copies: `projects/P/locations/L/keyRings/R/cryptoKeys/K`. Only for gs."
                            maxLength: 1024
                            type: string
                            x-kubernetes-validations:
                            - message: must be the name of a cloud resource
                              rule: self.matches('^[A-Za-z0-9._:/@+=,-]+$')
                          links:
                            description: >-
                              With `copy`, `link` copies a file in the store, and fails if the new name
                              exists. Only for s3, gs, az, hdfs and pvc.
                            enum:
                            - "off"
                            - copy
                            type: string
                          listParallel:
                            anyOf:
                            - {}
                            - {}
                            description: >-
                              Maximum number of concurrent requests to list a large directory; `1` lists it
                              sequentially. Defaults to `16`. Only for s3, gs and hdfs.
                            maximum: 256.0
                            minimum: 1.0
                            pattern: ^[0-9]{1,7}$
                            x-kubernetes-int-or-string: true
                          listing:
                            description: "`false` for a bucket whose objects may be read but not listed: files open by path, and directories cannot be read. Defaults to `true`. Only for s3, gs and az."
                            type: boolean
                          opens:
                            description: "With `skip`, the kernel opens the files of a read-only mount without asking, which suits small files. `auto`: if they are frozen and mostly small. Defaults to `auto`."
                            enum:
                            - auto
                            - check
                            - skip
                            type: string
                          pathStyle:
                            description: "`true` requests `http://host/bucket/key`, `false` requests `http://bucket.host/key`. Only for s3."
                            x-kubernetes-preserve-unknown-fields: true
                          podIdentity:
                            description: "`true` uses the EKS Pod Identity of masters and workers, which `spec.podIdentity` of the CacheCluster must grant. Defaults to `false`. Only for s3."
                            type: boolean
                          region:
                            description: Region of the bucket. Only for s3.
                            maxLength: 1024
                            type: string
                            x-kubernetes-validations:
                            - message: must be letters, digits, '.', '_' and '-'
                              rule: self.matches('^[A-Za-z0-9._-]+$')
                          requestTimeout:
                            description: >-
                              Maximum time to wait for a response. Defaults to `15s`. Only for s3, gs, az,
                              hdfs and hf.
                            maxLength: 1024
                            type: string
                            x-kubernetes-validations:
                            - message: must be a duration such as 500ms, 10s or 2m
                              rule: >-
                                self.matches('^([1-9][0-9]{0,10}(ms|s|m|h|d)|([0-9]{1,5}d)?([0-9]{1,5}h)?([0-9]{1,5}(m|min))?([0-9]{1,5}(s|sec))?([0-9]{1,5}ms)?)$') && self.matches('[1-9]')
                          requesterPays:
                            description: "`true` pays for requests to a bucket whose owner has enabled Requester Pays. Defaults to `false`. Only for s3."
                            type: boolean
                          retries:
                            anyOf:
                            - {}
                            - {}
                            description: >-
                              Maximum number of retries of a request after transient failures. If it is set,
                              reads and uploads in mounts do not wait any longer. Defaults to `6`. Only for s3,
                              gs, az, hdfs and hf.
                            maximum: 100.0
                            minimum: 0.0
                            pattern: ^[0-9]{1,7}$
                            x-kubernetes-int-or-string: true
                          retryBudget:
                            anyOf:
                            - {}
                            - {}
                            description: >-
                              Number of retries that a mount can make in a row; ten successful requests
                              restore one. Defaults to `100`. Only for s3, gs, az, hdfs and hf.
                            maximum: 1000000.0
                            minimum: 0.0
                            pattern: ^[0-9]{1,7}$
                            x-kubernetes-int-or-string: true
                          roleArn:
                            description: "With a ServiceAccount: ARN of the IAM role that trusts it. Only for s3."
                            maxLength: 1024
                            type: string
                            x-kubernetes-validations:
                            - message: must be the name of a cloud resource
                              rule: self.matches('^[A-Za-z0-9._:/@+=,-]+$')
                          sse:
                            description: Server-side encryption that uploads and copies ask for. Only for s3.
                            enum:
                            - AES256
                            - aws:kms
                            - aws:kms:dsse
                            type: string
                          sseKmsKeyId:
                            description: >-
                              ID, ARN or alias of the KMS key for uploads and copies; implies `sse=aws:kms`.
                              Only for s3.
                            maxLength: 1024
                            type: string
                            x-kubernetes-validations:
                            - message: must be the name of a cloud resource
                              rule: self.matches('^[A-Za-z0-9._:/@+=,-]+$')
                          storageClass:
                            description: >-
                              Storage class of new objects, such as `STANDARD_IA` or `NEARLINE`; in Azure the
                              access tier, such as `Cool`. Only for s3, gs and az.
                            maxLength: 1024
                            type: string
                            x-kubernetes-validations:
                            - message: must be letters, digits, '.', '_' and '-'
                              rule: self.matches('^[A-Za-z0-9._-]+$')
                          symlinks:
                            description: >-
                              With `files`, read-only mounts list the file `NAME.rclonelink` instead of the
                              symbolic link `NAME`. Defaults to `show`. Only for s3, gs, az, hdfs and pvc.
                            enum:
                            - files
                            - show
                            type: string
                          syncRequests:
                            description: "Requests per minute with which `sync: auto` compares unchanged directories; changes in those then show up after up to an hour. Only for s3, gs, az and hdfs."
                            format: int64
                            maximum: 1000000.0
                            minimum: 1.0
                            type: integer
                          syncTimeout:
                            description: >-
                              Maximum time to compare cached metadata with the store; after that, cached
                              metadata is served, or an error if `sync` is `always`. Listings and other strict
                              calls wait six times as long. Defaults to `5s`. Only for s3, gs, az and hdfs.
                            maxLength: 1024
                            type: string
                            x-kubernetes-validations:
                            - message: must be a duration such as 500ms, 10s or 2m
                              rule: >-
                                self.matches('^([1-9][0-9]{0,10}(ms|s|m|h|d)|([0-9]{1,5}d)?([0-9]{1,5}h)?([0-9]{1,5}(m|min))?([0-9]{1,5}(s|sec))?([0-9]{1,5}ms)?)$') && self.matches('[1-9]')
                          tenantId:
                            description: "With a ServiceAccount or `AZURE_CLIENT_SECRET`: ID of the Microsoft Entra tenant. Only for az."
                            maxLength: 1024
                            type: string
                            x-kubernetes-validations:
                            - message: must be letters, digits, '.', '_' and '-'
                              rule: self.matches('^[A-Za-z0-9._-]+$')
                          tokenEndpoint:
                            description: "With a ServiceAccount: URL of the service that exchanges its token, such as `https://host:port`. Only for s3, gs and az."
                            maxLength: 1024
                            type: string
                            x-kubernetes-validations:
                            - message: must be http://host:port or https://host:port, without user and query
                              rule: self.matches('^https?://[^@?#]+$')
                          uid:
                            description: Number of the user who owns all files and directories.
                            format: int64
                            maximum: 4294967295.0
                            minimum: 0.0
                            type: integer
                          user:
                            description: User name that is sent to HDFS. Only for hdfs.
                            maxLength: 1024
                            type: string
                            x-kubernetes-validations:
                            - message: must be letters, digits, '.', '_' and '-'
                              rule: self.matches('^[A-Za-z0-9._-]+$')
                        type: object
                      uri:
                        description: Its `spec.masters.backup.uri`, such as `s3://backups/forebay`.
                        maxLength: 1280
                        type: string
                        x-kubernetes-validations:
                        - message: >-
                            must be s3://bucket/prefix, gs://bucket/prefix, az://container/prefix,
                            hdfs://namenode:8020/directory, pvc://claim/directory or hf://org/model@revision, without
                            user, password and '?'
                          rule: >-
                            self.matches('^(s3://[A-Za-z0-9._-]{1,255}|gs://[A-Za-z0-9._-]{1,255}|az://[A-Za-z0-9._-]{1,255}|hdfs://[A-Za-z0-9.,_:-]{1,255}|pvc://[A-Za-z0-9.-]{1,255}|hf://[A-Za-z0-9._-]{1,255})(/[^?]*)?$')
                        - message: must have no empty name, . or .. in its path
                          rule: "!self.matches('^(pvc|hf)://.*(//|/[.][.]?(/|$))')"
                    required:
                    - cluster
                    - uri
                    type: object
                    x-kubernetes-validations:
                    - message: >-
                        supported options of s3:// are endpoint, region, pathStyle, anonymous,
                        requesterPays, roleArn, tokenEndpoint, podIdentity, storageClass, sse, sseKmsKeyId, acl,
                        connectTimeout, requestTimeout, syncTimeout, idleTimeout, connections,
                        listParallel, retryBudget, links, symlinks, fileMode, dirMode, uid, gid, retries, listing,
                        syncRequests, opens
                      rule: "!has(self.options) || !self.uri.startsWith('s3://') || !(has(self.options.identityProvider) || has(self.options.gkeCluster) || has(self.options.impersonate) || has(self.options.impersonationEndpoint) || has(self.options.kmsKeyName) || has(self.options.account) || has(self.options.tenantId) || has(self.options.clientId) || has(self.options.encryptionScope) || has(self.options.user))"
                    - message: >-
                        supported options of gs:// are endpoint, anonymous, identityProvider,
                        gkeCluster, impersonate, tokenEndpoint, impersonationEndpoint, storageClass, kmsKeyName,
                        acl, connectTimeout, requestTimeout, syncTimeout, idleTimeout, connections,
                        listParallel, retryBudget, links, symlinks, fileMode, dirMode, uid, gid, retries,
                        listing, syncRequests, opens
                      rule: "!has(self.options) || !self.uri.startsWith('gs://') || !(has(self.options.region) || has(self.options.requesterPays) || has(self.options.roleArn) || has(self.options.podIdentity) || has(self.options.sse) || has(self.options.sseKmsKeyId) || has(self.options.account) || has(self.options.tenantId) || has(self.options.clientId) || has(self.options.encryptionScope) || has(self.options.user))"
                    - message: >-
                        supported options of az:// are endpoint, anonymous, account, tenantId,
                        clientId, tokenEndpoint, storageClass, encryptionScope, connectTimeout, requestTimeout,
                        syncTimeout, idleTimeout, connections, retryBudget, links, symlinks, fileMode,
                        dirMode, uid, gid, retries, listing, syncRequests, opens
                      rule: "!has(self.options) || !self.uri.startsWith('az://') || !(has(self.options.region) || has(self.options.requesterPays) || has(self.options.roleArn) || has(self.options.podIdentity) || has(self.options.sse) || has(self.options.sseKmsKeyId) || has(self.options.acl) || has(self.options.listParallel) || has(self.options.identityProvider) || has(self.options.gkeCluster) || has(self.options.impersonate) || has(self.options.impersonationEndpoint) || has(self.options.kmsKeyName) || has(self.options.user))"
                    - message: >-
                        supported options of hdfs:// are user, requestTimeout, syncTimeout,
                        idleTimeout, connections, listParallel, retryBudget, links, symlinks, fileMode, dirMode,
                        uid, gid, retries, syncRequests, opens
                      rule: "!has(self.options) || !self.uri.startsWith('hdfs://') || !(has(self.options.endpoint) || has(self.options.region) || has(self.options.requesterPays) || has(self.options.roleArn) || has(self.options.tokenEndpoint) || has(self.options.podIdentity) || has(self.options.storageClass) || has(self.options.sse) || has(self.options.sseKmsKeyId) || has(self.options.acl) || has(self.options.connectTimeout) || has(self.options.listing) || has(self.options.identityProvider) || has(self.options.gkeCluster) || has(self.options.impersonate) || has(self.options.impersonationEndpoint) || has(self.options.kmsKeyName) || has(self.options.account) || has(self.options.tenantId) || has(self.options.clientId) || has(self.options.encryptionScope))"
                    - message: >-
                        supported options of pvc:// are links, symlinks, fileMode, dirMode, uid, gid,
                        opens
                      rule: "!has(self.options) || !self.uri.startsWith('pvc://') || !(has(self.options.endpoint) || has(self.options.region) || has(self.options.requesterPays) || has(self.options.roleArn) || has(self.options.tokenEndpoint) || has(self.options.podIdentity) || has(self.options.storageClass) || has(self.options.sse) || has(self.options.sseKmsKeyId) || has(self.options.acl) || has(self.options.connectTimeout) || has(self.options.requestTimeout) || has(self.options.syncTimeout) || has(self.options.idleTimeout) || has(self.options.connections) || has(self.options.listParallel) || has(self.options.retryBudget) || has(self.options.retries) || has(self.options.listing) || has(self.options.syncRequests) || has(self.options.identityProvider) || has(self.options.gkeCluster) || has(self.options.impersonate) || has(self.options.impersonationEndpoint) || has(self.options.kmsKeyName) || has(self.options.account) || has(self.options.tenantId) || has(self.options.clientId) || has(self.options.encryptionScope) || has(self.options.user))"
                    - message: >-
                        supported options of hf:// are endpoint, anonymous, connectTimeout,
                        requestTimeout, idleTimeout, connections, retryBudget, fileMode, dirMode, uid, gid, retries,
                        opens
                      rule: "!has(self.options) || !self.uri.startsWith('hf://') || !(has(self.options.region) || has(self.options.requesterPays) || has(self.options.roleArn) || has(self.options.tokenEndpoint) || has(self.options.podIdentity) || has(self.options.storageClass) || has(self.options.sse) || has(self.options.sseKmsKeyId) || has(self.options.acl) || has(self.options.syncTimeout) || has(self.options.listParallel) || has(self.options.links) || has(self.options.symlinks) || has(self.options.listing) || has(self.options.syncRequests) || has(self.options.identityProvider) || has(self.options.gkeCluster) || has(self.options.impersonate) || has(self.options.impersonationEndpoint) || has(self.options.kmsKeyName) || has(self.options.account) || has(self.options.tenantId) || has(self.options.clientId) || has(self.options.encryptionScope) || has(self.options.user))"
                    - message: auth is required for a bucket
                      rule: has(self.auth) || self.uri.startsWith('hdfs://')
                    - message: uri must name a bucket or HDFS
                      rule: "!self.uri.startsWith('pvc://') && !self.uri.startsWith('hf://')"
                  storage:
                    default:
                      size: 10Gi
                    description: >-
                      Volume of each master. It stores the journal and the metadata, about 1 KiB per
                      file. Defaults to 10Gi of the default StorageClass.
                    properties:
                      memory:
                        description: >-
                          Keeps journal and metadata in memory instead of a volume, so that no file name
                          reaches a disk. `size` is added to the memory requests and limits of the pods. If
                          most masters lose their pods at once, the metadata is lost as with their
                          volumes. Needs 3 or 5 replicas, and cannot be changed. Defaults to false.
                        type: boolean
                      size:
                        default: 10Gi
                        description: >-
                          Size of the volume, at least 1Gi. Can be increased if the StorageClass allows
                          volume expansion, and cannot be decreased. Defaults to 10Gi.
                        maxLength: 28
                        type: string
                        x-kubernetes-validations:
                        - message: >-
                            must be a size in bytes such as 512Mi, 10Gi or 1.5Ti, at least 1 and less than
                            8Ei
                          rule: >-
                            self.matches('^[1-9][0-9]*([.][0-9]{1,9})?(k|M|G|T|P|E|Ki|Mi|Gi|Ti|Pi|Ei)?$')
                            && quantity(self).compareTo(quantity('8Ei')) < 0
                        - message: must be at least 1Gi
                          rule: "!isQuantity(self) || quantity(self).compareTo(quantity('1Gi')) >= 0"
                        - message: cannot be decreased
                          rule: "!isQuantity(self) || quantity(self).compareTo(quantity(oldSelf)) >= 0"
                      storageClassName:
                        description: >-
                          Name of the StorageClass; `""` binds existing volumes. Cannot be changed.
                          Defaults to the default StorageClass.
                        maxLength: 253
                        type: string
                    type: object
                    x-kubernetes-validations:
                    - message: "storageClassName cannot be changed: restore a backup into a new CacheCluster"
                      rule: >-
                        has(self.memory) && self.memory || has(self.storageClassName) ==
                        has(oldSelf.storageClassName) && (!has(self.storageClassName) || self.storageClassName ==
                        oldSelf.storageClassName)
                    - message: "memory cannot be changed: create another CacheCluster"
                      rule: (has(self.memory) && self.memory) == (has(oldSelf.memory) && oldSelf.memory)
                    - message: memory excludes storageClassName
                      rule: "!has(self.memory) || !self.memory || !has(self.storageClassName)"
                  template:
                    description: What else the pods get, in the form of a pod template.
                    properties:
                      metadata:
                        description: Labels and annotations of the pods.
                        properties:
                          annotations:
                            additionalProperties:
                              maxLength: 4096
                              type: string
                            description: "Annotations, such as `{sidecar.istio.io/inject: \"false\"}`."
                            maxProperties: 16
                            type: object
                          labels:
                            additionalProperties:
                              maxLength: 63
                              type: string
                            description: Labels in addition to those of the operator.
                            maxProperties: 16
                            type: object
                        type: object
                        x-kubernetes-validations:
                        - message: labels that start with forebay.io/ or app.kubernetes.io/ are set by the operator
                          rule: "!has(self.labels) || self.labels.all(name, !name.startsWith('forebay.io/') && !name.startsWith('app.kubernetes.io/'))"
                      spec:
                        description: Specification of the pods.
                        properties:
                          affinity:
                            description: >-
                              Affinity, as in a pod. It adds to the rule that keeps masters, or workers, on
                              different nodes. Defaults to none.
                            properties:
                              nodeAffinity:
                                description: As in a pod.
                                properties:
                                  preferredDuringSchedulingIgnoredDuringExecution:
                                    description: As in a pod.
                                    items:
                                      description: As in a pod.
                                      properties:
                                        preference:
                                          description: As in a pod.
                                          properties:
                                            matchExpressions:
                                              description: As in a pod.
                                              items:
                                                description: As in a pod.
                                                properties:
                                                  key:
                                                    description: As in a pod.
                                                    maxLength: 317
                                                    type: string
                                                  operator:
                                                    description: As in a pod.
                                                    maxLength: 317
                                                    type: string
                                                  values:
                                                    description: As in a pod.
                                                    items:
                                                      maxLength: 317
                                                      type: string
                                                    maxItems: 256
                                                    type: array
                                                required:
                                                - key
                                                - operator
                                                type: object
                                              maxItems: 256
                                              type: array
                                            matchFields:
                                              description: As in a pod.
                                              items:
                                                description: As in a pod.
                                                properties:
                                                  key:
                                                    description: As in a pod.
                                                    maxLength: 317
                                                    type: string
                                                  operator:
                                                    description: As in a pod.
                                                    maxLength: 317
                                                    type: string
                                                  values:
                                                    description: As in a pod.
                                                    items:
                                                      maxLength: 317
                                                      type: string
                                                    maxItems: 256
                                                    type: array
                                                required:
                                                - key
                                                - operator
                                                type: object
                                              maxItems: 256
                                              type: array
                                          type: object
                                        weight:
                                          description: As in a pod.
                                          format: int32
                                          type: integer
                                      required:
                                      - preference
                                      - weight
                                      type: object
                                    maxItems: 256
                                    type: array
                                  requiredDuringSchedulingIgnoredDuringExecution:
                                    description: As in a pod.
                                    properties:
                                      nodeSelectorTerms:
                                        description: As in a pod.
                                        items:
                                          description: As in a pod.
                                          properties:
                                            matchExpressions:
                                              description: As in a pod.
                                              items:
                                                description: As in a pod.
                                                properties:
                                                  key:
                                                    description: As in a pod.
                                                    maxLength: 317
                                                    type: string
                                                  operator:
                                                    description: As in a pod.
                                                    maxLength: 317
                                                    type: string
                                                  values:
                                                    description: As in a pod.
                                                    items:
                                                      maxLength: 317
                                                      type: string
                                                    maxItems: 256
                                                    type: array
                                                required:
                                                - key
                                                - operator
                                                type: object
                                              maxItems: 256
                                              type: array
                                            matchFields:
                                              description: As in a pod.
                                              items:
                                                description: As in a pod.
                                                properties:
                                                  key:
                                                    description: As in a pod.
                                                    maxLength: 317
                                                    type: string
                                                  operator:
                                                    description: As in a pod.
                                                    maxLength: 317
                                                    type: string
                                                  values:
                                                    description: As in a pod.
                                                    items:
                                                      maxLength: 317
                                                      type: string
                                                    maxItems: 256
                                                    type: array
                                                required:
                                                - key
                                                - operator
                                                type: object
                                              maxItems: 256
                                              type: array
                                          type: object
                                        maxItems: 256
                                        type: array
                                    required:
                                    - nodeSelectorTerms
                                    type: object
                                type: object
                              podAffinity:
                                description: As in a pod.
                                properties:
                                  preferredDuringSchedulingIgnoredDuringExecution:
                                    description: As in a pod.
                                    items:
                                      description: As in a pod.
                                      properties:
                                        podAffinityTerm:
                                          description: As in a pod.
                                          properties:
                                            labelSelector:
                                              description: As in a pod.
                                              properties:
                                                matchExpressions:
                                                  description: As in a pod.
                                                  items:
                                                    description: As in a pod.
                                                    properties:
                                                      key:
                                                        description: As in a pod.
                                                        maxLength: 317
                                                        type: string
                                                      operator:
                                                        description: As in a pod.
                                                        maxLength: 317
                                                        type: string
                                                      values:
                                                        description: As in a pod.
                                                        items:
                                                          maxLength: 317
                                                          type: string
                                                        maxItems: 256
                                                        type: array
                                                    required:
                                                    - key
                                                    - operator
                                                    type: object
                                                  maxItems: 256
                                                  type: array
                                                matchLabels:
                                                  additionalProperties:
                                                    maxLength: 317
                                                    type: string
                                                  description: As in a pod.
                                                  maxProperties: 64
                                                  type: object
                                              type: object
                                            matchLabelKeys:
                                              description: As in a pod.
                                              items:
                                                maxLength: 317
                                                type: string
                                              maxItems: 256
                                              type: array
                                            mismatchLabelKeys:
                                              description: As in a pod.
                                              items:
                                                maxLength: 317
                                                type: string
                                              maxItems: 256
                                              type: array
                                            namespaceSelector:
                                              description: As in a pod.
                                              properties:
                                                matchExpressions:
                                                  description: As in a pod.
                                                  items:
                                                    description: As in a pod.
                                                    properties:
                                                      key:
                                                        description: As in a pod.
                                                        maxLength: 317
                                                        type: string
                                                      operator:
                                                        description: As in a pod.
                                                        maxLength: 317
                                                        type: string
                                                      values:
                                                        description: As in a pod.
                                                        items:
                                                          maxLength: 317
                                                          type: string
                                                        maxItems: 256
                                                        type: array
                                                    required:
                                                    - key
                                                    - operator
                                                    type: object
                                                  maxItems: 256
                                                  type: array
                                                matchLabels:
                                                  additionalProperties:
                                                    maxLength: 317
                                                    type: string
                                                  description: As in a pod.
                                                  maxProperties: 64
                                                  type: object
                                              type: object
                                            namespaces:
                                              description: As in a pod.
                                              items:
                                                maxLength: 317
                                                type: string
                                              maxItems: 256
                                              type: array
                                            topologyKey:
                                              description: As in a pod.
                                              maxLength: 317
                                              type: string
                                          required:
                                          - topologyKey
                                          type: object
                                        weight:
                                          description: As in a pod.
                                          format: int32
                                          type: integer
                                      required:
                                      - podAffinityTerm
                                      - weight
                                      type: object
                                    maxItems: 256
                                    type: array
                                  requiredDuringSchedulingIgnoredDuringExecution:
                                    description: As in a pod.
                                    items:
                                      description: As in a pod.
                                      properties:
                                        labelSelector:
                                          description: As in a pod.
                                          properties:
                                            matchExpressions:
                                              description: As in a pod.
                                              items:
                                                description: As in a pod.
                                                properties:
                                                  key:
                                                    description: As in a pod.
                                                    maxLength: 317
                                                    type: string
                                                  operator:
                                                    description: As in a pod.
                                                    maxLength: 317
                                                    type: string
                                                  values:
                                                    description: As in a pod.
                                                    items:
                                                      maxLength: 317
                                                      type: string
                                                    maxItems: 256
                                                    type: array
                                                required:
                                                - key
                                                - operator
                                                type: object
                                              maxItems: 256
                                              type: array
                                            matchLabels:
                                              additionalProperties:
                                                maxLength: 317
                                                type: string
                                              description: As in a pod.
                                              maxProperties: 64
                                              type: object
                                          type: object
                                        matchLabelKeys:
                                          description: As in a pod.
                                          items:
                                            maxLength: 317
                                            type: string
                                          maxItems: 256
                                          type: array
                                        mismatchLabelKeys:
                                          description: As in a pod.
                                          items:
                                            maxLength: 317
                                            type: string
                                          maxItems: 256
                                          type: array
                                        namespaceSelector:
                                          description: As in a pod.
                                          properties:
                                            matchExpressions:
                                              description: As in a pod.
                                              items:
                                                description: As in a pod.
                                                properties:
                                                  key:
                                                    description: As in a pod.
                                                    maxLength: 317
                                                    type: string
                                                  operator:
                                                    description: As in a pod.
                                                    maxLength: 317
                                                    type: string
                                                  values:
                                                    description: As in a pod.
                                                    items:
                                                      maxLength: 317
                                                      type: string
                                                    maxItems: 256
                                                    type: array
                                                required:
                                                - key
                                                - operator
                                                type: object
                                              maxItems: 256
                                              type: array
                                            matchLabels:
                                              additionalProperties:
                                                maxLength: 317
                                                type: string
                                              description: As in a pod.
                                              maxProperties: 64
                                              type: object
                                          type: object
                                        namespaces:
                                          description: As in a pod.
                                          items:
                                            maxLength: 317
                                            type: string
                                          maxItems: 256
                                          type: array
                                        topologyKey:
                                          description: As in a pod.
                                          maxLength: 317
                                          type: string
                                      required:
                                      - topologyKey
                                      type: object
                                    maxItems: 256
                                    type: array
                                type: object
                              podAntiAffinity:
                                description: As in a pod.
                                properties:
                                  preferredDuringSchedulingIgnoredDuringExecution:
                                    description: As in a pod.
                                    items:
                                      description: As in a pod.
                                      properties:
                                        podAffinityTerm:
                                          description: As in a pod.
                                          properties:
                                            labelSelector:
                                              description: As in a pod.
                                              properties:
                                                matchExpressions:
                                                  description: As in a pod.
                                                  items:
                                                    description: As in a pod.
                                                    properties:
                                                      key:
                                                        description: As in a pod.
                                                        maxLength: 317
                                                        type: string
                                                      operator:
                                                        description: As in a pod.
                                                        maxLength: 317
                                                        type: string
                                                      values:
                                                        description: As in a pod.
                                                        items:
                                                          maxLength: 317
                                                          type: string
                                                        maxItems: 256
                                                        type: array
                                                    required:
                                                    - key
                                                    - operator
                                                    type: object
                                                  maxItems: 256
                                                  type: array
                                                matchLabels:
                                                  additionalProperties:
                                                    maxLength: 317
                                                    type: string
                                                  description: As in a pod.
                                                  maxProperties: 64
                                                  type: object
                                              type: object
                                            matchLabelKeys:
                                              description: As in a pod.
                                              items:
                                                maxLength: 317
                                                type: string
                                              maxItems: 256
                                              type: array
                                            mismatchLabelKeys:
                                              description: As in a pod.
                                              items:
                                                maxLength: 317
                                                type: string
                                              maxItems: 256
                                              type: array
                                            namespaceSelector:
                                              description: As in a pod.
                                              properties:
                                                matchExpressions:
                                                  description: As in a pod.
                                                  items:
                                                    description: As in a pod.
                                                    properties:
                                                      key:
                                                        description: As in a pod.
                                                        maxLength: 317
                                                        type: string
                                                      operator:
                                                        description: As in a pod.
                                                        maxLength: 317
                                                        type: string
                                                      values:
                                                        description: As in a pod.
                                                        items:
                                                          maxLength: 317
                                                          type: string
                                                        maxItems: 256
                                                        type: array
                                                    required:
                                                    - key
                                                    - operator
                                                    type: object
                                                  maxItems: 256
                                                  type: array
                                                matchLabels:
                                                  additionalProperties:
                                                    maxLength: 317
                                                    type: string
                                                  description: As in a pod.
                                                  maxProperties: 64
                                                  type: object
                                              type: object
                                            namespaces:
                                              description: As in a pod.
                                              items:
                                                maxLength: 317
                                                type: string
                                              maxItems: 256
                                              type: array
                                            topologyKey:
                                              description: As in a pod.
                                              maxLength: 317
                                              type: string
                                          required:
                                          - topologyKey
                                          type: object
                                        weight:
                                          description: As in a pod.
                                          format: int32
                                          type: integer
                                      required:
                                      - podAffinityTerm
                                      - weight
                                      type: object
                                    maxItems: 256
                                    type: array
                                  requiredDuringSchedulingIgnoredDuringExecution:
                                    description: As in a pod.
                                    items:
                                      description: As in a pod.
                                      properties:
                                        labelSelector:
                                          description: As in a pod.
                                          properties:
                                            matchExpressions:
                                              description: As in a pod.
                                              items:
                                                description: As in a pod.
                                                properties:
                                                  key:
                                                    description: As in a pod.
                                                    maxLength: 317
                                                    type: string
                                                  operator:
                                                    description: As in a pod.
                                                    maxLength: 317
                                                    type: string
                                                  values:
                                                    description: As in a pod.
                                                    items:
                                                      maxLength: 317
                                                      type: string
                                                    maxItems: 256
                                                    type: array
                                                required:
                                                - key
                                                - operator
                                                type: object
                                              maxItems: 256
                                              type: array
                                            matchLabels:
                                              additionalProperties:
                                                maxLength: 317
                                                type: string
                                              description: As in a pod.
                                              maxProperties: 64
                                              type: object
                                          type: object
                                        matchLabelKeys:
                                          description: As in a pod.
                                          items:
                                            maxLength: 317
                                            type: string
                                          maxItems: 256
                                          type: array
                                        mismatchLabelKeys:
                                          description: As in a pod.
                                          items:
                                            maxLength: 317
                                            type: string
                                          maxItems: 256
                                          type: array
                                        namespaceSelector:
                                          description: As in a pod.
                                          properties:
                                            matchExpressions:
                                              description: As in a pod.
                                              items:
                                                description: As in a pod.
                                                properties:
                                                  key:
                                                    description: As in a pod.
                                                    maxLength: 317
                                                    type: string
                                                  operator:
                                                    description: As in a pod.
                                                    maxLength: 317
                                                    type: string
                                                  values:
                                                    description: As in a pod.
                                                    items:
                                                      maxLength: 317
                                                      type: string
                                                    maxItems: 256
                                                    type: array
                                                required:
                                                - key
                                                - operator
                                                type: object
                                              maxItems: 256
                                              type: array
                                            matchLabels:
                                              additionalProperties:
                                                maxLength: 317
                                                type: string
                                              description: As in a pod.
                                              maxProperties: 64
                                              type: object
                                          type: object
                                        namespaces:
                                          description: As in a pod.
                                          items:
                                            maxLength: 317
                                            type: string
                                          maxItems: 256
                                          type: array
                                        topologyKey:
                                          description: As in a pod.
                                          maxLength: 317
                                          type: string
                                      required:
                                      - topologyKey
                                      type: object
                                    maxItems: 256
                                    type: array
                                type: object
                            type: object
                          imagePullSecrets:
                            description: >-
                              Secrets with the credentials of the registry, in the namespace of the
                              CacheCluster.
                            items:
                              description: Reference to a Secret in the same namespace.
                              properties:
                                name:
                                  description: Name of the Secret.
                                  maxLength: 253
                                  minLength: 1
                                  type: string
                              required:
                              - name
                              type: object
                            maxItems: 16
                            type: array
                            x-kubernetes-list-type: atomic
                          schedulerName:
                            description: Name of the scheduler. Defaults to the default scheduler.
                            maxLength: 253
                            minLength: 1
                            type: string
                          securityContext:
                            description: Security settings of the pods.
                            properties:
                              seLinuxOptions:
                                description: SELinux context, for nodes that enforce SELinux.
                                properties:
                                  level:
                                    description: Level, such as `s0:c123,c456`.
                                    maxLength: 253
                                    type: string
                                  role:
                                    description: Role of the process, such as `system_r`.
                                    maxLength: 253
                                    type: string
                                  type:
                                    description: Type, such as `spc_t`.
                                    maxLength: 253
                                    type: string
                                  user:
                                    description: SELinux user, such as `system_u`.
                                    maxLength: 253
                                    type: string
                                type: object
                            type: object
                          serviceAccountName:
                            description: >-
                              ServiceAccount of the pods, in the namespace of the CacheCluster. You must be
                              allowed to create its tokens. Defaults to `default`.
                            maxLength: 253
                            minLength: 1
                            type: string
                          topologySpreadConstraints:
                            description: >-
                              Spread constraints, as in a pod. One without a `labelSelector` counts these
                              pods. By default, masters prefer different zones.
                            items:
                              description: As in a pod.
                              properties:
                                labelSelector:
                                  description: As in a pod.
                                  properties:
                                    matchExpressions:
                                      description: As in a pod.
                                      items:
                                        description: As in a pod.
                                        properties:
                                          key:
                                            description: As in a pod.
                                            maxLength: 317
                                            type: string
                                          operator:
                                            description: As in a pod.
                                            maxLength: 317
                                            type: string
                                          values:
                                            description: As in a pod.
                                            items:
                                              maxLength: 317
                                              type: string
                                            maxItems: 256
                                            type: array
                                        required:
                                        - key
                                        - operator
                                        type: object
                                      maxItems: 256
                                      type: array
                                    matchLabels:
                                      additionalProperties:
                                        maxLength: 317
                                        type: string
                                      description: As in a pod.
                                      maxProperties: 64
                                      type: object
                                  type: object
                                matchLabelKeys:
                                  description: As in a pod.
                                  items:
                                    maxLength: 317
                                    type: string
                                  maxItems: 256
                                  type: array
                                maxSkew:
                                  description: As in a pod.
                                  format: int32
                                  type: integer
                                minDomains:
                                  description: As in a pod.
                                  format: int32
                                  type: integer
                                nodeAffinityPolicy:
                                  description: As in a pod.
                                  maxLength: 317
                                  type: string
                                nodeTaintsPolicy:
                                  description: As in a pod.
                                  maxLength: 317
                                  type: string
                                topologyKey:
                                  description: As in a pod.
                                  maxLength: 317
                                  type: string
                                whenUnsatisfiable:
                                  description: As in a pod.
                                  maxLength: 317
                                  type: string
                              required:
                              - maxSkew
                              - topologyKey
                              - whenUnsatisfiable
                              type: object
                            maxItems: 8
                            type: array
                        type: object
                    type: object
                  tolerations:
                    description: Taints that the pods tolerate, as in a pod. Defaults to none.
                    items:
                      description: Taints that the pods tolerate.
                      properties:
                        effect:
                          description: Effect of a taint on pods that do not tolerate it.
                          enum:
                          - NoSchedule
                          - PreferNoSchedule
                          - NoExecute
                          type: string
                        key:
                          description: >-
                            Key of the taint, such as `nvidia.com/gpu`. With operator `Exists` it can be
                            omitted, which tolerates all keys.
                          maxLength: 316
                          minLength: 1
                          type: string
                        operator:
                          description: "`Equal` tolerates taints with this `value`, `Exists` taints with any value. Defaults to `Equal`."
                          enum:
                          - Equal
                          - Exists
                          type: string
                        tolerationSeconds:
                          description: >-
                            Seconds that the pod stays on a node after a taint with effect `NoExecute` was
                            added. Defaults to no limit.
                          format: int64
                          type: integer
                        value:
                          description: Value of the taint, for operator `Equal`. Defaults to the empty value.
                          maxLength: 63
                          type: string
                      type: object
                      x-kubernetes-validations:
                      - message: operator Equal requires a key, and operator Exists does not accept a value
                        rule: "(!has(self.operator) || self.operator == 'Equal') ? has(self.key) : !has(self.value)"
                      - message: tolerationSeconds requires effect NoExecute
                        rule: "!has(self.tolerationSeconds) || (has(self.effect) && self.effect == 'NoExecute')"
                    maxItems: 32
                    type: array
                    x-kubernetes-list-type: atomic
                type: object
                x-kubernetes-validations:
                - message: "storage.memory needs 3 or 5 replicas: a single master would lose all metadata with its pod"
                  rule: "!has(self.storage) || !has(self.storage.memory) || !self.storage.memory || has(self.replicas) && self.replicas >= 3"
              placement:
                description: The workers among which a file has one home.
                enum:
                - cluster
                - zone
                type: string
              podIdentity:
                description: >-
                  Grants the EKS Pod Identity of masters and workers to mounts with the option
                  `podIdentity`. Removing an entry refuses new and changed mounts, and does not
                  interrupt existing ones. Defaults to none.
                items:
                  description: >-
                    Lets the Datasets of some namespaces use the EKS Pod Identity of masters and
                    workers for some prefixes.
                  properties:
                    namespaces:
                      description: >-
                        Names of the namespaces, such as `team-a`. The cluster's own needs an entry,
                        too.
                      items:
                        maxLength: 63
                        pattern: ^[a-z0-9]([-a-z0-9]*[a-z0-9])?$
                        type: string
                      maxItems: 256
                      minItems: 1
                      type: array
                    uris:
                      description: >-
                        Buckets or prefixes, such as `s3://datasets/team-a`. A mount must be at or
                        below one of them.
                      items:
                        maxLength: 1280
                        pattern: ^s3://[A-Za-z0-9._-]+(/[^?*]*)?$
                        type: string
                      maxItems: 64
                      minItems: 1
                      type: array
                    writable:
                      description: Whether Datasets with `write` may change them. Defaults to false.
                      type: boolean
                  required:
                  - namespaces
                  - uris
                  type: object
                maxItems: 64
                type: array
              prices:
                description: >-
                  What the stores charge, for `kubectl forebay usage`. Defaults to the list
                  prices of Amazon S3.
                items:
                  description: >-
                    Prices of some stores, in dollars. Those that are not set are the list prices
                    of Amazon S3 for buckets, and 0 for HDFS.
                  properties:
                    egressPerGiB:
                      description: >-
                        Price of a GiB that is read from the store, in quotes, such as `"0.09"`.
                        Defaults to 0.
                      maxLength: 19
                      pattern: ^[0-9]{1,9}(\.[0-9]{1,9})?$
                      type: string
                    millionGets:
                      description: Price of a million GET or HEAD requests, in quotes, such as `"0.40"`.
                      maxLength: 19
                      pattern: ^[0-9]{1,9}(\.[0-9]{1,9})?$
                      type: string
                    millionLists:
                      description: Price of a million listings or writes, in quotes, such as `"5"`.
                      maxLength: 19
                      pattern: ^[0-9]{1,9}(\.[0-9]{1,9})?$
                      type: string
                    uri:
                      description: >-
                        Start of the URIs to which they apply, such as `s3://` or `s3://far-away`. The
                        longest match wins.
                      maxLength: 1024
                      type: string
                  required:
                  - uri
                  type: object
                maxItems: 64
                type: array
              workers:
                description: >-
                  Groups of workers, which store cached data. One worker runs on every node that
                  a group selects. Groups must select different nodes; otherwise the condition
                  `Degraded` names the node.
                items:
                  description: Workers with the same settings.
                  properties:
                    env:
                      description: >-
                        Environment variables of the containers, such as `HTTPS_PROXY`. Defaults to
                        none.
                      items:
                        description: An environment variable.
                        properties:
                          name:
                            description: Name of the variable.
                            maxLength: 253
                            minLength: 1
                            type: string
                          value:
                            description: Value of the variable.
                            maxLength: 4096
                            type: string
                        required:
                        - name
                        - value
                        type: object
                      maxItems: 64
                      type: array
                      x-kubernetes-list-map-keys:
                      - name
                      x-kubernetes-list-type: map
                    eviction:
                      description: "Eviction policy of full tiers: `STEADY` (keeps its files until another one proves to be used more, which suits shuffled epochs), `S3FIFO`, `LRU` (least recently used) or `LFU` (least frequently used). Defaults to `STEADY`."
                      enum:
                      - LRU
                      - LFU
                      - S3FIFO
                      - STEADY
                      type: string
                    name:
                      description: "Name of the group, such as `default` or `gpu`: at most 20 lower-case letters, digits and `-`, starting with a letter."
                      maxLength: 20
                      type: string
                      x-kubernetes-validations:
                      - message: must be lower-case letters, digits and -, starting with a letter, such as gpu
                        rule: self.matches('^[a-z]([-a-z0-9]*[a-z0-9])?$')
                    nodeSelector:
                      additionalProperties:
                        maxLength: 63
                        type: string
                      description: "Labels that a node must have to run the pods, such as `{node.kubernetes.io/instance-type: i4i.4xlarge}`. Defaults to all nodes."
                      maxProperties: 16
                      type: object
                    priorityClassName:
                      description: >-
                        Name of the PriorityClass of the pods. Defaults to the class `forebay`, which
                        the installation creates.
                      maxLength: 253
                      minLength: 1
                      type: string
                    resources:
                      description: >-
                        CPU and memory of each pod. Half of the memory limit is used for caches and
                        buffers; quotas of MEM tiers are added to it. Defaults to requests of 100m CPU and
                        512Mi memory, and a limit of 1Gi memory.
                      properties:
                        limits:
                          description: CPU and memory that the pod cannot exceed.
                          properties:
                            cpu:
                              anyOf:
                              - {}
                              - {}
                              description: CPU cores, such as `2`, `"1.5"` or `500m`.
                              maxLength: 16
                              minimum: 1.0
                              pattern: >-
                                ^([1-9][0-9]*m|0*[1-9][0-9]*([.][0-9]{1,3})?|0+[.]([1-9][0-9]{0,2}|0[1-9][0-9]?|00[1-9]))$
                              x-kubernetes-int-or-string: true
                            memory:
                              description: Memory in bytes, such as `512Mi` or `4Gi`.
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
                        requests:
                          description: CPU and memory that are reserved for the pod.
                          properties:
                            cpu:
                              anyOf:
                              - {}
                              - {}
                              description: CPU cores, such as `2`, `"1.5"` or `500m`.
                              maxLength: 16
                              minimum: 1.0
                              pattern: >-
                                ^([1-9][0-9]*m|0*[1-9][0-9]*([.][0-9]{1,3})?|0+[.]([1-9][0-9]{0,2}|0[1-9][0-9]?|00[1-9]))$
                              x-kubernetes-int-or-string: true
                            memory:
                              description: Memory in bytes, such as `512Mi` or `4Gi`.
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
                      type: object
                      x-kubernetes-validations:
                      - message: requests.memory must not exceed limits.memory
                        rule: "!has(self.requests) || !has(self.limits) || !has(self.requests.memory) || !has(self.limits.memory) || !isQuantity(self.requests.memory) || !isQuantity(self.limits.memory) || quantity(self.requests.memory).compareTo(quantity(self.limits.memory)) <= 0"
                    scrub:
                      description: >-
                        Regular check of all cached data against its checksums. Defaults to once a week
                        at 20Mi per second.
                      properties:
                        bandwidth:
                          description: >-
                            Maximum bytes per second that each worker reads for it; at least 1Mi. Defaults
                            to `20Mi`.
                          maxLength: 28
                          type: string
                          x-kubernetes-validations:
                          - message: >-
                              must be a size in bytes such as 512Mi, 10Gi or 1.5Ti, at least 1 and less than
                              8Ei
                            rule: >-
                              self.matches('^[1-9][0-9]*([.][0-9]{1,9})?(k|M|G|T|P|E|Ki|Mi|Gi|Ti|Pi|Ei)?$')
                              && quantity(self).compareTo(quantity('8Ei')) < 0
                          - message: must be at least 1Mi
                            rule: "!isQuantity(self) || quantity(self).compareTo(quantity('1Mi')) >= 0"
                        enabled:
                          description: "`false` turns it off. Defaults to true."
                          type: boolean
                        interval:
                          description: >-
                            Time from the start of one pass to that of the next, such as `30d`. Defaults to
                            `7d`.
                          maxLength: 40
                          type: string
                          x-kubernetes-validations:
                          - message: must be a duration such as 500ms, 30s, 5m, 1h30m or 14d
                            rule: >-
                              self.matches('^([1-9][0-9]{0,10}(ms|s|m|h|d)|([0-9]{1,5}d)?([0-9]{1,5}h)?([0-9]{1,5}(m|min))?([0-9]{1,5}(s|sec))?([0-9]{1,5}ms)?)$') && self.matches('[1-9]')
                      type: object
                    template:
                      description: What else the pods get, in the form of a pod template.
                      properties:
                        metadata:
                          description: Labels and annotations of the pods.
                          properties:
                            annotations:
                              additionalProperties:
                                maxLength: 4096
                                type: string
                              description: "Annotations, such as `{sidecar.istio.io/inject: \"false\"}`."
                              maxProperties: 16
                              type: object
                            labels:
                              additionalProperties:
                                maxLength: 63
                                type: string
                              description: Labels in addition to those of the operator.
                              maxProperties: 16
                              type: object
                          type: object
                          x-kubernetes-validations:
                          - message: labels that start with forebay.io/ or app.kubernetes.io/ are set by the operator
                            rule: "!has(self.labels) || self.labels.all(name, !name.startsWith('forebay.io/') && !name.startsWith('app.kubernetes.io/'))"
                        spec:
                          description: Specification of the pods.
                          properties:
                            affinity:
                              description: >-
                                Affinity, as in a pod. It adds to the rule that keeps masters, or workers, on
                                different nodes. Defaults to none.
                              properties:
                                nodeAffinity:
                                  description: As in a pod.
                                  properties:
                                    preferredDuringSchedulingIgnoredDuringExecution:
                                      description: As in a pod.
                                      items:
                                        description: As in a pod.
                                        properties:
                                          preference:
                                            description: As in a pod.
                                            properties:
                                              matchExpressions:
                                                description: As in a pod.
                                                items:
                                                  description: As in a pod.
                                                  properties:
                                                    key:
                                                      description: As in a pod.
                                                      maxLength: 317
                                                      type: string
                                                    operator:
                                                      description: As in a pod.
                                                      maxLength: 317
                                                      type: string
                                                    values:
                                                      description: As in a pod.
                                                      items:
                                                        maxLength: 317
                                                        type: string
                                                      maxItems: 256
                                                      type: array
                                                  required:
                                                  - key
                                                  - operator
                                                  type: object
                                                maxItems: 256
                                                type: array
                                              matchFields:
                                                description: As in a pod.
                                                items:
                                                  description: As in a pod.
                                                  properties:
                                                    key:
                                                      description: As in a pod.
                                                      maxLength: 317
                                                      type: string
                                                    operator:
                                                      description: As in a pod.
                                                      maxLength: 317
                                                      type: string
                                                    values:
                                                      description: As in a pod.
                                                      items:
                                                        maxLength: 317
                                                        type: string
                                                      maxItems: 256
                                                      type: array
                                                  required:
                                                  - key
                                                  - operator
                                                  type: object
                                                maxItems: 256
                                                type: array
                                            type: object
                                          weight:
                                            description: As in a pod.
                                            format: int32
                                            type: integer
                                        required:
                                        - preference
                                        - weight
                                        type: object
                                      maxItems: 256
                                      type: array
                                    requiredDuringSchedulingIgnoredDuringExecution:
                                      description: As in a pod.
                                      properties:
                                        nodeSelectorTerms:
                                          description: As in a pod.
                                          items:
                                            description: As in a pod.
                                            properties:
                                              matchExpressions:
                                                description: As in a pod.
                                                items:
                                                  description: As in a pod.
                                                  properties:
                                                    key:
                                                      description: As in a pod.
                                                      maxLength: 317
                                                      type: string
                                                    operator:
                                                      description: As in a pod.
                                                      maxLength: 317
                                                      type: string
                                                    values:
                                                      description: As in a pod.
                                                      items:
                                                        maxLength: 317
                                                        type: string
                                                      maxItems: 256
                                                      type: array
                                                  required:
                                                  - key
                                                  - operator
                                                  type: object
                                                maxItems: 256
                                                type: array
                                              matchFields:
                                                description: As in a pod.
                                                items:
                                                  description: As in a pod.
                                                  properties:
                                                    key:
                                                      description: As in a pod.
                                                      maxLength: 317
                                                      type: string
                                                    operator:
                                                      description: As in a pod.
                                                      maxLength: 317
                                                      type: string
                                                    values:
                                                      description: As in a pod.
                                                      items:
                                                        maxLength: 317
                                                        type: string
                                                      maxItems: 256
                                                      type: array
                                                  required:
                                                  - key
                                                  - operator
                                                  type: object
                                                maxItems: 256
                                                type: array
                                            type: object
                                          maxItems: 256
                                          type: array
                                      required:
                                      - nodeSelectorTerms
                                      type: object
                                  type: object
                                podAffinity:
                                  description: As in a pod.
                                  properties:
                                    preferredDuringSchedulingIgnoredDuringExecution:
                                      description: As in a pod.
                                      items:
                                        description: As in a pod.
                                        properties:
                                          podAffinityTerm:
                                            description: As in a pod.
                                            properties:
                                              labelSelector:
                                                description: As in a pod.
                                                properties:
                                                  matchExpressions:
                                                    description: As in a pod.
                                                    items:
                                                      description: As in a pod.
                                                      properties:
                                                        key:
                                                          description: As in a pod.
                                                          maxLength: 317
                                                          type: string
                                                        operator:
                                                          description: As in a pod.
                                                          maxLength: 317
                                                          type: string
                                                        values:
                                                          description: As in a pod.
                                                          items:
                                                            maxLength: 317
                                                            type: string
                                                          maxItems: 256
                                                          type: array
                                                      required:
                                                      - key
                                                      - operator
                                                      type: object
                                                    maxItems: 256
                                                    type: array
                                                  matchLabels:
                                                    additionalProperties:
                                                      maxLength: 317
                                                      type: string
                                                    description: As in a pod.
                                                    maxProperties: 64
                                                    type: object
                                                type: object
                                              matchLabelKeys:
                                                description: As in a pod.
                                                items:
                                                  maxLength: 317
                                                  type: string
                                                maxItems: 256
                                                type: array
                                              mismatchLabelKeys:
                                                description: As in a pod.
                                                items:
                                                  maxLength: 317
                                                  type: string
                                                maxItems: 256
                                                type: array
                                              namespaceSelector:
                                                description: As in a pod.
                                                properties:
                                                  matchExpressions:
                                                    description: As in a pod.
                                                    items:
                                                      description: As in a pod.
                                                      properties:
                                                        key:
                                                          description: As in a pod.
                                                          maxLength: 317
                                                          type: string
                                                        operator:
                                                          description: As in a pod.
                                                          maxLength: 317
                                                          type: string
                                                        values:
                                                          description: As in a pod.
                                                          items:
                                                            maxLength: 317
                                                            type: string
                                                          maxItems: 256
                                                          type: array
                                                      required:
                                                      - key
                                                      - operator
                                                      type: object
                                                    maxItems: 256
                                                    type: array
                                                  matchLabels:
                                                    additionalProperties:
                                                      maxLength: 317
                                                      type: string
                                                    description: As in a pod.
                                                    maxProperties: 64
                                                    type: object
                                                type: object
                                              namespaces:
                                                description: As in a pod.
                                                items:
                                                  maxLength: 317
                                                  type: string
                                                maxItems: 256
                                                type: array
                                              topologyKey:
                                                description: As in a pod.
                                                maxLength: 317
                                                type: string
                                            required:
                                            - topologyKey
                                            type: object
                                          weight:
                                            description: As in a pod.
                                            format: int32
                                            type: integer
                                        required:
                                        - podAffinityTerm
                                        - weight
                                        type: object
                                      maxItems: 256
                                      type: array
                                    requiredDuringSchedulingIgnoredDuringExecution:
                                      description: As in a pod.
                                      items:
                                        description: As in a pod.
                                        properties:
                                          labelSelector:
                                            description: As in a pod.
                                            properties:
                                              matchExpressions:
                                                description: As in a pod.
                                                items:
                                                  description: As in a pod.
                                                  properties:
                                                    key:
                                                      description: As in a pod.
                                                      maxLength: 317
                                                      type: string
                                                    operator:
                                                      description: As in a pod.
                                                      maxLength: 317
                                                      type: string
                                                    values:
                                                      description: As in a pod.
                                                      items:
                                                        maxLength: 317
                                                        type: string
                                                      maxItems: 256
                                                      type: array
                                                  required:
                                                  - key
                                                  - operator
                                                  type: object
                                                maxItems: 256
                                                type: array
                                              matchLabels:
                                                additionalProperties:
                                                  maxLength: 317
                                                  type: string
                                                description: As in a pod.
                                                maxProperties: 64
                                                type: object
                                            type: object
                                          matchLabelKeys:
                                            description: As in a pod.
                                            items:
                                              maxLength: 317
                                              type: string
                                            maxItems: 256
                                            type: array
                                          mismatchLabelKeys:
                                            description: As in a pod.
                                            items:
                                              maxLength: 317
                                              type: string
                                            maxItems: 256
                                            type: array
                                          namespaceSelector:
                                            description: As in a pod.
                                            properties:
                                              matchExpressions:
                                                description: As in a pod.
                                                items:
                                                  description: As in a pod.
                                                  properties:
                                                    key:
                                                      description: As in a pod.
                                                      maxLength: 317
                                                      type: string
                                                    operator:
                                                      description: As in a pod.
                                                      maxLength: 317
                                                      type: string
                                                    values:
                                                      description: As in a pod.
                                                      items:
                                                        maxLength: 317
                                                        type: string
                                                      maxItems: 256
                                                      type: array
                                                  required:
                                                  - key
                                                  - operator
                                                  type: object
                                                maxItems: 256
                                                type: array
                                              matchLabels:
                                                additionalProperties:
                                                  maxLength: 317
                                                  type: string
                                                description: As in a pod.
                                                maxProperties: 64
                                                type: object
                                            type: object
                                          namespaces:
                                            description: As in a pod.
                                            items:
                                              maxLength: 317
                                              type: string
                                            maxItems: 256
                                            type: array
                                          topologyKey:
                                            description: As in a pod.
                                            maxLength: 317
                                            type: string
                                        required:
                                        - topologyKey
                                        type: object
                                      maxItems: 256
                                      type: array
                                  type: object
                                podAntiAffinity:
                                  description: As in a pod.
                                  properties:
                                    preferredDuringSchedulingIgnoredDuringExecution:
                                      description: As in a pod.
                                      items:
                                        description: As in a pod.
                                        properties:
                                          podAffinityTerm:
                                            description: As in a pod.
                                            properties:
                                              labelSelector:
                                                description: As in a pod.
                                                properties:
                                                  matchExpressions:
                                                    description: As in a pod.
                                                    items:
                                                      description: As in a pod.
                                                      properties:
                                                        key:
                                                          description: As in a pod.
                                                          maxLength: 317
                                                          type: string
                                                        operator:
                                                          description: As in a pod.
                                                          maxLength: 317
                                                          type: string
                                                        values:
                                                          description: As in a pod.
                                                          items:
                                                            maxLength: 317
                                                            type: string
                                                          maxItems: 256
                                                          type: array
                                                      required:
                                                      - key
                                                      - operator
                                                      type: object
                                                    maxItems: 256
                                                    type: array
                                                  matchLabels:
                                                    additionalProperties:
                                                      maxLength: 317
                                                      type: string
                                                    description: As in a pod.
                                                    maxProperties: 64
                                                    type: object
                                                type: object
                                              matchLabelKeys:
                                                description: As in a pod.
                                                items:
                                                  maxLength: 317
                                                  type: string
                                                maxItems: 256
                                                type: array
                                              mismatchLabelKeys:
                                                description: As in a pod.
                                                items:
                                                  maxLength: 317
                                                  type: string
                                                maxItems: 256
                                                type: array
                                              namespaceSelector:
                                                description: As in a pod.
                                                properties:
                                                  matchExpressions:
                                                    description: As in a pod.
                                                    items:
                                                      description: As in a pod.
                                                      properties:
                                                        key:
                                                          description: As in a pod.
                                                          maxLength: 317
                                                          type: string
                                                        operator:
                                                          description: As in a pod.
                                                          maxLength: 317
                                                          type: string
                                                        values:
                                                          description: As in a pod.
                                                          items:
                                                            maxLength: 317
                                                            type: string
                                                          maxItems: 256
                                                          type: array
                                                      required:
                                                      - key
                                                      - operator
                                                      type: object
                                                    maxItems: 256
                                                    type: array
                                                  matchLabels:
                                                    additionalProperties:
                                                      maxLength: 317
                                                      type: string
                                                    description: As in a pod.
                                                    maxProperties: 64
                                                    type: object
                                                type: object
                                              namespaces:
                                                description: As in a pod.
                                                items:
                                                  maxLength: 317
                                                  type: string
                                                maxItems: 256
                                                type: array
                                              topologyKey:
                                                description: As in a pod.
                                                maxLength: 317
                                                type: string
                                            required:
                                            - topologyKey
                                            type: object
                                          weight:
                                            description: As in a pod.
                                            format: int32
                                            type: integer
                                        required:
                                        - podAffinityTerm
                                        - weight
                                        type: object
                                      maxItems: 256
                                      type: array
                                    requiredDuringSchedulingIgnoredDuringExecution:
                                      description: As in a pod.
                                      items:
                                        description: As in a pod.
                                        properties:
                                          labelSelector:
                                            description: As in a pod.
                                            properties:
                                              matchExpressions:
                                                description: As in a pod.
                                                items:
                                                  description: As in a pod.
                                                  properties:
                                                    key:
                                                      description: As in a pod.
                                                      maxLength: 317
                                                      type: string
                                                    operator:
                                                      description: As in a pod.
                                                      maxLength: 317
                                                      type: string
                                                    values:
                                                      description: As in a pod.
                                                      items:
                                                        maxLength: 317
                                                        type: string
                                                      maxItems: 256
                                                      type: array
                                                  required:
                                                  - key
                                                  - operator
                                                  type: object
                                                maxItems: 256
                                                type: array
                                              matchLabels:
                                                additionalProperties:
                                                  maxLength: 317
                                                  type: string
                                                description: As in a pod.
                                                maxProperties: 64
                                                type: object
                                            type: object
                                          matchLabelKeys:
                                            description: As in a pod.
                                            items:
                                              maxLength: 317
                                              type: string
                                            maxItems: 256
                                            type: array
                                          mismatchLabelKeys:
                                            description: As in a pod.
                                            items:
                                              maxLength: 317
                                              type: string
                                            maxItems: 256
                                            type: array
                                          namespaceSelector:
                                            description: As in a pod.
                                            properties:
                                              matchExpressions:
                                                description: As in a pod.
                                                items:
                                                  description: As in a pod.
                                                  properties:
                                                    key:
                                                      description: As in a pod.
                                                      maxLength: 317
                                                      type: string
                                                    operator:
                                                      description: As in a pod.
                                                      maxLength: 317
                                                      type: string
                                                    values:
                                                      description: As in a pod.
                                                      items:
                                                        maxLength: 317
                                                        type: string
                                                      maxItems: 256
                                                      type: array
                                                  required:
                                                  - key
                                                  - operator
                                                  type: object
                                                maxItems: 256
                                                type: array
                                              matchLabels:
                                                additionalProperties:
                                                  maxLength: 317
                                                  type: string
                                                description: As in a pod.
                                                maxProperties: 64
                                                type: object
                                            type: object
                                          namespaces:
                                            description: As in a pod.
                                            items:
                                              maxLength: 317
                                              type: string
                                            maxItems: 256
                                            type: array
                                          topologyKey:
                                            description: As in a pod.
                                            maxLength: 317
                                            type: string
                                        required:
                                        - topologyKey
                                        type: object
                                      maxItems: 256
                                      type: array
                                  type: object
                              type: object
                            imagePullSecrets:
                              description: >-
                                Secrets with the credentials of the registry, in the namespace of the
                                CacheCluster.
                              items:
                                description: Reference to a Secret in the same namespace.
                                properties:
                                  name:
                                    description: Name of the Secret.
                                    maxLength: 253
                                    minLength: 1
                                    type: string
                                required:
                                - name
                                type: object
                              maxItems: 16
                              type: array
                              x-kubernetes-list-type: atomic
                            schedulerName:
                              description: Name of the scheduler. Defaults to the default scheduler.
                              maxLength: 253
                              minLength: 1
                              type: string
                            securityContext:
                              description: Security settings of the pods.
                              properties:
                                seLinuxOptions:
                                  description: SELinux context, for nodes that enforce SELinux.
                                  properties:
                                    level:
                                      description: Level, such as `s0:c123,c456`.
                                      maxLength: 253
                                      type: string
                                    role:
                                      description: Role of the process, such as `system_r`.
                                      maxLength: 253
                                      type: string
                                    type:
                                      description: Type, such as `spc_t`.
                                      maxLength: 253
                                      type: string
                                    user:
                                      description: SELinux user, such as `system_u`.
                                      maxLength: 253
                                      type: string
                                  type: object
                              type: object
                            serviceAccountName:
                              description: >-
                                ServiceAccount of the pods, in the namespace of the CacheCluster. You must be
                                allowed to create its tokens. Defaults to `default`.
                              maxLength: 253
                              minLength: 1
                              type: string
                            topologySpreadConstraints:
                              description: >-
                                Spread constraints, as in a pod. One without a `labelSelector` counts these
                                pods. By default, masters prefer different zones.
                              items:
                                description: As in a pod.
                                properties:
                                  labelSelector:
                                    description: As in a pod.
                                    properties:
                                      matchExpressions:
                                        description: As in a pod.
                                        items:
                                          description: As in a pod.
                                          properties:
                                            key:
                                              description: As in a pod.
                                              maxLength: 317
                                              type: string
                                            operator:
                                              description: As in a pod.
                                              maxLength: 317
                                              type: string
                                            values:
                                              description: As in a pod.
                                              items:
                                                maxLength: 317
                                                type: string
                                              maxItems: 256
                                              type: array
                                          required:
                                          - key
                                          - operator
                                          type: object
                                        maxItems: 256
                                        type: array
                                      matchLabels:
                                        additionalProperties:
                                          maxLength: 317
                                          type: string
                                        description: As in a pod.
                                        maxProperties: 64
                                        type: object
                                    type: object
                                  matchLabelKeys:
                                    description: As in a pod.
                                    items:
                                      maxLength: 317
                                      type: string
                                    maxItems: 256
                                    type: array
                                  maxSkew:
                                    description: As in a pod.
                                    format: int32
                                    type: integer
                                  minDomains:
                                    description: As in a pod.
                                    format: int32
                                    type: integer
                                  nodeAffinityPolicy:
                                    description: As in a pod.
                                    maxLength: 317
                                    type: string
                                  nodeTaintsPolicy:
                                    description: As in a pod.
                                    maxLength: 317
                                    type: string
                                  topologyKey:
                                    description: As in a pod.
                                    maxLength: 317
                                    type: string
                                  whenUnsatisfiable:
                                    description: As in a pod.
                                    maxLength: 317
                                    type: string
                                required:
                                - maxSkew
                                - topologyKey
                                - whenUnsatisfiable
                                type: object
                              maxItems: 8
                              type: array
                          type: object
                      type: object
                    tiers:
                      description: "Cache storage of each worker: at least one tier. Changing it starts a rolling update, except for `quota` and `minFreePercent` with `hostPath`, which running workers follow within two minutes. Cached files in directories that remain are kept."
                      items:
                        description: >-
                          Cache storage on one medium. Tiers of medium SSD or HDD require exactly one of
                          `hostPath`, `emptyDir` and `volumeClaim`.
                        properties:
                          emptyDir:
                            description: "`{}` uses ephemeral storage of the node, which the pod requests. Cached files are lost when the pod is replaced."
                            type: object
                          hostPath:
                            description: >-
                              Directory of the node, such as `/var/lib/forebay`, which is created if it does
                              not exist. Cached files survive restarts of the pod. Each cluster uses its own
                              subdirectory. The operator must allow the directory (`--host-paths`).
                            maxLength: 256
                            type: string
                            x-kubernetes-validations:
                            - message: >-
                                must be an absolute path without . and .., such as /var/lib/forebay, and not /,
                                /proc, /sys or /dev
                              rule: >-
                                self.matches('^(/[^/]+)+$') && !self.matches('/[.][.]?(/|$)') &&
                                !self.matches('^/(proc|sys|dev)(/|$)')
                          medium:
                            description: "Storage medium: `MEM`, `SSD` or `HDD`. New files are cached in the fastest tier that has space."
                            enum:
                            - MEM
                            - SSD
                            - HDD
                            type: string
                          minFreePercent:
                            description: "Percentage of the file system that stays free, also if that leaves less than `quota` for the cache: 0 to 90. The kubelet evicts pods when the disks of a node are nearly full. Defaults to 20; with `volumeClaim` and for MEM to 0."
                            maximum: 90.0
                            minimum: 0.0
                            type: integer
                          quota:
                            description: >-
                              Maximum size of the cached data per worker, such as `500Gi`; at least 64Mi. The
                              quota of a MEM tier is added to the memory requests and limits of the pod.
                            maxLength: 28
                            type: string
                            x-kubernetes-validations:
                            - message: >-
                                must be a size in bytes such as 512Mi, 10Gi or 1.5Ti, at least 1 and less than
                                8Ei
                              rule: >-
                                self.matches('^[1-9][0-9]*([.][0-9]{1,9})?(k|M|G|T|P|E|Ki|Mi|Gi|Ti|Pi|Ei)?$')
                                && quantity(self).compareTo(quantity('8Ei')) < 0
                          requireMountPoint:
                            description: >-
                              Requires that a disk is mounted at `hostPath` itself, so that the cache does
                              not fill the root disk of a node while its own disk is missing. Workers start
                              within minutes after it is mounted. Bind mounts and subvolumes do not count. Defaults
                              to `false`.
                            type: boolean
                          volumeClaim:
                            description: >-
                              Creates a volume of size `quota` for each pod. The volume and its cached files
                              are deleted with the pod.
                            properties:
                              storageClassName:
                                description: >-
                                  Name of the StorageClass, which should provide local disks. Defaults to the
                                  default StorageClass.
                                maxLength: 253
                                type: string
                            type: object
                        required:
                        - medium
                        - quota
                        type: object
                        x-kubernetes-validations:
                        - message: a MEM tier does not accept hostPath, emptyDir and volumeClaim
                          rule: >-
                            self.medium != 'MEM' || !(has(self.hostPath) || has(self.emptyDir) ||
                            has(self.volumeClaim))
                        - message: an SSD or HDD tier requires exactly one of hostPath, emptyDir and volumeClaim
                          rule: >-
                            self.medium == 'MEM' || [has(self.hostPath), has(self.emptyDir),
                            has(self.volumeClaim)].exists_one(given, given)
                        - message: requireMountPoint needs hostPath
                          rule: "!has(self.requireMountPoint) || !self.requireMountPoint || has(self.hostPath)"
                        - message: quota must be at least 64Mi
                          rule: "!isQuantity(self.quota) || quantity(self.quota).compareTo(quantity('64Mi')) >= 0"
                      maxItems: 16
                      minItems: 1
                      type: array
                      x-kubernetes-list-type: atomic
                      x-kubernetes-validations:
                      - message: each tier must have its own hostPath, and none may be inside another
                        rule: >-
                          self.all(a, !has(a.hostPath) || self.filter(b, has(b.hostPath) && (b.hostPath +
                          '/').startsWith(a.hostPath + '/')).size() == 1)
                    tolerations:
                      description: Taints that the pods tolerate, as in a pod. Defaults to none.
                      items:
                        description: Taints that the pods tolerate.
                        properties:
                          effect:
                            description: Effect of a taint on pods that do not tolerate it.
                            enum:
                            - NoSchedule
                            - PreferNoSchedule
                            - NoExecute
                            type: string
                          key:
                            description: >-
                              Key of the taint, such as `nvidia.com/gpu`. With operator `Exists` it can be
                              omitted, which tolerates all keys.
                            maxLength: 316
                            minLength: 1
                            type: string
                          operator:
                            description: "`Equal` tolerates taints with this `value`, `Exists` taints with any value. Defaults to `Equal`."
                            enum:
                            - Equal
                            - Exists
                            type: string
                          tolerationSeconds:
                            description: >-
                              Seconds that the pod stays on a node after a taint with effect `NoExecute` was
                              added. Defaults to no limit.
                            format: int64
                            type: integer
                          value:
                            description: Value of the taint, for operator `Equal`. Defaults to the empty value.
                            maxLength: 63
                            type: string
                        type: object
                        x-kubernetes-validations:
                        - message: operator Equal requires a key, and operator Exists does not accept a value
                          rule: "(!has(self.operator) || self.operator == 'Equal') ? has(self.key) : !has(self.value)"
                        - message: tolerationSeconds requires effect NoExecute
                          rule: "!has(self.tolerationSeconds) || (has(self.effect) && self.effect == 'NoExecute')"
                      maxItems: 32
                      type: array
                      x-kubernetes-list-type: atomic
                    updateStrategy:
                      description: How pods are replaced when the group changes.
                      properties:
                        rollingUpdate:
                          description: Settings of `RollingUpdate`.
                          properties:
                            maxUnavailable:
                              anyOf:
                              - {}
                              - {}
                              description: >-
                                Number or percentage of workers that may be unavailable during an update, such
                                as `2` or `"10%"`. Workers of failed nodes count. Defaults to 10%, but at least
                                one.
                              maxLength: 4
                              maximum: 9999.0
                              minimum: 1.0
                              pattern: ^([1-9][0-9]{0,3}|([1-9][0-9]?|100)%)$
                              x-kubernetes-int-or-string: true
                          type: object
                        type:
                          description: When pods are replaced.
                          enum:
                          - RollingUpdate
                          - OnDelete
                          type: string
                      type: object
                    watermarks:
                      description: Fill levels at which eviction starts and stops. Defaults to 95% and 90%.
                      properties:
                        high:
                          description: "Eviction starts above this percentage of the tier's quota: 2 to 100. Defaults to 95."
                          maximum: 100.0
                          minimum: 2.0
                          type: integer
                        low:
                          description: "Eviction stops below this percentage of the tier's quota: 1 to 99, less than `high`. Defaults to 90."
                          maximum: 99.0
                          minimum: 1.0
                          type: integer
                      type: object
                      x-kubernetes-validations:
                      - message: low must be less than high
                        rule: "(has(self.low) ? self.low : 90) < (has(self.high) ? self.high : 95)"
                  required:
                  - name
                  - tiers
                  type: object
                maxItems: 32
                minItems: 1
                type: array
                x-kubernetes-list-map-keys:
                - name
                x-kubernetes-list-type: map
            required:
            - workers
            type: object
          status:
            default:
              observedGeneration: -1
            description: Most recently observed state of the CacheCluster.
            properties:
              conditions:
                description: "`Ready`: masters and workers are available. `Progressing`: a change is being rolled out, or a node drained. `Degraded`: the cluster is available, but a component has failed. `DeletionBlocked`: the cluster cannot be deleted because Datasets use it. `GatewayReady`, with `spec.gateway`: a gateway serves S3 clients. `Reconciling` or `Stalled`: the spec is not in effect yet, or cannot be."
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
              drains:
                description: >-
                  The first 100 nodes that are cordoned or about to be removed, whose cached
                  files are copied to other workers.
                items:
                  description: Progress of copying the cached files of a node to other workers.
                  properties:
                    bytes:
                      description: Total size of the cached files in bytes.
                      minimum: 0.0
                      type: integer
                    complete:
                      description: "Whether the node may be removed: other workers have all its files, and the masters keep a majority without it."
                      type: boolean
                    copiedBytes:
                      description: Bytes that other workers have.
                      minimum: 0.0
                      type: integer
                    copiedFiles:
                      description: Number of those that other workers have.
                      minimum: 0.0
                      type: integer
                    files:
                      description: Number of cached files.
                      minimum: 0.0
                      type: integer
                    message:
                      description: What keeps the drain from completing, and what to do.
                      type: string
                    node:
                      description: Name of the node.
                      type: string
                  required:
                  - bytes
                  - complete
                  - copiedBytes
                  - copiedFiles
                  - files
                  - node
                  type: object
                maxItems: 100
                type: array
                x-kubernetes-list-map-keys:
                - node
                x-kubernetes-list-type: map
              gateway:
                description: State of the S3 gateway.
                properties:
                  endpoint:
                    description: URL for S3 clients in the Kubernetes cluster.
                    type: string
                  namespaces:
                    description: >-
                      Namespaces in which the operator manages the Secrets `NAME-s3` and
                      `NAME-s3-read`.
                    items:
                      type: string
                    type: array
                    x-kubernetes-list-type: atomic
                  ready:
                    description: Number of ready gateways.
                    minimum: 0.0
                    type: integer
                  replicas:
                    description: "Desired number of gateways: one for each worker."
                    minimum: 0.0
                    type: integer
                required:
                - endpoint
                - ready
                - replicas
                type: object
              masters:
                description: State of the masters.
                properties:
                  clusterId:
                    description: >-
                      The identity by which workers know the masters. It stays when these lose their
                      metadata.
                    type: string
                  featureLevel:
                    description: Feature level of the cluster. Absent while it is 0.
                    minimum: 0.0
                    type: integer
                  lastBackup:
                    description: The last backup that has succeeded.
                    properties:
                      bytes:
                        description: Its size in bytes.
                        minimum: 0.0
                        type: integer
                      name:
                        description: Its directory below `uri`.
                        type: string
                      otherClusters:
                        description: IDs of up to ten other clusters that have backups below `uri`.
                        items:
                          type: string
                        type: array
                      time:
                        description: When it was started.
                        format: date-time
                        type: string
                      uri:
                        description: "`spec.masters.backup.uri` at that time."
                        type: string
                    required:
                    - bytes
                    - name
                    - time
                    - uri
                    type: object
                  leader:
                    description: >-
                      Pod of the leader. Absent while no leader is elected; metadata cannot be
                      changed until then.
                    type: string
                  ready:
                    description: Number of ready masters.
                    minimum: 0.0
                    type: integer
                  replicas:
                    description: Desired number of masters.
                    minimum: 0.0
                    type: integer
                  restoring:
                    description: >-
                      Whether the cluster has never run, and waits for the backup of
                      `spec.masters.restoreFrom`.
                    type: boolean
                  term:
                    description: Raft term of the leader. Every election increases it.
                    minimum: 0.0
                    type: integer
                required:
                - ready
                - replicas
                type: object
              observedGeneration:
                description: The `metadata.generation` that this status describes.
                format: int64
                type: integer
              summary:
                description: "Summary for `kubectl get`. Its format may change: programs should read the other fields."
                properties:
                  capacity:
                    description: Total capacity of all tiers, such as `1.20Ti`.
                    type: string
                  masters:
                    description: Ready and desired masters, such as `3/3`.
                    type: string
                  used:
                    description: Share of the capacity in use, such as `87%`. Absent if there is no capacity.
                    type: string
                  workers:
                    description: Ready and desired workers, such as `12/12`.
                    type: string
                required:
                - capacity
                - masters
                - workers
                type: object
              tiers:
                description: Capacity and usage of each medium, summed over all ready workers.
                items:
                  description: Capacity and usage of a medium.
                  properties:
                    capacityBytes:
                      description: Total capacity in bytes.
                      minimum: 0.0
                      type: integer
                    medium:
                      description: "Medium of the tiers: `MEM`, `SSD` or `HDD`."
                      enum:
                      - MEM
                      - SSD
                      - HDD
                      type: string
                    usedBytes:
                      description: Bytes in use.
                      minimum: 0.0
                      type: integer
                  required:
                  - capacityBytes
                  - medium
                  - usedBytes
                  type: object
                type: array
                x-kubernetes-list-map-keys:
                - medium
                x-kubernetes-list-type: map
              usedBy:
                description: Datasets that use this cluster. The cluster is not deleted while there are any.
                properties:
                  count:
                    description: Number of Datasets.
                    minimum: 0.0
                    type: integer
                  first:
                    description: The first 100 Datasets, ordered by namespace and name.
                    items:
                      description: Reference to an object in any namespace.
                      properties:
                        name:
                          description: Name of the object.
                          type: string
                        namespace:
                          description: Namespace of the object.
                          type: string
                      required:
                      - name
                      - namespace
                      type: object
                    maxItems: 100
                    type: array
                    x-kubernetes-list-map-keys:
                    - namespace
                    - name
                    x-kubernetes-list-type: map
                required:
                - count
                type: object
              workers:
                description: State of each group of workers.
                items:
                  description: State of a group of workers.
                  properties:
                    name:
                      description: Name of the group.
                      type: string
                    ready:
                      description: Number of ready workers.
                      minimum: 0.0
                      type: integer
                    replicas:
                      description: "Desired number of workers: one for each selected node."
                      minimum: 0.0
                      type: integer
                  required:
                  - name
                  - ready
                  - replicas
                  type: object
                type: array
                x-kubernetes-list-map-keys:
                - name
                x-kubernetes-list-type: map
            type: object
        required:
        - spec
        title: CacheCluster
        type: object
        x-kubernetes-validations:
        - message: "metadata.name: must be at most 40 lower-case letters, digits and -, starting with a letter, because Service names contain it"
          rule: >-
            self.metadata.name.size() <= 40 &&
            self.metadata.name.matches('^[a-z]([-a-z0-9]*[a-z0-9])?$')
    served: true
    storage: true
    subresources:
      scale:
        specReplicasPath: .spec.masters.replicas
        statusReplicasPath: .status.masters.replicas
      status: {}
