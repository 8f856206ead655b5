# The figures of all parts for the Prometheus operator, whose kinds the Kubernetes cluster must have.
apiVersion: kustomize.config.k8s.io/v1alpha1
kind: Component
resources:
- pod-monitors.yaml
- alerts.yaml
# The sidecar of Grafana's chart loads ConfigMaps with this label.
configMapGenerator:
- name: forebay-dashboard-cluster
  namespace: forebay-system
  files: [forebay-cluster.json]
  options: {disableNameSuffixHash: true, labels: {grafana_dashboard: "1"}}
- name: forebay-dashboard-dataset
  namespace: forebay-system
  files: [forebay-dataset.json]
  options: {disableNameSuffixHash: true, labels: {grafana_dashboard: "1"}}
