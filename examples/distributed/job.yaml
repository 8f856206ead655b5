# Two ranks that train one model. If a node is lost, both start again from the last checkpoint.
apiVersion: v1
kind: Service
metadata: {name: ranks}
spec:
  clusterIP: None
  selector: {app: ranks}
---
apiVersion: batch/v1
kind: Job
metadata: {name: ranks}
spec:
  completionMode: Indexed
  completions: 2
  parallelism: 2
  template:
    metadata: {labels: {app: ranks}}
    spec:
      subdomain: ranks
      restartPolicy: Never
      automountServiceAccountToken: false
      securityContext: {runAsNonRoot: true, runAsUser: 1000, seccompProfile: {type: RuntimeDefault}}
      tolerations:
      # Kubernetes would wait five minutes for a lost node.
      - {key: node.kubernetes.io/unreachable, operator: Exists, effect: NoExecute, tolerationSeconds: 5}
      topologySpreadConstraints:
      - maxSkew: 1
        topologyKey: kubernetes.io/hostname
        whenUnsatisfiable: DoNotSchedule
        nodeTaintsPolicy: Honor
        labelSelector: {matchLabels: {app: ranks}}
      containers:
      - name: rank
        image: pytorch/pytorch:2.10.0-cuda12.8-cudnn9-runtime
        command: [python, -u, /job/ranks.py, /data]
        env:
        - name: RANK
          valueFrom: {fieldRef: {fieldPath: "metadata.annotations['batch.kubernetes.io/job-completion-index']"}}
        - {name: WORLD_SIZE, value: "2"}
        - {name: MASTER_ADDR, value: ranks-0.ranks}
        - {name: MASTER_PORT, value: "29500"}
        - {name: OMP_NUM_THREADS, value: "1"}
        - {name: PYTHONPATH, value: /packages}
        - {name: USER, value: trainer}
        securityContext: {allowPrivilegeEscalation: false, capabilities: {drop: [ALL]}}
        volumeMounts:
        - {name: data, mountPath: /data}
        - {name: job, mountPath: /job}
        # The package `forebay`. An image of your own would have it installed.
        - {name: package, mountPath: /packages/forebay}
        - {name: package-gateway, mountPath: /packages/forebay/gateway}
        - {name: package-torch, mountPath: /packages/forebay/torch}
      volumes:
      - {name: data, persistentVolumeClaim: {claimName: runs}}
      - {name: job, configMap: {name: distributed}}
      - {name: package, configMap: {name: forebay-python}}
      - {name: package-gateway, configMap: {name: forebay-python-gateway}}
      - {name: package-torch, configMap: {name: forebay-python-torch}}
