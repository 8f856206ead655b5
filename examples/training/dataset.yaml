# Uses the CacheCluster of ../first.yaml. The Job mounts the claim with the name of the Dataset.
apiVersion: forebay.io/v1alpha1
kind: Dataset
metadata: {name: training-set}
spec:
  mounts:
  - uri: s3://bucket/imagenet
    options: {endpoint: "http://minio.default:9000"}
    auth: {secretRef: {name: minio-credentials}}
