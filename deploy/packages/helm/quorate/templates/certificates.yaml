{{- if include "quorate.tls.isGenerated" . -}}
{{- if (.Values.external).domain -}}
{{- fail "external.domain needs tls.secret, with a certificate for that domain, or settings.listen.plaintext=allow" -}}
{{- end -}}
{{- $nodesName := include "quorate.tls.generatedSecret" . -}}
{{- $adminName := include "quorate.tls.generatedAdminSecret" . -}}
{{- $nodes := (lookup "v1" "Secret" .Release.Namespace $nodesName).data -}}
{{- $admin := (lookup "v1" "Secret" .Release.Namespace $adminName).data -}}
{{- if not $nodes -}}
{{- /* The authority's key is stored nowhere, so nobody can issue a further certificate. */ -}}
{{- $days := 3650 -}}
{{- $authority := genCA (printf "quorate-authority.%s" .Release.Namespace | trunc 64) $days -}}
{{- /* A common name would make the nodes' certificate that of a principal. */ -}}
{{- $ofNodes := genSignedCert "" nil (list (printf "*.%s" (include "quorate.domain" .))) $days $authority -}}
{{- $ofAdmin := genSignedCert (include "quorate.tls.administrators" . | splitList "," | first) nil nil $days $authority -}}
{{- $nodes = dict "tls.crt" (b64enc $ofNodes.Cert) "tls.key" (b64enc $ofNodes.Key) "ca.crt" (b64enc $authority.Cert) -}}
{{- $admin = dict "tls.crt" (b64enc $ofAdmin.Cert) "tls.key" (b64enc $ofAdmin.Key) -}}
{{- end -}}
{{- range $name, $data := dict $nodesName $nodes $adminName $admin }}
{{- if $data }}
---
apiVersion: v1
kind: Secret
metadata:
  name: {{ $name }}
  labels: {{- include "quorate.labels" $ | nindent 4 }}
  annotations:
    # Like the volumes, it outlasts the release.
    helm.sh/resource-policy: keep
# A tool that renders the chart without access to Kubernetes makes new certificates each time. They must not replace these.
immutable: true
type: kubernetes.io/tls
data: {{- toYaml $data | nindent 2 }}
{{- end }}
{{- end }}
{{- end }}
