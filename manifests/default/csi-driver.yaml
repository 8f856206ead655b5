apiVersion: storage.k8s.io/v1
kind: CSIDriver
metadata:
  name: csi.forebay.io
spec:
  attachRequired: false
  podInfoOnMount: true
  fsGroupPolicy: None
  seLinuxMount: true
  volumeLifecycleModes: [Persistent]
