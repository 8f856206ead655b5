# The figures of all parts for the Prometheus operator, whose kinds the Kubernetes cluster must have.
apiVersion: kustomize.config.k8s.io/v1alpha1
kind: Component
resources:
- pod-monitors.yaml
- alerts.yaml
