apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata:
  name: forebay
  namespace: forebay-system
spec:
  groups:
  - name: forebay
    rules:
    - alert: ForebayUploadsFailing
      expr: forebay_worker_dirty_failed_files > 0
      for: 5m
      labels: {severity: warning}
      annotations:
        summary: A worker cannot upload files that pods have written.
        description: The condition Degraded of the Dataset has the error; see kubectl get datasets -A.
    - alert: ForebayDirtyFilesTooOld
      expr: forebay_worker_dirty_age_seconds > 1800
      labels: {severity: critical}
      annotations:
        summary: Files have existed only on workers for more than 30 minutes.
        description: Do not remove their nodes. See status.dirty of the Datasets.
