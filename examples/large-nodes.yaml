# Workers for nodes with many cores, NVMe disks and a fast network. docs/operate/sizing.md explains
# the values, and has those of the FUSE host. An administrator must allow the directories of the
# disks first (manifests/README.md).
apiVersion: forebay.io/v1alpha1
kind: CacheCluster
metadata: {name: large}
spec:
  masters: {replicas: 3}
  workers:
  - name: default
    tiers:
    - {medium: SSD, quota: 3Ti, hostPath: /mnt/nvme0}
    - {medium: SSD, quota: 3Ti, hostPath: /mnt/nvme1}
    resources:
      requests: {cpu: 8, memory: 16Gi}
      limits: {memory: 16Gi}    # includes the worker's page cache
---
apiVersion: forebay.io/v1alpha1
kind: Dataset
metadata: {name: corpus}
spec:
  clusterRef: {name: large}
  mounts:
  - uri: s3://datasets/corpus
    options: {region: eu-central-1, connections: 512}
    auth: {secretRef: {name: corpus-s3}}
