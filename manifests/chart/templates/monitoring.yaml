# Written by scripts/chart: edit manifests/default or manifests/components instead.
{{- include "forebay.defaults" . }}
{{- if .Values.monitoring.enabled }}
---
apiVersion: monitoring.coreos.com/v1
kind: PodMonitor
metadata:
  name: forebay-clusters
  namespace: {{ toJson $.Release.Namespace }}
spec:
  namespaceSelector:
    any: true
  podMetricsEndpoints:
  - port: http
  podTargetLabels:
  - app.kubernetes.io/instance
  - app.kubernetes.io/component
  - forebay.io/group
  selector:
    matchExpressions:
    - key: app.kubernetes.io/component
      operator: In
      values:
      - master
      - worker
      - gateway
    matchLabels:
      app.kubernetes.io/managed-by: forebay-operator
---
apiVersion: monitoring.coreos.com/v1
kind: PodMonitor
metadata:
  name: forebay-node
  namespace: {{ toJson $.Release.Namespace }}
spec:
  podMetricsEndpoints:
  - port: fuse-http
  - port: csi-http
  selector:
    matchLabels:
      app.kubernetes.io/component: node
      app.kubernetes.io/name: forebay
---
apiVersion: monitoring.coreos.com/v1
kind: PodMonitor
metadata:
  name: forebay-operator
  namespace: {{ toJson $.Release.Namespace }}
spec:
  podMetricsEndpoints:
  - port: http
  selector:
    matchLabels:
      app.kubernetes.io/component: operator
      app.kubernetes.io/name: forebay
---
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata:
  name: forebay
  namespace: {{ toJson $.Release.Namespace }}
spec:
  groups:
  - name: forebay
    rules:
    - alert: ForebayUploadsFailing
      annotations:
        description: The condition Degraded of the Dataset has the error; see kubectl
          get datasets -A.
        summary: A worker cannot upload files that pods have written.
      expr: forebay_worker_dirty_failed_files > 0
      for: 5m
      labels:
        severity: warning
    - alert: ForebayDirtyFilesTooOld
      annotations:
        description: Do not remove their nodes. See status.dirty of the Datasets.
        summary: Files have existed only on workers for more than 30 minutes.
      expr: forebay_worker_dirty_age_seconds > 1800
      labels:
        severity: critical
{{- end }}
