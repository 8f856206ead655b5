# Create the Secret with External Secrets, SOPS or Sealed Secrets. Its keys are AWS_ACCESS_KEY_ID and
# AWS_SECRET_ACCESS_KEY. Until it exists, the Dataset reports SecretNotFound. The account that applies the
# Dataset must be allowed to read the Secret.
apiVersion: forebay.io/v1alpha1
kind: Dataset
metadata:
  name: models
  annotations:
    # Do not delete the Dataset when this file is moved or removed by mistake.
    argocd.argoproj.io/sync-options: Prune=false
    kustomize.toolkit.fluxcd.io/prune: disabled
spec:
  clusterRef: {name: cache}
  mounts:
  - uri: s3://team-a-models
    options: {region: eu-central-1}
    auth: {secretRef: {name: models-s3}}
