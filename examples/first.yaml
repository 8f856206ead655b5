# Caches one bucket on all nodes. The bucket and its Secret come from `kubectl apply -k examples/bucket`.
apiVersion: forebay.io/v1alpha1
kind: CacheCluster
metadata: {name: default}
spec:
  workers:
  - name: default
    # Also on tainted nodes, such as those with GPUs: pods can write only where a worker runs.
    tolerations: [{operator: Exists, effect: NoSchedule}]
    tiers:
    - {medium: SSD, quota: 10Gi, hostPath: /var/lib/forebay}
---
apiVersion: forebay.io/v1alpha1
kind: Dataset
metadata: {name: imagenet}
spec:
  mounts:
  - uri: s3://bucket/imagenet
    options: {endpoint: "http://minio.default:9000"}
    auth: {secretRef: {name: minio-credentials}}
