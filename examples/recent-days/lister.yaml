# Lists the files that have rows of the last 14 days, by the table's column `day`. The list goes
# directly to the bucket, so the Dataset can stay read-only.
apiVersion: batch/v1
kind: CronJob
metadata: {name: recent-clicks}
spec:
  schedule: "*/5 * * * *"
  concurrencyPolicy: Forbid
  jobTemplate:
    spec:
      activeDeadlineSeconds: 900
      template:
        spec:
          restartPolicy: Never
          automountServiceAccountToken: false
          securityContext: {runAsNonRoot: true, runAsUser: 65532, seccompProfile: {type: RuntimeDefault}}
          containers:
          - name: list
            image: forebay-tables:dev
            command:
            - sh
            - -ec
            - |
              since=$(date --utc --date='14 days ago' +%F)
              exec python -m forebay.tables delta s3://bucket/warehouse/clicks \
                  --where "day > '$since'" --output s3://bucket/warehouse/lists/clicks.txt
            env:
            - {name: AWS_ENDPOINT_URL, value: "http://minio.default:9000"}
            - {name: AWS_ALLOW_HTTP, value: "true"}
            - {name: AWS_REGION, value: us-east-1}
            envFrom:
            - secretRef: {name: minio-credentials}
            resources:
              requests: {cpu: 100m, memory: 256Mi}
              limits: {memory: 1Gi}
            securityContext:
              allowPrivilegeEscalation: false
              readOnlyRootFilesystem: true
              capabilities: {drop: [ALL]}
