{{- $name := include "quorate.name" . -}}
{{- $selector := include "quorate.selector" . -}}
{{- $workload := dict "root" . "own" .Values "name" $name "selector" $selector -}}
{{- $scheme := ternary "HTTPS" "HTTP" (not (empty (include "quorate.tls.secret" .))) -}}
{{- $parts := list (include "quorate.node" .) (include "quorate.logins" .) -}}
{{- if ((.Values.archive).reads).enabled -}}
{{- $arguments := dict "archive" .Values.archive "user" .Values.archive.reads "writes" false -}}
{{- $parts = append $parts (include "quorate.archive" $arguments) -}}
{{- end -}}
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ $name }}
  labels: {{- include "quorate.labels" . | nindent 4 }}
spec:
  replicas: {{ int .Values.replicas }}
  serviceName: {{ $name }}
  # At the first start, all nodes wait for each other. Upgrades still go one by one.
  podManagementPolicy: Parallel
  {{- with .Values.updateStrategy }}
  updateStrategy: {{- toYaml . | nindent 4 }}
  {{- end }}
  selector:
    matchLabels: {{- $selector | nindent 6 }}
  template:
    metadata: {{- include "quorate.pod.metadata" $workload | nindent 6 }}
    spec:
      {{- include "quorate.pod.spec" $workload | nindent 6 }}
      # A node hands over its leaderships and flushes.
      terminationGracePeriodSeconds: 60
      {{- if .Values.separateMachines }}
      {{- include "quorate.pod.separate" $selector | nindent 6 }}
      {{- end }}
      {{- with include "quorate.node.spread" . | trim }}
      topologySpreadConstraints: {{- . | nindent 8 }}
      {{- end }}
      containers:
        - name: node
          {{- include "quorate.container" $workload | nindent 10 }}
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
      {{- include "quorate.pod.inputs" (dict "own" .Values "parts" $parts) | indent 6 }}
  # They stay when the chart is removed.
  volumeClaimTemplates:
    - metadata:
        name: data
        labels: {{- $selector | nindent 10 }}
      spec:
        accessModes: [ReadWriteOnce]
        {{- with .Values.storage.class }}
        storageClassName: {{ . }}
        {{- end }}
        resources: { requests: { storage: {{ .Values.storage.size }} } }
{{- include "quorate.account" $workload }}
