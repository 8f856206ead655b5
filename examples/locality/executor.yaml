# The template of Spark's executors: one on each node, with the claim at /forebay/CLAIM.
apiVersion: v1
kind: Pod
metadata: {labels: {app: locality-executor}}
spec:
  automountServiceAccountToken: false
  securityContext: {runAsNonRoot: true, runAsUser: 185, seccompProfile: {type: RuntimeDefault}}
  affinity:
    podAntiAffinity:
      requiredDuringSchedulingIgnoredDuringExecution:
      - topologyKey: kubernetes.io/hostname
        labelSelector: {matchLabels: {app: locality-executor}}
  containers:
  - name: executor
    volumeMounts:
    - {name: events, mountPath: /forebay/events, readOnly: true}
  volumes:
  - name: events
    persistentVolumeClaim: {claimName: events, readOnly: true}
