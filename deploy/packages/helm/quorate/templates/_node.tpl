{{- /* The variables and the volumes of a node, in the form of "quorate.client". */ -}}
{{- define "quorate.node" -}}
{{- $addresses := printf "%s-nodes" (include "quorate.name" .) -}}
{{- $host := include "quorate.anyHost" . -}}
env:
  - { name: QUORATE_NAME, valueFrom: { fieldRef: { fieldPath: metadata.name } } }
  - { name: QUORATE_JOIN, valueFrom: { configMapKeyRef: { name: {{ $addresses }}, key: join } } }
  - { name: QUORATE_DATA_DIR, value: /var/lib/quorate/node }
  - { name: QUORATE_LISTEN_CLIENT, value: "{{ $host }}:7101" }
  - { name: QUORATE_LISTEN_PEER, value: "{{ $host }}:7201" }
  - { name: QUORATE_LISTEN_HTTP, value: "{{ $host }}:7301" }
  - { name: QUORATE_LISTEN_ADVERTISE_CLIENT, value: "$(QUORATE_NAME).{{ include "quorate.advertisedDomain" . }}:7101" }
  - { name: QUORATE_LISTEN_ADVERTISE_PEER, value: "$(QUORATE_NAME).{{ include "quorate.domain" . }}:7201" }
  {{- range (include "quorate.zone" . | fromYaml).env }}
  - {{ toJson . }}
  {{- end }}
  {{- if include "quorate.tls.secret" . }}
  - { name: QUORATE_TLS_CERTIFICATE, value: /etc/quorate/tls/tls.crt }
  - { name: QUORATE_TLS_KEY, value: /etc/quorate/tls/tls.key }
  - { name: QUORATE_TLS_CA, value: /etc/quorate/tls/ca.crt }
  - { name: QUORATE_LISTEN_PLAINTEXT, value: forbid }
  {{- end }}
  {{- with include "quorate.tls.administrators" . }}
  - { name: QUORATE_AUTH_ADMINISTRATORS, value: {{ quote . }} }
  {{- end }}
  # For the command line: kubectl exec POD -- quorate status
  - { name: QUORATE_ENDPOINTS, valueFrom: { configMapKeyRef: { name: {{ $addresses }}, key: first-endpoints } } }
  {{- if include "quorate.tls.secret" . }}
  - { name: QUORATE_CA, value: /etc/quorate/tls/ca.crt }
  {{- end }}
mounts:
  - { name: data, mountPath: /var/lib/quorate }
  {{- if include "quorate.tls.secret" . }}
  - { name: tls, mountPath: /etc/quorate/tls, readOnly: true }
  {{- end }}
volumes:
  {{- with include "quorate.tls.secret" . }}
  - { name: tls, secret: { secretName: {{ quote . }}, defaultMode: 0440 } }
  {{- end }}
{{- end -}}

{{- /* What `settings` gives a `variable`, however it is written there. Arguments: `root` and `variable`. */ -}}
{{- define "quorate.node.setting" -}}
{{- range include "quorate.settings" (dict "prefix" "QUORATE" "settings" .root.Values.settings) | fromYamlArray -}}
{{- if eq .name $.variable }}{{ .value }}{{ end -}}
{{- end -}}
{{- end -}}

{{- /* The constraints that spread the nodes, as a YAML list. */ -}}
{{- define "quorate.node.spread" -}}
{{- $constraints := deepCopy (.Values.topologySpreadConstraints | default list) -}}
{{- if (.Values.zones).enabled -}}
{{- if include "quorate.node.setting" (dict "root" . "variable" "QUORATE_ZONE") -}}
{{- fail "settings.zone would put all nodes into one zone: remove it, or zones.enabled" -}}
{{- end -}}
{{- if and (not .Values.zones.podLabel) (semverCompare "<1.35.0-0" .Capabilities.KubeVersion.Version) -}}
{{- fail "before Kubernetes 1.35, pods have no label with their zone: have one added, and name it in zones.podLabel" -}}
{{- end -}}
{{- $byZone := dict "maxSkew" 1 "topologyKey" "topology.kubernetes.io/zone" "whenUnsatisfiable" "DoNotSchedule" -}}
{{- $isGiven := false -}}
{{- range $constraints }}{{ $isGiven = or $isGiven (eq .topologyKey $byZone.topologyKey) }}{{ end -}}
{{- if not $isGiven }}{{ $constraints = append $constraints $byZone }}{{ end -}}
{{- end -}}
{{- $nodes := dict "labelSelector" (dict "matchLabels" (include "quorate.selector" . | fromYaml)) -}}
{{- range $constraints }}
{{ ternary . (merge (dict) . $nodes) (hasKey . "labelSelector") | list | toYaml }}
{{- end }}
{{- end -}}
