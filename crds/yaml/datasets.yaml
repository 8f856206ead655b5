# Generated from the types in crds/src: make t CRATE=crds UPDATE_CRDS=1 writes it again.
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  annotations:
    argocd.argoproj.io/sync-options: Prune=false,Delete=false
    helm.sh/resource-policy: keep
    kustomize.toolkit.fluxcd.io/prune: disabled
  name: datasets.forebay.io
spec:
  group: forebay.io
  names:
    categories:
    - forebay
    kind: Dataset
    plural: datasets
    shortNames:
    - fbds
    - dset
    singular: dataset
  scope: Namespaced
  versions:
  - additionalPrinterColumns:
    - description: Whether pods can read the Dataset.
      jsonPath: .status.conditions[?(@.type=="Ready")].status
      name: Ready
      type: string
    - description: Whether a mount has failed.
      jsonPath: .status.conditions[?(@.type=="Degraded")].status
      name: Degraded
      type: string
    - description: Number of files in the under stores.
      jsonPath: .status.underStore.files
      name: Files
      type: integer
    - description: Total size of the files in the under stores.
      jsonPath: .status.summary.size
      name: Size
      type: string
    - description: Cached share of the Dataset.
      jsonPath: .status.summary.cached
      name: Cached
      type: string
    - jsonPath: .metadata.creationTimestamp
      name: Age
      type: date
    - description: CacheCluster that caches the Dataset.
      jsonPath: .spec.clusterRef.name
      name: Cluster
      priority: 1
      type: string
    - description: Reason of the condition Ready.
      jsonPath: .status.conditions[?(@.type=="Ready")].reason
      name: Reason
      type: string
    - description: Share of the bytes read that did not come from an under store.
      jsonPath: .status.summary.byteHits
      name: Byte hits
      priority: 1
      type: string
    - description: Share of opens that found their file in the cache of the node.
      jsonPath: .status.summary.hits
      name: Hits
      priority: 1
      type: string
    name: v1alpha1
    schema:
      openAPIV3Schema:
        description: >-
          Dataset makes one or more buckets available to pods as a directory, cached by a
          CacheCluster. Pods mount the PersistentVolumeClaim of the same name.
        properties:
          spec:
            description: Desired mounts and the CacheCluster that caches them.
            properties:
              access:
                description: >-
                  Namespaces whose PersistentVolumeClaims may use this Dataset, in addition to
                  the Dataset's own. Defaults to none.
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
              auth:
                description: >-
                  How mounts authenticate to their stores, unless they have an `auth` of their
                  own.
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
              cache:
                description: >-
                  Quota, replicas, media and rules for the cached files. Defaults to none, which
                  suits training and model serving.
                properties:
                  media:
                    description: >-
                      Media of the tiers that may hold the files. With `[MEM]`, neither their
                      contents nor their names reach the disks of workers, and a write that does not fit into
                      memory fails. Defaults to all.
                    items:
                      description: Storage medium of a tier, fastest first.
                      enum:
                      - MEM
                      - SSD
                      - HDD
                      type: string
                    maxItems: 3
                    minItems: 1
                    type: array
                    x-kubernetes-list-type: atomic
                  quota:
                    description: >-
                      Maximum size of the cached data on each worker, such as `200Gi`. Beyond it, the
                      Dataset's own files are evicted. Defaults to no limit but that of the namespace.
                    maxLength: 28
                    type: string
                    x-kubernetes-validations:
                    - message: >-
                        must be a size in bytes such as 512Mi, 10Gi or 1.5Ti, at least 1 and less than
                        8Ei
                      rule: >-
                        self.matches('^[1-9][0-9]*([.][0-9]{1,9})?(k|M|G|T|P|E|Ki|Mi|Gi|Ti|Pi|Ei)?$')
                        && quantity(self).compareTo(quantity('8Ei')) < 0
                  replicas:
                    description: >-
                      Limits on the number of workers that cache a file. Defaults to one, and all
                      that use it often.
                    properties:
                      max:
                        description: "Copies on further workers are the first to be evicted: 1 to 64. Defaults to no limit."
                        maximum: 64.0
                        minimum: 1.0
                        type: integer
                      min:
                        description: "Every cached file is copied to this many workers in the background: 1 to 64. Defaults to 1."
                        maximum: 64.0
                        minimum: 1.0
                        type: integer
                    type: object
                    x-kubernetes-validations:
                    - message: min must not exceed max
                      rule: "!has(self.min) || !has(self.max) || self.min <= self.max"
                  rules:
                    description: "Exceptions for some files: at most 64. The first rule that matches a file applies, and no other. Changes apply to cached files, too."
                    items:
                      description: Settings for the files that match `include` and `largerThan`.
                      properties:
                        admit:
                          description: "`false` reads files straight from the under store, and frees them at their last close. Defaults to true."
                          type: boolean
                        include:
                          description: "Glob patterns relative to the root of the Dataset, such as `tmp/**` or `**/*.log`: at most 8. Defaults to all files."
                          items:
                            maxLength: 256
                            type: string
                            x-kubernetes-validations:
                            - message: "must be a pattern such as train/** or *.{jpg,png}: not empty, without a leading /, with every [ and { closed"
                              rule: "!self.startsWith('/') && self.matches(r'^([^\\[{}\\\\]|\\\\.|\\[[^\\]]+\\]|\\{[^{}]*\\})+$')"
                          maxItems: 8
                          type: array
                        largerThan:
                          description: Only files larger than this, such as `10Gi`. Defaults to any size.
                          maxLength: 28
                          type: string
                          x-kubernetes-validations:
                          - message: >-
                              must be a size in bytes such as 512Mi, 10Gi or 1.5Ti, at least 1 and less than
                              8Ei
                            rule: >-
                              self.matches('^[1-9][0-9]*([.][0-9]{1,9})?(k|M|G|T|P|E|Ki|Mi|Gi|Ti|Pi|Ei)?$')
                              && quantity(self).compareTo(quantity('8Ei')) < 0
                        prefetch:
                          description: What is fetched ahead of a reader.
                          enum:
                          - auto
                          - whole
                          type: string
                        priority:
                          description: The order of eviction.
                          enum:
                          - low
                          - normal
                          - high
                          type: string
                        ttl:
                          description: >-
                            Frees files this long after they were cached, such as `12h` or `7d`, unless
                            they are pinned. The under store keeps them. Defaults to never.
                          maxLength: 40
                          type: string
                          x-kubernetes-validations:
                          - message: must be a duration such as 500ms, 30s, 5m, 1h30m or 14d
                            rule: >-
                              self.matches('^([1-9][0-9]{0,10}(ms|s|m|h|d)|([0-9]{1,5}d)?([0-9]{1,5}h)?([0-9]{1,5}(m|min))?([0-9]{1,5}(s|sec))?([0-9]{1,5}ms)?)$') && self.matches('[1-9]')
                      type: object
                      x-kubernetes-validations:
                      - message: "has no effect: set admit, priority, prefetch or ttl"
                        rule: has(self.admit) || has(self.priority) || has(self.prefetch) || has(self.ttl)
                    maxItems: 64
                    type: array
                    x-kubernetes-list-type: atomic
                type: object
              clusterRef:
                default:
                  name: default
                description: >-
                  CacheCluster that caches the Dataset. Cannot be changed. Defaults to the one
                  with the name `default` in the namespace of the Dataset, or else to one with
                  `isDefault` that allows this namespace.
                properties:
                  name:
                    description: Name of the CacheCluster.
                    maxLength: 40
                    minLength: 1
                    type: string
                  namespace:
                    description: >-
                      Namespace of the CacheCluster, which must allow the Dataset's namespace in
                      `spec.access`. Defaults to the namespace of the Dataset.
                    maxLength: 63
                    minLength: 1
                    type: string
                required:
                - name
                type: object
                x-kubernetes-validations:
                - message: "cannot be changed: create another Dataset"
                  rule: self == oldSelf
              isolated:
                default: false
                description: >-
                  Keeps data and credentials on the nodes whose pods use the Dataset, so that a
                  compromised worker elsewhere can neither read nor falsify them. Each node then
                  reads from the under store itself, and needs a worker. Cannot be changed. Defaults
                  to false.
                type: boolean
                x-kubernetes-validations:
                - message: "cannot be changed: create another Dataset"
                  rule: self == oldSelf
              mounts:
                description: "Under stores that form the directory tree: 1 to 64, each at a different path."
                items:
                  description: An under store and its path in the Dataset.
                  properties:
                    auth:
                      description: How to authenticate to the store. Defaults to `auth` of the Dataset.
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
                    events:
                      description: "Source of notifications with which changes in the store of `uri` show at once. Queues are read with the credentials of that store. Defaults to none: changes show after `sync`."
                      properties:
                        azureQueue:
                          description: Storage queue to which Event Grid delivers the events of an Azure container.
                          properties:
                            url:
                              description: >-
                                URL of a queue that nothing else reads, such as
                                `https://ACCOUNT.queue.core.windows.net/lake`.
                              maxLength: 512
                              type: string
                              x-kubernetes-validations:
                              - message: must be the URL of a queue, such as https://host/name, without user and query
                                rule: self.matches('^https?://[^/@?# ]+(/[A-Za-z0-9._~+:%-]+)+/?$')
                          required:
                          - url
                          type: object
                        feed:
                          description: Clusters that share the store exchange their own changes through a log in it.
                          properties:
                            prefix:
                              description: >-
                                Directory of the log below `uri`, the same in every cluster. Pods do not see
                                it. Defaults to `_forebay/changes`.
                              maxLength: 512
                              type: string
                              x-kubernetes-validations:
                              - message: must be a path of letters, digits, '.', '_' and '-', such as _forebay/changes
                                rule: self.matches('^/?([A-Za-z0-9._-]+/?)+$') && !self.matches('(^|/)[.][.]?(/|$)')
                          type: object
                        pubsub:
                          description: >-
                            Pub/Sub subscription that receives the notifications of a bucket of Google
                            Cloud Storage.
                          properties:
                            subscription:
                              description: "Full name of a pull subscription that nothing else reads: `projects/PROJECT/subscriptions/NAME`."
                              maxLength: 512
                              type: string
                              x-kubernetes-validations:
                              - message: must be projects/PROJECT/subscriptions/NAME
                                rule: >-
                                  self.matches('^(https?://[^/@?#
                                  ]+/v1/)?projects/[A-Za-z0-9.:-]+/subscriptions/[A-Za-z0-9._~+%-]+$')
                          required:
                          - subscription
                          type: object
                        sqs:
                          description: SQS queue that receives the notifications of an S3 bucket.
                          properties:
                            queueUrl:
                              description: >-
                                URL of a queue that nothing else reads, such as
                                `https://sqs.eu-central-1.amazonaws.com/123456789012/lake`.
                              maxLength: 512
                              type: string
                              x-kubernetes-validations:
                              - message: must be the URL of a queue, such as https://host/name, without user and query
                                rule: self.matches('^https?://[^/@?# ]+(/[A-Za-z0-9._~+:%-]+)+/?$')
                          required:
                          - queueUrl
                          type: object
                        webhook:
                          description: >-
                            The store posts its events to the URL in `status.events`. For MinIO, Ceph and
                            HDFS.
                          properties:
                            secretRef:
                              description: "Secret in the namespace of the Dataset. Its key `token` has the bearer token that senders must show: 16 to 1,024 characters."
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
                      type: object
                      x-kubernetes-validations:
                      - message: requires exactly one of sqs, pubsub, azureQueue, webhook and feed
                        rule: "[has(self.sqs), has(self.pubsub), has(self.azureQueue), has(self.webhook), has(self.feed)].exists_one(x, x)"
                    frozen:
                      description: >-
                        Lists the store once, and keeps exactly those names and versions, without a
                        copy. The value is any name, such as `v1`; another one lists the store anew.
                        Defaults to following the store.
                      maxLength: 63
                      type: string
                      x-kubernetes-validations:
                      - message: must be letters, digits, '.', '_' and '-'
                        rule: self.matches('^[A-Za-z0-9._-]+$')
                    frozenDigest:
                      description: >-
                        The digest that the frozen list must have, as `status.revisions` shows it. With
                        another list, the Dataset is not ready, and a new Dataset serves no pod.
                        Defaults to accepting any list.
                      maxLength: 64
                      type: string
                      x-kubernetes-validations:
                      - message: must be 32 hexadecimal digits, as in status.revisions
                        rule: self.matches('^[0-9a-f]{32}$')
                    markers:
                      description: "Glob patterns of further files that are revalidated at each open, relative to the mount, such as `**/CURRENT`: at most 16. Defaults to none."
                      items:
                        maxLength: 256
                        minLength: 1
                        pattern: ^[^;]*$
                        type: string
                      maxItems: 16
                      type: array
                    move:
                      description: >-
                        Moves files between the two stores in the background, under unchanged paths.
                        Needs `secondary`, and `write` in the Dataset. Defaults to moving nothing.
                      properties:
                        bandwidth:
                          description: >-
                            Maximum bytes per second that all workers together copy, such as `200Mi`.
                            Defaults to no limit.
                          maxLength: 28
                          type: string
                          x-kubernetes-validations:
                          - message: >-
                              must be a size in bytes such as 512Mi, 10Gi or 1.5Ti, at least 1 and less than
                              8Ei
                            rule: >-
                              self.matches('^[1-9][0-9]*([.][0-9]{1,9})?(k|M|G|T|P|E|Ki|Mi|Gi|Ti|Pi|Ei)?$')
                              && quantity(self).compareTo(quantity('8Ei')) < 0
                        deleteSourceAfter:
                          description: >-
                            Deletes the source of a file this long after its copy was verified, such as
                            `24h` or `0s`. Defaults to never.
                          maxLength: 40
                          type: string
                          x-kubernetes-validations:
                          - message: must be a duration such as 0s, 30m, 24h or 90d
                            rule: >-
                              self != '' &&
                              self.matches('^([1-9][0-9]{0,10}(ms|s|m|h|d)|([0-9]{1,5}d)?([0-9]{1,5}h)?([0-9]{1,5}(m|min))?([0-9]{1,5}(s|sec))?([0-9]{1,5}ms)?)$')
                        include:
                          description: "Glob patterns relative to the path of the mount, such as `logs/**`: at most 8. Defaults to all files."
                          items:
                            maxLength: 256
                            type: string
                            x-kubernetes-validations:
                            - message: "must be a pattern such as train/** or *.{jpg,png}: not empty, without a leading /, with every [ and { closed"
                              rule: "!self.startsWith('/') && self.matches(r'^([^\\[{}\\\\]|\\\\.|\\[[^\\]]+\\]|\\{[^{}]*\\})+$')"
                          maxItems: 8
                          type: array
                        olderThan:
                          description: >-
                            Only files that were last changed this long ago, such as `90d`. Defaults to any
                            age.
                          maxLength: 40
                          type: string
                          x-kubernetes-validations:
                          - message: must be a duration such as 0s, 30m, 24h or 90d
                            rule: >-
                              self != '' &&
                              self.matches('^([1-9][0-9]{0,10}(ms|s|m|h|d)|([0-9]{1,5}d)?([0-9]{1,5}h)?([0-9]{1,5}(m|min))?([0-9]{1,5}(s|sec))?([0-9]{1,5}ms)?)$')
                        to:
                          description: "`primary` migrates files to `uri`. `secondary` moves them to the secondary store, such as a cheaper tier."
                          enum:
                          - primary
                          - secondary
                          type: string
                      required:
                      - to
                      type: object
                      x-kubernetes-validations:
                      - message: "include cannot have ';' in a pattern: use ? in its place"
                        rule: "!has(self.include) || self.include.all(glob, !glob.contains(';'))"
                    options:
                      description: "Options of the store, such as `{region: eu-central-1, connections: 64}`. Credentials are not accepted here."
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
                    path:
                      description: >-
                        Absolute path at which the under store appears in the Dataset, such as
                        `/models/llama`. A mount can be inside another one and hides the files at its path.
                        Defaults to `/`.
                      maxLength: 1024
                      type: string
                      x-kubernetes-validations:
                      - message: must be an absolute path without . and .., such as / or /models/llama
                        rule: self == '/' || (self.matches('^(/[^/]+)+$') && !self.matches('/[.][.]?(/|$)'))
                    secondary:
                      description: >-
                        A second store. Pods see the files of both, and write to that of `uri`. Making
                        the former `uri` the secondary store keeps cached data and open files. Its
                        removal waits until it has no file that the other store lacks. Defaults to none.
                      properties:
                        auth:
                          description: How to authenticate to this store. Defaults to `auth` of the Dataset.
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
                        options:
                          description: >-
                            Options of this store. It inherits none from the mount. Owners and permissions
                            are those of the mount.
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
                        readOnly:
                          description: "`true` never changes this store, so that its files cannot be deleted or renamed. Defaults to false."
                          type: boolean
                        uri:
                          description: >-
                            URI of the store, in the same form as `uri` of the mount. Neither may contain
                            the other.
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
                      - message: "fileMode, dirMode, uid, gid and syncTimeout apply to both stores: set them in the options of the mount"
                        rule: "!has(self.options) || !(has(self.options.fileMode) || has(self.options.dirMode) || has(self.options.uid) || has(self.options.gid) || has(self.options.syncTimeout))"
                      - message: "a hub cannot be a secondary store: give it a mount of its own"
                        rule: "!self.uri.startsWith('hf://')"
                    secretRef:
                      description: "Deprecated: use `auth.secretRef`."
                      properties:
                        name:
                          description: Name of the Secret.
                          maxLength: 253
                          minLength: 1
                          type: string
                      required:
                      - name
                      type: object
                    strict:
                      description: "What the store is asked for at each call. Defaults to `auto`: listings, and at gateways and in table directories also missing names and markers. With `sync: never`, it is nothing."
                      enum:
                      - auto
                      - everywhere
                      - nowhere
                      type: string
                    sync:
                      description: "How long cached names, sizes and contents are used before they are compared with the store again, such as `500ms`, `30s`, `5m` or `12h`. `always` compares on every access, `never` only when `forebay fs sync` is run. Defaults to `auto`: one minute, and up to an hour in directories of more than 1,000 files that do not change. While `events` arrive, it is one hour."
                      maxLength: 40
                      type: string
                      x-kubernetes-validations:
                      - message: must be auto, never, always, or a duration such as 500ms, 30s, 5m, 1h30m or 14d
                        rule: >-
                          self in ['auto', 'never', 'always'] ||
                          self.matches('^([1-9][0-9]{0,10}(ms|s|m|h|d)|([0-9]{1,5}d)?([0-9]{1,5}h)?([0-9]{1,5}(m|min))?([0-9]{1,5}(s|sec))?([0-9]{1,5}ms)?)$') && self.matches('[1-9]')
                    uri:
                      description: "URI of the under store: `s3://bucket/prefix`, `gs://bucket/prefix`, `az://container/prefix`, `hdfs://namenode:8020/directory`, `pvc://claim/directory` or `hf://org/model@revision`. The prefix is not URL-decoded. After a change, pods read the previous store until the new one is mounted; the cached files of the previous store are then dropped, unless it becomes `secondary`. `\"scratch:\"` has no store: its files exist only on the workers, and are deleted with the mount."
                      maxLength: 1280
                      type: string
                      x-kubernetes-validations:
                      - message: >-
                          must be s3://bucket/prefix, gs://bucket/prefix, az://container/prefix,
                          hdfs://namenode:8020/directory, pvc://claim/directory, hf://org/model@revision or
                          scratch:, without user, password and '?'
                        rule: >-
                          self == 'scratch:' ||
                          self.matches('^(s3://[A-Za-z0-9._-]{1,255}|gs://[A-Za-z0-9._-]{1,255}|az://[A-Za-z0-9._-]{1,255}|hdfs://[A-Za-z0-9.,_:-]{1,255}|pvc://[A-Za-z0-9.-]{1,255}|hf://[A-Za-z0-9._-]{1,255})(/[^?]*)?$')
                      - message: must have no empty name, . or .. in its path
                        rule: "!self.matches('^(pvc|hf)://.*(//|/[.][.]?(/|$))')"
                  required:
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
                  - message: can have only one of auth and secretRef
                    rule: "!has(self.auth) || !has(self.secretRef)"
                  - message: "events must match uri: sqs is for s3://, pubsub for gs:// and azureQueue for az://"
                    rule: "!has(self.events) || (has(self.events.sqs) ? self.uri.startsWith('s3://') : has(self.events.pubsub) ? self.uri.startsWith('gs://') : !has(self.events.azureQueue) || self.uri.startsWith('az://'))"
                  - message: frozenDigest requires frozen
                    rule: "!has(self.frozenDigest) || has(self.frozen)"
                  - message: "move requires secondary: set or remove both"
                    rule: "!has(self.move) || has(self.secondary)"
                  - message: >-
                      with secondary.readOnly, move.to must be primary, and move.deleteSourceAfter
                      must not be set
                    rule: "!has(self.move) || !has(self.secondary) || !has(self.secondary.readOnly) || !self.secondary.readOnly || (self.move.to == 'primary' && !has(self.move.deleteSourceAfter))"
                  - message: >-
                      secondary and events cannot be used with frozen or hf://, whose files do not
                      change
                    rule: "!(has(self.frozen) || self.uri.startsWith('hf://')) || !has(self.secondary) && !has(self.events)"
                  - message: "frozen needs a listing: remove the option listing"
                    rule: "!has(self.frozen) || !has(self.options) || !has(self.options.listing) || self.options.listing"
                  - message: >-
                      uri must be hf://ORG/MODEL or hf://datasets/ORG/NAME, which @REVISION and
                      /DIRECTORY may follow
                    rule: "!self.uri.startsWith('hf://') || self.uri.matches('^hf://[^/]+/[^/@]') && !self.uri.matches('^hf://((datasets|models)/[^/]*/?$|(dataset|model|spaces|buckets|kernels)/)|@(/|$)')"
                  - message: "a scratch mount has no store: give it only uri and path"
                    rule: >-
                      self.uri != 'scratch:' || !(has(self.options) || has(self.auth) ||
                      has(self.secretRef) || has(self.strict) || has(self.markers) || has(self.frozen) ||
                      has(self.events) || has(self.secondary))
                maxItems: 64
                minItems: 1
                type: array
                x-kubernetes-list-type: atomic
                x-kubernetes-validations:
                - message: each mount must have its own path
                  rule: "self.all(a, self.exists_one(b, (has(a.path) ? a.path : '/') == (has(b.path) ? b.path : '/')))"
                - message: "a frozen mount cannot contain another one: give them paths side by side"
                  rule: "self.all(a, !has(a.frozen) || (!has(a.path) || a.path == '/' ? self.size() == 1 : !self.exists(b, has(b.path) && b.path.startsWith(a.path + '/'))))"
              provision:
                description: >-
                  Namespaces whose PersistentVolumeClaims may get a directory of their own in
                  this Dataset, through a StorageClass whose parameter `dataset` names it, in addition
                  to the Dataset's own. Needs `write`. Defaults to none.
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
              write:
                description: >-
                  Lets pods change files, whatever user they run as, unless the options of a
                  mount say otherwise. Defaults to a read-only Dataset.
                properties:
                  copies:
                    description: "In mode `back`, the number of workers that have a file when `close` returns: 1 to 3. While fewer are reachable, `close` waits for the under store. Defaults to 2."
                    maximum: 3.0
                    minimum: 1.0
                    type: integer
                  live:
                    description: "Glob patterns of logs, relative to each mount, such as `**/*.log`: at most 16. In either mode, these files are uploaded every 15 s while they change, open or not, and readers on other nodes follow their appends."
                    items:
                      maxLength: 256
                      minLength: 1
                      pattern: ^[^;]*$
                      type: string
                    maxItems: 16
                    type: array
                  locks:
                    description: Where file locks count.
                    enum:
                    - local
                    - cluster
                    type: string
                  mode:
                    description: "When a changed file is stored. `through`: the under store has it when `close` returns. `back`: workers have it then, and the under store some seconds later."
                    enum:
                    - through
                    - back
                    type: string
                  quota:
                    description: >-
                      Maximum total size of the files in each mount, such as `10Ti`. Writes beyond it
                      fail with `EDQUOT`. Defaults to no limit.
                    maxLength: 28
                    type: string
                    x-kubernetes-validations:
                    - message: >-
                        must be a size in bytes such as 512Mi, 10Gi or 1.5Ti, at least 1 and less than
                        8Ei
                      rule: >-
                        self.matches('^[1-9][0-9]*([.][0-9]{1,9})?(k|M|G|T|P|E|Ki|Mi|Gi|Ti|Pi|Ei)?$')
                        && quantity(self).compareTo(quantity('8Ei')) < 0
                  readers:
                    description: What a reader sees of later writes on its node.
                    enum:
                    - current
                    - snapshot
                    type: string
                required:
                - mode
                type: object
            required:
            - mounts
            type: object
            x-kubernetes-validations:
            - message: >-
                write.mode must be through in an isolated Dataset, whose files stay on their
                nodes
              rule: "!has(self.isolated) || !self.isolated || !has(self.write) || self.write.mode != 'back'"
            - message: "write.mode must be through with cache.media [MEM]: in mode back, fsync promises a disk"
              rule: "!has(self.cache) || !has(self.cache.media) || self.cache.media.exists(medium, medium != 'MEM') || !has(self.write) || self.write.mode != 'back'"
            - message: >-
                cache.replicas must not be set in an isolated Dataset, whose files stay on
                their nodes
              rule: "!has(self.isolated) || !self.isolated || !has(self.cache) || !has(self.cache.replicas)"
            - message: "move changes the stores of its mount: set write, such as {mode: through}"
              rule: has(self.write) || !has(self.mounts) || self.mounts.all(m, !has(m.move))
            - message: "write cannot be used with frozen or hf://, which are read-only: write to another Dataset"
              rule: "!has(self.write) || !has(self.mounts) || self.mounts.all(m, !has(m.frozen) && !m.uri.startsWith('hf://'))"
            - message: isolated cannot be used with pvc://, because every worker mounts the claim
              rule: "!has(self.isolated) || !self.isolated || !has(self.mounts) || self.mounts.all(m, !m.uri.startsWith('pvc://') && !(has(m.secondary) && m.secondary.uri.startsWith('pvc://')))"
            - message: "a scratch mount needs a quota: set write, such as {mode: through, quota: 100Gi}"
              rule: "!has(self.mounts) || self.mounts.all(m, m.uri != 'scratch:') || has(self.write) && has(self.write.quota)"
            - message: "a scratch mount cannot be used with isolated or provision: give it another Dataset"
              rule: "!has(self.mounts) || self.mounts.all(m, m.uri != 'scratch:') || !(has(self.isolated) && self.isolated || has(self.provision))"
          status:
            default:
              observedGeneration: -1
            description: Most recently observed state of the Dataset.
            properties:
              cache:
                description: Cached data of the Dataset.
                properties:
                  percent:
                    description: >-
                      Cached share of the under stores in percent, rounded down. Absent until all
                      directories have been listed, and if there are no files.
                    maximum: 100.0
                    minimum: 0.0
                    type: integer
                  replicaBytes:
                    description: Bytes used by further copies.
                    minimum: 0.0
                    type: integer
                  uniqueBytes:
                    description: Cached bytes of the Dataset, not counting further copies on other nodes.
                    minimum: 0.0
                    type: integer
                required:
                - replicaBytes
                - uniqueBytes
                type: object
              conditions:
                description: "`Ready`: pods can read the Dataset. `Progressing`: a change is being applied. `Degraded`: pods can read the Dataset, but a mount has failed. The message names the mount and what to do. `Reconciling` or `Stalled`: the spec is not in effect yet, or cannot be."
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
              defaultCluster:
                description: >-
                  The CacheCluster with `isDefault` that the Dataset has got, and keeps. Absent
                  if `spec.clusterRef` names its cluster.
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
              dirty:
                description: >-
                  Files that were written in mode `back`, and that the under store does not have
                  yet. Absent if there are none.
                properties:
                  bytes:
                    description: Their total size in bytes.
                    minimum: 0.0
                    type: integer
                  failedFiles:
                    description: Number of files whose last upload failed. They are retried.
                    minimum: 0.0
                    type: integer
                  files:
                    description: Number of files.
                    minimum: 0.0
                    type: integer
                  since:
                    description: Since when the oldest has waited.
                    format: date-time
                    type: string
                required:
                - bytes
                - failedFiles
                - files
                - since
                type: object
              events:
                description: The mounts that have `events`.
                items:
                  description: >-
                    How a mount follows its store. The numbers start at 0 with each leader of the
                    masters.
                  properties:
                    lastEventTime:
                      description: When the last event was received.
                      format: date-time
                      type: string
                    malformedMessages:
                      description: Number of messages that could not be read.
                      minimum: 0.0
                      type: integer
                    missedEvents:
                      description: Number of changes for which no event came.
                      minimum: 0.0
                      type: integer
                    path:
                      description: Path of the mount.
                      type: string
                    receivedEvents:
                      description: Number of received events.
                      minimum: 0.0
                      type: integer
                    state:
                      description: "`Waiting`: the source has not answered or posted yet. `Healthy`: events arrive. `Failed`: the source has failed for a minute. `MissingEvents`: within the last hour, a listing has found a change for which no event came."
                      type: string
                    url:
                      description: URL to which the store posts, if the source is a webhook.
                      type: string
                  required:
                  - malformedMessages
                  - missedEvents
                  - path
                  - receivedEvents
                  - state
                  type: object
                type: array
              lostFiles:
                description: >-
                  Number of files in scratch mounts whose worker is gone. They cannot be read
                  unless it returns. Absent if there are none.
                minimum: 0.0
                type: integer
              move:
                description: The mounts that have `move`.
                items:
                  description: Progress of the move of a mount.
                  properties:
                    copiedBytes:
                      description: Their total size in bytes.
                      minimum: 0.0
                      type: integer
                    copiedFiles:
                      description: Number of files that were copied since the leader of the masters was elected.
                      minimum: 0.0
                      type: integer
                    failedFiles:
                      description: Number of files that could not be moved. They are retried.
                      minimum: 0.0
                      type: integer
                    hiddenFiles:
                      description: >-
                        Number of files that stay in the secondary store, because the primary one has
                        other content under their name.
                      minimum: 0.0
                      type: integer
                    keptSources:
                      description: Number of copied files whose source has not been deleted.
                      minimum: 0.0
                      type: integer
                    lastRunTime:
                      description: When the last run ended.
                      format: date-time
                      type: string
                    path:
                      description: Path of the mount.
                      type: string
                    remainingBytes:
                      description: Their total size in bytes.
                      minimum: 0.0
                      type: integer
                    remainingFiles:
                      description: Number of selected files that have no verified copy yet.
                      minimum: 0.0
                      type: integer
                    state:
                      description: "`Pending`: a run is due. `Running`: one is under way. `Failed`: the last one could not move everything. `Complete`: it has left nothing to copy, and nothing that is due for deletion."
                      type: string
                  required:
                  - copiedBytes
                  - copiedFiles
                  - failedFiles
                  - hiddenFiles
                  - keptSources
                  - path
                  - remainingBytes
                  - remainingFiles
                  - state
                  type: object
                type: array
              observedGeneration:
                description: The `metadata.generation` that this status describes.
                format: int64
                type: integer
              opens:
                description: >-
                  How pods have opened files since the workers started. Updated every ten minutes
                  at most; the metrics of the masters are current.
                properties:
                  byteHitPercent:
                    description: >-
                      Share of the bytes read that did not come from an under store, in percent and
                      rounded down.
                    maximum: 100.0
                    minimum: 0.0
                    type: integer
                  count:
                    description: Number of opens.
                    minimum: 0.0
                    type: integer
                  hitPercent:
                    description: >-
                      Share of the opens that were hits, in percent and rounded down. Absent before
                      the first open.
                    maximum: 100.0
                    minimum: 0.0
                    type: integer
                  hits:
                    description: Number of opens that found the whole file in the cache of the node.
                    minimum: 0.0
                    type: integer
                  lastUpdateTime:
                    description: When these figures last changed. Absent before the first open.
                    format: date-time
                    type: string
                required:
                - count
                - hits
                type: object
              revisions:
                description: The mounts that have `frozen` or a `hf://` URI.
                items:
                  description: The commit or the frozen list of a mount.
                  properties:
                    commit:
                      description: "For `hf://`: the commit that pods read."
                      type: string
                    frozen:
                      description: "With `frozen`: the list that pods read."
                      properties:
                        bytes:
                          description: Their total size in bytes.
                          minimum: 0.0
                          type: integer
                        changedFiles:
                          description: >-
                            Number of files that could not be read because the store no longer has their
                            version; at most 10,000.
                          minimum: 0.0
                          type: integer
                        digest:
                          description: >-
                            Digest of all names and versions. Equal lists have equal digests, in any
                            cluster.
                          type: string
                        files:
                          description: Number of files; while it is freezing, those listed so far.
                          minimum: 0.0
                          type: integer
                        name:
                          description: The value of `frozen`.
                          type: string
                        startTime:
                          description: When the listing started.
                          format: date-time
                          type: string
                        state:
                          description: "`Freezing`, `Frozen`, or `Lost` if the masters have lost the list with their metadata."
                          type: string
                      required:
                      - bytes
                      - changedFiles
                      - files
                      - name
                      - state
                      type: object
                    path:
                      description: Path of the mount.
                      type: string
                    uri:
                      description: URI of the mount.
                      type: string
                  required:
                  - path
                  - uri
                  type: object
                type: array
              summary:
                description: "Summary for `kubectl get`. Its format may change: programs should read the other fields."
                properties:
                  byteHits:
                    description: Share of the bytes read that did not come from an under store, such as `99%`.
                    type: string
                  cached:
                    description: >-
                      Cached share of the Dataset, such as `96%`, or cached bytes, such as `12.4Gi`,
                      until all directories have been listed.
                    type: string
                  hits:
                    description: >-
                      Share of opens that found the whole file in the cache of the node, such as
                      `99%`.
                    type: string
                  size:
                    description: >-
                      Total size of the files, such as `138Gi`, or `>138Gi` until all directories
                      have been listed.
                    type: string
                type: object
              underStore:
                description: Files in the under stores.
                properties:
                  bytes:
                    description: Total size of the known files in bytes.
                    minimum: 0.0
                    type: integer
                  complete:
                    description: >-
                      Whether all directories have been listed. Until then, there are more files than
                      `files`.
                    type: boolean
                  files:
                    description: Number of known files.
                    minimum: 0.0
                    type: integer
                  lastSyncTime:
                    description: Time of the last comparison with an under store.
                    format: date-time
                    type: string
                required:
                - bytes
                - complete
                - files
                type: object
              webhookCA:
                description: Certificate in PEM that a store must trust to post to a URL in `events`.
                type: string
            type: object
        required:
        - spec
        title: Dataset
        type: object
        x-kubernetes-validations:
        - message: "metadata.name: must be at most 63 characters"
          rule: self.metadata.name.size() <= 63
    served: true
    storage: true
    subresources:
      status: {}
