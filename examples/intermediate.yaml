# Results that one job writes and the next one reads. They stay on the workers, and reach no bucket. Uses the CacheCluster
# of first.yaml.
apiVersion: forebay.io/v1alpha1
kind: Dataset
metadata: {name: stage}
spec:
  mounts:
  - uri: "scratch:"
  write: {mode: through, quota: 1Gi}
