# Uses the CacheCluster of ../first.yaml.
apiVersion: forebay.io/v1alpha1
kind: Dataset
metadata: {name: runs}
spec:
  write:
    mode: back
    live: ["logs/**"]
  mounts:
  - uri: s3://bucket/runs
    options: {endpoint: "http://minio.default:9000", links: copy, symlinks: show}
    auth: {secretRef: {name: minio-credentials}}
