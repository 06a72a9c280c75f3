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
{{- if ternary .Values.tls.secret $given (kindIs "invalid" $given) }}true{{ end -}}
{{- end -}}

{{- /* The pod's name and its certificate for clients, in the form of "quorate.client". The argument is `gateway.kafka`. */ -}}
{{- define "quorate.kafka" -}}
env:
  - { name: POD_NAME, valueFrom: { fieldRef: { fieldPath: metadata.name } } }
{{- if .certificateSecret }}
mounts:
  - { name: kafka, mountPath: /etc/quorate/kafka, readOnly: true }
  - { name: kafka-ca, mountPath: /etc/quorate/kafka-ca, readOnly: true }
volumes:
  - name: kafka
    secret:
      secretName: {{ quote .certificateSecret }}
      defaultMode: 0440
      items: [{ key: tls.crt, path: tls.crt }, { key: tls.key, path: tls.key }]
  - name: kafka-ca
    secret:
      secretName: {{ .caSecret | default .certificateSecret | quote }}
      items: [{ key: ca.crt, path: ca.crt }]
{{- end }}
{{- end -}}
