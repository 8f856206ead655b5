# Tables in a bucket: directories of Parquet files. Uses the CacheCluster of ../first.yaml.
apiVersion: forebay.io/v1alpha1
kind: Dataset
metadata: {name: events}
spec:
  mounts:
  - uri: s3://bucket/events
    options: {endpoint: "http://minio.default:9000"}
    auth: {secretRef: {name: minio-credentials}}
