# What people do in the home directory of a notebook: pip, git and SQLite. It needs no network.
apiVersion: v1
kind: PersistentVolumeClaim
metadata: {name: notebook}
spec:
  storageClassName: forebay
  accessModes: [ReadWriteMany]
  resources: {requests: {storage: 10Gi}}
---
apiVersion: batch/v1
kind: Job
metadata: {name: notebook}
spec:
  template:
    metadata: {labels: {app: notebook}}
    spec:
      restartPolicy: Never
      automountServiceAccountToken: false
      securityContext: {runAsNonRoot: true, runAsUser: 1000, fsGroup: 100, seccompProfile: {type: RuntimeDefault}}
      containers:
      - name: notebook
        image: python:3.15
        env: [{name: HOME, value: /data}]
        command: [sh, -ec]
        args:
        - |
          cd
          python3 -m venv --without-pip env
          wheels=$(python3 -c 'import ensurepip; print(ensurepip.__path__[0])')/_bundled
          python3 -m pip --python env install --quiet --no-compile --no-index --find-links "$wheels" pip
          env/bin/pip --version

          git init --quiet /tmp/project
          cp -r env/lib/*/site-packages/pip/_internal/cli /tmp/project
          git -C /tmp/project add .
          git -C /tmp/project -c user.name=me -c user.email=me@example.com commit --quiet -m Start
          git clone --quiet file:///tmp/project project
          git -C project fsck

          env/bin/python - <<'END'
          import sqlite3
          db = sqlite3.connect("results.db")
          db.execute("create table runs (loss)")
          for run in range(100):
              with db:
                  db.execute("insert into runs values (?)", [1 / (run + 1)])
          print("database:", *db.execute("pragma integrity_check").fetchone())
          END
        volumeMounts:
        - {name: data, mountPath: /data}
      volumes:
      - name: data
        persistentVolumeClaim: {claimName: notebook}
