{{- /* The labels that the alert rules and the dashboard expect. Arguments: `root` and `job`. */ -}}
{{- define "quorate.monitor.endpoint" -}}
{{- $monitor := .root.Values.podMonitor -}}
interval: {{ $monitor.interval | default "15s" }}
relabelings:
  - { action: replace, targetLabel: job, replacement: {{ .job }} }
  - action: replace
    targetLabel: cluster
    replacement: {{ $monitor.cluster | default (printf "%s/%s" .root.Release.Namespace .root.Release.Name) | quote }}
  # A node keeps its name when it gets another address.
  - { action: replace, targetLabel: instance, sourceLabels: [__meta_kubernetes_pod_name] }
  {{- if eq .job "quorate-services" }}
  - { action: replace, targetLabel: component, sourceLabels: [__meta_kubernetes_pod_container_name] }
  {{- end }}
{{- end -}}

{{- define "quorate.monitor.labels" -}}
{{- merge (dict) (.Values.podMonitor.labels | default dict) (include "quorate.labels" . | fromYaml) | toYaml -}}
{{- end -}}

{{- if (.Values.podMonitor).enabled -}}
# Not ServiceMonitors: their label `service` would displace the one that the services' metrics have.
apiVersion: monitoring.coreos.com/v1
kind: PodMonitor
metadata:
  name: {{ include "quorate.name" . }}
  labels: {{- include "quorate.monitor.labels" . | nindent 4 }}
spec:
  selector:
    matchLabels: {{- include "quorate.selector" . | nindent 6 }}
  podMetricsEndpoints:
    - port: http
      {{- if include "quorate.tls.secret" . }}
      scheme: https
      tlsConfig:
        ca: { secret: { name: {{ quote (include "quorate.tls.secret" .) }}, key: ca.crt } }
        # Prometheus calls a pod's IP address. All nodes have the same certificate.
        serverName: {{ include "quorate.name" . }}-0.{{ include "quorate.domain" . }}
      {{- end }}
      {{- include "quorate.monitor.endpoint" (dict "root" . "job" "quorate") | nindent 6 }}
---
apiVersion: monitoring.coreos.com/v1
kind: PodMonitor
metadata:
  name: {{ include "quorate.name" . }}-services
  labels: {{- include "quorate.monitor.labels" . | nindent 4 }}
spec:
  selector:
    matchLabels:
      app.kubernetes.io/instance: {{ .Release.Name }}
    matchExpressions:
      - key: app.kubernetes.io/name
        operator: In
        values: [quorate-gateway, quorate-kafka, quorate-archiver, quorate-mirror]
  podMetricsEndpoints:
    - port: metrics
      {{- include "quorate.monitor.endpoint" (dict "root" . "job" "quorate-services") | nindent 6 }}
{{- end }}
