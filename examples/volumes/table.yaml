# Spark writes a partitioned table. Readers of the bucket find _SUCCESS only when all of it is there.
apiVersion: v1
kind: PersistentVolumeClaim
metadata: {name: table}
spec:
  storageClassName: forebay
  accessModes: [ReadWriteMany]
  resources: {requests: {storage: 10Gi}}
---
apiVersion: batch/v1
kind: Job
metadata: {name: table}
spec:
  template:
    metadata: {labels: {app: table}}
    spec:
      restartPolicy: Never
      automountServiceAccountToken: false
      securityContext: {runAsNonRoot: true, runAsUser: 185, fsGroup: 100, seccompProfile: {type: RuntimeDefault}}
      containers:
      - name: table
        image: spark:4.0.1-python3
        command: [sh, -ec]
        args:
        - |
          cd /tmp
          cat >table.py <<'END'
          from pyspark.sql import SparkSession
          spark = SparkSession.builder.getOrCreate()
          events = spark.range(100_000, numPartitions=2).selectExpr("id", "id % 4 as day")
          events.write.mode("overwrite").partitionBy("day").parquet("/data/events")
          print("rows:", spark.read.parquet("/data/events").count())
          END
          /opt/spark/bin/spark-submit --master 'local[2]' --conf spark.log.level=WARN table.py
        volumeMounts:
        - {name: data, mountPath: /data}
      volumes:
      - name: data
        persistentVolumeClaim: {claimName: table}
