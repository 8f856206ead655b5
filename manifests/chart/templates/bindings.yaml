# Written by scripts/chart: edit that instead.
{{- include "forebay.defaults" . }}
{{- $namespaces := empty .Values.watchNamespaces | ternary (list "") (append .Values.watchNamespaces .Release.Namespace | uniq) }}
{{- range $namespace := $namespaces }}
{{- range $role := list "forebay-operator" "forebay-operator-secrets" }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: {{ if $namespace }}RoleBinding{{ else }}ClusterRoleBinding{{ end }}
metadata:
  name: {{ $role }}
  {{- with $namespace }}
  namespace: {{ toJson . }}
  {{- end }}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: {{ toJson $role }}}
subjects:
- {kind: ServiceAccount, name: forebay-operator, namespace: {{ toJson $.Release.Namespace }}}
{{- end }}
{{- end }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: forebay-console
  namespace: {{ toJson .Release.Namespace }}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: forebay-console}
subjects:
{{- range .Values.console.groups }}
- {apiGroup: rbac.authorization.k8s.io, kind: Group, name: {{ toJson . }}}
{{- end }}
