apiVersion: apps/v1
kind: Deployment
metadata:
  name: forebay-operator
  labels: &labels {app.kubernetes.io/name: forebay, app.kubernetes.io/component: operator}
spec:
  replicas: 1
  selector: {matchLabels: *labels}
  # The next one may wait for the Lease while this one still acts.
  strategy: {rollingUpdate: {maxUnavailable: 0, maxSurge: 1}}
  template:
    metadata:
      labels:
        app.kubernetes.io/name: forebay
        app.kubernetes.io/component: operator
        istio.io/dataplane-mode: none
        sidecar.istio.io/inject: "false"
      annotations: {linkerd.io/inject: disabled}
    spec:
      serviceAccountName: forebay-operator
      enableServiceLinks: false
      # Without it no volume comes or goes; those that are there are read on.
      priorityClassName: system-cluster-critical
      nodeSelector: {kubernetes.io/os: linux}
      securityContext:
        # The image names the user. OpenShift admits no other than the one that it assigns.
        runAsNonRoot: true
        seccompProfile: {type: RuntimeDefault}
      containers:
      - name: operator
        image: forebay:dev
        command: [/usr/bin/forebay-operator]
        env:
        - {name: FOREBAY_OPERATOR_IMAGE, value: "set by kustomization.yaml"}
        # Directories of nodes that tiers of CacheClusters may use, separated by commas; not those below them.
        - {name: FOREBAY_OPERATOR_HOST_PATHS, value: /var/lib/forebay}
        # Namespaces to serve, separated by commas. Empty: all.
        - {name: FOREBAY_OPERATOR_WATCH_NAMESPACES, value: ""}
        - name: FOREBAY_OPERATOR_IDENTITY
          valueFrom: {fieldRef: {fieldPath: metadata.name}}
        - name: FOREBAY_OPERATOR_NAMESPACE
          valueFrom: {fieldRef: {fieldPath: metadata.namespace}}
        - name: FOREBAY_OPERATOR_POD_IP
          valueFrom: {fieldRef: {fieldPath: status.podIP}}
        # Of masters, workers and gateways whose CacheCluster names none. Empty: the default of Kubernetes.
        - {name: FOREBAY_OPERATOR_PRIORITY_CLASS, value: forebay}
        # The architecture of the image, if it has only one. The components amd64 and arm64 set it.
        - {name: FOREBAY_OPERATOR_ARCHITECTURE, value: ""}
        ports:
        - {name: http, containerPort: 7301}
        - {name: webhook, containerPort: 7302}
        - {name: certificates, containerPort: 7303}
        - {name: console, containerPort: 7304}
        - {name: events, containerPort: 7305}
        startupProbe: {httpGet: {path: /healthz, port: http}, periodSeconds: 1, failureThreshold: 60}
        livenessProbe: {httpGet: {path: /healthz, port: http}, periodSeconds: 10}
        readinessProbe: {httpGet: {path: /readyz, port: http}, periodSeconds: 5}
        resources:
          requests: {cpu: 50m, memory: 64Mi}
          limits: {memory: 512Mi}
        securityContext:
          allowPrivilegeEscalation: false
          readOnlyRootFilesystem: true
          capabilities: {drop: [ALL]}
---
# Masters, workers and nodes get their certificates here, from any operator.
apiVersion: v1
kind: Service
metadata:
  name: forebay-certificates
  labels: {app.kubernetes.io/name: forebay, app.kubernetes.io/component: operator}
spec:
  clusterIP: None
  selector: {app.kubernetes.io/name: forebay, app.kubernetes.io/component: operator}
  ports:
  - {port: 7303, targetPort: 7303, protocol: TCP}
---
# Of several operators one acts: it says in an EndpointSlice where it is. Used only where the API server has no
# MutatingAdmissionPolicies.
apiVersion: v1
kind: Service
metadata:
  name: forebay-webhook
  labels: {app.kubernetes.io/name: forebay, app.kubernetes.io/component: operator}
spec:
  ports:
  - {port: 443, targetPort: 7302, protocol: TCP}
---
# Under stores post the events of Datasets here. The leading operator writes the EndpointSlice.
apiVersion: v1
kind: Service
metadata:
  name: forebay-events
  labels: {app.kubernetes.io/name: forebay, app.kubernetes.io/component: operator}
spec:
  ports:
  - {port: 443, targetPort: 7305, protocol: TCP}
