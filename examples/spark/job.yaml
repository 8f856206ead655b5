# Each of the two executors reads half of the files.
apiVersion: batch/v1
kind: Job
metadata: {name: spark-scan}
spec:
  completionMode: Indexed
  completions: 2
  parallelism: 2
  template:
    metadata: {labels: {app: spark-scan}}
    spec:
      restartPolicy: Never
      automountServiceAccountToken: false
      securityContext: {runAsNonRoot: true, runAsUser: 65532, seccompProfile: {type: RuntimeDefault}}
      # Use the caches of two nodes.
      topologySpreadConstraints:
      - maxSkew: 1
        topologyKey: kubernetes.io/hostname
        whenUnsatisfiable: ScheduleAnyway
        labelSelector: {matchLabels: {app: spark-scan}}
      containers:
      - name: executor
        image: python:3.15-slim
        command: [python3, /job/scan.py, /data]
        env:
        - {name: EXECUTORS, value: "2"}
        - {name: CORES, value: "4"}
        resources:
          requests: {cpu: 500m, memory: 128Mi}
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
        persistentVolumeClaim: {claimName: events, readOnly: true}
      - name: job
        configMap: {name: spark-scan}
