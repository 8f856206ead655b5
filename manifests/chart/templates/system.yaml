# Written by scripts/chart: edit manifests/default or manifests/components instead.
{{- include "forebay.defaults" . }}
apiVersion: v1
kind: ResourceQuota
metadata:
  name: forebay-critical-pods
  namespace: {{ toJson $.Release.Namespace }}
spec:
  hard:
    pods: 1G
  scopeSelector:
    matchExpressions:
    - operator: In
      scopeName: PriorityClass
      values:
      - system-cluster-critical
      - system-node-critical
---
apiVersion: v1
kind: ServiceAccount
metadata:
  name: forebay-node
  namespace: {{ toJson $.Release.Namespace }}
---
apiVersion: v1
kind: ServiceAccount
metadata:
  name: forebay-operator
  namespace: {{ toJson $.Release.Namespace }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: forebay-console
  namespace: {{ toJson $.Release.Namespace }}
rules:
- apiGroups:
  - ""
  resourceNames:
  - 'https:forebay-console:'
  resources:
  - services/proxy
  verbs:
  - get
  - create
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: forebay-operator-authority
  namespace: {{ toJson $.Release.Namespace }}
rules:
- apiGroups:
  - ""
  resources:
  - secrets
  verbs:
  - create
- apiGroups:
  - ""
  resourceNames:
  - forebay-authority
  resources:
  - secrets
  verbs:
  - get
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: forebay-operator-lease
  namespace: {{ toJson $.Release.Namespace }}
rules:
- apiGroups:
  - coordination.k8s.io
  resources:
  - leases
  verbs:
  - create
- apiGroups:
  - coordination.k8s.io
  resourceNames:
  - forebay-operator
  resources:
  - leases
  verbs:
  - get
  - update
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: forebay-operator-webhook
  namespace: {{ toJson $.Release.Namespace }}
rules:
- apiGroups:
  - discovery.k8s.io
  resourceNames:
  - forebay-webhook
  - forebay-events
  resources:
  - endpointslices
  verbs:
  - get
  - create
  - patch
- apiGroups:
  - ""
  resourceNames:
  - forebay-webhook
  resources:
  - endpoints
  verbs:
  - get
  - create
  - patch
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: forebay-cluster-owner
rules:
- apiGroups:
  - forebay.io
  resources:
  - cacheclusters
  verbs:
  - get
  - list
  - watch
  - create
  - update
  - patch
  - delete
  - deletecollection
- apiGroups:
  - forebay.io
  resources:
  - cacheclusters/scale
  verbs:
  - get
  - update
  - patch
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  labels:
    rbac.authorization.k8s.io/aggregate-to-admin: "true"
    rbac.authorization.k8s.io/aggregate-to-edit: "true"
  name: forebay-dataset-user
rules:
- apiGroups:
  - forebay.io
  resources:
  - datasets
  - warmuppolicies
  verbs:
  - get
  - list
  - watch
  - create
  - update
  - patch
  - delete
  - deletecollection
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: forebay-node
rules:
- apiGroups:
  - events.k8s.io
  resources:
  - events
  verbs:
  - create
- apiGroups:
  - ""
  resources:
  - nodes
  verbs:
  - get
- apiGroups:
  - ""
  resources:
  - persistentvolumes
  verbs:
  - get
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: forebay-operator
rules:
- apiGroups:
  - forebay.io
  resources:
  - cacheclusters
  - datasets
  - warmuppolicies
  verbs:
  - get
  - list
  - watch
  - patch
- apiGroups:
  - forebay.io
  resources:
  - cacheclusters/status
  - datasets/status
  - warmuppolicies/status
  verbs:
  - patch
- apiGroups:
  - forebay.io
  resources:
  - cacheclusters/finalizers
  - datasets/finalizers
  verbs:
  - update
- apiGroups:
  - apps
  resources:
  - statefulsets
  - daemonsets
  verbs:
  - get
  - list
  - watch
  - create
  - patch
  - delete
- apiGroups:
  - ""
  resources:
  - configmaps
  - services
  - persistentvolumeclaims
  verbs:
  - get
  - list
  - watch
  - create
  - patch
  - delete
- apiGroups:
  - ""
  resources:
  - persistentvolumeclaims/status
  verbs:
  - patch
- apiGroups:
  - ""
  resourceNames:
  - forebay-console
  resources:
  - serviceaccounts
  verbs:
  - get
  - create
  - patch
- apiGroups:
  - policy
  resources:
  - poddisruptionbudgets
  verbs:
  - get
  - list
  - watch
  - create
  - patch
  - delete
- apiGroups:
  - networking.k8s.io
  resources:
  - networkpolicies
  verbs:
  - get
  - list
  - watch
  - create
  - patch
  - delete
- apiGroups:
  - ""
  resources:
  - pods
  verbs:
  - list
  - watch
  - patch
  - delete
- apiGroups:
  - events.k8s.io
  resources:
  - events
  verbs:
  - create
- apiGroups:
  - ""
  resources:
  - events
  verbs:
  - list
- apiGroups:
  - ""
  resources:
  - limitranges
  verbs:
  - list
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: forebay-operator-cluster
rules:
- apiGroups:
  - ""
  resources:
  - persistentvolumes
  verbs:
  - get
  - list
  - watch
  - create
  - patch
  - delete
- apiGroups:
  - ""
  resources:
  - nodes
  verbs:
  - get
  - list
  - watch
- apiGroups:
  - admissionregistration.k8s.io
  resourceNames:
  - forebay-locality
  resources:
  - mutatingadmissionpolicies
  - mutatingadmissionpolicybindings
  verbs:
  - get
  - create
  - patch
  - delete
- apiGroups:
  - admissionregistration.k8s.io
  resourceNames:
  - forebay-locality
  resources:
  - mutatingwebhookconfigurations
  verbs:
  - get
  - create
  - patch
  - delete
- apiGroups:
  - admissionregistration.k8s.io
  resourceNames:
  - forebay-host-paths
  resources:
  - validatingadmissionpolicies
  - validatingadmissionpolicybindings
  verbs:
  - get
  - create
  - patch
- apiGroups:
  - storage.k8s.io
  resources:
  - storageclasses
  verbs:
  - list
  - watch
- apiGroups:
  - storage.k8s.io
  resourceNames:
  - csi.forebay.io
  resources:
  - csidrivers
  verbs:
  - get
- apiGroups:
  - authentication.k8s.io
  resources:
  - tokenreviews
  verbs:
  - create
- apiGroups:
  - authorization.k8s.io
  resources:
  - subjectaccessreviews
  verbs:
  - create
- apiGroups:
  - ""
  resources:
  - namespaces/status
  verbs:
  - get
  - patch
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: forebay-operator-secrets
rules:
- apiGroups:
  - ""
  resources:
  - secrets
  verbs:
  - list
  - watch
  - create
  - patch
  - delete
- apiGroups:
  - ""
  resources:
  - serviceaccounts/token
  verbs:
  - create
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  labels:
    rbac.authorization.k8s.io/aggregate-to-view: "true"
  name: forebay-view
rules:
- apiGroups:
  - forebay.io
  resources:
  - cacheclusters
  - datasets
  - warmuppolicies
  verbs:
  - get
  - list
  - watch
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: forebay-operator-authority
  namespace: {{ toJson $.Release.Namespace }}
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: Role
  name: forebay-operator-authority
subjects:
- kind: ServiceAccount
  name: forebay-operator
  namespace: {{ toJson $.Release.Namespace }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: forebay-operator-lease
  namespace: {{ toJson $.Release.Namespace }}
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: Role
  name: forebay-operator-lease
subjects:
- kind: ServiceAccount
  name: forebay-operator
  namespace: {{ toJson $.Release.Namespace }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: forebay-operator-webhook
  namespace: {{ toJson $.Release.Namespace }}
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: Role
  name: forebay-operator-webhook
subjects:
- kind: ServiceAccount
  name: forebay-operator
  namespace: {{ toJson $.Release.Namespace }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: forebay-node
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: ClusterRole
  name: forebay-node
subjects:
- kind: ServiceAccount
  name: forebay-node
  namespace: {{ toJson $.Release.Namespace }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: forebay-operator-cluster
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: ClusterRole
  name: forebay-operator-cluster
subjects:
- kind: ServiceAccount
  name: forebay-operator
  namespace: {{ toJson $.Release.Namespace }}
---
apiVersion: v1
data:
  csi.toml: |
    endpoint = "{{ .Values.node.kubeletDir }}/plugins/csi.forebay.io/csi.sock"
    registration_dir = "{{ .Values.node.kubeletDir }}/plugins_registry"
    state_dir = "{{ .Values.node.kubeletDir }}/plugins/csi.forebay.io/state"
    host_socket = "/run/forebay/host.sock"
    http = "[::]:7202"
  keeper.toml: |
    socket = "/run/forebay/keeper.sock"
  node.toml: |
    socket = "/run/forebay/host.sock"
    keeper = "/run/forebay/keeper.sock"
    http = "[::]:7201"
    # Half of what the container may have.
    memory = {{ toJson .Values.node.fuse.memory }}
    [tls]
    # Deleted when the FUSE host ends without volumes, and with the next start of the node.
    dir = "/run/forebay/tls"
    [tls.issuer]
    address = "forebay-certificates:7303"
    authority = "/etc/forebay-authority/ca.crt"
    token = "/var/run/secrets/forebay/token"
kind: ConfigMap
metadata:
  name: forebay-node
  namespace: {{ toJson $.Release.Namespace }}
---
apiVersion: v1
kind: Service
metadata:
  labels:
    app.kubernetes.io/component: operator
    app.kubernetes.io/name: forebay
  name: forebay-certificates
  namespace: {{ toJson $.Release.Namespace }}
spec:
  clusterIP: None
  ports:
  - port: 7303
    protocol: TCP
    targetPort: 7303
  selector:
    app.kubernetes.io/component: operator
    app.kubernetes.io/name: forebay
---
apiVersion: v1
kind: Service
metadata:
  labels:
    app.kubernetes.io/component: operator
    app.kubernetes.io/name: forebay
  name: forebay-console
  namespace: {{ toJson $.Release.Namespace }}
spec:
  ports:
  - appProtocol: https
    port: 443
    protocol: TCP
    targetPort: 7304
  selector:
    app.kubernetes.io/component: operator
    app.kubernetes.io/name: forebay
---
apiVersion: v1
kind: Service
metadata:
  labels:
    app.kubernetes.io/component: operator
    app.kubernetes.io/name: forebay
  name: forebay-events
  namespace: {{ toJson $.Release.Namespace }}
spec:
  ports:
  - port: 443
    protocol: TCP
    targetPort: 7305
---
apiVersion: v1
kind: Service
metadata:
  labels:
    app.kubernetes.io/component: operator
    app.kubernetes.io/name: forebay
  name: forebay-webhook
  namespace: {{ toJson $.Release.Namespace }}
spec:
  ports:
  - port: 443
    protocol: TCP
    targetPort: 7302
---
apiVersion: scheduling.k8s.io/v1
description: Masters, workers and gateways of Forebay, without which pods cannot write.
kind: PriorityClass
metadata:
  name: forebay
value: 1000000
---
apiVersion: apps/v1
kind: Deployment
metadata:
  labels:
    app.kubernetes.io/component: operator
    app.kubernetes.io/name: forebay
  name: forebay-operator
  namespace: {{ toJson $.Release.Namespace }}
spec:
  replicas: {{ toJson .Values.operator.replicas }}
  selector:
    matchLabels:
      app.kubernetes.io/component: operator
      app.kubernetes.io/name: forebay
  strategy:
    rollingUpdate:
      maxSurge: 1
      maxUnavailable: 0
  template:
    metadata:
      annotations:
        linkerd.io/inject: disabled
      labels:
        app.kubernetes.io/component: operator
        app.kubernetes.io/name: forebay
        istio.io/dataplane-mode: none
        sidecar.istio.io/inject: "false"
    spec:
      containers:
      - command:
        - /usr/bin/forebay-operator
        env:
        - name: FOREBAY_OPERATOR_IMAGE
          value: {{ toJson .Values.image }}
        - name: FOREBAY_OPERATOR_HOST_PATHS
          value: {{ join "," .Values.hostPaths | toJson }}
        - name: FOREBAY_OPERATOR_WATCH_NAMESPACES
          value: {{ join "," .Values.watchNamespaces | toJson }}
        - name: FOREBAY_OPERATOR_IDENTITY
          valueFrom:
            fieldRef:
              fieldPath: metadata.name
        - name: FOREBAY_OPERATOR_NAMESPACE
          valueFrom:
            fieldRef:
              fieldPath: metadata.namespace
        - name: FOREBAY_OPERATOR_POD_IP
          valueFrom:
            fieldRef:
              fieldPath: status.podIP
        - name: FOREBAY_OPERATOR_PRIORITY_CLASS
          value: {{ toJson .Values.cachePriorityClassName }}
        - name: FOREBAY_OPERATOR_ARCHITECTURE
          value: {{ toJson .Values.architecture }}
        image: {{ toJson .Values.image }}
        livenessProbe:
          httpGet:
            path: /healthz
            port: http
          periodSeconds: 10
        name: operator
        ports:
        - containerPort: 7301
          name: http
        - containerPort: 7302
          name: webhook
        - containerPort: 7303
          name: certificates
        - containerPort: 7304
          name: console
        - containerPort: 7305
          name: events
        readinessProbe:
          httpGet:
            path: /readyz
            port: http
          periodSeconds: 5
        resources: {{ toJson .Values.operator.resources }}
        securityContext:
          allowPrivilegeEscalation: false
          capabilities:
            drop:
            - ALL
          readOnlyRootFilesystem: true
        startupProbe:
          failureThreshold: 60
          httpGet:
            path: /healthz
            port: http
          periodSeconds: 1
      enableServiceLinks: false
      nodeSelector: {{ toJson .Values.operator.nodeSelector }}
      priorityClassName: {{ toJson .Values.operator.priorityClassName }}
      imagePullSecrets: {{ toJson .Values.imagePullSecrets }}
      securityContext:
        runAsNonRoot: true
        seccompProfile:
          type: RuntimeDefault
      serviceAccountName: forebay-operator
      tolerations: {{ toJson .Values.operator.tolerations }}
      topologySpreadConstraints: {{ toJson .Values.operator.topologySpreadConstraints }}
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: forebay-backup-secret
spec:
  failurePolicy: Fail
  matchConstraints:
    resourceRules:
    - apiGroups:
      - forebay.io
      apiVersions:
      - '*'
      operations:
      - CREATE
      - UPDATE
      resources:
      - cacheclusters
  validations:
  - expression: variables.secret == '' || variables.isUnchanged || authorizer.group('').resource('secrets').namespace(object.metadata.namespace).name(variables.secret).check('get').allowed()
    messageExpression: '''backups can only use a Secret that the author of the CacheCluster
      may read, and you may not read '' + variables.secret'
    reason: Forbidden
  - expression: variables.account == '' || variables.isUnchanged || authorizer.group('').resource('serviceaccounts').subresource('token').namespace(object.metadata.namespace).name(variables.account).check('create').allowed()
    messageExpression: '''backups can only use a ServiceAccount whose tokens the author
      of the CacheCluster may create, and you may not create those of '' + variables.account'
    reason: Forbidden
  variables:
  - expression: dyn(object.spec).?masters.?backup.?auth.?secretRef.?name.orValue('')
    name: secret
  - expression: dyn(object.spec).?masters.?backup.?auth.?serviceAccountName.orValue('')
    name: account
  - expression: oldObject != null && dyn(oldObject.spec).?masters.?backup == dyn(object.spec).?masters.?backup
      && oldObject.spec.?image.orValue('') == object.spec.?image.orValue('')
    name: isUnchanged
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: forebay-cluster-in-use
spec:
  failurePolicy: Fail
  matchConditions:
  - expression: dyn(request.options).?propagationPolicy.orValue('') == 'Foreground'
    name: takes-its-parts
  matchConstraints:
    resourceRules:
    - apiGroups:
      - forebay.io
      apiVersions:
      - '*'
      operations:
      - DELETE
      resources:
      - cacheclusters
  validations:
  - expression: dyn(oldObject).?status.?usedBy.?count.orValue(0) == 0
    message: 'Datasets use this CacheCluster, and a deletion in the foreground would
      stop it under them: delete those in status.usedBy first, or delete it in the
      background, which waits for them'
    reason: Forbidden
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: forebay-dataset-options
spec:
  failurePolicy: Fail
  matchConditions:
  - expression: oldObject == null || object.spec != oldObject.spec
    name: spec-changes
  matchConstraints:
    resourceRules:
    - apiGroups:
      - forebay.io
      apiVersions:
      - '*'
      operations:
      - CREATE
      - UPDATE
      resources:
      - datasets
  validations:
  - expression: variables.mounts.all(m, m.options.?anonymous.orValue(false) in variables.isBoolean)
    message: the option anonymous must be true or false
  - expression: variables.mounts.all(m, m.options.?pathStyle.orValue(false) in variables.isBoolean)
    message: the option pathStyle must be true or false
  - expression: variables.mounts.all(m, !has(m.options.anonymous) || !m.uri.matches('^(hdfs|pvc)://'))
    message: the option anonymous is only for s3://, gs://, az:// and hf://
  - expression: variables.mounts.all(m, !has(m.options.pathStyle) || m.uri.startsWith('s3://'))
    message: the option pathStyle is only for s3://
  - expression: variables.mounts.all(m, !m.hasAuth || !(m.options.?anonymous.orValue(false)
      in variables.isTrue))
    message: 'a mount can have only one of auth, secretRef and the option anonymous:
      true'
  - expression: has(object.spec.auth) || variables.mounts.all(m, m.hasAuth || m.uri.matches('^((hdfs|pvc|hf)://|scratch:)')
      || m.options.?anonymous.orValue(false) in variables.isTrue || m.options.?podIdentity.orValue(false)
      in variables.isTrue)
    message: each bucket requires auth, in its mount or for the whole Dataset
  variables:
  - expression: '(object.spec.mounts.map(m, dyn(m)) + dyn(object.spec.mounts).filter(m,
      has(m.secondary)).map(m, m.secondary)) .map(m, {''uri'': dyn(m.uri), ''hasAuth'':
      dyn(has(m.auth) || has(m.secretRef)), ''options'': has(m.options) ? dyn(m.options)
      : dyn({})})'
    name: mounts
  - expression: '[dyn(true), dyn(''true'')]'
    name: isTrue
  - expression: variables.isTrue + [dyn(false), dyn('false')]
    name: isBoolean
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: forebay-dataset-secrets
spec:
  failurePolicy: Fail
  matchConstraints:
    resourceRules:
    - apiGroups:
      - forebay.io
      apiVersions:
      - '*'
      operations:
      - CREATE
      - UPDATE
      resources:
      - datasets
  validations:
  - expression: variables.secrets.size() == 0 || variables.anySecrets || ([variables.secrets[0]]
      + variables.secrets.filter(n, n != variables.secrets[0])).all(n, authorizer.group('').resource('secrets').namespace(object.metadata.namespace).name(n).check('get').allowed())
    messageExpression: '''a Dataset can only use Secrets that its author may read,
      and you may not read '' + variables.secrets.join('', '')'
    reason: Forbidden
  - expression: variables.newTokens.size() == 0 || variables.anySecrets || ([variables.newTokens[0]]
      + variables.newTokens.filter(n, n != variables.newTokens[0])).all(n, authorizer.group('').resource('secrets').namespace(object.metadata.namespace).name(n).check('get').allowed())
    messageExpression: '''a webhook can only use a Secret that the author of the Dataset
      may read, and you may not read '' + variables.newTokens.join('', '')'
    reason: Forbidden
  - expression: variables.accounts.size() == 0 || variables.anyAccounts || ([variables.accounts[0]]
      + variables.accounts.filter(n, n != variables.accounts[0])).all(n, authorizer.group('').resource('serviceaccounts').subresource('token').namespace(object.metadata.namespace).name(n).check('create').allowed())
    messageExpression: '''a Dataset can only use ServiceAccounts whose tokens its
      author may create, and you may not create those of '' + variables.accounts.join('',
      '')'
    reason: Forbidden
  variables:
  - expression: '[dyn(true), dyn(''true'')]'
    name: isTrue
  - expression: 'oldObject == null ? [dyn(object.spec)] : [dyn(object.spec), dyn(oldObject.spec)]'
    name: specs
  - expression: 'variables.specs.map(spec, ( spec.mounts.map(m, [m, dyn('''')]) +
      spec.mounts.filter(m, has(m.secondary)).map(m, [m.secondary, dyn('''')]) + spec.mounts.filter(m,
      has(m.events) && !has(m.events.webhook) && !has(m.events.feed)).map(m, [m, m.events])
      ).filter(s, !(s[0].?options.?anonymous.orValue(false) in variables.isTrue)).map(s,
      [ dyn(has(s[0].secretRef) ? s[0].secretRef.name : (has(s[0].auth) ? s[0] : spec).?auth.?secretRef.?name.orValue('''')),
      dyn(has(s[0].secretRef) ? '''' : (has(s[0].auth) ? s[0] : spec).?auth.?serviceAccountName.orValue('''')),
      dyn(s[0].uri), dyn(s[1]), dyn(s[0].?options.?endpoint.orValue('''')), dyn(s[0].?options.?region.orValue('''')),
      dyn(s[0].?options.?account.orValue('''')), dyn(s[0].?options.?tokenEndpoint.orValue('''')),
      dyn(s[0].?options.?roleArn.orValue('''')), dyn(s[0].?options.?identityProvider.orValue('''')),
      dyn(s[0].?options.?gkeCluster.orValue('''')), dyn(s[0].?options.?impersonate.orValue('''')),
      dyn(s[0].?options.?impersonationEndpoint.orValue('''')), dyn(s[0].?options.?tenantId.orValue('''')),
      dyn(s[0].?options.?clientId.orValue(''''))]))'
    name: uses
  - expression: variables.uses[0].filter(s, oldObject == null || !(s in variables.uses[1]))
    name: newUses
  - expression: variables.newUses.filter(s, s[0] != '').map(s, s[0])
    name: secrets
  - expression: variables.newUses.filter(s, s[1] != '').map(s, s[1])
    name: accounts
  - expression: variables.specs.map(spec, spec.mounts.map(m, m.?events.?webhook.?secretRef.?name.orValue('')))
    name: tokens
  - expression: variables.tokens[0].filter(n, n != '' && (oldObject == null || !(n
      in variables.tokens[1])))
    name: newTokens
  - expression: authorizer.group('').resource('secrets').namespace(object.metadata.namespace).check('get').allowed()
    name: anySecrets
  - expression: authorizer.group('').resource('serviceaccounts').subresource('token').namespace(object.metadata.namespace).check('create').allowed()
    name: anyAccounts
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: forebay-default-cluster
spec:
  failurePolicy: Fail
  matchConstraints:
    resourceRules:
    - apiGroups:
      - forebay.io
      apiVersions:
      - '*'
      operations:
      - CREATE
      - UPDATE
      resources:
      - cacheclusters
  validations:
  - expression: '!dyn(object.spec).?isDefault.orValue(false) || variables.isUnchanged
      || authorizer.group(''forebay.io'').resource(''cacheclusters'').check(''update'').allowed()'
    message: to set isDefault, or to change access of a default CacheCluster, you
      must be allowed to update CacheClusters in all namespaces
    reason: Forbidden
  variables:
  - expression: oldObject != null && dyn(oldObject.spec).?isDefault.orValue(false)
      && dyn(oldObject.spec).?access == dyn(object.spec).?access
    name: isUnchanged
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: forebay-gateway-secret
spec:
  failurePolicy: Fail
  matchConstraints:
    resourceRules:
    - apiGroups:
      - forebay.io
      apiVersions:
      - '*'
      operations:
      - CREATE
      - UPDATE
      resources:
      - cacheclusters
  validations:
  - expression: variables.secret == '' || variables.isUnchanged || authorizer.group('').resource('secrets').namespace(object.metadata.namespace).name(variables.secret).check('get').allowed()
    messageExpression: '''a gateway can only use a Secret that the author of the CacheCluster
      may read, and you may not read '' + variables.secret'
    reason: Forbidden
  variables:
  - expression: dyn(object.spec).?gateway.?tls.?secretName.orValue('')
    name: secret
  - expression: oldObject != null && dyn(oldObject.spec).?gateway.?tls.?secretName.orValue('')
      == variables.secret && oldObject.spec.?image.orValue('') == object.spec.?image.orValue('')
    name: isUnchanged
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: forebay-pod-accounts
spec:
  failurePolicy: Fail
  matchConstraints:
    resourceRules:
    - apiGroups:
      - forebay.io
      apiVersions:
      - '*'
      operations:
      - CREATE
      - UPDATE
      resources:
      - cacheclusters
  validations:
  - expression: variables.accounts.size() == 0 || variables.anyAccounts || ([variables.accounts[0]]
      + variables.accounts.filter(n, n != variables.accounts[0])).all(n, authorizer.group('').resource('serviceaccounts').subresource('token').namespace(object.metadata.namespace).name(n).check('create').allowed())
    messageExpression: '''masters and workers can only use ServiceAccounts whose tokens
      the author of the CacheCluster may create, and you may not create those of ''
      + variables.accounts.join('', '')'
    reason: Forbidden
  variables:
  - expression: 'oldObject == null ? [dyn(object.spec)] : [dyn(object.spec), dyn(oldObject.spec)]'
    name: specs
  - expression: 'variables.specs.map(spec, ((has(spec.masters) ? [dyn(spec.masters)]
      : []) + spec.workers.map(w, dyn(w))).map(p, [ dyn(p.?template.?spec.?serviceAccountName.orValue('''')),
      dyn(spec.?image.orValue('''')), dyn(p.?env.orValue([]))]))'
    name: uses
  - expression: variables.uses[0].filter(u, u[0] != '' && (oldObject == null || !(u
      in variables.uses[1]))).map(u, u[0])
    name: accounts
  - expression: authorizer.group('').resource('serviceaccounts').subresource('token').namespace(object.metadata.namespace).check('create').allowed()
    name: anyAccounts
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: forebay-restore-secret
spec:
  failurePolicy: Fail
  matchConstraints:
    resourceRules:
    - apiGroups:
      - forebay.io
      apiVersions:
      - '*'
      operations:
      - CREATE
      - UPDATE
      resources:
      - cacheclusters
  validations:
  - expression: variables.secret == '' || variables.isUnchanged || authorizer.group('').resource('secrets').namespace(object.metadata.namespace).name(variables.secret).check('get').allowed()
    messageExpression: '''restoreFrom can only use a Secret that the author of the
      CacheCluster may read, and you may not read '' + variables.secret'
    reason: Forbidden
  - expression: variables.account == '' || variables.isUnchanged || authorizer.group('').resource('serviceaccounts').subresource('token').namespace(object.metadata.namespace).name(variables.account).check('create').allowed()
    messageExpression: '''restoreFrom can only use a ServiceAccount whose tokens the
      author of the CacheCluster may create, and you may not create those of '' +
      variables.account'
    reason: Forbidden
  variables:
  - expression: dyn(object.spec).?masters.?restoreFrom.?auth.?secretRef.?name.orValue('')
    name: secret
  - expression: dyn(object.spec).?masters.?restoreFrom.?auth.?serviceAccountName.orValue('')
    name: account
  - expression: oldObject != null && dyn(oldObject.spec).?masters.?restoreFrom ==
      dyn(object.spec).?masters.?restoreFrom && oldObject.spec.?image.orValue('')
      == object.spec.?image.orValue('')
    name: isUnchanged
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: forebay-backup-secret
spec:
  policyName: forebay-backup-secret
  validationActions:
  - Deny
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: forebay-cluster-in-use
spec:
  policyName: forebay-cluster-in-use
  validationActions:
  - Deny
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: forebay-dataset-options
spec:
  policyName: forebay-dataset-options
  validationActions:
  - Deny
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: forebay-dataset-secrets
spec:
  policyName: forebay-dataset-secrets
  validationActions:
  - Deny
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: forebay-default-cluster
spec:
  policyName: forebay-default-cluster
  validationActions:
  - Deny
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: forebay-gateway-secret
spec:
  policyName: forebay-gateway-secret
  validationActions:
  - Deny
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: forebay-pod-accounts
spec:
  policyName: forebay-pod-accounts
  validationActions:
  - Deny
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: forebay-restore-secret
spec:
  policyName: forebay-restore-secret
  validationActions:
  - Deny
---
apiVersion: apps/v1
kind: DaemonSet
metadata:
  labels:
    app.kubernetes.io/component: keeper
    app.kubernetes.io/name: forebay
  name: forebay-keeper
  namespace: {{ toJson $.Release.Namespace }}
spec:
  selector:
    matchLabels:
      app.kubernetes.io/component: keeper
      app.kubernetes.io/name: forebay
  template:
    metadata:
      annotations:
        cluster-autoscaler.kubernetes.io/enable-ds-eviction: "false"
        linkerd.io/inject: disabled
      labels:
        app.kubernetes.io/component: keeper
        app.kubernetes.io/name: forebay
        istio.io/dataplane-mode: none
        sidecar.istio.io/inject: "false"
    spec:
      automountServiceAccountToken: false
      containers:
      - command:
        - /usr/bin/forebay
        - keeper
        - --config
        - /etc/forebay/keeper.toml
        image: {{ toJson .Values.image }}
        name: keeper
        resources: {{ toJson .Values.node.keeper.resources }}
        securityContext:
          allowPrivilegeEscalation: false
          capabilities:
            drop:
            - ALL
          readOnlyRootFilesystem: true
          runAsUser: 0
          seLinuxOptions: {{ toJson .Values.node.seLinuxOptions }}
          seccompProfile:
            type: RuntimeDefault
        volumeMounts:
        - mountPath: /etc/forebay
          name: config
          readOnly: true
        - mountPath: /run/forebay
          name: run
      enableServiceLinks: false
      nodeSelector: {{ toJson .Values.node.nodeSelector }}
      priorityClassName: {{ toJson .Values.node.priorityClassName }}
      imagePullSecrets: {{ toJson .Values.imagePullSecrets }}
      terminationGracePeriodSeconds: 300
      tolerations: {{ toJson .Values.node.tolerations }}
      volumes:
      - configMap:
          name: forebay-node
        name: config
      - hostPath:
          path: /run/forebay
          type: DirectoryOrCreate
        name: run
  updateStrategy:
    type: OnDelete
---
apiVersion: apps/v1
kind: DaemonSet
metadata:
  labels:
    app.kubernetes.io/component: node
    app.kubernetes.io/name: forebay
  name: forebay-node
  namespace: {{ toJson $.Release.Namespace }}
spec:
  selector:
    matchLabels:
      app.kubernetes.io/component: node
      app.kubernetes.io/name: forebay
  template:
    metadata:
      annotations:
        cluster-autoscaler.kubernetes.io/enable-ds-eviction: "false"
        linkerd.io/inject: disabled
      labels:
        app.kubernetes.io/component: node
        app.kubernetes.io/name: forebay
        istio.io/dataplane-mode: none
        sidecar.istio.io/inject: "false"
    spec:
      automountServiceAccountToken: false
      containers:
      - command:
        - /usr/bin/forebay
        - node
        - --config
        - /etc/forebay/node.toml
        env:
        - name: FOREBAY_MOUNTER
          value: /run/mounter/mounter.sock
        image: {{ toJson .Values.image }}
        livenessProbe:
          httpGet:
            path: /healthz
            port: fuse-http
          periodSeconds: 10
          terminationGracePeriodSeconds: 30
          timeoutSeconds: 5
        name: fuse
        ports:
        - containerPort: 7201
          name: fuse-http
        readinessProbe:
          httpGet:
            path: /readyz
            port: fuse-http
          periodSeconds: 5
          timeoutSeconds: 5
        resources: {{ toJson .Values.node.fuse.resources }}
        securityContext:
          capabilities:
            add:
            - SYS_ADMIN
            - DAC_OVERRIDE
            drop:
            - ALL
          readOnlyRootFilesystem: true
          runAsUser: 0
          seLinuxOptions: {{ toJson .Values.node.seLinuxOptions }}
          seccompProfile:
            type: RuntimeDefault
        startupProbe:
          failureThreshold: 300
          httpGet:
            path: /healthz
            port: fuse-http
          periodSeconds: 1
        volumeMounts:
        - mountPath: /etc/forebay
          name: config
          readOnly: true
        - mountPath: /run/mounter
          name: mounter
        - mountPath: /run/forebay
          name: run
        - mountPath: /etc/forebay-authority
          name: authority
          readOnly: true
        - mountPath: /var/run/secrets/forebay
          name: token
          readOnly: true
      enableServiceLinks: false
      hostPID: true
      initContainers:
      - command:
        - /usr/bin/forebay-csi
        - --config
        - /etc/forebay/csi.toml
        env:
        - name: FOREBAY_NODE_NAME
          valueFrom:
            fieldRef:
              fieldPath: spec.nodeName
        image: {{ toJson .Values.image }}
        livenessProbe:
          httpGet:
            path: /healthz
            port: csi-http
          initialDelaySeconds: 30
          periodSeconds: 10
          terminationGracePeriodSeconds: 30
          timeoutSeconds: 5
        name: csi
        ports:
        - containerPort: 7202
          name: csi-http
        readinessProbe:
          httpGet:
            path: /readyz
            port: csi-http
          periodSeconds: 5
          timeoutSeconds: 5
        resources: {{ toJson .Values.node.csi.resources }}
        restartPolicy: Always
        securityContext:
          privileged: true
          readOnlyRootFilesystem: true
          runAsUser: 0
        volumeMounts:
        - mountPath: /etc/forebay
          name: config
          readOnly: true
        - mountPath: {{ .Values.node.kubeletDir }}
          mountPropagation: Bidirectional
          name: kubelet
        - mountPath: /run/forebay
          name: run
        - mountPath: /var/run/secrets/kubernetes.io/serviceaccount
          name: api
          readOnly: true
      - command:
        - /usr/bin/forebay
        - mounter
        - --socket=/run/mounter/mounter.sock
        - --staging={{ .Values.node.kubeletDir }}/plugins/kubernetes.io/csi/csi.forebay.io
        image: {{ toJson .Values.image }}
        name: mounter
        resources:
          limits:
            memory: 128Mi
          requests:
            cpu: 10m
            memory: 16Mi
        restartPolicy: Always
        securityContext:
          privileged: true
          readOnlyRootFilesystem: true
          runAsUser: 0
        volumeMounts:
        - mountPath: {{ .Values.node.kubeletDir }}
          mountPropagation: Bidirectional
          name: kubelet
        - mountPath: /run/mounter
          name: mounter
        - mountPath: /sys/devices/virtual/bdi
          name: bdi
      nodeSelector: {{ toJson .Values.node.nodeSelector }}
      priorityClassName: {{ toJson .Values.node.priorityClassName }}
      imagePullSecrets: {{ toJson .Values.imagePullSecrets }}
      serviceAccountName: forebay-node
      terminationGracePeriodSeconds: 2592000
      tolerations: {{ toJson .Values.node.tolerations }}
      volumes:
      - configMap:
          name: forebay-node
        name: config
      - hostPath:
          path: {{ .Values.node.kubeletDir }}
          type: Directory
        name: kubelet
      - hostPath:
          path: /run/forebay
          type: DirectoryOrCreate
        name: run
      - emptyDir:
          medium: Memory
        name: mounter
      - hostPath:
          path: /sys/devices/virtual/bdi
          type: Directory
        name: bdi
      - configMap:
          name: forebay-authority
        name: authority
      - name: token
        projected:
          sources:
          - serviceAccountToken:
              audience: forebay
              expirationSeconds: 3600
              path: token
      - name: api
        projected:
          sources:
          - serviceAccountToken:
              expirationSeconds: 3600
              path: token
          - configMap:
              items:
              - key: ca.crt
                path: ca.crt
              name: kube-root-ca.crt
          - downwardAPI:
              items:
              - fieldRef:
                  fieldPath: metadata.namespace
                path: namespace
  updateStrategy:
    rollingUpdate:
      maxUnavailable: 10%
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: forebay-node
  namespace: {{ toJson $.Release.Namespace }}
spec:
  ingress:
  - from:
    - namespaceSelector:
        matchLabels:
          forebay.io/metrics: allowed
    ports:
    - port: 7201
      protocol: TCP
    - port: 7202
      protocol: TCP
  podSelector:
    matchLabels:
      app.kubernetes.io/component: node
      app.kubernetes.io/name: forebay
  policyTypes:
  - Ingress
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: forebay-offline
  namespace: {{ toJson $.Release.Namespace }}
spec:
  podSelector:
    matchExpressions:
    - key: app.kubernetes.io/component
      operator: In
      values:
      - keeper
      - eraser
    matchLabels:
      app.kubernetes.io/name: forebay
  policyTypes:
  - Ingress
  - Egress
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: forebay-operator
  namespace: {{ toJson $.Release.Namespace }}
spec:
  ingress:
  - from:
    - namespaceSelector:
        matchLabels:
          forebay.io/metrics: allowed
    ports:
    - port: 7301
      protocol: TCP
  - from:
    - namespaceSelector: {}
    ports:
    - port: 7303
      protocol: TCP
  - from:
    - namespaceSelector: {}
    ports:
    - port: 7305
      protocol: TCP
  - ports:
    - port: 7302
      protocol: TCP
    - port: 7304
      protocol: TCP
  podSelector:
    matchLabels:
      app.kubernetes.io/component: operator
      app.kubernetes.io/name: forebay
  policyTypes:
  - Ingress
---
apiVersion: storage.k8s.io/v1
kind: CSIDriver
metadata:
  name: csi.forebay.io
spec:
  attachRequired: false
  fsGroupPolicy: None
  podInfoOnMount: true
  seLinuxMount: true
  volumeLifecycleModes:
  - Persistent
