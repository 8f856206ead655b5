# Pods see the same files in every run. Change v1 to list the bucket anew. Needs the CacheCluster of ../first.yaml.
apiVersion: forebay.io/v1alpha1
kind: Dataset
metadata: {name: frozen}
spec:
  mounts:
  - uri: s3://bucket/imagenet
    frozen: v1
    options: {endpoint: "http://minio.default:9000"}
    auth: {secretRef: {name: minio-credentials}}
