{{- /* The names of all nodes are derived from this one, so it can't change while the data lives. */ -}}
{{- define "quorate.name" -}}
{{- .Release.Name | trunc 40 | trimSuffix "-" -}}
{{- end -}}

{{- define "quorate.selector" -}}
app.kubernetes.io/name: quorate
app.kubernetes.io/instance: {{ .Release.Name }}
{{- end -}}

{{- define "quorate.release" -}}
app.kubernetes.io/version: {{ .Chart.AppVersion | quote }}
app.kubernetes.io/managed-by: {{ .Release.Service }}
helm.sh/chart: {{ .Chart.Name }}-{{ .Chart.Version }}
{{- end -}}

{{- define "quorate.labels" -}}
{{ include "quorate.selector" . }}
{{ include "quorate.release" . }}
{{- end -}}

{{- define "quorate.gateway.name" -}}
{{ include "quorate.name" . }}-gateway
{{- end -}}

{{- /* Its own name keeps the gateway out of the nodes' service, anti-affinity and disruption budget. */ -}}
{{- define "quorate.gateway.selector" -}}
app.kubernetes.io/name: quorate-gateway
app.kubernetes.io/instance: {{ .Release.Name }}
{{- end -}}

{{- define "quorate.gateway.labels" -}}
{{ include "quorate.gateway.selector" . }}
{{ include "quorate.release" . }}
{{- end -}}

{{- define "quorate.archiver.selector" -}}
app.kubernetes.io/name: quorate-archiver
app.kubernetes.io/instance: {{ .Release.Name }}
{{- end -}}

{{- /* Arguments: `root`, and `link`, which must be valid in a label. */ -}}
{{- define "quorate.mirror.selector" -}}
app.kubernetes.io/name: quorate-mirror
app.kubernetes.io/instance: {{ .root.Release.Name }}
app.kubernetes.io/component: {{ quote .link }}
{{- end -}}

{{- /* What follows the name of a pod in its address, from every namespace. */ -}}
{{- define "quorate.domain" -}}
{{ include "quorate.name" . }}.{{ .Release.Namespace }}.svc
{{- end -}}

{{- /* The client addresses of all nodes, each after the given prefix. */ -}}
{{- define "quorate.addresses" -}}
{{- $root := .root -}}
{{- $prefix := .prefix -}}
{{- $all := list -}}
{{- range $n := until (int $root.Values.replicas) -}}
{{- $all = append $all (printf "%s%s-%d.%s:7101" $prefix (include "quorate.name" $root) $n (include "quorate.domain" $root)) -}}
{{- end -}}
{{- join "," $all -}}
{{- end -}}

{{- /* The variables with which the program `quorate` finds and trusts the nodes. */ -}}
{{- define "quorate.clientEnvironment" -}}
{{- if .Values.tls.secret -}}
- { name: QUORATE_ENDPOINTS, value: {{ include "quorate.addresses" (dict "root" . "prefix" "") | quote }} }
- { name: QUORATE_CA, value: /etc/quorate/tls/ca.crt }
{{- else -}}
- { name: QUORATE_ENDPOINTS, value: {{ include "quorate.addresses" (dict "root" . "prefix" "http://") | quote }} }
{{- end -}}
{{- end -}}
