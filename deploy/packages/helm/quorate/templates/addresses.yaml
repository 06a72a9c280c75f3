{{- $replicas := int .Values.replicas -}}
{{- $domain := include "quorate.domain" . -}}
# A container reads these when it starts. In a pod's template, they would restart all pods whenever a node is added.
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ include "quorate.name" . }}-nodes
  labels: {{- include "quorate.labels" . | nindent 4 }}
data:
  # All nodes, so that those with empty disks create no second cluster while any node has data.
  join: {{ include "quorate.addresses" (dict "root" . "count" $replicas "domain" (include "quorate.advertisedDomain" .)) | quote }}
  endpoints: {{ include "quorate.addresses" (dict "root" . "count" $replicas "domain" $domain) | quote }}
  # For the command line, which would report nodes that were removed after its container started.
  first-endpoints: {{ include "quorate.addresses" (dict "root" . "count" (min $replicas 3) "domain" $domain) | quote }}
