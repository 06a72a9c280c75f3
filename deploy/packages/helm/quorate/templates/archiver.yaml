{{- /* The values have no `archive` after `helm upgrade --reuse-values` from a chart without it. */ -}}
{{- $archiver := (.Values.archive).archiver | default dict -}}
{{- if $archiver.enabled -}}
{{- if and .Values.tls.administrators (not $archiver.tokenSecret) -}}
{{- fail "with tls.administrators, the archiver needs archive.archiver.tokenSecret" -}}
{{- end -}}
{{- if and $archiver.tokenSecret (not .Values.tls.secret) -}}
{{- fail "archive.archiver.tokenSecret needs tls.secret: the archiver sends no token in plaintext" -}}
{{- end -}}
{{- $arguments := dict "archive" .Values.archive "credentials" $archiver.credentialsSecret "writes" true -}}
{{- $store := include "quorate.archive" $arguments | fromYaml -}}
apiVersion: apps/v1
kind: Deployment
metadata:
  name: {{ include "quorate.name" . }}-archiver
  labels:
    {{- include "quorate.archiver.selector" . | nindent 4 }}
    {{- include "quorate.release" . | nindent 4 }}
spec:
  replicas: 1
  # The old pod must release the volume before the new one can mount it.
  strategy: { type: Recreate }
  selector:
    matchLabels: {{- include "quorate.archiver.selector" . | nindent 6 }}
  template:
    metadata:
      labels: {{- include "quorate.archiver.selector" . | nindent 8 }}
      {{- with $archiver.podAnnotations }}
      annotations: {{- toYaml . | nindent 8 }}
      {{- end }}
    spec:
      enableServiceLinks: false
      automountServiceAccountToken: false
      {{- with .Values.image.pullSecrets }}
      imagePullSecrets: {{- toYaml . | nindent 8 }}
      {{- end }}
      {{- with $archiver.nodeSelector }}
      nodeSelector: {{- toYaml . | nindent 8 }}
      {{- end }}
      {{- with $archiver.tolerations }}
      tolerations: {{- toYaml . | nindent 8 }}
      {{- end }}
      securityContext:
        runAsNonRoot: true
        runAsUser: 10001
        runAsGroup: 10001
        fsGroup: 10001
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile: { type: RuntimeDefault }
      containers:
        # It has no port, and so no probes. If it stalls, the nodes raise the alarm archive_behind.
        - name: archiver
          image: "{{ .Values.image.repository }}:{{ .Values.image.tag | default .Chart.AppVersion }}"
          imagePullPolicy: {{ .Values.image.pullPolicy }}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: { drop: [ALL] }
          command: [/usr/bin/quorate, archive, run]
          {{- with $archiver.extraArgs }}
          args: {{- toStrings . | toYaml | nindent 12 }}
          {{- end }}
          env:
            {{- include "quorate.clientEnvironment" . | nindent 12 }}
            {{- if $archiver.tokenSecret }}
            - { name: QUORATE_TOKEN_FILE, value: /etc/quorate/token/token }
            {{- end }}
            {{- toYaml $store.env | nindent 12 }}
          {{- with $archiver.resources }}
          resources: {{- toYaml . | nindent 12 }}
          {{- end }}
          volumeMounts:
            {{- if .Values.tls.secret }}
            - { name: tls, mountPath: /etc/quorate/tls, readOnly: true }
            {{- end }}
            {{- if $archiver.tokenSecret }}
            - { name: token, mountPath: /etc/quorate/token, readOnly: true }
            {{- end }}
            {{- with $store.mounts }}
            {{- toYaml . | nindent 12 }}
            {{- end }}
      volumes:
        {{- with .Values.tls.secret }}
        # Only the authority's certificate: with the key in this secret, the archiver could act as a node.
        - { name: tls, secret: { secretName: {{ quote . }}, items: [{ key: ca.crt, path: ca.crt }] } }
        {{- end }}
        {{- with $archiver.tokenSecret }}
        - { name: token, secret: { secretName: {{ quote . }}, defaultMode: 0440, items: [{ key: token, path: token }] } }
        {{- end }}
        {{- with $store.volumes }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
{{- end }}
