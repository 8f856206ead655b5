# On every node: the keeper, which holds the mounts; and the CSI driver with the FUSE host, which serves all volumes of the
# node. The keeper is in a DaemonSet of its own and replaced only when somebody deletes its pod, so that updates and
# crashes of the FUSE host go by without an error for those who read. Where both are deleted, each waits with its end until
# the other's successor has the mounts.
apiVersion: v1
kind: ServiceAccount
metadata:
  name: forebay-node
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: forebay-node
rules:
# For pods that have to restart.
- {apiGroups: [events.k8s.io], resources: [events], verbs: [create]}
# To tell a pod which taints keep the worker from its node.
- {apiGroups: [""], resources: [nodes], verbs: [get]}
# The kubelet does not notice that the operator has rewritten a restored volume.
- {apiGroups: [""], resources: [persistentvolumes], verbs: [get]}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: forebay-node
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: forebay-node}
subjects:
- {kind: ServiceAccount, name: forebay-node, namespace: forebay-system}
---
apiVersion: v1
kind: ConfigMap
metadata:
  name: forebay-node
data:
  keeper.toml: |
    socket = "/run/forebay/keeper.sock"
  node.toml: |
    socket = "/run/forebay/host.sock"
    keeper = "/run/forebay/keeper.sock"
    http = "[::]:7201"
    # Half of what the container may have.
    memory = "512MiB"
    [tls]
    # Deleted when the FUSE host ends without volumes, and with the next start of the node.
    dir = "/run/forebay/tls"
    [tls.issuer]
    address = "forebay-certificates:7303"
    authority = "/etc/forebay-authority/ca.crt"
    token = "/var/run/secrets/forebay/token"
  csi.toml: |
    endpoint = "/var/lib/kubelet/plugins/csi.forebay.io/csi.sock"
    registration_dir = "/var/lib/kubelet/plugins_registry"
    state_dir = "/var/lib/kubelet/plugins/csi.forebay.io/state"
    host_socket = "/run/forebay/host.sock"
    http = "[::]:7202"
---
apiVersion: apps/v1
kind: DaemonSet
metadata:
  name: forebay-keeper
  labels: &labels {app.kubernetes.io/name: forebay, app.kubernetes.io/component: keeper}
spec:
  selector: {matchLabels: *labels}
  updateStrategy: {type: OnDelete}
  template:
    metadata:
      labels:
        app.kubernetes.io/name: forebay
        app.kubernetes.io/component: keeper
        istio.io/dataplane-mode: none
        sidecar.istio.io/inject: "false"
      # It stays until the node stops: pods write to their volumes while they end.
      annotations: {cluster-autoscaler.kubernetes.io/enable-ds-eviction: "false", linkerd.io/inject: disabled}
    spec:
      automountServiceAccountToken: false
      enableServiceLinks: false
      # It ends as soon as a FUSE host has the mounts, or there are none.
      terminationGracePeriodSeconds: 300
      priorityClassName: system-node-critical
      nodeSelector: {kubernetes.io/os: linux}
      tolerations:
      - operator: Exists
      containers:
      - name: keeper
        image: forebay:dev
        command: [/usr/bin/forebay, keeper, --config, /etc/forebay/keeper.toml]
        resources:
          requests: {cpu: 1m, memory: 16Mi}
          limits: {memory: 64Mi}
        securityContext:
          # Root, for the socket's directory; without any right beside.
          runAsUser: 0
          allowPrivilegeEscalation: false
          readOnlyRootFilesystem: true
          capabilities: {drop: [ALL]}
          # Ordinary containers may not create sockets in /run of the node.
          seLinuxOptions: {type: spc_t}
          seccompProfile: {type: RuntimeDefault}
        volumeMounts:
        - {name: config, mountPath: /etc/forebay, readOnly: true}
        - {name: run, mountPath: /run/forebay}
      volumes:
      - name: config
        configMap: {name: forebay-node}
      - name: run
        hostPath: {path: /run/forebay, type: DirectoryOrCreate}
---
apiVersion: apps/v1
kind: DaemonSet
metadata:
  name: forebay-node
  labels: &labels {app.kubernetes.io/name: forebay, app.kubernetes.io/component: node}
spec:
  selector: {matchLabels: *labels}
  updateStrategy: {rollingUpdate: {maxUnavailable: "10%"}}
  template:
    metadata:
      labels:
        app.kubernetes.io/name: forebay
        app.kubernetes.io/component: node
        istio.io/dataplane-mode: none
        sidecar.istio.io/inject: "false"
      # It stays until the node stops: pods write to their volumes while they end.
      annotations: {cluster-autoscaler.kubernetes.io/enable-ds-eviction: "false", linkerd.io/inject: disabled}
    spec:
      serviceAccountName: forebay-node
      automountServiceAccountToken: false
      enableServiceLinks: false
      # The FUSE host ends as soon as the keeper has the mounts. Where there is no keeper, it ends after the last of them,
      # which may take weeks: a month.
      terminationGracePeriodSeconds: 2592000
      priorityClassName: system-node-critical
      # The FUSE host releases killed processes from waiting for an answer; it must see them.
      hostPID: true
      nodeSelector: {kubernetes.io/os: linux}
      tolerations:
      # Pods that read may be on any node.
      - operator: Exists
      # Sidecars: they end after the FUSE host, whose volumes they unmount.
      initContainers:
      - name: csi
        restartPolicy: Always
        image: forebay:dev
        command: [/usr/bin/forebay-csi, --config, /etc/forebay/csi.toml]
        env:
        - name: FOREBAY_NODE_NAME
          valueFrom: {fieldRef: {fieldPath: spec.nodeName}}
        ports:
        - {name: csi-http, containerPort: 7202}
        # No startupProbe: with one on a sidecar, a restarted kubelet of 1.35.0 to 1.35.3 leaves crashed containers dead.
        livenessProbe:
          httpGet: {path: /healthz, port: csi-http}
          initialDelaySeconds: 30
          periodSeconds: 10
          timeoutSeconds: 5
          terminationGracePeriodSeconds: 30
        readinessProbe: {httpGet: {path: /readyz, port: csi-http}, periodSeconds: 5, timeoutSeconds: 5}
        resources:
          requests: {cpu: 10m, memory: 32Mi}
          limits: {memory: 128Mi}
        securityContext:
          # It mounts for the kubelet.
          privileged: true
          runAsUser: 0
          readOnlyRootFilesystem: true
        volumeMounts:
        - {name: config, mountPath: /etc/forebay, readOnly: true}
        - {name: kubelet, mountPath: /var/lib/kubelet, mountPropagation: Bidirectional}
        - {name: run, mountPath: /run/forebay}
        - {name: api, mountPath: /var/run/secrets/kubernetes.io/serviceaccount, readOnly: true}
      - name: mounter
        restartPolicy: Always
        image: forebay:dev
        command:
        - /usr/bin/forebay
        - mounter
        - --socket=/run/mounter/mounter.sock
        - --staging=/var/lib/kubelet/plugins/kubernetes.io/csi/csi.forebay.io
        resources:
          requests: {cpu: 10m, memory: 16Mi}
          limits: {memory: 128Mi}
        securityContext:
          # It opens /dev/fuse and mounts for the FUSE host.
          privileged: true
          runAsUser: 0
          readOnlyRootFilesystem: true
        volumeMounts:
        - {name: kubelet, mountPath: /var/lib/kubelet, mountPropagation: Bidirectional}
        - {name: mounter, mountPath: /run/mounter}
        - {name: bdi, mountPath: /sys/devices/virtual/bdi}
      containers:
      - name: fuse
        image: forebay:dev
        command: [/usr/bin/forebay, node, --config, /etc/forebay/node.toml]
        env:
        - {name: FOREBAY_MOUNTER, value: /run/mounter/mounter.sock}
        ports:
        - {name: fuse-http, containerPort: 7201}
        # After a new installation it waits for the end of the FUSE host of the old one.
        startupProbe: {httpGet: {path: /healthz, port: fuse-http}, periodSeconds: 1, failureThreshold: 300}
        livenessProbe:
          {httpGet: {path: /healthz, port: fuse-http}, periodSeconds: 10, timeoutSeconds: 5, terminationGracePeriodSeconds: 30}
        readinessProbe: {httpGet: {path: /readyz, port: fuse-http}, periodSeconds: 5, timeoutSeconds: 5}
        resources:
          requests: {cpu: 100m, memory: 256Mi}
          limits: {memory: 1Gi}
        securityContext:
          # SYS_ADMIN: FUSE passthrough requires it. The process forbids itself to mount, to enter namespaces and
          # to start programs. DAC_OVERRIDE: the sockets of workers belong to their user.
          capabilities: {drop: [ALL], add: [SYS_ADMIN, DAC_OVERRIDE]}
          # Ordinary containers may not use the descriptors that workers pass.
          seLinuxOptions: {type: spc_t}
          seccompProfile: {type: RuntimeDefault}
          runAsUser: 0
          readOnlyRootFilesystem: true
        volumeMounts:
        - {name: config, mountPath: /etc/forebay, readOnly: true}
        - {name: mounter, mountPath: /run/mounter}
        - {name: run, mountPath: /run/forebay}
        - {name: authority, mountPath: /etc/forebay-authority, readOnly: true}
        - {name: token, mountPath: /var/run/secrets/forebay, readOnly: true}
      volumes:
      - name: config
        configMap: {name: forebay-node}
      - name: kubelet
        hostPath: {path: /var/lib/kubelet, type: Directory}
      - name: run
        hostPath: {path: /run/forebay, type: DirectoryOrCreate}
      - name: mounter
        emptyDir: {medium: Memory}
      # To raise the read-ahead of mounts. The /sys of a pod can be read-only even in a privileged container.
      - name: bdi
        hostPath: {path: /sys/devices/virtual/bdi, type: Directory}
      # The operator writes it when it first starts.
      - name: authority
        configMap: {name: forebay-authority}
      # With it the FUSE host asks the operator for its certificate.
      - name: token
        projected:
          sources:
          - serviceAccountToken: {audience: forebay, path: token, expirationSeconds: 3600}
      # For the CSI driver alone.
      - name: api
        projected:
          sources:
          - serviceAccountToken: {path: token, expirationSeconds: 3600}
          - configMap: {name: kube-root-ca.crt, items: [{key: ca.crt, path: ca.crt}]}
          - downwardAPI: {items: [{path: namespace, fieldRef: {fieldPath: metadata.namespace}}]}
