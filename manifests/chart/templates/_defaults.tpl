{{- /*
Sets the values that the values.yaml of an earlier release lacks, because `helm upgrade --reuse-values` uses that file
in place of ours. The defaults must equal those in values.yaml.
*/}}
{{- define "forebay.defaults" }}
{{- if .Values.networkPolicy }}
{{- fail "the value networkPolicy was removed, and NetworkPolicies are always created: delete it from your values, or upgrade with --reset-then-reuse-values --set networkPolicy=null" }}
{{- end }}
{{- if not (hasKey .Values "console") }}
{{- $_ := set .Values "console" (dict "groups" (list "system:authenticated")) }}
{{- end }}
{{- if not (hasKey .Values "cachePriorityClassName") }}
{{- $_ := set .Values "cachePriorityClassName" "forebay" }}
{{- end }}
{{- if .Values.architecture }}
{{- range $part := list .Values.operator .Values.node }}
{{- $_ := set $part "nodeSelector" (merge (dict) (default (dict) $part.nodeSelector) (dict "kubernetes.io/arch" $.Values.architecture)) }}
{{- end }}
{{- else }}
{{- $_ := set .Values "architecture" "" }}
{{- end }}
{{- range $default := list
  (list .Values "imagePullSecrets" list)
  (list .Values "watchNamespaces" list)
  (list .Values.node "kubeletDir" "/var/lib/kubelet")
  (list .Values.node "seLinuxOptions" (dict "type" "spc_t"))
}}
{{- $parent := index $default 0 }}
{{- $key := index $default 1 }}
{{- if not (hasKey $parent $key) }}
{{- $_ := set $parent $key (index $default 2) }}
{{- end }}
{{- end }}
{{- end }}
