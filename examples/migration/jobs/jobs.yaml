# Neither job is retried, so that any error shows.
apiVersion: batch/v1
kind: Job
metadata: {name: orders-append}
spec:
  backoffLimit: 0
  template:
    metadata: {labels: {app: orders-append, table: orders}}
    spec:
      restartPolicy: Never
      automountServiceAccountToken: false
      securityContext: {runAsNonRoot: true, runAsUser: 65532, seccompProfile: {type: RuntimeDefault}}
      topologySpreadConstraints:
      - maxSkew: 1
        topologyKey: kubernetes.io/hostname
        whenUnsatisfiable: ScheduleAnyway
        labelSelector: {matchLabels: {table: orders}}
      containers:
      - name: append
        image: python:3.15-slim
        command: [python3, -u, /job/orders.py, append, /data]
        resources:
          requests: {cpu: 100m, memory: 128Mi}
          limits: {memory: 512Mi}
        securityContext:
          allowPrivilegeEscalation: false
          readOnlyRootFilesystem: true
          capabilities: {drop: [ALL]}
        volumeMounts:
        - {name: data, mountPath: /data}
        - {name: job, mountPath: /job, readOnly: true}
      volumes:
      - name: data
        persistentVolumeClaim: {claimName: orders}
      - name: job
        configMap: {name: orders-job}
---
apiVersion: batch/v1
kind: Job
metadata: {name: orders-read}
spec:
  backoffLimit: 0
  template:
    metadata: {labels: {app: orders-read, table: orders}}
    spec:
      restartPolicy: Never
      automountServiceAccountToken: false
      securityContext: {runAsNonRoot: true, runAsUser: 65532, seccompProfile: {type: RuntimeDefault}}
      topologySpreadConstraints:
      - maxSkew: 1
        topologyKey: kubernetes.io/hostname
        whenUnsatisfiable: ScheduleAnyway
        labelSelector: {matchLabels: {table: orders}}
      containers:
      - name: read
        image: python:3.15-slim
        command: [python3, -u, /job/orders.py, read, /data]
        resources:
          requests: {cpu: 100m, memory: 128Mi}
          limits: {memory: 512Mi}
        securityContext:
          allowPrivilegeEscalation: false
          readOnlyRootFilesystem: true
          capabilities: {drop: [ALL]}
        volumeMounts:
        - {name: data, mountPath: /data, readOnly: true}
        - {name: job, mountPath: /job, readOnly: true}
      volumes:
      - name: data
        persistentVolumeClaim: {claimName: orders}
      - name: job
        configMap: {name: orders-job}
