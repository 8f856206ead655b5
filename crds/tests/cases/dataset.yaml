apiVersion: forebay.io/v1alpha1
kind: Dataset
metadata: {name: imagenet}
spec:
  clusterRef: {name: demo}
  mounts:
  - uri: s3://bucket/imagenet
    options: {endpoint: "http://minio.default:9000", pathStyle: true}
    secretRef: {name: minio-credentials}
---
refusedEdit: "spec.clusterRef: cannot be changed: create another Dataset"
spec: {clusterRef: {name: other}}
---
refusedEdit: "spec.clusterRef: cannot be changed: create another Dataset"
spec: {clusterRef: {namespace: default}}
---
accepted: a mount may show another store
spec: {mounts: [{uri: s3://bucket/imagenet-v2, secretRef: {name: others}}]}
---
accepted: mounts may come and go
spec: {mounts: [{path: /models, uri: gs://models, options: {anonymous: true}}, {path: /models/llama, uri: "az://c/p", secretRef: {name: s}}]}
---
refused: "metadata.name: must be at most 63 characters"
metadata: {name: this-name-is-longer-than-a-label-of-a-pod-may-be-which-is-sixty-three}
---
refused: "spec.mounts: [] has less than 1 item"
spec: {mounts: []}
---
refused: "spec.mounts: each mount must have its own path"
spec: {mounts: [{uri: s3://a, secretRef: {name: s}}, {path: /, uri: s3://b, secretRef: {name: s}}]}
---
refused: "spec.mounts[0].path: must be an absolute path without . and .., such as / or /models/llama"
spec: {mounts: [{path: models, uri: s3://a, secretRef: {name: s}}]}
---
refused: "spec.mounts[0].path: must be an absolute path without . and .., such as / or /models/llama"
spec: {mounts: [{path: /models/, uri: s3://a, secretRef: {name: s}}]}
---
refused: "spec.mounts[0].path: must be an absolute path without . and .., such as / or /models/llama"
spec: {mounts: [{path: /models/.., uri: s3://a, secretRef: {name: s}}]}
---
refused: "spec.mounts[0].uri: must be s3://bucket/prefix, gs://bucket/prefix, az://container/prefix, hdfs://namenode:8020/directory, pvc://claim/directory, hf://org/model@revision or scratch:, without user, password and '?'"
spec: {mounts: [{uri: "file:///etc", secretRef: {name: s}}]}
---
refused: "spec.mounts[0].uri: must be s3://bucket/prefix, gs://bucket/prefix, az://container/prefix, hdfs://namenode:8020/directory, pvc://claim/directory, hf://org/model@revision or scratch:, without user, password and '?'"
spec: {mounts: [{uri: "s3://key:secret@bucket", secretRef: {name: s}}]}
---
refused: "spec.mounts[0].uri: must be s3://bucket/prefix, gs://bucket/prefix, az://container/prefix, hdfs://namenode:8020/directory, pvc://claim/directory, hf://org/model@revision or scratch:, without user, password and '?'"
spec: {mounts: [{uri: "s3://bucket/a?X-Amz-Signature=1", secretRef: {name: s}}]}
---
accepted: a prefix is literal
spec: {mounts: [{uri: "s3://bucket/a b/year=2026/a@b//ü", secretRef: {name: s}}]}
---
refused: "spec.mounts[0].options.secretAccessKey: unknown field"
spec: {mounts: [{uri: s3://a, secretRef: {name: s}, options: {secretAccessKey: abc}}]}
---
refused: "spec.mounts[0]: supported options of s3:// are endpoint, region, pathStyle, anonymous, requesterPays, roleArn, tokenEndpoint, podIdentity, storageClass, sse, sseKmsKeyId, acl, connectTimeout, requestTimeout, syncTimeout, idleTimeout, connections, listParallel, retryBudget, links, symlinks, fileMode, dirMode, uid, gid, retries, listing, syncRequests, opens"
spec: {mounts: [{uri: s3://a, secretRef: {name: s}, options: {account: abc}}]}
---
refused: "spec.mounts[0]: supported options of gs:// are endpoint, anonymous, identityProvider, gkeCluster, impersonate, tokenEndpoint, impersonationEndpoint, storageClass, kmsKeyName, acl, connectTimeout, requestTimeout, syncTimeout, idleTimeout, connections, listParallel, retryBudget, links, symlinks, fileMode, dirMode, uid, gid, retries, listing, syncRequests, opens"
spec: {mounts: [{uri: gs://a, secretRef: {name: s}, options: {region: eu}}]}
---
refused: "spec.mounts[0]: supported options of az:// are endpoint, anonymous, account, tenantId, clientId, tokenEndpoint, storageClass, encryptionScope, connectTimeout, requestTimeout, syncTimeout, idleTimeout, connections, retryBudget, links, symlinks, fileMode, dirMode, uid, gid, retries, listing, syncRequests, opens"
spec: {mounts: [{uri: az://a, secretRef: {name: s}, options: {region: eu}}]}
---
refused: "spec.mounts[0]: supported options of hdfs:// are user, requestTimeout, syncTimeout, idleTimeout, connections, listParallel, retryBudget, links, symlinks, fileMode, dirMode, uid, gid, retries, syncRequests, opens"
spec: {mounts: [{uri: "hdfs://a", options: {region: eu}}]}
---
accepted: HDFS without a Secret, with two NameNodes
spec: {mounts: [{uri: "hdfs://nn-1.example:8020,nn-2.example:8020/warehouse", options: {user: etl}}]}
---
refused: "spec.mounts[0].options.endpoint: must be http://host:port or https://host:port, without user and query"
spec: {mounts: [{uri: s3://a, secretRef: {name: s}, options: {endpoint: "http://user:pass@minio:9000"}}]}
---
accepted: options in quotes, as in version 0.1
spec: {mounts: [{uri: s3://a, secretRef: {name: s}, options: {pathStyle: "true", anonymous: "false", connections: "64", retries: "0"}}]}
---
refused: 'spec.mounts.0.options.retries: "many" does not match "^[0-9]{1,7}$"'
spec: {mounts: [{uri: s3://a, secretRef: {name: s}, options: {retries: many}}]}
---
refused: "spec.mounts[0].options.idleTimeout: must be a duration such as 500ms, 10s or 2m"
spec: {mounts: [{uri: s3://a, secretRef: {name: s}, options: {idleTimeout: "10"}}]}
---
refused: "spec.mounts.0.options.connections: 0 is less than the minimum of 1.0"
spec: {mounts: [{uri: s3://a, secretRef: {name: s}, options: {connections: 0}}]}
---
accepted: permissions in octal digits, as of volumes
spec: {mounts: [{uri: s3://a, secretRef: {name: s}, options: {fileMode: 493, dirMode: 0o755, uid: 1000}}]}
---
refused: "spec.mounts[0].options.region: must be letters, digits, '.', '_' and '-'"
spec: {mounts: [{uri: s3://a, secretRef: {name: s}, options: {region: "eu central"}}]}
---
refused: 'spec.mounts[0]: can have only one of auth and secretRef'
spec: {mounts: [{uri: s3://a, secretRef: {name: s}, auth: {anonymous: true}}]}
---
accepted: not anonymous
spec: {mounts: [{uri: s3://a, secretRef: {name: s}, options: {anonymous: false}}]}
---
refused: "spec.mounts[0].secretRef.namespace: unknown field"
spec: {mounts: [{uri: s3://a, secretRef: {name: s, namespace: kube-system}}]}
---
refused: "spec.mounts[0].sync: must be auto, never, always, or a duration such as 500ms, 30s, 5m, 1h30m or 14d"
spec: {mounts: [{uri: s3://a, secretRef: {name: s}, sync: sometimes}]}
---
accepted: durations with several units
spec: {mounts: [{uri: s3://a, secretRef: {name: s}, sync: 1h30m, options: {requestTimeout: 5min}}]}
---
refused: "spec.mounts[0].sync: must be auto, never, always, or a duration such as 500ms, 30s, 5m, 1h30m or 14d"
spec: {mounts: [{uri: s3://a, secretRef: {name: s}, sync: 0h0m}]}
---
accepted: compared before every answer
spec: {mounts: [{uri: s3://a, secretRef: {name: s}, sync: always}]}
---
accepted: the CacheCluster with the name default
spec: {mounts: [{uri: s3://a, secretRef: {name: s}}], access: null}
---
accepted: auth of the Dataset is the default of its mounts
spec:
  auth: {serviceAccountName: trainer}
  mounts:
  - {uri: s3://a, options: {roleArn: "arn:aws:iam::123456789012:role/reader"}}
  - {path: /public, uri: gs://b, auth: {anonymous: true}}
---
refused: "spec.auth: requires exactly one of secretRef, serviceAccountName and anonymous: true"
spec: {auth: {anonymous: false}}
---
refused: "spec.auth: requires exactly one of secretRef, serviceAccountName and anonymous: true"
spec: {auth: {serviceAccountName: trainer, secretRef: {name: s}}}
---
refusedEdit: "spec.isolated: cannot be changed: create another Dataset"
spec: {isolated: true}
---
refused: "spec: write.mode must be through in an isolated Dataset, whose files stay on their nodes"
spec: {isolated: true, write: {mode: back}}
---
accepted: locks count on all nodes with snapshot readers, too
spec: {write: {mode: through, locks: cluster, readers: snapshot}}
---
refused: "spec.mounts[0].options.roleArn: must be the name of a cloud resource"
spec: {mounts: [{uri: s3://a, auth: {serviceAccountName: s}, options: {roleArn: "my role"}}]}
---
accepted: cache settings
spec:
  cache:
    quota: 200Gi
    replicas: {min: 2, max: 8}
    media: [MEM]
    rules:
    - {include: ["tmp/**", "**/*.{log,te?t}", "[a-z]/x;y"], admit: false}
    - {include: ["models/**"], priority: high, prefetch: whole}
    - {largerThan: 10Gi, priority: low, ttl: 7d}
---
refused: "spec.cache.rules[0]: has no effect: set admit, priority, prefetch or ttl"
spec: {cache: {rules: [{include: ["tmp/**"]}]}}
---
refused: "spec.cache.rules[1].include[0]: must be a pattern such as train/** or *.{jpg,png}: not empty, without a leading /, with every [ and { closed"
spec: {cache: {rules: [{admit: false}, {include: ["*.{jpg"], ttl: 1d}]}}
---
refused: "spec.cache.rules[0].include[0]: must be a pattern such as train/** or *.{jpg,png}: not empty, without a leading /, with every [ and { closed"
spec: {cache: {rules: [{include: ["/tmp/**"], ttl: 1d}]}}
---
refused: "spec.cache.replicas: min must not exceed max"
spec: {cache: {replicas: {min: 3, max: 2}}}
---
refused: "spec: write.mode must be through with cache.media [MEM]: in mode back, fsync promises a disk"
spec: {write: {mode: back}, cache: {media: [MEM]}}
---
refused: "spec: cache.replicas must not be set in an isolated Dataset, whose files stay on their nodes"
spec: {isolated: true, cache: {replicas: {min: 2}}}
---
accepted: every source of events
spec:
  mounts:
  - {path: /a, uri: "s3://a", events: {sqs: {queueUrl: "https://sqs.eu-central-1.amazonaws.com/123456789012/lake"}}}
  - {path: /b, uri: "gs://b", events: {pubsub: {subscription: projects/p-1/subscriptions/lake}}}
  - {path: /c, uri: "az://c", events: {azureQueue: {url: "https://account.queue.core.windows.net/lake"}}}
  - {path: /d, uri: "hdfs://d", events: {webhook: {secretRef: {name: hook}}}}
  - {path: /e, uri: "s3://e", events: {feed: {}}}
  - {path: /f, uri: "s3://f", events: {feed: {prefix: _forebay/changes/}}}
---
refused: "spec.mounts[0].events: requires exactly one of sqs, pubsub, azureQueue, webhook and feed"
spec: {mounts: [{uri: "s3://a", events: {feed: {}, webhook: {secretRef: {name: hook}}}}]}
---
refused: "spec.mounts[0]: events must match uri: sqs is for s3://, pubsub for gs:// and azureQueue for az://"
spec: {mounts: [{uri: "gs://a", events: {sqs: {queueUrl: "https://host/1/lake"}}}]}
---
refused: "spec.mounts[0].events.azureQueue.url: must be the URL of a queue, such as https://host/name, without user and query"
spec: {mounts: [{uri: "az://a", events: {azureQueue: {url: "https://host/lake?sig=secret"}}}]}
---
refused: "spec.mounts[0].events.pubsub.subscription: must be projects/PROJECT/subscriptions/NAME"
spec: {mounts: [{uri: "gs://a", events: {pubsub: {subscription: lake}}}]}
---
refused: "spec.mounts[0].events.feed.prefix: must be a path of letters, digits, '.', '_' and '-', such as _forebay/changes"
spec: {mounts: [{uri: "s3://a", events: {feed: {prefix: ../changes}}}]}
---
accepted: the store becomes the secondary one, and its files are moved
spec:
  write: {mode: through}
  mounts:
  - uri: gs://new
    secondary: {uri: "s3://bucket/imagenet", options: {pathStyle: true}, auth: {secretRef: {name: minio-credentials}}}
    move: {to: primary, olderThan: 90d, include: ["logs/**"], bandwidth: 200Mi, deleteSourceAfter: 0s}
---
refused: "spec.mounts[0].secondary.uri: must be s3://bucket/prefix, gs://bucket/prefix, az://container/prefix, hdfs://namenode:8020/directory, pvc://claim/directory or hf://org/model@revision, without user, password and '?'"
spec: {mounts: [{uri: "s3://a", secondary: {uri: "file:///data"}}]}
---
refused: "spec.mounts[0].secondary: supported options of hdfs:// are user, requestTimeout, syncTimeout, idleTimeout, connections, listParallel, retryBudget, links, symlinks, fileMode, dirMode, uid, gid, retries, syncRequests, opens"
spec: {mounts: [{uri: "s3://a", secondary: {uri: "hdfs://b", options: {region: eu}}}]}
---
refused: "spec.mounts[0].secondary: fileMode, dirMode, uid, gid and syncTimeout apply to both stores: set them in the options of the mount"
spec: {mounts: [{uri: "s3://a", secondary: {uri: "hdfs://b", options: {uid: 7}}}]}
---
refused: "spec.mounts[0]: move requires secondary: set or remove both"
spec: {write: {mode: through}, mounts: [{uri: "s3://a", move: {to: primary}}]}
---
refused: "spec: move changes the stores of its mount: set write, such as {mode: through}"
spec: {mounts: [{uri: "s3://a", secondary: {uri: "s3://b"}, move: {to: primary}}]}
---
refused: "spec.mounts[0]: with secondary.readOnly, move.to must be primary, and move.deleteSourceAfter must not be set"
spec: {write: {mode: through}, mounts: [{uri: "s3://a", secondary: {uri: "s3://b", readOnly: true}, move: {to: primary, deleteSourceAfter: 1h}}]}
---
refused: "spec.mounts[0].move.olderThan: must be a duration such as 0s, 30m, 24h or 90d"
spec: {write: {mode: through}, mounts: [{uri: "s3://a", secondary: {uri: "s3://b"}, move: {to: secondary, olderThan: "90"}}]}
---
refused: "spec.mounts[0].move: include cannot have ';' in a pattern: use ? in its place"
spec: {write: {mode: through}, mounts: [{uri: "s3://a", secondary: {uri: "s3://b"}, move: {to: secondary, include: ["a;**"]}}]}
---
accepted: a whole claim
spec: {mounts: [{uri: "pvc://nfs"}]}
---
accepted: names in a claim may start with dots
spec: {mounts: [{uri: "pvc://nfs.v4/.hidden/..data/", options: {uid: 1000}}]}
---
accepted: files move from a claim to a bucket
spec: {write: {mode: through}, mounts: [{uri: "s3://a", secondary: {uri: "pvc://nfs/old"}, move: {to: primary}}]}
---
refused: "spec.mounts[0].uri: must have no empty name, . or .. in its path"
spec: {mounts: [{uri: "pvc://nfs/../other"}]}
---
refused: "spec.mounts[0].uri: must have no empty name, . or .. in its path"
spec: {mounts: [{uri: "pvc://nfs/a/."}]}
---
refused: "spec.mounts[0].uri: must have no empty name, . or .. in its path"
spec: {mounts: [{uri: "pvc://nfs//a"}]}
---
refused: "spec.mounts[0].uri: must have no empty name, . or .. in its path"
spec: {mounts: [{uri: "hf://org/model/.."}]}
---
refused: "spec.mounts[0].secondary.uri: must have no empty name, . or .. in its path"
spec: {mounts: [{uri: "s3://a", secondary: {uri: "pvc://nfs/.."}}]}
---
refused: "spec.mounts[0]: supported options of pvc:// are links, symlinks, fileMode, dirMode, uid, gid, opens"
spec: {mounts: [{uri: "pvc://nfs", options: {region: eu}}]}
---
refused: "spec.mounts[0].options.claimPath: unknown field"
spec: {mounts: [{uri: "pvc://nfs", options: {claimPath: /etc}}]}
---
refused: "spec: isolated cannot be used with pvc://, because every worker mounts the claim"
spec: {isolated: true, mounts: [{uri: "pvc://nfs"}]}
---
refused: "spec: isolated cannot be used with pvc://, because every worker mounts the claim"
spec: {isolated: true, mounts: [{uri: "s3://a", secondary: {uri: "pvc://nfs"}}]}
---
accepted: a public model
spec: {mounts: [{uri: "hf://org/model"}]}
---
accepted: a frozen branch of a mirror
spec: {mounts: [{uri: "hf://org/model@main", frozen: v1, options: {endpoint: "https://mirror.example"}, auth: {secretRef: {name: hub}}}]}
---
accepted: a directory of a dataset at a revision with slashes
spec: {mounts: [{uri: "hf://datasets/org/name@refs/convert/parquet/en"}]}
---
refused: "spec.mounts[0]: uri must be hf://ORG/MODEL or hf://datasets/ORG/NAME, which @REVISION and /DIRECTORY may follow"
spec: {mounts: [{uri: "hf://gpt2"}]}
---
refused: "spec.mounts[0]: uri must be hf://ORG/MODEL or hf://datasets/ORG/NAME, which @REVISION and /DIRECTORY may follow"
spec: {mounts: [{uri: "hf://datasets/squad"}]}
---
refused: "spec.mounts[0]: uri must be hf://ORG/MODEL or hf://datasets/ORG/NAME, which @REVISION and /DIRECTORY may follow"
spec: {mounts: [{uri: "hf://spaces/org/name"}]}
---
refused: "spec.mounts[0]: uri must be hf://ORG/MODEL or hf://datasets/ORG/NAME, which @REVISION and /DIRECTORY may follow"
spec: {mounts: [{uri: "hf://org/model@"}]}
---
refused: "spec.mounts[0]: supported options of hf:// are endpoint, anonymous, connectTimeout, requestTimeout, idleTimeout, connections, retryBudget, fileMode, dirMode, uid, gid, retries, opens"
spec: {mounts: [{uri: "hf://org/model", options: {region: eu}}]}
---
refused: "spec.mounts[0].options.commit: unknown field"
spec: {mounts: [{uri: "hf://org/model", options: {commit: abc}}]}
---
refused: "spec.mounts[0].secondary: a hub cannot be a secondary store: give it a mount of its own"
spec: {mounts: [{uri: "s3://a", secondary: {uri: "hf://org/model"}}]}
---
refused: "spec.mounts[0]: secondary and events cannot be used with frozen or hf://, whose files do not change"
spec: {mounts: [{uri: "hf://org/model", events: {feed: {}}}]}
---
refused: "spec.mounts[0]: secondary and events cannot be used with frozen or hf://, whose files do not change"
spec: {mounts: [{uri: "s3://a", frozen: v1, secondary: {uri: "s3://b"}}]}
---
refused: "spec: write cannot be used with frozen or hf://, which are read-only: write to another Dataset"
spec: {write: {mode: through}, mounts: [{uri: "hf://org/model"}]}
---
refused: "spec: write cannot be used with frozen or hf://, which are read-only: write to another Dataset"
spec: {write: {mode: through}, mounts: [{uri: "s3://a", frozen: v1}]}
---
accepted: a frozen list with its digest
spec: {mounts: [{uri: "s3://a", frozen: v1, frozenDigest: 0123456789abcdef0123456789abcdef}]}
---
refused: "spec.mounts[0]: frozenDigest requires frozen"
spec: {mounts: [{uri: "s3://a", frozenDigest: 0123456789abcdef0123456789abcdef}]}
---
refused: "spec.mounts[0].frozenDigest: must be 32 hexadecimal digits, as in status.revisions"
spec: {mounts: [{uri: "s3://a", frozen: v1, frozenDigest: v1}]}
---
accepted: a frozen bucket
spec: {mounts: [{uri: "s3://a", frozen: Run_1.2-b, options: {listing: true}}]}
---
refused: "spec.mounts[0].frozen: must be letters, digits, '.', '_' and '-'"
spec: {mounts: [{uri: "s3://a", frozen: "run 1"}]}
---
refused: "spec.mounts[0].frozen: must be letters, digits, '.', '_' and '-'"
spec: {mounts: [{uri: "s3://a", frozen: ""}]}
---
refused: "spec.mounts[0]: frozen needs a listing: remove the option listing"
spec: {mounts: [{uri: "s3://a", frozen: v1, options: {listing: false}}]}
---
refused: "spec.mounts: a frozen mount cannot contain another one: give them paths side by side"
spec: {mounts: [{uri: "s3://a", frozen: v1}, {path: /b, uri: "s3://b"}]}
---
refused: "spec.mounts: a frozen mount cannot contain another one: give them paths side by side"
spec: {mounts: [{path: /a, uri: "s3://a", frozen: v1}, {path: /a/b, uri: "s3://b"}]}
---
accepted: a frozen mount inside another one, and beside a path that only looks alike
spec: {mounts: [{uri: "s3://r"}, {path: /a, uri: "s3://a", frozen: v1}, {path: /ab, uri: "s3://b"}]}
---
accepted: a mount needs no store
spec: {mounts: [{uri: "scratch:"}], write: {mode: through, quota: 1Gi}}
---
refused: "spec: a scratch mount needs a quota: set write, such as {mode: through, quota: 100Gi}"
spec: {mounts: [{uri: "scratch:"}], write: {mode: through}}
---
refused: "spec: a scratch mount cannot be used with isolated or provision: give it another Dataset"
spec: {mounts: [{uri: "scratch:"}], write: {mode: through, quota: 1Gi}, isolated: true}
---
refused: "spec.mounts[0]: a scratch mount has no store: give it only uri and path"
spec: {mounts: [{uri: "scratch:", options: {region: a}}], write: {mode: through, quota: 1Gi}}
