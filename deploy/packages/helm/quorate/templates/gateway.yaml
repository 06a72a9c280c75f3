{{- /* The values have no `gateway` after `helm upgrade --reuse-values` from a chart without it. */ -}}
{{- $gateway := .Values.gateway | default dict -}}
{{- if $gateway.enabled -}}
{{- $name := include "quorate.gateway.name" . -}}
{{- $selector := include "quorate.gateway.selector" . -}}
{{- $workload := dict "root" . "own" $gateway "name" $name "selector" $selector -}}
{{- $requireToken := ternary (include "quorate.tls.secret" .) $gateway.requireToken (kindIs "invalid" $gateway.requireToken) -}}
{{- if and $requireToken (not (include "quorate.tls.secret" .)) -}}
{{- fail "gateway.requireToken needs tls.secret: the gateway sends no token to the nodes in plaintext" -}}
{{- end -}}
{{- if $requireToken }}{{ include "quorate.tls.checkGateway" (dict "own" $gateway "path" "gateway") }}{{ end -}}
{{- $stopDelay := include "quorate.orDefault" (dict "value" $gateway.stopDelaySeconds "default" 5) | int -}}
{{- $client := include "quorate.client" (dict "root" . "endpoints" "endpoints") -}}
{{- if and $gateway.caSecret (not $gateway.certificateSecret) -}}
{{- fail "gateway.caSecret needs gateway.certificateSecret" -}}
{{- end -}}
{{- $scheme := include "quorate.gateway.scheme" . -}}
{{- $parts := list $client (include "quorate.zone" .) (include "quorate.certificate" (dict "name" "http" "own" $gateway)) -}}
apiVersion: apps/v1
kind: Deployment
metadata:
  name: {{ $name }}
  labels: {{- include "quorate.gateway.labels" . | nindent 4 }}
spec:
  replicas: {{ dig "replicas" 2 $gateway | int }}
  selector:
    matchLabels: {{- $selector | nindent 6 }}
  template:
    metadata: {{- include "quorate.pod.metadata" $workload | nindent 6 }}
    spec:
      {{- include "quorate.pod.spec" $workload | nindent 6 }}
      # After the delay, the gateway finishes the requests in progress.
      terminationGracePeriodSeconds: {{ add $stopDelay 60 }}
      {{- include "quorate.pod.spread" $workload | nindent 6 }}
      containers:
        - name: gateway
          {{- include "quorate.container" $workload | nindent 10 }}
          command: [/usr/bin/quorate, gateway]
          args:
            - --listen={{ include "quorate.anyHost" . }}:7180
            - --metrics={{ include "quorate.anyHost" . }}:7380
            - --stop-delay={{ $stopDelay }}s
            # The gateway answers a plain GET under a name with dots only if it knows that name.
            - --allow-origin={{ $scheme }}://{{ $name }}.{{ .Release.Namespace }}.svc:7180
            - --allow-origin={{ $scheme }}://{{ $name }}.{{ .Release.Namespace }}.svc.cluster.local:7180
            {{- if $requireToken }}
            - --require-token
            {{- end }}
            {{- if $gateway.certificateSecret }}
            - --http-certificate=/etc/quorate/http/tls.crt
            - --http-key=/etc/quorate/http/tls.key
            - --http-ca=/etc/quorate/http-ca/ca.crt
            {{- end }}
            {{- range $gateway.extraArgs }}
            - {{ quote . }}
            {{- end }}
          ports:
            - { name: http, containerPort: 7180 }
            - { name: metrics, containerPort: 7380 }
          {{- include "quorate.container.probes" . | nindent 10 }}
      {{- include "quorate.pod.inputs" (dict "own" $gateway "parts" $parts) | indent 6 }}
---
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}
  labels: {{- include "quorate.gateway.labels" . | nindent 4 }}
spec:
  selector: {{- $selector | nindent 4 }}
  ports:
    - { name: {{ $scheme }}, port: 7180, targetPort: http }
{{- include "quorate.serviceBudget" $workload }}
{{- include "quorate.account" $workload }}
{{- end }}
