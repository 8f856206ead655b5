# A Job that writes checkpoints without waiting for the bucket. If its node is lost, it continues on another one with
# the last checkpoint that it has closed.
apiVersion: v1
kind: PersistentVolumeClaim
metadata: {name: checkpoints}
spec:
  storageClassName: forebay
  accessModes: [ReadWriteMany]
  resources: {requests: {storage: 10Gi}}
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
      securityContext: {runAsNonRoot: true, runAsUser: 1000, fsGroup: 100, seccompProfile: {type: RuntimeDefault}}
      tolerations:
      # Kubernetes would wait five minutes for a lost node.
      - {key: node.kubernetes.io/unreachable, operator: Exists, effect: NoExecute, tolerationSeconds: 5}
      containers:
      - name: checkpoints
        image: python:3.15-slim
        command: [python3, -u, -c]
        args:
        - |
          import random, time
          from pathlib import Path

          def weights(step):
              return random.Random(step).randbytes(4 << 20)

          root = Path("/data")
          last = max((int(path.name.removeprefix("step-")) for path in root.glob("step-*")), default=0)
          assert last == 0 or (root / f"step-{last}").read_bytes() == weights(last)
          print(f"starting at step {last}")
          for step in range(last + 1, 21):
              time.sleep(1)
              # Complete under its name, or not there.
              (root / "unfinished").write_bytes(weights(step))
              (root / "unfinished").rename(root / f"step-{step}")
              print(f"saved step {step}")
        volumeMounts:
        - {name: data, mountPath: /data}
      volumes:
      - name: data
        persistentVolumeClaim: {claimName: checkpoints}
