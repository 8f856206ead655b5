# A bucket with 500 files to try the other examples with: kubectl apply -k examples/bucket
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
resources:
- minio.yaml
images:
- name: minio
  newName: docker.io/minio/minio
  newTag: RELEASE.2025-09-07T16-13-09Z
- name: python
  newName: docker.io/library/python
  newTag: 3.15-slim
configMapGenerator:
- name: minio-fill
  files: [fill.py]
generatorOptions: {disableNameSuffixHash: true}
