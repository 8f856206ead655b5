apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
resources:
- job.yaml
configMapGenerator:
- name: locality
  files: [scan.py, executor.yaml]
# With a hash in its name, each change of the ConfigMap would change the Job, which is immutable.
generatorOptions: {disableNameSuffixHash: true}
