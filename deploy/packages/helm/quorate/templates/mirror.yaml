{{- /* The values have no `mirror` after `helm upgrade --reuse-values` from a chart without it. */ -}}
{{- $mirror := .Values.mirror | default dict -}}
{{- /* The pods of all links have one service account. */ -}}
{{- $common := dict "root" . "own" $mirror "name" (printf "%s-mirror" (include "quorate.name" .)) -}}
{{- $replicas := hasKey $mirror "replicas" | ternary $mirror.replicas 1 | int -}}
{{- $client := include "quorate.client" (dict "root" . "endpoints" "endpoints" "own" $mirror) -}}
{{- range $mirror.links }}
{{- if not (and .name .fromSecret) -}}
{{- fail "each of mirror.links needs a name and a fromSecret" -}}
{{- end -}}
{{- include "quorate.logins.checkService" (dict "root" $ "own" $mirror "path" "mirror") -}}
{{- if and (include "quorate.tls.administrators" $) (not (or $mirror.tokenSecret $mirror.serviceAccountLogin)) -}}
{{- fail "with tls.administrators, mirrors need mirror.tokenSecret or serviceAccountLogin" -}}
{{- end -}}
{{- if and $mirror.tokenSecret (not (include "quorate.tls.secret" $)) -}}
{{- fail "mirror.tokenSecret needs tls.secret: a mirror sends no token in plaintext" -}}
{{- end -}}
{{- /* Kubernetes allows fewer characters in names than Quorate does. */ -}}
{{- $link := regexReplaceAll "[^a-z0-9]+" (toString .name | lower) "-" | trunc 63 | trimAll "-" -}}
{{- $selector := include "quorate.mirror.selector" (dict "root" $ "link" $link) }}
{{- $name := printf "%s-%s" $common.name $link }}
{{- $workload := dict "root" $ "own" $mirror "name" $name "selector" $selector }}
{{- $mount := dict "name" "from" "mountPath" "/etc/quorate/from" "readOnly" true }}
{{- $volume := dict "name" "from" "secret" (dict "secretName" (toString .fromSecret) "defaultMode" 0440) }}
{{- $from := dict "mounts" (list $mount) "volumes" (list $volume) | toYaml }}
{{- $separate := and $.Values.separateMachines (gt $replicas 1) }}
---
apiVersion: apps/v1
kind: Deployment
metadata:
  name: {{ $name }}
  labels:
    {{- $selector | nindent 4 }}
    {{- include "quorate.release" $ | nindent 4 }}
spec:
  replicas: {{ $replicas }}
  {{- if $separate }}
  # An additional pod might find no machine.
  strategy: { type: RollingUpdate, rollingUpdate: { maxSurge: 0, maxUnavailable: 1 } }
  {{- end }}
  selector:
    matchLabels: {{- $selector | nindent 6 }}
  template:
    metadata: {{- include "quorate.pod.metadata" $workload | nindent 6 }}
    spec:
      {{- include "quorate.pod.spec" $common | nindent 6 }}
      {{- if $separate }}
      {{- include "quorate.pod.separate" $selector | nindent 6 }}
      {{- end }}
      {{- include "quorate.pod.spread" $workload | nindent 6 }}
      containers:
        - name: mirror
          {{- include "quorate.container" $workload | nindent 10 }}
          command: [/usr/bin/quorate, mirror, run, {{ quote .name }}, --from, /etc/quorate/from/from.toml]
          args:
            - --metrics={{ include "quorate.anyHost" $ }}:7382
            {{- range $mirror.extraArgs }}
            - {{ quote . }}
            {{- end }}
          ports:
            - { name: metrics, containerPort: 7382 }
          {{- include "quorate.container.probes" $ | nindent 10 }}
      {{- include "quorate.pod.inputs" (dict "own" $mirror "parts" (list $from $client)) | indent 6 }}
{{- include "quorate.serviceBudget" $workload }}
{{- end }}
{{- if $mirror.links }}
{{- include "quorate.account" $common }}
{{- end }}
