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
      expr: forebay_master_problems{reason="UploadsFailing"}
      for: 5m
      labels: {severity: warning}
      annotations:
        summary: Files that pods have written cannot be uploaded.
        description: The condition Degraded of the Dataset has the error; see kubectl get datasets -A.
        runbook: docs/operate/troubleshooting.md#forebayuploadsfailing
    - alert: ForebayDirtyFilesTooOld
      expr: forebay_master_problems{reason="UploadsLate"}
      labels: {severity: critical}
      annotations:
        summary: Files have existed only on workers for more than 30 minutes.
        description: Do not remove their nodes. See status.dirty of the Datasets.
        runbook: docs/operate/troubleshooting.md#forebaydirtyfilestooold
    - alert: ForebayNoLeader
      expr: max by (namespace, app_kubernetes_io_instance) (forebay_master_raft_is_leader or up{app_kubernetes_io_component="master"} * 0) == 0
      for: 2m
      labels: {severity: critical}
      annotations:
        summary: No master leads a CacheCluster.
        description: Only cached files can be opened. Check that most of its masters run and reach each other.
        runbook: docs/operate/troubleshooting.md#forebaynoleader
    - alert: ForebayWorkerMissing
      expr: forebay_master_problems{reason="WorkersDown"} or count by (namespace, app_kubernetes_io_instance) (up{app_kubernetes_io_component="worker"}) > max by (namespace, app_kubernetes_io_instance) (forebay_master_workers_live and forebay_master_raft_is_leader == 1)
      for: 10m
      labels: {severity: warning}
      annotations:
        summary: A worker is down, or is not registered with its masters.
        description: Its files are fetched from the stores again. Check its node and its log.
        runbook: docs/operate/troubleshooting.md#forebayworkermissing
    - alert: ForebayTierFaulty
      expr: forebay_master_problems{reason="TierFailed"}
      for: 5m
      labels: {severity: warning}
      annotations:
        summary: A cache tier is out of service, or its disk is too full.
        description: The label object names its worker. Free space on that disk, or replace it.
        runbook: docs/operate/troubleshooting.md#forebaytierfaulty
    - alert: ForebayStoreUnreachable
      expr: forebay_master_problems{reason=~"StoreUnreachable|StoreNotFound|AccessDenied"}
      for: 5m
      labels: {severity: warning}
      annotations:
        summary: An under store cannot be read.
        description: Only cached files can be read. The condition Degraded of the Dataset has the cause and the remedy.
        runbook: docs/operate/troubleshooting.md#forebaystoreunreachable
    - alert: ForebayEventsLate
      expr: forebay_master_problems{reason=~"EventsFailing|EventsMissed"}
      for: 15m
      labels: {severity: warning}
      annotations:
        summary: The events of a store do not arrive, or pile up.
        description: Changes show only after a listing. See status.events of the Dataset, and check its queue or webhook.
        runbook: docs/operate/troubleshooting.md#forebayeventslate
    - alert: ForebayProblem
      expr: forebay_master_problems{reason!~"UploadsFailing|UploadsLate|CorruptPages|BackupLate|WorkersDown|TierFailed|StoreUnreachable|StoreNotFound|AccessDenied|EventsFailing|EventsMissed|FilesLimited"}
      for: 10m
      labels: {severity: warning}
      annotations:
        summary: A CacheCluster has a problem that has no alert of its own.
        description: The labels reason and object name it. The console has the cause and the remedy; see kubectl forebay ui.
        runbook: docs/operate/troubleshooting.md#forebayproblem
    - alert: ForebayCorruptPages
      expr: forebay_master_problems{reason="CorruptPages"}
      labels: {severity: warning}
      annotations:
        summary: A worker has found cached data with a wrong checksum.
        description: The data was dropped and is fetched again. Check the disk and the memory of the node.
        runbook: docs/operate/troubleshooting.md#forebaycorruptpages
    - alert: ForebayBackupLate
      expr: forebay_master_problems{reason="BackupLate"}
      labels: {severity: warning}
      annotations:
        summary: A scheduled backup of the metadata is half an hour late.
        description: The condition Degraded of the CacheCluster has the error, and status.masters.lastBackup the last success.
        runbook: docs/operate/troubleshooting.md#forebaybackuplate
