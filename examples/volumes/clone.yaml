# A claim that starts as a copy of the one in notebook.yaml.
apiVersion: v1
kind: PersistentVolumeClaim
metadata: {name: notebook-copy}
spec:
  storageClassName: forebay
  dataSourceRef: {kind: PersistentVolumeClaim, name: notebook}
  accessModes: [ReadWriteMany]
  resources: {requests: {storage: 10Gi}}
