# The Job gets no node until its data is cached. Needs the CacheCluster of ../first.yaml.
apiVersion: forebay.io/v1alpha1
kind: Dataset
metadata: {name: gated}
spec:
  mounts:
  - uri: s3://bucket/imagenet
    options: {endpoint: "http://minio.default:9000"}
    auth: {secretRef: {name: minio-credentials}}
---
apiVersion: forebay.io/v1alpha1
kind: WarmupPolicy
metadata: {name: gated}
spec:
  datasetRef: {name: gated}
  gateTimeout: 30m
---
apiVersion: batch/v1
kind: Job
metadata: {name: gated}
spec:
  template:
    metadata:
      annotations: {forebay.io/warmup: gated}
    spec:
      schedulingGates: [{name: forebay.io/warmup}]
      restartPolicy: Never
      securityContext: {runAsNonRoot: true, runAsUser: 65532, seccompProfile: {type: RuntimeDefault}}
      containers:
      - name: epoch
        image: busybox:1
        command: [sh, -c, "find /data -type f -print0 | xargs -0 cat | wc -c"]
        securityContext: {allowPrivilegeEscalation: false, capabilities: {drop: [ALL]}}
        volumeMounts: [{name: data, mountPath: /data, readOnly: true}]
      volumes:
      - name: data
        persistentVolumeClaim: {claimName: gated, readOnly: true}
