# New files go to S3, and the workers move the others there. Pods see both stores as one.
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
    secondary:
      uri: hdfs://namenode.default:8020/warehouse/orders
      options: {user: etl}
    move:
      to: primary
      # Slow enough to watch.
      bandwidth: 512Ki
      # Deletes each file from HDFS once its copy was read back. For real data, use 7d or remove this line.
      deleteSourceAfter: 0s
