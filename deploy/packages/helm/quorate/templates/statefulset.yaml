{{- $domain := include "quorate.domain" . -}}
{{- $scheme := ternary "HTTPS" "HTTP" (not (empty .Values.tls.secret)) -}}
{{- $store := dict -}}
{{- if ((.Values.archive).reads).enabled -}}
{{- $arguments := dict "archive" .Values.archive "credentials" .Values.archive.reads.credentialsSecret "writes" false -}}
{{- $store = include "quorate.archive" $arguments | fromYaml -}}
{{- end -}}
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ include "quorate.name" . }}
  labels: {{- include "quorate.labels" . | nindent 4 }}
spec:
  replicas: {{ int .Values.replicas }}
  serviceName: {{ include "quorate.name" . }}
  # At the first start, all nodes wait for each other. Upgrades still go one by one.
  podManagementPolicy: Parallel
  selector:
    matchLabels: {{- include "quorate.selector" . | nindent 6 }}
  template:
    metadata:
      labels: {{- include "quorate.selector" . | nindent 8 }}
      {{- with .Values.podAnnotations }}
      annotations: {{- toYaml . | nindent 8 }}
      {{- end }}
    spec:
      # Or the addresses of all services of the namespace would be variables here.
      enableServiceLinks: false
      automountServiceAccountToken: false
      # A node hands over its leaderships and flushes.
      terminationGracePeriodSeconds: 60
      {{- with .Values.priorityClassName }}
      priorityClassName: {{ . }}
      {{- end }}
      {{- with .Values.image.pullSecrets }}
      imagePullSecrets: {{- toYaml . | nindent 8 }}
      {{- end }}
      {{- with .Values.nodeSelector }}
      nodeSelector: {{- toYaml . | nindent 8 }}
      {{- end }}
      {{- with .Values.tolerations }}
      tolerations: {{- toYaml . | nindent 8 }}
      {{- end }}
      {{- if .Values.separateMachines }}
      affinity:
        podAntiAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            - topologyKey: kubernetes.io/hostname
              labelSelector:
                matchLabels: {{- include "quorate.selector" . | nindent 18 }}
      {{- end }}
      securityContext:
        runAsNonRoot: true
        runAsUser: 10001
        runAsGroup: 10001
        fsGroup: 10001
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile: { type: RuntimeDefault }
      containers:
        - name: node
          image: "{{ .Values.image.repository }}:{{ .Values.image.tag | default .Chart.AppVersion }}"
          imagePullPolicy: {{ .Values.image.pullPolicy }}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: { drop: [ALL] }
          env:
            - { name: QUORATE_NAME, valueFrom: { fieldRef: { fieldPath: metadata.name } } }
            - { name: QUORATE_JOIN, value: {{ include "quorate.addresses" (dict "root" . "prefix" "") | quote }} }
            - { name: QUORATE_DATA_DIR, value: /var/lib/quorate/node }
            - { name: QUORATE_LISTEN_CLIENT, value: "0.0.0.0:7101" }
            - { name: QUORATE_LISTEN_PEER, value: "0.0.0.0:7201" }
            - { name: QUORATE_LISTEN_HTTP, value: "0.0.0.0:7301" }
            - { name: QUORATE_LISTEN_ADVERTISE_CLIENT, value: "$(QUORATE_NAME).{{ $domain }}:7101" }
            - { name: QUORATE_LISTEN_ADVERTISE_PEER, value: "$(QUORATE_NAME).{{ $domain }}:7201" }
            {{- if .Values.tls.secret }}
            - { name: QUORATE_TLS_CERTIFICATE, value: /etc/quorate/tls/tls.crt }
            - { name: QUORATE_TLS_KEY, value: /etc/quorate/tls/tls.key }
            - { name: QUORATE_TLS_CA, value: /etc/quorate/tls/ca.crt }
            - { name: QUORATE_LISTEN_PLAINTEXT, value: forbid }
            {{- end }}
            {{- with .Values.tls.administrators }}
            - { name: QUORATE_AUTH_ADMINISTRATORS, value: {{ join "," . | quote }} }
            {{- end }}
            {{- with $store.env }}
            {{- toYaml . | nindent 12 }}
            {{- end }}
            {{- include "quorate.settings" (dict "prefix" "QUORATE" "settings" .Values.settings) | trim | nindent 12 }}
            # For the command line: kubectl exec POD -- quorate status
            {{- include "quorate.clientEnvironment" . | nindent 12 }}
          ports:
            - { name: client, containerPort: 7101 }
            - { name: peer, containerPort: 7201 }
            - { name: http, containerPort: 7301 }
          # Opening the data after a crash can take a while.
          startupProbe:
            httpGet: { path: /livez, port: http, scheme: {{ $scheme }} }
            periodSeconds: 2
            failureThreshold: 300
          livenessProbe:
            httpGet: { path: /livez, port: http, scheme: {{ $scheme }} }
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 6
          readinessProbe:
            httpGet: { path: /readyz, port: http, scheme: {{ $scheme }} }
            periodSeconds: 5
            timeoutSeconds: 2
          resources: {{- toYaml .Values.resources | nindent 12 }}
          volumeMounts:
            - { name: data, mountPath: /var/lib/quorate }
            {{- if .Values.tls.secret }}
            - { name: tls, mountPath: /etc/quorate/tls, readOnly: true }
            {{- end }}
            {{- with $store.mounts }}
            {{- toYaml . | nindent 12 }}
            {{- end }}
      {{- if or .Values.tls.secret $store.volumes }}
      volumes:
        {{- if .Values.tls.secret }}
        - { name: tls, secret: { secretName: {{ .Values.tls.secret }}, defaultMode: 0440 } }
        {{- end }}
        {{- with $store.volumes }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
      {{- end }}
  # They stay when the chart is removed.
  volumeClaimTemplates:
    - metadata:
        name: data
        labels: {{- include "quorate.selector" . | nindent 10 }}
      spec:
        accessModes: [ReadWriteOnce]
        {{- with .Values.storage.class }}
        storageClassName: {{ . }}
        {{- end }}
        resources: { requests: { storage: {{ .Values.storage.size }} } }
