{{- /* The values have no `archive` after `helm upgrade --reuse-values` from a chart without it. */ -}}
{{- $archiver := (.Values.archive).archiver | default dict -}}
{{- if $archiver.enabled -}}
{{- include "quorate.logins.checkService" (dict "root" . "own" $archiver "path" "archive.archiver") -}}
{{- if and (include "quorate.tls.administrators" .) (not (or $archiver.tokenSecret $archiver.serviceAccountLogin)) -}}
{{- fail "with tls.administrators, the archiver needs archive.archiver.tokenSecret or serviceAccountLogin" -}}
{{- end -}}
{{- if and $archiver.tokenSecret (not (include "quorate.tls.secret" .)) -}}
{{- fail "archive.archiver.tokenSecret needs tls.secret: the archiver sends no token in plaintext" -}}
{{- end -}}
{{- $name := printf "%s-archiver" (include "quorate.name" .) -}}
{{- $selector := include "quorate.archiver.selector" . -}}
{{- $workload := dict "root" . "own" $archiver "name" $name "selector" $selector -}}
{{- $client := include "quorate.client" (dict "root" . "endpoints" "endpoints" "own" $archiver) -}}
{{- $store := include "quorate.archive" (dict "archive" .Values.archive "user" $archiver "writes" true) -}}
apiVersion: apps/v1
kind: Deployment
metadata:
  name: {{ $name }}
  labels:
    {{- $selector | nindent 4 }}
    {{- include "quorate.release" . | nindent 4 }}
spec:
  replicas: 1
  # The old pod must release the volume before the new one can mount it.
  strategy: { type: Recreate }
  selector:
    matchLabels: {{- $selector | nindent 6 }}
  template:
    metadata: {{- include "quorate.pod.metadata" $workload | nindent 6 }}
    spec:
      {{- include "quorate.pod.spec" $workload | nindent 6 }}
      containers:
        - name: archiver
          {{- include "quorate.container" $workload | nindent 10 }}
          command: [/usr/bin/quorate, archive, run]
          args:
            - --metrics={{ include "quorate.anyHost" . }}:7381
            {{- range $archiver.extraArgs }}
            - {{ quote . }}
            {{- end }}
          ports:
            - { name: metrics, containerPort: 7381 }
          {{- include "quorate.container.probes" . | nindent 10 }}
      {{- include "quorate.pod.inputs" (dict "own" $archiver "parts" (list $client $store)) | indent 6 }}
{{- include "quorate.account" $workload }}
{{- end }}
