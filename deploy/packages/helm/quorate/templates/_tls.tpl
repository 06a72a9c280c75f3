{{- /*
How the nodes are secured. They have the certificate in `tls.secret`, or else one that the chart has made at the
installation. Only the setting listen.plaintext=allow lets them run without any.
*/ -}}

{{- define "quorate.tls.generatedSecret" -}}
{{ include "quorate.name" . }}-generated-tls
{{- end -}}

{{- define "quorate.tls.generatedAdminSecret" -}}
{{ include "quorate.name" . }}-generated-admin
{{- end -}}

{{- /* Not empty if `settings` allow plaintext. */ -}}
{{- define "quorate.tls.allowsPlaintext" -}}
{{- if eq (include "quorate.node.setting" (dict "root" . "variable" "QUORATE_LISTEN_PLAINTEXT")) "allow" }}true{{ end -}}
{{- end -}}

{{- /*
Not empty if the chart makes the certificates. An upgrade makes none, because they would lock out all callers. It is
refused here, so that no other template complains about a secured cluster that the user never had.
*/ -}}
{{- define "quorate.tls.isGenerated" -}}
{{- if not (or .Values.tls.secret (include "quorate.tls.allowsPlaintext" .)) -}}
{{- if and .Release.IsUpgrade (not (lookup "v1" "Secret" .Release.Namespace (include "quorate.tls.generatedSecret" .))) -}}
{{- fail "this release has no certificates: to keep it open to everybody who reaches its ports, set settings.listen.plaintext=allow; if it has certificates of your own, set tls.secret. A dry run needs --dry-run=server to find those that the chart has made" -}}
{{- end -}}
true
{{- end -}}
{{- end -}}

{{- /* The name of the secret with the nodes' certificate. Empty: they have no TLS. */ -}}
{{- define "quorate.tls.secret" -}}
{{- if include "quorate.tls.isGenerated" . -}}
{{- include "quorate.tls.generatedSecret" . -}}
{{- else -}}
{{- .Values.tls.secret | default "" -}}
{{- end -}}
{{- end -}}

{{- /* The first administrators, separated by commas. */ -}}
{{- define "quorate.tls.administrators" -}}
{{- if .Values.tls.administrators -}}
{{- join "," .Values.tls.administrators -}}
{{- else if include "quorate.tls.isGenerated" . -}}
admin
{{- end -}}
{{- end -}}

{{- /* Not empty if there is an admin pod. Without one, nobody could use the certificate that the chart has made. */ -}}
{{- define "quorate.admin.isEnabled" -}}
{{- $given := (.Values.admin).enabled -}}
{{- if ternary (include "quorate.tls.isGenerated" .) $given (kindIs "invalid" $given) }}true{{ end -}}
{{- end -}}

{{- /* Refuses a gateway that would demand tokens without TLS. Arguments: `own`, and its `path` in the values. */ -}}
{{- define "quorate.tls.checkGateway" -}}
{{- if not (or .own.certificateSecret (has "--allow-plaintext-tokens" (.own.extraArgs | default list))) -}}
{{- fail (printf "tokens would cross the network in plaintext: set %s.certificateSecret, or add --allow-plaintext-tokens to %s.extraArgs if a proxy or a service mesh encrypts them" .path .path) -}}
{{- end -}}
{{- end -}}
