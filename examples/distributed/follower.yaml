# Prints the logs of the ranks while they grow.
apiVersion: v1
kind: Pod
metadata: {name: follower}
spec:
  restartPolicy: Never
  automountServiceAccountToken: false
  securityContext: {runAsNonRoot: true, runAsUser: 1000, seccompProfile: {type: RuntimeDefault}}
  containers:
  - name: follower
    image: python:3.15-slim
    command: [python3, -u, /job/follow.py, /data]
    securityContext: {allowPrivilegeEscalation: false, capabilities: {drop: [ALL]}}
    volumeMounts:
    - {name: data, mountPath: /data}
    - {name: job, mountPath: /job}
  volumes:
  - {name: data, persistentVolumeClaim: {claimName: runs, readOnly: true}}
  - {name: job, configMap: {name: distributed}}
