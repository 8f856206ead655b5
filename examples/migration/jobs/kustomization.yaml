apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
resources:
- jobs.yaml
configMapGenerator:
- name: orders-job
  files: [orders.py]
# With a hash in its name, each change of the ConfigMap would change the Job, which is immutable.
generatorOptions: {disableNameSuffixHash: true}
