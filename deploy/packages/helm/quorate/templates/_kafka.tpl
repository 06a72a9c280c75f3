{{- /* What follows the name of a Kafka gateway's pod in the address that it gives to clients. */ -}}
{{- define "quorate.kafka.domain" -}}
{{- $inside := printf "%s-brokers.%s.svc" (include "quorate.kafka.name" .) .Release.Namespace -}}
{{- (.Values.gateway.kafka.external).domain | default $inside -}}
{{- end -}}

{{- define "quorate.kafka.replicas" -}}
{{- include "quorate.orDefault" (dict "value" .Values.gateway.kafka.replicas "default" 2) -}}
{{- end -}}

{{- /* Not empty if clients must authenticate. */ -}}
{{- define "quorate.kafka.requiresToken" -}}
{{- $given := .Values.gateway.kafka.requireToken -}}
{{- if ternary (include "quorate.tls.secret" .) $given (kindIs "invalid" $given) }}true{{ end -}}
{{- end -}}

{{- /* The variables that a gateway's addresses contain, in the form of "quorate.client". */ -}}
{{- define "quorate.kafka" -}}
env:
  - { name: POD_NAME, valueFrom: { fieldRef: { fieldPath: metadata.name } } }
  {{- if eq ((.Values.gateway.kafka.externalListener).serviceType | default "") "NodePort" }}
  - name: POD_INDEX
    valueFrom: { fieldRef: { fieldPath: "metadata.labels['apps.kubernetes.io/pod-index']" } }
  {{- end }}
{{- end -}}
