apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
resources:
- ../../clients/python
- dataset.yaml
- job.yaml
- follower.yaml
configMapGenerator:
- name: distributed
  files: [ranks.py, follow.py]
# With a hash in its name, each change of the ConfigMap would change the Job, which is immutable.
generatorOptions: {disableNameSuffixHash: true}
