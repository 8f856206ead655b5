# HDFS is no longer used. This takes effect only when S3 has every file.
apiVersion: forebay.io/v1alpha1
kind: Dataset
metadata: {name: orders}
spec:
  clusterRef: {name: migration}
  write: {mode: through}
  mounts:
  - uri: s3://bucket/orders
    options: {endpoint: "http://minio.default:9000"}
    auth: {secretRef: {name: minio-credentials}}
