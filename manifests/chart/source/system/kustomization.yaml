apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
resources:
- ../../../default
patches:
# Helm makes the namespace, and knows the definitions of kinds by their folder.
- patch: |
    $patch: delete
    apiVersion: v1
    kind: Namespace
    metadata: {name: forebay-system}
- target: {kind: CustomResourceDefinition}
  patch: |
    $patch: delete
    apiVersion: apiextensions.k8s.io/v1
    kind: CustomResourceDefinition
    metadata: {name: any}
# scripts/chart writes these, for all namespaces or for some.
- target: {kind: ClusterRoleBinding, name: "forebay-operator|forebay-operator-secrets"}
  patch: |
    $patch: delete
    apiVersion: rbac.authorization.k8s.io/v1
    kind: ClusterRoleBinding
    metadata: {name: any}
- target: {kind: RoleBinding, name: forebay-console}
  patch: |
    $patch: delete
    apiVersion: rbac.authorization.k8s.io/v1
    kind: RoleBinding
    metadata: {name: any}
- target: {kind: Deployment, name: forebay-operator}
  patch: |
    - {op: replace, path: /spec/replicas, value: VALUE.operator.replicas}
    - {op: replace, path: /spec/template/spec/containers/0/resources, value: VALUE.operator.resources}
    - {op: replace, path: /spec/template/spec/priorityClassName, value: VALUE.operator.priorityClassName}
    - {op: replace, path: /spec/template/spec/nodeSelector, value: VALUE.operator.nodeSelector}
    - {op: add, path: /spec/template/spec/tolerations, value: VALUE.operator.tolerations}
    - {op: add, path: /spec/template/spec/topologySpreadConstraints, value: VALUE.operator.topologySpreadConstraints}
- target: {kind: DaemonSet}
  patch: |
    - {op: replace, path: /spec/template/spec/priorityClassName, value: VALUE.node.priorityClassName}
    - {op: replace, path: /spec/template/spec/nodeSelector, value: VALUE.node.nodeSelector}
    - {op: replace, path: /spec/template/spec/tolerations, value: VALUE.node.tolerations}
    - {op: replace, path: /spec/template/spec/containers/0/securityContext/seLinuxOptions, value: VALUE.node.seLinuxOptions}
- target: {kind: DaemonSet, name: forebay-keeper}
  patch: |
    - {op: test, path: /spec/template/spec/containers/0/name, value: keeper}
    - {op: replace, path: /spec/template/spec/containers/0/resources, value: VALUE.node.keeper.resources}
- target: {kind: DaemonSet, name: forebay-node}
  patch: |
    - {op: test, path: /spec/template/spec/initContainers/0/name, value: csi}
    - {op: replace, path: /spec/template/spec/initContainers/0/resources, value: VALUE.node.csi.resources}
    - {op: test, path: /spec/template/spec/containers/0/name, value: fuse}
    - {op: replace, path: /spec/template/spec/containers/0/resources, value: VALUE.node.fuse.resources}
# Kustomize takes them for objects of a namespace.
- target: {group: admissionregistration.k8s.io}
  patch: |
    - {op: remove, path: /metadata/namespace}
