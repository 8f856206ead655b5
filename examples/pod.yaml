# Reads the Dataset of first.yaml. To see the result:
#   kubectl wait --for=jsonpath='{.status.phase}'=Succeeded pod/reader --timeout=30m
#   kubectl logs reader
apiVersion: v1
kind: Pod
metadata: {name: reader}
spec:
  restartPolicy: Never
  containers:
  - name: reader
    image: python:3.15-slim
    command:
    - python3
    - -c
    - |
      from pathlib import Path
      files = [path.read_bytes() for path in Path("/data").rglob("*") if path.is_file()]
      print(f"read {len(files)} files, {sum(map(len, files)) / 1e6:.1f} MB")
    volumeMounts:
    - {name: data, mountPath: /data}
  volumes:
  - name: data
    persistentVolumeClaim: {claimName: imagenet}
