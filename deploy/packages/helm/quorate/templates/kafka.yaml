{{- $kafka := (.Values.gateway).kafka | default dict -}}
{{- if $kafka.enabled -}}
{{- $name := include "quorate.kafka.name" . -}}
{{- $selector := include "quorate.kafka.selector" . -}}
{{- $kafka = deepCopy $kafka -}}
{{- $_ := set $kafka "resources" ($kafka.resources | default (dict "requests" (dict "cpu" "250m" "memory" "512Mi"))) -}}
{{- $workload := dict "root" . "own" $kafka "name" $name "selector" $selector -}}
{{- $requireToken := include "quorate.kafka.requiresToken" . -}}
{{- include "quorate.logins.checkService" (dict "root" . "own" $kafka "path" "gateway.kafka") -}}
{{- $hasToken := or $kafka.tokenSecret $kafka.serviceAccountLogin -}}
{{- if and (include "quorate.tls.administrators" .) (not $hasToken) -}}
{{- fail "with tls.administrators, the Kafka gateway needs gateway.kafka.tokenSecret or serviceAccountLogin" -}}
{{- end -}}
{{- if and (or $hasToken $requireToken) (not (include "quorate.tls.secret" .)) -}}
{{- fail "gateway.kafka needs tls.secret for tokens: it sends no token to the nodes in plaintext" -}}
{{- end -}}
{{- if $requireToken }}{{ include "quorate.tls.checkGateway" (dict "own" $kafka "path" "gateway.kafka") }}{{ end -}}
{{- $stopDelay := include "quorate.orDefault" (dict "value" $kafka.stopDelaySeconds "default" 5) | int -}}
{{- $client := include "quorate.client" (dict "root" . "endpoints" "endpoints" "own" $kafka) -}}
{{- include "quorate.listener.check" . -}}
{{- $listener := include "quorate.listener" . | fromYaml -}}
{{- $parts := list $client (include "quorate.zone" .) (include "quorate.kafka" .) -}}
{{- $parts = append $parts (include "quorate.certificate" (dict "name" "kafka" "own" $kafka)) -}}
{{- $parts = append $parts (include "quorate.certificate" (dict "name" "external" "own" $listener)) -}}
# The gateways store nothing. They are a StatefulSet because clients call each of them by its name.
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ $name }}
  labels: {{- include "quorate.kafka.labels" . | nindent 4 }}
spec:
  replicas: {{ include "quorate.kafka.replicas" . | int }}
  serviceName: {{ $name }}-brokers
  podManagementPolicy: Parallel
  selector:
    matchLabels: {{- $selector | nindent 6 }}
  template:
    metadata: {{- include "quorate.pod.metadata" $workload | nindent 6 }}
    spec:
      {{- include "quorate.pod.spec" $workload | nindent 6 }}
      terminationGracePeriodSeconds: {{ add $stopDelay 60 }}
      {{- include "quorate.pod.spread" $workload | nindent 6 }}
      containers:
        - name: kafka
          {{- include "quorate.container" $workload | nindent 10 }}
          command: [/usr/bin/quorate, gateway]
          args:
            - --kafka={{ include "quorate.anyHost" . }}:9092
            - --advertise=$(POD_NAME).{{ include "quorate.kafka.domain" . }}:9092
            - --metrics={{ include "quorate.anyHost" . }}:7380
            - --stop-delay={{ $stopDelay }}s
            {{- if $requireToken }}
            - --require-token
            {{- else if $hasToken }}
            - --share-credentials
            {{- end }}
            {{- if $kafka.certificateSecret }}
            - --kafka-certificate=/etc/quorate/kafka/tls.crt
            - --kafka-key=/etc/quorate/kafka/tls.key
            - --kafka-ca=/etc/quorate/kafka-ca/ca.crt
            {{- end }}
            {{- if $listener }}
            - {{ include "quorate.listener.option" . | quote }}
            {{- end }}
            {{- if $kafka.transactions }}
            - --kafka-transactions
            {{- end }}
            {{- range $kafka.extraArgs }}
            - {{ quote . }}
            {{- end }}
          ports:
            - { name: kafka, containerPort: 9092 }
            {{- if $listener }}
            - { name: external, containerPort: 9094 }
            {{- end }}
            - { name: metrics, containerPort: 7380 }
          # A gateway is ready only while it holds its lease.
          {{- include "quorate.container.probes" . | nindent 10 }}
      {{- include "quorate.pod.inputs" (dict "own" $kafka "parts" $parts) | indent 6 }}
{{- include "quorate.serviceBudget" $workload }}
{{- include "quorate.account" $workload }}
{{- end }}
