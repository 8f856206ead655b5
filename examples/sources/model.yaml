# Two pods load a model that the hub sends once. Needs the CacheCluster of ../first.yaml.
apiVersion: forebay.io/v1alpha1
kind: Dataset
metadata: {name: models}
spec:
  mounts:
  # A gated or private model also needs auth.secretRef, with the key HF_TOKEN.
  - uri: hf://sentence-transformers/all-MiniLM-L6-v2@main
    path: /minilm
---
apiVersion: batch/v1
kind: Job
metadata: {name: embed}
spec:
  completions: 2
  parallelism: 2
  template:
    metadata: {labels: {app: embed}}
    spec:
      restartPolicy: Never
      securityContext: {runAsNonRoot: true, runAsUser: 65532, seccompProfile: {type: RuntimeDefault}}
      topologySpreadConstraints:
      - maxSkew: 1
        topologyKey: kubernetes.io/hostname
        whenUnsatisfiable: DoNotSchedule
        nodeTaintsPolicy: Honor
        labelSelector: {matchLabels: {app: embed}}
      containers:
      - name: embed
        image: huggingface/transformers-pytorch-gpu:4.41.2
        command:
        - python3
        - -c
        - |
          from transformers import AutoModel, AutoTokenizer
          tokenizer = AutoTokenizer.from_pretrained("/models/minilm")
          model = AutoModel.from_pretrained("/models/minilm")
          cat, kitten, tax = (
              model(**tokenizer(text, return_tensors="pt")).last_hidden_state.mean(1)[0]
              for text in ("a cat", "a kitten", "a tax return")
          )
          print("a cat is more like", "a kitten" if cat @ kitten > cat @ tax else "a tax return")
        env: [{name: HOME, value: /tmp}, {name: USER, value: embed}]
        securityContext: {allowPrivilegeEscalation: false, capabilities: {drop: [ALL]}}
        volumeMounts:
        - {name: models, mountPath: /models, readOnly: true}
        - {name: tmp, mountPath: /tmp}
      volumes:
      - name: models
        persistentVolumeClaim: {claimName: models, readOnly: true}
      - {name: tmp, emptyDir: {}}
