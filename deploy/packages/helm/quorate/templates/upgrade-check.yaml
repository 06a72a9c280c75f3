{{- $check := .Values.upgradeCheck | default dict -}}
{{- if or (kindIs "invalid" $check.enabled) $check.enabled -}}
{{- $name := printf "%s-upgrade-check" (include "quorate.name" .) -}}
{{- $selector := include "quorate.upgradeCheck.selector" . -}}
{{- $replicas := int .Values.replicas -}}
{{- $wait := include "quorate.orDefault" (dict "value" $check.waitSeconds "default" 60) | int -}}
{{- /* Where nothing else is said, the pod runs on the same kind of machine as the nodes. */ -}}
{{- $own := deepCopy $check -}}
{{- $_ := set $own "nodeSelector" ($check.nodeSelector | default .Values.nodeSelector) -}}
{{- $_ := set $own "tolerations" ($check.tolerations | default .Values.tolerations) -}}
{{- $_ := set $own "resources" ($check.resources | default (dict "requests" (dict "cpu" "50m" "memory" "64Mi"))) -}}
{{- $workload := dict "root" . "own" $own "name" $name "selector" $selector -}}
{{- /* The upgrade that gives the nodes their certificates has to allow plaintext, and finds nodes without TLS. */ -}}
{{- $schemes := list "http://" -}}
{{- if include "quorate.tls.secret" . -}}
{{- $schemes = ternary (list "https://") (list "https://" "http://") (empty (include "quorate.tls.allowsPlaintext" .)) -}}
{{- end -}}
{{- $pages := dict "root" . "count" (max 1 (min $replicas 3)) "suffix" (printf ".%s:7301" (include "quorate.domain" .)) -}}
# Kubernetes replaces and removes pods even if that stops a group. Helm changes nothing unless this job succeeds.
# It runs before the release's other objects are updated, so it depends on none of them.
apiVersion: batch/v1
kind: Job
metadata:
  name: {{ $name }}
  labels:
    {{- $selector | nindent 4 }}
    {{- include "quorate.release" . | nindent 4 }}
  annotations:
    helm.sh/hook: pre-upgrade,pre-rollback
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
    helm.sh/hook-output-log-policy: hook-failed
spec:
  backoffLimit: 0
  # Also for a pod that can't start, for example because its image is missing.
  activeDeadlineSeconds: {{ add $wait 180 }}
  ttlSecondsAfterFinished: 86400
  template:
    metadata: {{- include "quorate.pod.metadata" $workload | nindent 6 }}
    spec:
      {{- include "quorate.pod.spec" $workload | nindent 6 }}
      restartPolicy: Never
      containers:
        - name: check
          {{- include "quorate.container" $workload | nindent 10 }}
          command: [/usr/bin/quorate, upgrade, check]
          args:
            {{- range $schemes }}
            - --status-pages={{ include "quorate.pods" (set $pages "prefix" .) }}
            {{- end }}
            - --keep={{ include "quorate.pods" (dict "root" . "count" $replicas) }}
            {{- if and $replicas (ne ((.Values.updateStrategy).type | default "") "OnDelete") }}
            # A StatefulSet replaces its last pod first, and stops no other until that one is ready.
            - --first={{ include "quorate.name" . }}-{{ sub $replicas 1 }}
            {{- end }}
            # The chart gives every node the setting listen.plaintext.
            - --plaintext-is-set
            - --wait={{ $wait }}s
            {{- range $check.extraArgs }}
            - {{ quote . }}
            {{- end }}
          terminationMessagePolicy: FallbackToLogsOnError
      {{- include "quorate.pod.inputs" (dict "own" $own "parts" (list (include "quorate.client" (dict "root" .)))) | indent 6 }}
{{- end }}
