{{- /* The objects that several workloads have next to their pods. */ -}}

{{- /* Arguments: `root`, `own`, and the workload's `name`. */ -}}
{{- define "quorate.account" -}}
{{- if include "quorate.createsAccount" .own }}
---
apiVersion: v1
kind: ServiceAccount
metadata:
  name: {{ include "quorate.accountName" . | quote }}
  labels:
    app.kubernetes.io/instance: {{ .root.Release.Name }}
    {{- include "quorate.release" .root | nindent 4 }}
  {{- with (.own.serviceAccount).annotations }}
  annotations: {{- toYaml . | nindent 4 }}
  {{- end }}
automountServiceAccountToken: false
{{- end }}
{{- end -}}

{{- /* Draining machines evicts one pod of a service at a time. Arguments: `root`, `name` and `selector`. */ -}}
{{- define "quorate.serviceBudget" }}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: {{ .name }}
  labels:
    {{- .selector | nindent 4 }}
    {{- include "quorate.release" .root | nindent 4 }}
spec:
  maxUnavailable: 1
  {{- if semverCompare ">=1.27.0-0" .root.Capabilities.KubeVersion.Version }}
  # A service has no data, so a pod that isn't ready must not hold up a drain.
  unhealthyPodEvictionPolicy: AlwaysAllow
  {{- end }}
  selector:
    matchLabels: {{- .selector | nindent 6 }}
{{- end -}}

{{- /*
A service for callers outside Kubernetes, whose DNS name is NAME.DOMAIN unless the values have a `host`. Arguments:
`external` (the values), `name`, `labels`, `selector`, `port`, `portName`, `nodePort` if it has a fixed one, and `pod` if
it leads only to that pod.
*/ -}}
{{- define "quorate.externalService" }}
{{- $host := .external.host | default (printf "%s.%s" .name .external.domain) }}
---
apiVersion: v1
kind: Service
metadata:
  name: {{ .name }}
  labels: {{- .labels | nindent 4 }}
  {{- with .external.annotations }}
  annotations:
    {{- range $key, $value := . }}
    {{ quote $key }}: {{ toString $value | replace "{host}" $host | replace "{name}" $.name | quote }}
    {{- end }}
  {{- end }}
spec:
  type: {{ .external.serviceType }}
  {{- if and .external.sourceRanges (eq .external.serviceType "LoadBalancer") }}
  loadBalancerSourceRanges: {{- toYaml .external.sourceRanges | nindent 4 }}
  {{- end }}
  {{- if .pod }}
  # The other pods call this address before the pod is ready, and while it stops.
  publishNotReadyAddresses: true
  {{- end }}
  selector:
    {{- .selector | nindent 4 }}
    {{- with .pod }}
    statefulset.kubernetes.io/pod-name: {{ . }}
    {{- end }}
  ports:
    - name: {{ .portName }}
      port: {{ .port }}
      targetPort: {{ .portName }}
      {{- with .nodePort }}
      nodePort: {{ . }}
      {{- end }}
{{- end -}}
