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

{{- define "quorate.gateway.scheme" -}}
{{- if .Values.gateway.certificateSecret }}https{{ else }}http{{ end -}}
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

{{- define "quorate.kafka.name" -}}
{{ include "quorate.name" . }}-kafka
{{- end -}}

{{- define "quorate.kafka.selector" -}}
app.kubernetes.io/name: quorate-kafka
app.kubernetes.io/instance: {{ .Release.Name }}
{{- end -}}

{{- define "quorate.kafka.labels" -}}
{{ include "quorate.kafka.selector" . }}
{{ include "quorate.release" . }}
{{- end -}}

{{- define "quorate.admin.selector" -}}
app.kubernetes.io/name: quorate-admin
app.kubernetes.io/instance: {{ .Release.Name }}
{{- end -}}

{{- define "quorate.upgradeCheck.selector" -}}
app.kubernetes.io/name: quorate-upgrade-check
app.kubernetes.io/instance: {{ .Release.Name }}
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

{{- /* The same in the address that a node gives to clients. */ -}}
{{- define "quorate.advertisedDomain" -}}
{{ (.Values.external).domain | default (include "quorate.domain" .) }}
{{- end -}}

{{- /* The first `count` pods of the nodes, each between a `prefix` and a `suffix`, separated by commas. */ -}}
{{- define "quorate.pods" -}}
{{- $pods := list -}}
{{- range $ordinal := until (int .count) -}}
{{- $pod := printf "%s-%d" (include "quorate.name" $.root) $ordinal -}}
{{- $pods = append $pods (print ($.prefix | default "") $pod ($.suffix | default "")) -}}
{{- end -}}
{{- join "," $pods -}}
{{- end -}}

{{- /* The client addresses of the first `count` nodes in a `domain`. */ -}}
{{- define "quorate.addresses" -}}
{{- include "quorate.pods" (dict "root" .root "count" .count "suffix" (printf ".%s:7101" .domain)) -}}
{{- end -}}

{{- /* The host of a listener on all addresses of its pod. */ -}}
{{- define "quorate.anyHost" -}}
{{- if .Values.ipv6 }}[::]{{ else }}0.0.0.0{{ end -}}
{{- end -}}
