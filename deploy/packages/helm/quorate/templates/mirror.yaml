{{- /* The values have no `mirror` after `helm upgrade --reuse-values` from a chart without it. */ -}}
{{- $mirror := .Values.mirror | default dict -}}
{{- range $mirror.links }}
{{- if not (and .name .fromSecret) -}}
{{- fail "each of mirror.links needs a name and a fromSecret" -}}
{{- end -}}
{{- if and $.Values.tls.administrators (not $mirror.tokenSecret) -}}
{{- fail "with tls.administrators, mirrors need mirror.tokenSecret" -}}
{{- end -}}
{{- if and $mirror.tokenSecret (not $.Values.tls.secret) -}}
{{- fail "mirror.tokenSecret needs tls.secret: a mirror sends no token in plaintext" -}}
{{- end -}}
{{- /* Kubernetes allows fewer characters in names than Quorate does. */ -}}
{{- $link := regexReplaceAll "[^a-z0-9]+" (toString .name | lower) "-" | trunc 63 | trimAll "-" -}}
{{- $selector := include "quorate.mirror.selector" (dict "root" $ "link" $link) }}
---
apiVersion: apps/v1
kind: Deployment
metadata:
  name: {{ include "quorate.name" $ }}-mirror-{{ $link }}
  labels:
    {{- $selector | nindent 4 }}
    {{- include "quorate.release" $ | nindent 4 }}
spec:
  replicas: {{ hasKey $mirror "replicas" | ternary $mirror.replicas 1 | int }}
  selector:
    matchLabels: {{- $selector | nindent 6 }}
  template:
    metadata:
      labels: {{- $selector | nindent 8 }}
      {{- with $mirror.podAnnotations }}
      annotations: {{- toYaml . | nindent 8 }}
      {{- end }}
    spec:
      enableServiceLinks: false
      automountServiceAccountToken: false
      {{- with $.Values.image.pullSecrets }}
      imagePullSecrets: {{- toYaml . | nindent 8 }}
      {{- end }}
      {{- with $mirror.nodeSelector }}
      nodeSelector: {{- toYaml . | nindent 8 }}
      {{- end }}
      {{- with $mirror.tolerations }}
      tolerations: {{- toYaml . | nindent 8 }}
      {{- end }}
      securityContext:
        runAsNonRoot: true
        runAsUser: 10001
        runAsGroup: 10001
        fsGroup: 10001
        seccompProfile: { type: RuntimeDefault }
      containers:
        # It has no port, and so no probes. If it stalls, the nodes raise the alarm link_behind.
        - name: mirror
          image: "{{ $.Values.image.repository }}:{{ $.Values.image.tag | default $.Chart.AppVersion }}"
          imagePullPolicy: {{ $.Values.image.pullPolicy }}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: { drop: [ALL] }
          command: [/usr/bin/quorate, mirror, run, {{ quote .name }}, --from, /etc/quorate/from/from.toml]
          {{- with $mirror.extraArgs }}
          args: {{- toStrings . | toYaml | nindent 12 }}
          {{- end }}
          env:
            {{- include "quorate.clientEnvironment" $ | nindent 12 }}
            {{- if $mirror.tokenSecret }}
            - { name: QUORATE_TOKEN_FILE, value: /etc/quorate/token/token }
            {{- end }}
          {{- with $mirror.resources }}
          resources: {{- toYaml . | nindent 12 }}
          {{- end }}
          volumeMounts:
            - { name: from, mountPath: /etc/quorate/from, readOnly: true }
            {{- if $.Values.tls.secret }}
            - { name: tls, mountPath: /etc/quorate/tls, readOnly: true }
            {{- end }}
            {{- if $mirror.tokenSecret }}
            - { name: token, mountPath: /etc/quorate/token, readOnly: true }
            {{- end }}
      volumes:
        - { name: from, secret: { secretName: {{ quote .fromSecret }}, defaultMode: 0440 } }
        {{- with $.Values.tls.secret }}
        # Only the authority's certificate: with the key in this secret, the mirror could act as a node.
        - { name: tls, secret: { secretName: {{ quote . }}, items: [{ key: ca.crt, path: ca.crt }] } }
        {{- end }}
        {{- with $mirror.tokenSecret }}
        - { name: token, secret: { secretName: {{ quote . }}, defaultMode: 0440, items: [{ key: token, path: token }] } }
        {{- end }}
{{- end }}
