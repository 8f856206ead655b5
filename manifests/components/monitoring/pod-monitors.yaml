apiVersion: monitoring.coreos.com/v1
kind: PodMonitor
metadata:
  name: forebay-operator
  namespace: forebay-system
spec:
  selector:
    matchLabels: {app.kubernetes.io/name: forebay, app.kubernetes.io/component: operator}
  podMetricsEndpoints:
  - port: http
---
apiVersion: monitoring.coreos.com/v1
kind: PodMonitor
metadata:
  name: forebay-node
  namespace: forebay-system
spec:
  selector:
    matchLabels: {app.kubernetes.io/name: forebay, app.kubernetes.io/component: node}
  podMetricsEndpoints:
  - port: fuse-http
  - port: csi-http
---
# Masters, workers and gateways of all CacheClusters, wherever they are.
apiVersion: monitoring.coreos.com/v1
kind: PodMonitor
metadata:
  name: forebay-clusters
  namespace: forebay-system
spec:
  namespaceSelector: {any: true}
  selector:
    matchLabels: {app.kubernetes.io/managed-by: forebay-operator}
    matchExpressions:
    - {key: app.kubernetes.io/component, operator: In, values: [master, worker, gateway]}
  # The name of the CacheCluster, the component, the group of workers.
  podTargetLabels: [app.kubernetes.io/instance, app.kubernetes.io/component, forebay.io/group]
  podMetricsEndpoints:
  - port: http
    # The label `namespace` of forebay_dataset_* is that of the Dataset, not of the master.
    honorLabels: true
