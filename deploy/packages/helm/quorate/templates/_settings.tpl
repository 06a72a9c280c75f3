{{- /* One value of a setting. Helm reads a number as a float, which it would write as 1e+06. */}}
{{- define "quorate.value" }}
{{- if or (kindIs "map" .) (kindIs "slice" .) }}
{{- fail "a list in `settings` may hold only text and numbers; identity providers go into logins.issuers" }}
{{- else if and (kindIs "float64" .) (eq (floor .) .) }}
{{- int64 . }}
{{- else }}
{{- . }}
{{- end }}
{{- end }}

{{- /* Environment variables for settings, whose names may have dots or be nested. */}}
{{- define "quorate.settings" }}
{{- range $key, $value := .settings }}
{{- $name := printf "%s_%s" $.prefix ($key | replace "." "_" | upper) }}
{{- if kindIs "map" $value }}
{{- include "quorate.settings" (dict "prefix" $name "settings" $value) }}
{{- else if kindIs "slice" $value }}
{{- $items := list }}
{{- range $value }}{{ $items = append $items (include "quorate.value" .) }}{{ end }}
- { name: {{ $name }}, value: {{ join "," $items | quote }} }
{{- else if not (kindIs "invalid" $value) }}
- { name: {{ $name }}, value: {{ include "quorate.value" $value | quote }} }
{{- end }}
{{- end }}
{{- end }}
