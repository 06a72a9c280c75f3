{{- /*
What the pods of all workloads have in common. The argument `own` is a workload's part of the values.

After `helm upgrade --reuse-values`, the values lack every key that the earlier chart didn't have. So a template repeats
each default that isn't empty, and check/chart.py verifies that it agrees with values.yaml.
*/ -}}

{{- /* Arguments: `value` and `default`. Unlike the function `default`, it keeps 0 and false. */ -}}
{{- define "quorate.orDefault" -}}
{{- if kindIs "invalid" .value }}{{ .default }}{{ else }}{{ .value }}{{ end -}}
{{- end -}}

{{- /* Arguments: `selector` and `own`. Nothing here may change with the chart's version or the number of pods. */ -}}
{{- define "quorate.pod.metadata" -}}
{{- $selector := fromYaml .selector -}}
{{- range $label, $_ := .own.podLabels -}}
{{- if hasKey $selector $label -}}
{{- fail (printf "podLabels can't set %s: the chart finds its pods by that label" $label) -}}
{{- end -}}
{{- end -}}
labels:
  {{- .selector | nindent 2 }}
  {{- with .own.podLabels }}
  {{- toYaml . | nindent 2 }}
  {{- end }}
{{- with .own.podAnnotations }}
annotations: {{- toYaml . | nindent 2 }}
{{- end }}
{{- end -}}

{{- /*
Not empty if the chart creates a workload's account. The argument is `own`. A service doesn't log in with the namespace's
default account, because every other pod would have its permissions.
*/ -}}
{{- define "quorate.createsAccount" -}}
{{- if or (.serviceAccount).create (and .serviceAccountLogin (not (.serviceAccount).name)) }}true{{ end -}}
{{- end -}}

{{- /* Arguments: `own`, and the workload's `name`. Empty: the namespace's default account. */ -}}
{{- define "quorate.accountName" -}}
{{- $given := (.own.serviceAccount).name -}}
{{- if include "quorate.createsAccount" .own }}{{ $given | default .name }}{{ else }}{{ $given | default "" }}{{ end -}}
{{- end -}}

{{- /* Arguments: `root`, `own`, and the workload's `name`. */ -}}
{{- define "quorate.pod.spec" -}}
# Or the addresses of all services of the namespace would be variables here.
enableServiceLinks: false
automountServiceAccountToken: false
{{- with include "quorate.accountName" . }}
serviceAccountName: {{ quote . }}
{{- end }}
{{- with .root.Values.image.pullSecrets }}
imagePullSecrets: {{- toYaml . | nindent 2 }}
{{- end }}
{{- with .own.priorityClassName }}
priorityClassName: {{ quote . }}
{{- end }}
{{- with .own.nodeSelector }}
nodeSelector: {{- toYaml . | nindent 2 }}
{{- end }}
{{- with .own.tolerations }}
tolerations: {{- toYaml . | nindent 2 }}
{{- end }}
securityContext:
  runAsNonRoot: true
  runAsUser: 10001
  runAsGroup: 10001
  fsGroup: 10001
  fsGroupChangePolicy: OnRootMismatch
  seccompProfile: { type: RuntimeDefault }
{{- end -}}

{{- /* Never two pods with this selector on one machine. */ -}}
{{- define "quorate.pod.separate" -}}
affinity:
  podAntiAffinity:
    requiredDuringSchedulingIgnoredDuringExecution:
      - topologyKey: kubernetes.io/hostname
        labelSelector:
          matchLabels: {{- . | nindent 12 }}
{{- end -}}

{{- /* Spreads a service's pods where that is possible. Arguments: `root` and `selector`. */ -}}
{{- define "quorate.pod.spread" -}}
{{- $keys := list "kubernetes.io/hostname" -}}
{{- if (.root.Values.zones).enabled -}}
{{- $keys = append $keys "topology.kubernetes.io/zone" -}}
{{- end -}}
topologySpreadConstraints:
  {{- range $keys }}
  - maxSkew: 1
    topologyKey: {{ . }}
    whenUnsatisfiable: ScheduleAnyway
    labelSelector:
      matchLabels: {{- $.selector | nindent 8 }}
  {{- end }}
{{- end -}}

{{- /* Arguments: `root` and `own`. */ -}}
{{- define "quorate.container" -}}
{{- $image := .root.Values.image -}}
image: "{{ $image.repository }}:{{ $image.tag | default .root.Chart.AppVersion }}"
imagePullPolicy: {{ $image.pullPolicy }}
securityContext:
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  capabilities: { drop: [ALL] }
{{- with .own.resources }}
resources: {{- toYaml . | nindent 2 }}
{{- end }}
{{- end -}}

{{- /* The probes of a service, at its port `metrics`. */ -}}
{{- define "quorate.container.probes" -}}
livenessProbe:
  httpGet: { path: /livez, port: metrics, scheme: HTTP }
  periodSeconds: 10
  timeoutSeconds: 5
  failureThreshold: 6
readinessProbe:
  httpGet: { path: /readyz, port: metrics, scheme: HTTP }
  periodSeconds: 2
  timeoutSeconds: 2
{{- end -}}

{{- /*
What a pod of the program `quorate` needs to find and trust the nodes, and to authenticate, as YAML with the lists `env`,
`mounts` and `volumes`. Arguments: `root`, `endpoints` (a key of the nodes' config map), and `own` if the pod has a token.

A secret is always mounted as a folder, because Kubernetes never updates a file that is mounted with `subPath`.
*/ -}}
{{- define "quorate.client" -}}
{{- $tls := include "quorate.tls.secret" .root -}}
{{- $hasToken := or (.own).tokenSecret (.own).serviceAccountLogin -}}
env:
  {{- with .endpoints }}
  - name: QUORATE_ENDPOINTS
    valueFrom: { configMapKeyRef: { name: {{ include "quorate.name" $.root }}-nodes, key: {{ . }} } }
  {{- end }}
  {{- if $tls }}
  - { name: QUORATE_CA, value: /etc/quorate/tls/ca.crt }
  {{- end }}
  {{- if $hasToken }}
  - { name: QUORATE_TOKEN_FILE, value: /etc/quorate/token/token }
  {{- end }}
mounts:
  {{- if $tls }}
  - { name: tls, mountPath: /etc/quorate/tls, readOnly: true }
  {{- end }}
  {{- if $hasToken }}
  - { name: token, mountPath: /etc/quorate/token, readOnly: true }
  {{- end }}
volumes:
  {{- with $tls }}
  # Only the authority's certificate: with the key in this secret, the pod could act as a node.
  - { name: tls, secret: { secretName: {{ quote . }}, items: [{ key: ca.crt, path: ca.crt }] } }
  {{- end }}
  {{- with (.own).tokenSecret }}
  - { name: token, secret: { secretName: {{ quote . }}, defaultMode: 0440, items: [{ key: token, path: token }] } }
  {{- end }}
  {{- if (.own).serviceAccountLogin }}
  - name: token
    projected:
      defaultMode: 0440
      sources:
        - serviceAccountToken: { path: token, audience: {{ include "quorate.logins.audience" .root | quote }} }
  {{- end }}
{{- end -}}

{{- /*
A certificate with which a service serves TLS, in the form of "quorate.client". It is in /etc/quorate/NAME, and its
authority in /etc/quorate/NAME-ca. Arguments: `name`, and `own`, the values with `certificateSecret` and `caSecret`.
*/ -}}
{{- define "quorate.certificate" -}}
{{- if .own.certificateSecret -}}
mounts:
  - { name: {{ .name }}, mountPath: /etc/quorate/{{ .name }}, readOnly: true }
  - { name: {{ .name }}-ca, mountPath: /etc/quorate/{{ .name }}-ca, readOnly: true }
volumes:
  - name: {{ .name }}
    secret:
      secretName: {{ quote .own.certificateSecret }}
      defaultMode: 0440
      items: [{ key: tls.crt, path: tls.crt }, { key: tls.key, path: tls.key }]
  - name: {{ .name }}-ca
    secret:
      secretName: {{ .own.caSecret | default .own.certificateSecret | quote }}
      items: [{ key: ca.crt, path: ca.crt }]
{{- end -}}
{{- end -}}

{{- /* The zone of a pod's machine, in the form of "quorate.client". */ -}}
{{- define "quorate.zone" -}}
env:
  {{- if (.Values.zones).enabled }}
  - name: QUORATE_ZONE
    valueFrom:
      fieldRef:
        fieldPath: metadata.labels['{{ .Values.zones.podLabel | default "topology.kubernetes.io/zone" }}']
  {{- end }}
{{- end -}}

{{- /* The variables in `defaults` that `overrides` doesn't set: Helm 4 refuses a container that has one twice. */ -}}
{{- define "quorate.unlessOverridden" -}}
{{- $overridden := dict -}}
{{- range .overrides }}{{ $_ := set $overridden .name true }}{{ end -}}
{{- range .defaults }}
{{- if not (hasKey $overridden .name) }}
{{ list . | toYaml }}
{{- end }}
{{- end }}
{{- end -}}

{{- /*
The end of a pod's only container, and the pod's volumes. Arguments: `own`, and `parts`, a list of YAML texts like that of
"quorate.client".
*/ -}}
{{- define "quorate.pod.inputs" -}}
{{- $env := list -}}
{{- $mounts := list -}}
{{- $volumes := list -}}
{{- range .parts -}}
{{- $part := fromYaml . -}}
{{- with $part.Error }}{{ fail . }}{{ end -}}
{{- $env = concat $env ($part.env | default list) -}}
{{- $mounts = concat $mounts ($part.mounts | default list) -}}
{{- $volumes = concat $volumes ($part.volumes | default list) -}}
{{- end -}}
{{- $settings := include "quorate.settings" (dict "prefix" "QUORATE" "settings" .own.settings) | trim -}}
{{- $extraEnv := .own.extraEnv | default list -}}
{{- $overrides := concat (fromYamlArray $settings) $extraEnv }}
    {{- if or $env $overrides }}
    env:
      {{- include "quorate.unlessOverridden" (dict "defaults" $env "overrides" $overrides) | trim | nindent 6 }}
      {{- with $settings }}
      {{- . | nindent 6 }}
      {{- end }}
      {{- with $extraEnv }}
      {{- toYaml . | nindent 6 }}
      {{- end }}
    {{- end }}
    {{- with concat $mounts (.own.extraVolumeMounts | default list) }}
    volumeMounts: {{- toYaml . | nindent 6 }}
    {{- end }}
{{- with concat $volumes (.own.extraVolumes | default list) }}
volumes: {{- toYaml . | nindent 2 }}
{{- end }}
{{- end -}}
