# Written by scripts/chart: edit manifests/default or manifests/components instead.
{{- include "forebay.defaults" . }}
{{- if .Values.monitoring.enabled }}
---
apiVersion: v1
data:
  forebay-cluster.json: |
    {
      "uid": "forebay-cluster", "title": "Forebay: cluster", "tags": ["forebay"], "schemaVersion": 39,
      "refresh": "1m", "time": {"from": "now-6h", "to": "now"},
      "templating": {"list": [
        {"name": "datasource", "type": "datasource", "query": "prometheus"},
        {"name": "cluster", "type": "query", "datasource": {"type": "prometheus", "uid": "${datasource}"}, "query": "label_values(forebay_master_raft_is_leader, app_kubernetes_io_instance)", "refresh": 2, "multi": true, "includeAll": true, "allValue": ".*"}
      ]},
      "panels": [
        {"id": 1, "type": "stat", "title": "Leaders", "gridPos": {"x": 0, "y": 0, "w": 6, "h": 4},
         "datasource": {"type": "prometheus", "uid": "${datasource}"}, "fieldConfig": {"defaults": {"unit": "none", "min": 0, "color": {"mode": "palette-classic"}}},
         "targets": [
           {"refId": "A", "instant": true, "legendFormat": "", "expr": "sum(forebay_master_raft_is_leader{app_kubernetes_io_instance=~\"$cluster\"}) or vector(0)"}]},
        {"id": 2, "type": "stat", "title": "Live workers", "gridPos": {"x": 6, "y": 0, "w": 6, "h": 4},
         "datasource": {"type": "prometheus", "uid": "${datasource}"}, "fieldConfig": {"defaults": {"unit": "none", "min": 0, "color": {"mode": "palette-classic"}}},
         "targets": [
           {"refId": "A", "instant": true, "legendFormat": "", "expr": "sum(forebay_master_workers_live{app_kubernetes_io_instance=~\"$cluster\"} and forebay_master_raft_is_leader == 1) or vector(0)"}]},
        {"id": 3, "type": "stat", "title": "Cache used", "gridPos": {"x": 12, "y": 0, "w": 6, "h": 4},
         "datasource": {"type": "prometheus", "uid": "${datasource}"}, "fieldConfig": {"defaults": {"unit": "percentunit", "min": 0, "color": {"mode": "palette-classic"}}},
         "targets": [
           {"refId": "A", "instant": true, "legendFormat": "", "expr": "sum(forebay_worker_tier_used_bytes{app_kubernetes_io_instance=~\"$cluster\"}) / sum(forebay_worker_tier_quota_bytes{app_kubernetes_io_instance=~\"$cluster\"})"}]},
        {"id": 4, "type": "stat", "title": "Hit ratio", "gridPos": {"x": 18, "y": 0, "w": 6, "h": 4},
         "datasource": {"type": "prometheus", "uid": "${datasource}"}, "fieldConfig": {"defaults": {"unit": "percentunit", "min": 0, "color": {"mode": "palette-classic"}}},
         "targets": [
           {"refId": "A", "instant": true, "legendFormat": "of bytes", "expr": "clamp_min(1 - sum(rate(forebay_dataset_missed_bytes_total{app_kubernetes_io_instance=~\"$cluster\"}[$__rate_interval])) / sum(rate(forebay_dataset_read_bytes_total{app_kubernetes_io_instance=~\"$cluster\"}[$__rate_interval])), 0)"},
           {"refId": "B", "instant": true, "legendFormat": "of opens", "expr": "sum(rate(forebay_dataset_hits_total{app_kubernetes_io_instance=~\"$cluster\"}[$__rate_interval])) / sum(rate(forebay_dataset_opens_total{app_kubernetes_io_instance=~\"$cluster\"}[$__rate_interval]))"}]},
        {"id": 5, "type": "timeseries", "title": "Bytes", "gridPos": {"x": 0, "y": 4, "w": 12, "h": 8},
         "datasource": {"type": "prometheus", "uid": "${datasource}"}, "fieldConfig": {"defaults": {"unit": "Bps", "min": 0, "color": {"mode": "palette-classic"}}},
         "targets": [
           {"refId": "A", "legendFormat": "opened", "expr": "sum(rate(forebay_dataset_opened_bytes_total{app_kubernetes_io_instance=~\"$cluster\"}[$__rate_interval]))"},
           {"refId": "B", "legendFormat": "from peers", "expr": "sum(rate(forebay_dataset_from_peers_bytes_total{app_kubernetes_io_instance=~\"$cluster\"}[$__rate_interval]))"},
           {"refId": "C", "legendFormat": "from stores", "expr": "sum(rate(forebay_dataset_from_store_bytes_total{app_kubernetes_io_instance=~\"$cluster\"}[$__rate_interval]))"}]},
        {"id": 6, "type": "timeseries", "title": "Requests to stores", "gridPos": {"x": 12, "y": 4, "w": 12, "h": 8},
         "datasource": {"type": "prometheus", "uid": "${datasource}"}, "fieldConfig": {"defaults": {"unit": "reqps", "min": 0, "color": {"mode": "palette-classic"}}},
         "targets": [
           {"refId": "A", "legendFormat": "gets", "expr": "sum(rate(forebay_dataset_store_gets_total{app_kubernetes_io_instance=~\"$cluster\"}[$__rate_interval]))"},
           {"refId": "B", "legendFormat": "heads", "expr": "sum(rate(forebay_dataset_store_heads_total{app_kubernetes_io_instance=~\"$cluster\"}[$__rate_interval]))"},
           {"refId": "C", "legendFormat": "lists", "expr": "sum(rate(forebay_dataset_store_lists_total{app_kubernetes_io_instance=~\"$cluster\"}[$__rate_interval]))"},
           {"refId": "D", "legendFormat": "writes", "expr": "sum(rate(forebay_dataset_store_writes_total{app_kubernetes_io_instance=~\"$cluster\"}[$__rate_interval]))"}]},
        {"id": 7, "type": "timeseries", "title": "Busiest Datasets", "gridPos": {"x": 0, "y": 12, "w": 12, "h": 8},
         "datasource": {"type": "prometheus", "uid": "${datasource}"}, "fieldConfig": {"defaults": {"unit": "Bps", "min": 0, "color": {"mode": "palette-classic"}}},
         "targets": [
           {"refId": "A", "legendFormat": "{{ "{{" }}namespace}}/{{ "{{" }}dataset}}", "expr": "topk(10, sum by (namespace, dataset) (rate(forebay_dataset_opened_bytes_total{app_kubernetes_io_instance=~\"$cluster\"}[$__rate_interval])))"}]},
        {"id": 8, "type": "timeseries", "title": "Cached by medium", "gridPos": {"x": 12, "y": 12, "w": 12, "h": 8},
         "datasource": {"type": "prometheus", "uid": "${datasource}"}, "fieldConfig": {"defaults": {"unit": "bytes", "min": 0, "color": {"mode": "palette-classic"}}},
         "targets": [
           {"refId": "A", "legendFormat": "{{ "{{" }}medium}}", "expr": "sum by (medium) (forebay_worker_tier_used_bytes{app_kubernetes_io_instance=~\"$cluster\"})"}]},
        {"id": 9, "type": "timeseries", "title": "Pages dropped", "gridPos": {"x": 0, "y": 20, "w": 12, "h": 8},
         "datasource": {"type": "prometheus", "uid": "${datasource}"}, "fieldConfig": {"defaults": {"unit": "ops", "min": 0, "color": {"mode": "palette-classic"}}},
         "targets": [
           {"refId": "A", "legendFormat": "evicted", "expr": "sum(rate(forebay_worker_evicted_pages_total{app_kubernetes_io_instance=~\"$cluster\"}[$__rate_interval]))"},
           {"refId": "B", "legendFormat": "corrupt", "expr": "sum(rate(forebay_worker_corrupt_pages_total{app_kubernetes_io_instance=~\"$cluster\"}[$__rate_interval]))"}]},
        {"id": 10, "type": "timeseries", "title": "Not uploaded yet", "gridPos": {"x": 12, "y": 20, "w": 12, "h": 8},
         "datasource": {"type": "prometheus", "uid": "${datasource}"}, "fieldConfig": {"defaults": {"unit": "bytes", "min": 0, "color": {"mode": "palette-classic"}}},
         "targets": [
           {"refId": "A", "legendFormat": "dirty", "expr": "sum(forebay_worker_dirty_bytes{app_kubernetes_io_instance=~\"$cluster\"})"}]},
        {"id": 11, "type": "timeseries", "title": "Calls to masters", "gridPos": {"x": 0, "y": 28, "w": 12, "h": 8},
         "datasource": {"type": "prometheus", "uid": "${datasource}"}, "fieldConfig": {"defaults": {"unit": "reqps", "min": 0, "color": {"mode": "palette-classic"}}},
         "targets": [
           {"refId": "A", "legendFormat": "{{ "{{" }}method}}", "expr": "sum by (method) (rate(forebay_master_calls_total{app_kubernetes_io_instance=~\"$cluster\"}[$__rate_interval]))"}]},
        {"id": 12, "type": "timeseries", "title": "Faults", "gridPos": {"x": 12, "y": 28, "w": 12, "h": 8},
         "datasource": {"type": "prometheus", "uid": "${datasource}"}, "fieldConfig": {"defaults": {"unit": "none", "min": 0, "color": {"mode": "palette-classic"}}},
         "targets": [
           {"refId": "A", "legendFormat": "faulty tiers", "expr": "sum(forebay_worker_tier_faulty{app_kubernetes_io_instance=~\"$cluster\"})"},
           {"refId": "B", "legendFormat": "unreachable stores", "expr": "sum(forebay_master_stores_unreachable{app_kubernetes_io_instance=~\"$cluster\"})"},
           {"refId": "C", "legendFormat": "failed uploads", "expr": "sum(forebay_worker_dirty_failed_files{app_kubernetes_io_instance=~\"$cluster\"})"}]}
      ]
    }
kind: ConfigMap
metadata:
  labels:
    grafana_dashboard: "1"
  name: forebay-dashboard-cluster
  namespace: {{ toJson $.Release.Namespace }}
---
apiVersion: v1
data:
  forebay-dataset.json: |
    {
      "uid": "forebay-dataset", "title": "Forebay: Dataset", "tags": ["forebay"], "schemaVersion": 39,
      "refresh": "1m", "time": {"from": "now-6h", "to": "now"},
      "templating": {"list": [
        {"name": "datasource", "type": "datasource", "query": "prometheus"},
        {"name": "namespace", "type": "query", "datasource": {"type": "prometheus", "uid": "${datasource}"}, "query": "label_values(forebay_dataset_files, namespace)", "refresh": 2, "multi": true, "includeAll": true, "allValue": ".*"},
        {"name": "dataset", "type": "query", "datasource": {"type": "prometheus", "uid": "${datasource}"}, "query": "label_values(forebay_dataset_files{namespace=~\"$namespace\"}, dataset)", "refresh": 2, "multi": true, "includeAll": true, "allValue": ".*"}
      ]},
      "panels": [
        {"id": 1, "type": "stat", "title": "Files", "gridPos": {"x": 0, "y": 0, "w": 6, "h": 4},
         "datasource": {"type": "prometheus", "uid": "${datasource}"}, "fieldConfig": {"defaults": {"unit": "short", "min": 0, "color": {"mode": "palette-classic"}}},
         "targets": [
           {"refId": "A", "instant": true, "legendFormat": "", "expr": "sum(forebay_dataset_files{namespace=~\"$namespace\", dataset=~\"$dataset\"})"}]},
        {"id": 2, "type": "stat", "title": "Size", "gridPos": {"x": 6, "y": 0, "w": 6, "h": 4},
         "datasource": {"type": "prometheus", "uid": "${datasource}"}, "fieldConfig": {"defaults": {"unit": "bytes", "min": 0, "color": {"mode": "palette-classic"}}},
         "targets": [
           {"refId": "A", "instant": true, "legendFormat": "", "expr": "sum(forebay_dataset_size_bytes{namespace=~\"$namespace\", dataset=~\"$dataset\"})"}]},
        {"id": 3, "type": "stat", "title": "Cached, with copies", "gridPos": {"x": 12, "y": 0, "w": 6, "h": 4},
         "datasource": {"type": "prometheus", "uid": "${datasource}"}, "fieldConfig": {"defaults": {"unit": "bytes", "min": 0, "color": {"mode": "palette-classic"}}},
         "targets": [
           {"refId": "A", "instant": true, "legendFormat": "", "expr": "sum(forebay_dataset_cached_bytes{namespace=~\"$namespace\", dataset=~\"$dataset\"})"}]},
        {"id": 4, "type": "stat", "title": "Hit ratio", "gridPos": {"x": 18, "y": 0, "w": 6, "h": 4},
         "datasource": {"type": "prometheus", "uid": "${datasource}"}, "fieldConfig": {"defaults": {"unit": "percentunit", "min": 0, "color": {"mode": "palette-classic"}}},
         "targets": [
           {"refId": "A", "instant": true, "legendFormat": "of bytes", "expr": "clamp_min(1 - sum(rate(forebay_dataset_missed_bytes_total{namespace=~\"$namespace\", dataset=~\"$dataset\"}[$__rate_interval])) / sum(rate(forebay_dataset_read_bytes_total{namespace=~\"$namespace\", dataset=~\"$dataset\"}[$__rate_interval])), 0)"},
           {"refId": "B", "instant": true, "legendFormat": "of opens", "expr": "sum(rate(forebay_dataset_hits_total{namespace=~\"$namespace\", dataset=~\"$dataset\"}[$__rate_interval])) / sum(rate(forebay_dataset_opens_total{namespace=~\"$namespace\", dataset=~\"$dataset\"}[$__rate_interval]))"}]},
        {"id": 5, "type": "timeseries", "title": "Bytes", "gridPos": {"x": 0, "y": 4, "w": 12, "h": 8},
         "datasource": {"type": "prometheus", "uid": "${datasource}"}, "fieldConfig": {"defaults": {"unit": "Bps", "min": 0, "color": {"mode": "palette-classic"}}},
         "targets": [
           {"refId": "A", "legendFormat": "opened", "expr": "sum(rate(forebay_dataset_opened_bytes_total{namespace=~\"$namespace\", dataset=~\"$dataset\"}[$__rate_interval]))"},
           {"refId": "B", "legendFormat": "from peers", "expr": "sum(rate(forebay_dataset_from_peers_bytes_total{namespace=~\"$namespace\", dataset=~\"$dataset\"}[$__rate_interval]))"},
           {"refId": "C", "legendFormat": "from stores", "expr": "sum(rate(forebay_dataset_from_store_bytes_total{namespace=~\"$namespace\", dataset=~\"$dataset\"}[$__rate_interval]))"}]},
        {"id": 6, "type": "timeseries", "title": "Requests to stores", "gridPos": {"x": 12, "y": 4, "w": 12, "h": 8},
         "datasource": {"type": "prometheus", "uid": "${datasource}"}, "fieldConfig": {"defaults": {"unit": "reqps", "min": 0, "color": {"mode": "palette-classic"}}},
         "targets": [
           {"refId": "A", "legendFormat": "gets", "expr": "sum(rate(forebay_dataset_store_gets_total{namespace=~\"$namespace\", dataset=~\"$dataset\"}[$__rate_interval]))"},
           {"refId": "B", "legendFormat": "heads", "expr": "sum(rate(forebay_dataset_store_heads_total{namespace=~\"$namespace\", dataset=~\"$dataset\"}[$__rate_interval]))"},
           {"refId": "C", "legendFormat": "lists", "expr": "sum(rate(forebay_dataset_store_lists_total{namespace=~\"$namespace\", dataset=~\"$dataset\"}[$__rate_interval]))"},
           {"refId": "D", "legendFormat": "writes", "expr": "sum(rate(forebay_dataset_store_writes_total{namespace=~\"$namespace\", dataset=~\"$dataset\"}[$__rate_interval]))"}]},
        {"id": 7, "type": "timeseries", "title": "Opens", "gridPos": {"x": 0, "y": 12, "w": 12, "h": 8},
         "datasource": {"type": "prometheus", "uid": "${datasource}"}, "fieldConfig": {"defaults": {"unit": "ops", "min": 0, "color": {"mode": "palette-classic"}}},
         "targets": [
           {"refId": "A", "legendFormat": "{{ "{{" }}namespace}}/{{ "{{" }}dataset}}", "expr": "sum by (namespace, dataset) (rate(forebay_dataset_opens_total{namespace=~\"$namespace\", dataset=~\"$dataset\"}[$__rate_interval]))"}]},
        {"id": 8, "type": "timeseries", "title": "Hit ratio by Dataset", "gridPos": {"x": 12, "y": 12, "w": 12, "h": 8},
         "datasource": {"type": "prometheus", "uid": "${datasource}"}, "fieldConfig": {"defaults": {"unit": "percentunit", "min": 0, "color": {"mode": "palette-classic"}}},
         "targets": [
           {"refId": "A", "legendFormat": "{{ "{{" }}namespace}}/{{ "{{" }}dataset}}, of bytes", "expr": "clamp_min(1 - sum by (namespace, dataset) (rate(forebay_dataset_missed_bytes_total{namespace=~\"$namespace\", dataset=~\"$dataset\"}[$__rate_interval])) / sum by (namespace, dataset) (rate(forebay_dataset_read_bytes_total{namespace=~\"$namespace\", dataset=~\"$dataset\"}[$__rate_interval])), 0)"},
           {"refId": "B", "legendFormat": "{{ "{{" }}namespace}}/{{ "{{" }}dataset}}, of opens", "expr": "sum by (namespace, dataset) (rate(forebay_dataset_hits_total{namespace=~\"$namespace\", dataset=~\"$dataset\"}[$__rate_interval])) / sum by (namespace, dataset) (rate(forebay_dataset_opens_total{namespace=~\"$namespace\", dataset=~\"$dataset\"}[$__rate_interval]))"}]},
        {"id": 9, "type": "timeseries", "title": "Cached by Dataset", "gridPos": {"x": 0, "y": 20, "w": 12, "h": 8},
         "datasource": {"type": "prometheus", "uid": "${datasource}"}, "fieldConfig": {"defaults": {"unit": "bytes", "min": 0, "color": {"mode": "palette-classic"}}},
         "targets": [
           {"refId": "A", "legendFormat": "{{ "{{" }}namespace}}/{{ "{{" }}dataset}}", "expr": "sum by (namespace, dataset) (forebay_dataset_cached_bytes{namespace=~\"$namespace\", dataset=~\"$dataset\"})"}]},
        {"id": 10, "type": "timeseries", "title": "From stores by Dataset", "gridPos": {"x": 12, "y": 20, "w": 12, "h": 8},
         "datasource": {"type": "prometheus", "uid": "${datasource}"}, "fieldConfig": {"defaults": {"unit": "Bps", "min": 0, "color": {"mode": "palette-classic"}}},
         "targets": [
           {"refId": "A", "legendFormat": "{{ "{{" }}namespace}}/{{ "{{" }}dataset}}", "expr": "sum by (namespace, dataset) (rate(forebay_dataset_from_store_bytes_total{namespace=~\"$namespace\", dataset=~\"$dataset\"}[$__rate_interval]))"}]}
      ]
    }
kind: ConfigMap
metadata:
  labels:
    grafana_dashboard: "1"
  name: forebay-dashboard-dataset
  namespace: {{ toJson $.Release.Namespace }}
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
  - honorLabels: true
    port: http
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
        runbook: docs/operate/troubleshooting.md#forebayuploadsfailing
        summary: Files that pods have written cannot be uploaded.
      expr: forebay_master_problems{reason="UploadsFailing"}
      for: 5m
      labels:
        severity: warning
    - alert: ForebayDirtyFilesTooOld
      annotations:
        description: Do not remove their nodes. See status.dirty of the Datasets.
        runbook: docs/operate/troubleshooting.md#forebaydirtyfilestooold
        summary: Files have existed only on workers for more than 30 minutes.
      expr: forebay_master_problems{reason="UploadsLate"}
      labels:
        severity: critical
    - alert: ForebayNoLeader
      annotations:
        description: Only cached files can be opened. Check that most of its masters
          run and reach each other.
        runbook: docs/operate/troubleshooting.md#forebaynoleader
        summary: No master leads a CacheCluster.
      expr: max by (namespace, app_kubernetes_io_instance) (forebay_master_raft_is_leader
        or up{app_kubernetes_io_component="master"} * 0) == 0
      for: 2m
      labels:
        severity: critical
    - alert: ForebayWorkerMissing
      annotations:
        description: Its files are fetched from the stores again. Check its node and
          its log.
        runbook: docs/operate/troubleshooting.md#forebayworkermissing
        summary: A worker is down, or is not registered with its masters.
      expr: forebay_master_problems{reason="WorkersDown"} or count by (namespace,
        app_kubernetes_io_instance) (up{app_kubernetes_io_component="worker"}) > max
        by (namespace, app_kubernetes_io_instance) (forebay_master_workers_live and
        forebay_master_raft_is_leader == 1)
      for: 10m
      labels:
        severity: warning
    - alert: ForebayTierFaulty
      annotations:
        description: The label object names its worker. Free space on that disk, or
          replace it.
        runbook: docs/operate/troubleshooting.md#forebaytierfaulty
        summary: A cache tier is out of service, or its disk is too full.
      expr: forebay_master_problems{reason="TierFailed"}
      for: 5m
      labels:
        severity: warning
    - alert: ForebayStoreUnreachable
      annotations:
        description: Only cached files can be read. The condition Degraded of the
          Dataset has the cause and the remedy.
        runbook: docs/operate/troubleshooting.md#forebaystoreunreachable
        summary: An under store cannot be read.
      expr: forebay_master_problems{reason=~"StoreUnreachable|StoreNotFound|AccessDenied"}
      for: 5m
      labels:
        severity: warning
    - alert: ForebayEventsLate
      annotations:
        description: Changes show only after a listing. See status.events of the Dataset,
          and check its queue or webhook.
        runbook: docs/operate/troubleshooting.md#forebayeventslate
        summary: The events of a store do not arrive, or pile up.
      expr: forebay_master_problems{reason=~"EventsFailing|EventsMissed"}
      for: 15m
      labels:
        severity: warning
    - alert: ForebayProblem
      annotations:
        description: The labels reason and object name it. The console has the cause
          and the remedy; see kubectl forebay ui.
        runbook: docs/operate/troubleshooting.md#forebayproblem
        summary: A CacheCluster has a problem that has no alert of its own.
      expr: forebay_master_problems{reason!~"UploadsFailing|UploadsLate|CorruptPages|BackupLate|WorkersDown|TierFailed|StoreUnreachable|StoreNotFound|AccessDenied|EventsFailing|EventsMissed|FilesLimited"}
      for: 10m
      labels:
        severity: warning
    - alert: ForebayCorruptPages
      annotations:
        description: The data was dropped and is fetched again. Check the disk and
          the memory of the node.
        runbook: docs/operate/troubleshooting.md#forebaycorruptpages
        summary: A worker has found cached data with a wrong checksum.
      expr: forebay_master_problems{reason="CorruptPages"}
      labels:
        severity: warning
    - alert: ForebayBackupLate
      annotations:
        description: The condition Degraded of the CacheCluster has the error, and
          status.masters.lastBackup the last success.
        runbook: docs/operate/troubleshooting.md#forebaybackuplate
        summary: A scheduled backup of the metadata is half an hour late.
      expr: forebay_master_problems{reason="BackupLate"}
      labels:
        severity: warning
{{- end }}
