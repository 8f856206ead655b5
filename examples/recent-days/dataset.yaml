# Uses the CacheCluster of ../first.yaml. `clicks` below this URI is your Delta table.
apiVersion: forebay.io/v1alpha1
kind: Dataset
metadata: {name: warehouse}
spec:
  mounts:
  - uri: s3://bucket/warehouse
    options: {endpoint: "http://minio.default:9000"}
    auth: {secretRef: {name: minio-credentials}}
