# Each of the two pods reads half of the files in every epoch.
apiVersion: batch/v1
kind: Job
metadata: {name: training}
spec:
  completionMode: Indexed
  completions: 2
  parallelism: 2
  template:
    metadata: {labels: {app: training}}
    spec:
      restartPolicy: Never
      automountServiceAccountToken: false
      securityContext: {runAsNonRoot: true, runAsUser: 65532, seccompProfile: {type: RuntimeDefault}}
      # Use the caches of two nodes.
      topologySpreadConstraints:
      - maxSkew: 1
        topologyKey: kubernetes.io/hostname
        whenUnsatisfiable: ScheduleAnyway
        labelSelector: {matchLabels: {app: training}}
      containers:
      - name: train
        image: python:3.15-slim
        command: [python3, /job/train.py, /data]
        env:
        - {name: WORLD_SIZE, value: "2"}
        - {name: EPOCHS, value: "3"}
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
        persistentVolumeClaim: {claimName: training-set, readOnly: true}
      - name: job
        configMap: {name: training-job}
