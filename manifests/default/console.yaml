# The console, which `kubectl forebay` reaches through the proxy of the API server (docs/operate/console.md).
apiVersion: v1
kind: Service
metadata:
  name: forebay-console
  labels: {app.kubernetes.io/name: forebay, app.kubernetes.io/component: operator}
spec:
  selector: {app.kubernetes.io/name: forebay, app.kubernetes.io/component: operator}
  ports:
  - {port: 443, targetPort: 7304, protocol: TCP, appProtocol: https}
---
# Reaching the console opens nothing: every request needs a token.
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: forebay-console
rules:
- apiGroups: [""]
  resources: [services/proxy]
  resourceNames: ["https:forebay-console:"]
  verbs: [get, create]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: forebay-console
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: forebay-console}
subjects:
- {apiGroup: rbac.authorization.k8s.io, kind: Group, name: "system:authenticated"}
