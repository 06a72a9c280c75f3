{{- $kafka := (.Values.gateway).kafka | default dict -}}
{{- if $kafka.enabled -}}
{{- $name := include "quorate.kafka.name" . -}}
{{- $labels := include "quorate.kafka.labels" . -}}
{{- $selector := include "quorate.kafka.selector" . -}}
{{- $external := $kafka.external | default dict -}}
# Gives each gateway its address. Clients hear of a gateway before Kubernetes sees that it is ready.
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}-brokers
  labels: {{- $labels | nindent 4 }}
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: {{- $selector | nindent 4 }}
  ports:
    - { name: kafka, port: 9092, targetPort: kafka }
{{- if $external.serviceType }}
{{- if not $external.domain }}
{{- fail "gateway.kafka.external.serviceType needs gateway.kafka.external.domain: clients call each gateway by name" }}
{{- end }}
{{- $isClosed := and (include "quorate.tls.administrators" .) $kafka.certificateSecret (include "quorate.kafka.requiresToken" .) }}
{{- if and (eq $external.serviceType "LoadBalancer") (not $isClosed) (not $external.sourceRanges) }}
{{- fail "load balancers would open Kafka to anybody: set tls.administrators and gateway.kafka.certificateSecret and require tokens, or set gateway.kafka.external.sourceRanges" }}
{{- end }}
{{- $service := dict "external" $external "labels" $labels "selector" $selector "port" 9092 "portName" "kafka" }}
{{- /* The bootstrap service, and one for each pod. */}}
{{- include "quorate.externalService" (merge (dict "name" $name) $service) }}
{{- range $ordinal := until (include "quorate.kafka.replicas" . | int) }}
{{- $pod := printf "%s-%d" $name $ordinal }}
{{- include "quorate.externalService" (merge (dict "name" $pod "pod" $pod) $service) }}
{{- end }}
{{- else }}
---
# The bootstrap service, which leads to any gateway that is ready.
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}
  labels: {{- $labels | nindent 4 }}
spec:
  type: ClusterIP
  selector: {{- $selector | nindent 4 }}
  ports:
    - { name: kafka, port: 9092, targetPort: kafka }
{{- end }}
{{- with include "quorate.listener" . | fromYaml }}
{{- $service := dict "external" . "labels" $labels "selector" $selector "port" (int .port) "portName" "external" }}
{{- $firstNodePort := ternary (int .firstNodePort) 0 (eq .serviceType "NodePort") }}
{{- $bootstrap := dict "name" (printf "%s-external" $name) "nodePort" (and $firstNodePort (sub $firstNodePort 1)) }}
{{- include "quorate.externalService" (merge $bootstrap $service) }}
{{- range $ordinal := until (include "quorate.kafka.replicas" $ | int) }}
{{- $pod := printf "%s-%d" $name $ordinal }}
{{- $ofPod := dict "name" (printf "%s-external" $pod) "pod" $pod "nodePort" (and $firstNodePort (add $firstNodePort $ordinal)) }}
{{- include "quorate.externalService" (merge $ofPod $service) }}
{{- end }}
{{- end }}
{{- end }}
