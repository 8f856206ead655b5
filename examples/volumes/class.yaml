# What a platform team writes once: each claim of this StorageClass gets a directory in the bucket.
# Uses the CacheCluster of first.yaml.
apiVersion: forebay.io/v1alpha1
kind: Dataset
metadata: {name: volumes, namespace: default}
spec:
  write: {mode: back, live: ["**/*.log", "**/*.tfevents.*"]}
  mounts:
  - uri: s3://bucket/volumes
    options: {endpoint: "http://minio.default:9000"}
    auth: {secretRef: {name: minio-credentials}}
---
apiVersion: storage.k8s.io/v1
kind: StorageClass
metadata: {name: forebay}
provisioner: csi.forebay.io
allowVolumeExpansion: true
# Deleting a claim deletes its objects. With Retain they stay.
reclaimPolicy: Delete
parameters: {dataset: default/volumes}
