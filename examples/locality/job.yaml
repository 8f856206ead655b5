# Spark's driver, which starts two executors and scans the Dataset of ../spark/dataset.yaml twice. Needs two nodes, and
# the image of the Dockerfile.
apiVersion: batch/v1
kind: Job
metadata: {name: locality}
spec:
  backoffLimit: 0
  template:
    metadata: {labels: {app: locality}}
    spec:
      restartPolicy: Never
      serviceAccountName: locality
      securityContext: {runAsNonRoot: true, runAsUser: 185, seccompProfile: {type: RuntimeDefault}}
      containers:
      - name: driver
        image: spark-forebay:dev
        command:
        - /opt/spark/bin/spark-submit
        - --master=k8s://https://kubernetes.default.svc
        - --conf=spark.kubernetes.namespace=$(NAMESPACE)
        - --conf=spark.kubernetes.driver.pod.name=$(POD)
        - --conf=spark.driver.host=$(POD_IP)
        - --conf=spark.kubernetes.container.image=spark-forebay:dev
        - --conf=spark.kubernetes.executor.podTemplateFile=/job/executor.yaml
        - --conf=spark.kubernetes.executor.request.cores=100m
        - --conf=spark.executor.instances=2
        # Spark asks for locations when it lists the files, so the executors must run by then.
        - --conf=spark.scheduler.minRegisteredResourcesRatio=1
        - --conf=spark.scheduler.maxRegisteredResourcesWaitingTime=5m
        - --conf=spark.log.level=WARN
        - /job/scan.py
        - forebay://events/
        env:
        - {name: NAMESPACE, valueFrom: {fieldRef: {fieldPath: metadata.namespace}}}
        - {name: POD, valueFrom: {fieldRef: {fieldPath: metadata.name}}}
        - {name: POD_IP, valueFrom: {fieldRef: {fieldPath: status.podIP}}}
        volumeMounts:
        - {name: events, mountPath: /forebay/events, readOnly: true}
        - {name: job, mountPath: /job, readOnly: true}
      volumes:
      - name: events
        persistentVolumeClaim: {claimName: events, readOnly: true}
      - name: job
        configMap: {name: locality}
---
apiVersion: v1
kind: ServiceAccount
metadata: {name: locality}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata: {name: locality}
rules:
- apiGroups: [""]
  resources: [pods, configmaps]
  verbs: [get, list, watch, create, patch, delete, deletecollection]
- apiGroups: [""]
  # The driver looks for some of its own when it stops.
  resources: [services, persistentvolumeclaims]
  verbs: [list, deletecollection]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata: {name: locality}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: locality}
subjects:
- {kind: ServiceAccount, name: locality}
