# Caches the Dataset of cache.yaml once, before anything reads it.
apiVersion: forebay.io/v1alpha1
kind: WarmupPolicy
metadata: {name: imagenet}
spec:
  datasetRef: {name: imagenet}
