# A Job that stores checkpoints in the bucket and continues with the last one after a failure. Uses the CacheCluster of
# first.yaml. Try it: kubectl delete pod -l app=checkpoints, then kubectl logs -f -l app=checkpoints
apiVersion: forebay.io/v1alpha1
kind: Dataset
metadata: {name: checkpoints}
spec:
  write: {mode: through}
  mounts:
  - uri: s3://bucket/checkpoints
    options: {endpoint: "http://minio.default:9000"}
    auth: {secretRef: {name: minio-credentials}}
---
apiVersion: batch/v1
kind: Job
metadata: {name: checkpoints}
spec:
  template:
    metadata: {labels: {app: checkpoints}}
    spec:
      restartPolicy: Never
      automountServiceAccountToken: false
      securityContext: {runAsNonRoot: true, runAsUser: 65532, seccompProfile: {type: RuntimeDefault}}
      containers:
      - name: train
        image: python:3.13-slim
        command:
        - python3
        - -c
        - |
          import os, time
          from pathlib import Path
          root = Path("/checkpoints")
          step = max((int(path.name.removeprefix("step-")) for path in root.glob("step-*")), default=0)
          print(f"starting at step {step}", flush=True)
          while step < 100:
              step += 1
              time.sleep(0.2)
              if step % 10 == 0:
                  # Complete under its name, or not there.
                  unfinished = root / "unfinished"
                  unfinished.mkdir(exist_ok=True)
                  for part in ("model", "optimizer"):
                      (unfinished / part).write_bytes(os.urandom(4 << 20))
                  unfinished.rename(root / f"step-{step}")
                  print(f"stored step {step}", flush=True)
        volumeMounts:
        - {name: checkpoints, mountPath: /checkpoints}
      volumes:
      - name: checkpoints
        persistentVolumeClaim: {claimName: checkpoints}
