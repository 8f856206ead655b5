# Three masters tolerate the failure of one. One group of workers uses the NVMe disks of GPU nodes, the
# other the large hard disks of storage nodes. Datasets of the namespaces team-a and team-b can use the
# cluster. An administrator must allow the directories of the disks first (manifests/README.md).
apiVersion: forebay.io/v1alpha1
kind: CacheCluster
metadata: {name: shared, namespace: forebay-system}
spec:
  masters:
    replicas: 3
    storage: {size: 100Gi, storageClassName: local-ssd}
    resources:
      requests: {cpu: 2, memory: 8Gi}
      limits: {memory: 8Gi}
    priorityClassName: infrastructure
  workers:
  - name: gpu
    nodeSelector: {nvidia.com/gpu.present: "true"}
    tolerations:
    - {key: nvidia.com/gpu, operator: Exists, effect: NoSchedule}
    tiers:
    - {medium: MEM, quota: 32Gi}
    - {medium: SSD, quota: 1.7Ti, hostPath: /mnt/nvme0}
    - {medium: SSD, quota: 1.7Ti, hostPath: /mnt/nvme1}
    watermarks: {high: 98, low: 95}
    resources:
      limits: {memory: 4Gi}
  - name: storage
    nodeSelector: {example.com/disks: large}
    tiers:
    - {medium: HDD, quota: 30Ti, hostPath: /mnt/disk0}
    eviction: LFU
  access: {namespaces: [team-a, team-b]}
---
# Combines two buckets in one tree. Pods in team-b can use it, too.
apiVersion: forebay.io/v1alpha1
kind: Dataset
metadata: {name: models, namespace: team-a}
spec:
  clusterRef: {name: shared, namespace: forebay-system}
  mounts:
  - uri: s3://team-a-models
    options: {region: eu-central-1}
    auth: {secretRef: {name: models-s3}}
    sync: 5m        # for files that are opened by name; listings ask the store
  - path: /public/llama
    uri: gs://public-models/llama
    options: {anonymous: true}
    sync: never
  access: {namespaces: [team-b]}
