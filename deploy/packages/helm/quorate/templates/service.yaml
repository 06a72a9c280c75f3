# Gives each node its address, also before it is ready: the nodes have to find each other first.
apiVersion: v1
kind: Service
metadata:
  name: {{ include "quorate.name" . }}
  labels: {{- include "quorate.labels" . | nindent 4 }}
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: {{- include "quorate.selector" . | nindent 4 }}
  ports:
    - { name: client, port: 7101, targetPort: client }
    - { name: peer, port: 7201, targetPort: peer }
    - { name: http, port: 7301, targetPort: http }
{{- $external := .Values.external | default dict }}
{{- if $external.serviceType }}
{{- if not $external.domain }}
{{- fail "external.serviceType needs external.domain: callers are redirected to the nodes by name" }}
{{- end }}
{{- $isClosed := and (include "quorate.tls.secret" .) (include "quorate.tls.administrators" .) }}
{{- if and (eq $external.serviceType "LoadBalancer") (not $isClosed) (not $external.sourceRanges) }}
{{- fail "load balancers would open the nodes to anybody: set tls.secret and tls.administrators, or external.sourceRanges" }}
{{- end }}
{{- $service := dict "external" $external "port" 7101 "portName" "client" }}
{{- $_ := set $service "labels" (include "quorate.labels" .) }}
{{- $_ := set $service "selector" (include "quorate.selector" .) }}
{{- range $ordinal := until (int .Values.replicas) }}
{{- $pod := printf "%s-%d" (include "quorate.name" $) $ordinal }}
{{- include "quorate.externalService" (merge (dict "name" $pod "pod" $pod) $service) }}
{{- end }}
{{- end }}
