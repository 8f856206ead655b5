# kubectl apply -k manifests/default
# The image of everything is named here, and only here.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
namespace: forebay-system
resources:
- namespace.yaml
- ../../crds/yaml
- operator-rbac.yaml
- operator.yaml
- console.yaml
- secret-access.yaml
- dataset-policy.yaml
- deletion-policy.yaml
- user-roles.yaml
- node.yaml
- csi-driver.yaml
- network-policy.yaml
- quota.yaml
- priority-class.yaml
images:
- name: forebay
  newName: forebay
  newTag: dev
replacements:
# What the operator gives to masters and workers is the image that it runs from.
- source:
    kind: Deployment
    name: forebay-operator
    fieldPath: spec.template.spec.containers.[name=operator].image
  targets:
  - select:
      kind: Deployment
      name: forebay-operator
    fieldPaths:
    - spec.template.spec.containers.[name=operator].env.[name=FOREBAY_OPERATOR_IMAGE].value
