# The cache of the tutorial. The bucket and its Secret come from ../bucket, in the same namespace.
apiVersion: forebay.io/v1alpha1
kind: CacheCluster
metadata: {name: default}
spec:
  workers:
  - name: default
    tiers:
    # By default, a fifth of the disk stays free, which many laptops do not have.
    - {medium: SSD, quota: 1Gi, hostPath: /var/lib/forebay, minFreePercent: 0}
---
apiVersion: forebay.io/v1alpha1
kind: Dataset
metadata: {name: imagenet}
spec:
  mounts:
  - uri: s3://bucket/imagenet
    options: {endpoint: "http://minio:9000"}
    auth: {secretRef: {name: minio-credentials}}
