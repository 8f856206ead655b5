# For an image that has only this architecture: all pods of Forebay stay on such nodes.
apiVersion: kustomize.config.k8s.io/v1alpha1
kind: Component
patches:
- target: {kind: "DaemonSet|Deployment", name: "forebay-(keeper|node|operator)"}
  patch: |
    - {op: add, path: /spec/template/spec/nodeSelector/kubernetes.io~1arch, value: amd64}
- target: {kind: Deployment, name: forebay-operator}
  patch: |
    - {op: test, path: /spec/template/spec/containers/0/env/7/name, value: FOREBAY_OPERATOR_ARCHITECTURE}
    - {op: replace, path: /spec/template/spec/containers/0/env/7/value, value: amd64}
