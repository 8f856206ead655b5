# Keeps the files of the list cached. A file that leaves the list is unpinned.
apiVersion: forebay.io/v1alpha1
kind: WarmupPolicy
metadata: {name: recent-clicks}
spec:
  datasetRef: {name: warehouse}
  fileList: lists/clicks.txt
  pin: true
  follow: true
