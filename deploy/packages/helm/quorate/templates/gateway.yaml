{{- /* The values have no `gateway` after `helm upgrade --reuse-values` from a chart without it. */ -}}
{{- $gateway := .Values.gateway | default dict -}}
{{- if $gateway.enabled -}}
{{- $name := include "quorate.gateway.name" . -}}
{{- $requireToken := ternary .Values.tls.secret $gateway.requireToken (kindIs "invalid" $gateway.requireToken) -}}
{{- if and $requireToken (not .Values.tls.secret) -}}
{{- fail "gateway.requireToken needs tls.secret: the gateway sends no token to the nodes in plaintext" -}}
{{- end -}}
apiVersion: apps/v1
kind: Deployment
metadata:
  name: {{ $name }}
  labels: {{- include "quorate.gateway.labels" . | nindent 4 }}
spec:
  replicas: {{ dig "replicas" 2 $gateway | int }}
  selector:
    matchLabels: {{- include "quorate.gateway.selector" . | nindent 6 }}
  template:
    metadata:
      labels: {{- include "quorate.gateway.selector" . | nindent 8 }}
      {{- with $gateway.podAnnotations }}
      annotations: {{- toYaml . | nindent 8 }}
      {{- end }}
    spec:
      enableServiceLinks: false
      automountServiceAccountToken: false
      # The gateway finishes the requests in progress.
      terminationGracePeriodSeconds: 60
      {{- with .Values.image.pullSecrets }}
      imagePullSecrets: {{- toYaml . | nindent 8 }}
      {{- end }}
      {{- with $gateway.nodeSelector }}
      nodeSelector: {{- toYaml . | nindent 8 }}
      {{- end }}
      {{- with $gateway.tolerations }}
      tolerations: {{- toYaml . | nindent 8 }}
      {{- end }}
      topologySpreadConstraints:
        - maxSkew: 1
          topologyKey: kubernetes.io/hostname
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels: {{- include "quorate.gateway.selector" . | nindent 14 }}
      securityContext:
        runAsNonRoot: true
        runAsUser: 10001
        runAsGroup: 10001
        seccompProfile: { type: RuntimeDefault }
      containers:
        - name: gateway
          image: "{{ .Values.image.repository }}:{{ .Values.image.tag | default .Chart.AppVersion }}"
          imagePullPolicy: {{ .Values.image.pullPolicy }}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: { drop: [ALL] }
          command: [/usr/bin/quorate, gateway]
          args:
            - --listen=0.0.0.0:7180
            {{- if $requireToken }}
            - --require-token
            {{- end }}
            {{- range $gateway.extraArgs }}
            - {{ quote . }}
            {{- end }}
          env:
            {{- include "quorate.clientEnvironment" . | nindent 12 }}
          ports:
            - { name: http, containerPort: 7180 }
          # `/` needs neither a token nor the nodes. While they are down, callers get an error that they can retry.
          livenessProbe:
            httpGet: { path: /, port: http, scheme: HTTP }
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 6
          readinessProbe:
            httpGet: { path: /, port: http, scheme: HTTP }
            periodSeconds: 5
            timeoutSeconds: 2
          {{- with $gateway.resources }}
          resources: {{- toYaml . | nindent 12 }}
          {{- end }}
          {{- if .Values.tls.secret }}
          volumeMounts:
            - { name: tls, mountPath: /etc/quorate/tls, readOnly: true }
          {{- end }}
      {{- if .Values.tls.secret }}
      volumes:
        # Only the authority's certificate: with the key in this secret, the gateway could act as a node.
        - name: tls
          secret:
            secretName: {{ .Values.tls.secret }}
            items: [{ key: ca.crt, path: ca.crt }]
      {{- end }}
---
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}
  labels: {{- include "quorate.gateway.labels" . | nindent 4 }}
spec:
  selector: {{- include "quorate.gateway.selector" . | nindent 4 }}
  ports:
    - { name: http, port: 7180, targetPort: http }
{{- end }}
