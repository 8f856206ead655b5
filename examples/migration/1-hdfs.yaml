# The table is in HDFS.
apiVersion: forebay.io/v1alpha1
kind: Dataset
metadata: {name: orders}
spec:
  clusterRef: {name: migration}
  write: {mode: through}
  mounts:
  - uri: hdfs://namenode.default:8020/warehouse/orders
    options: {user: etl}
