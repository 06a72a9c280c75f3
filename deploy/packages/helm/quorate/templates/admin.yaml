{{- define "quorate.admin.certificate" -}}
{{- with .certificateSecret -}}
env:
  - { name: QUORATE_CERTIFICATE, value: /etc/quorate/admin/tls.crt }
  - { name: QUORATE_KEY, value: /etc/quorate/admin/tls.key }
mounts:
  - { name: admin, mountPath: /etc/quorate/admin, readOnly: true }
volumes:
  - name: admin
    secret:
      secretName: {{ quote . }}
      defaultMode: 0440
      items: [{ key: tls.crt, path: tls.crt }, { key: tls.key, path: tls.key }]
{{- end -}}
{{- end -}}

{{- if include "quorate.admin.isEnabled" . -}}
{{- $admin := deepCopy (.Values.admin | default dict) -}}
{{- if and (include "quorate.tls.isGenerated" .) (not (or $admin.certificateSecret $admin.tokenSecret)) -}}
{{- $_ := set $admin "certificateSecret" (include "quorate.tls.generatedAdminSecret" .) -}}
{{- end -}}
{{- $credentials := or $admin.certificateSecret $admin.tokenSecret -}}
{{- if and (include "quorate.tls.administrators" .) (not $credentials) -}}
{{- fail "with tls.administrators, the admin pod needs admin.certificateSecret or admin.tokenSecret" -}}
{{- end -}}
{{- if and $credentials (not (include "quorate.tls.secret" .)) -}}
{{- fail "the admin pod needs tls.secret to use a certificate or a token" -}}
{{- end -}}
{{- $name := printf "%s-admin" (include "quorate.name" .) -}}
{{- $selector := include "quorate.admin.selector" . -}}
{{- $workload := dict "root" . "own" $admin "name" $name "selector" $selector -}}
{{- $client := include "quorate.client" (dict "root" . "endpoints" "first-endpoints" "own" $admin) -}}
# For the command line: kubectl exec deployment/{{ $name }} -- quorate status
apiVersion: apps/v1
kind: Deployment
metadata:
  name: {{ $name }}
  labels:
    {{- $selector | nindent 4 }}
    {{- include "quorate.release" . | nindent 4 }}
spec:
  replicas: 1
  selector:
    matchLabels: {{- $selector | nindent 6 }}
  template:
    metadata: {{- include "quorate.pod.metadata" $workload | nindent 6 }}
    spec:
      {{- include "quorate.pod.spec" $workload | nindent 6 }}
      containers:
        - name: admin
          {{- include "quorate.container" $workload | nindent 10 }}
          # It keeps the container running, also while no node answers. The image has no `sleep`.
          command: [/usr/bin/quorate, status, --watch, 10m]
      {{- include "quorate.pod.inputs" (dict "own" $admin "parts" (list $client (include "quorate.admin.certificate" $admin))) | indent 6 }}
{{- include "quorate.account" $workload }}
{{- end }}
