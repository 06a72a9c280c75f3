{{- /* A token for one Quorate cluster must not be valid at another, so the default names the release. */ -}}
{{- define "quorate.logins.audience" -}}
{{- (.Values.logins).audience | default (include "quorate.domain" .) -}}
{{- end -}}

{{- /* A map as an inline table of TOML, without its empty values. JSON's strings and lists are valid TOML. */ -}}
{{- define "quorate.logins.table" -}}
{{- $pairs := list -}}
{{- range $key, $value := . -}}
{{- if or $value (kindIs "int64" $value) }}{{ $pairs = append $pairs (printf "%s = %s" $key (toJson $value)) }}{{ end -}}
{{- end -}}
{ {{ join ", " $pairs }} }
{{- end -}}

{{- /* The nodes' setting auth.issuers and the files that it names, in the form of "quorate.client". */ -}}
{{- define "quorate.logins" -}}
{{- $logins := .Values.logins | default dict -}}
{{- if or $logins.kubernetesIssuer $logins.issuers -}}
{{- if not (include "quorate.tls.secret" .) -}}
{{- fail "logins need tls.secret: clients send no token in plaintext" -}}
{{- end -}}
{{- if include "quorate.node.setting" (dict "root" . "variable" "QUORATE_AUTH_ISSUERS") -}}
{{- fail "settings.auth.issuers would replace the issuers in `logins`: move its entries to logins.issuers" -}}
{{- end -}}
{{- $audience := include "quorate.logins.audience" . -}}
{{- $entries := list -}}
{{- with $logins.kubernetesIssuer -}}
{{- /* An issuer's URL need not be reachable from pods, but the API server always is. */ -}}
{{- $entry := dict "name" "k8s" "url" . "audience" $audience "keys" "https://kubernetes.default.svc/openid/v1/jwks" -}}
{{- $_ := set $entry "ca" "/etc/quorate/kubernetes/ca.crt" -}}
{{- $_ := set $entry "token_file" "/etc/quorate/kubernetes/token" -}}
{{- $entries = append $entries $entry -}}
{{- end -}}
{{- range $index, $issuer := $logins.issuers -}}
{{- $entry := pick $issuer "name" "url" "instance" "claims" "keys" -}}
{{- $_ := set $entry "audience" ($issuer.audience | default $audience | toString) -}}
{{- $_ := set $entry "audience_claim" $issuer.audienceClaim -}}
{{- $_ := set $entry "token_file" $issuer.tokenFile -}}
{{- if hasKey $issuer "clockSkewSeconds" }}{{ $_ := set $entry "clock_skew_s" (int64 $issuer.clockSkewSeconds) }}{{ end -}}
{{- if $issuer.caSecret }}{{ $_ := set $entry "ca" (printf "/etc/quorate/issuer-%d/ca.crt" $index) }}{{ end -}}
{{- $entries = append $entries $entry -}}
{{- end -}}
{{- $tables := list -}}
{{- $names := list -}}
{{- $instances := list -}}
{{- range $entries -}}
{{- if has .name $names -}}
{{- fail (printf "two issuers in `logins` have the name %s; logins.kubernetesIssuer has the name k8s" .name) -}}
{{- end -}}
{{- $names = append $names .name -}}
{{- $instance := printf "%s#%s" .url (.instance | default "") -}}
{{- if has $instance $instances -}}
{{- fail (printf "two issuers in `logins` have the url %s; give the new one its own instance" .url) -}}
{{- end -}}
{{- $instances = append $instances $instance -}}
{{- $tables = append $tables (include "quorate.logins.table" .) -}}
{{- end -}}
env:
  - { name: QUORATE_AUTH_ISSUERS, value: {{ printf "[%s]" (join ", " $tables) | quote }} }
mounts:
  {{- if $logins.kubernetesIssuer }}
  - { name: kubernetes, mountPath: /etc/quorate/kubernetes, readOnly: true }
  {{- end }}
  {{- range $index, $issuer := $logins.issuers }}
  {{- if $issuer.caSecret }}
  - { name: issuer-{{ $index }}, mountPath: /etc/quorate/issuer-{{ $index }}, readOnly: true }
  {{- end }}
  {{- end }}
volumes:
  {{- if $logins.kubernetesIssuer }}
  # Kubernetes lets every service account read the issuer's keys, so this one needs no role.
  - name: kubernetes
    projected:
      defaultMode: 0440
      sources:
        - serviceAccountToken: { path: token }
        - configMap: { name: kube-root-ca.crt, items: [{ key: ca.crt, path: ca.crt }] }
  {{- end }}
  {{- range $index, $issuer := $logins.issuers }}
  {{- with $issuer.caSecret }}
  - { name: issuer-{{ $index }}, secret: { secretName: {{ quote . }}, items: [{ key: ca.crt, path: ca.crt }] } }
  {{- end }}
  {{- end }}
{{- end -}}
{{- end -}}

{{- /* Refuses a service's login that can't work. Arguments: `root`, `own`, and the `path` of `own` in the values. */ -}}
{{- define "quorate.logins.checkService" -}}
{{- if .own.serviceAccountLogin -}}
{{- if .own.tokenSecret -}}
{{- fail (printf "set either %s.tokenSecret or %s.serviceAccountLogin" .path .path) -}}
{{- end -}}
{{- if not (or (.root.Values.logins).kubernetesIssuer (.root.Values.logins).issuers) -}}
{{- fail (printf "%s.serviceAccountLogin needs logins.kubernetesIssuer, or this cluster's issuer in logins.issuers" .path) -}}
{{- end -}}
{{- end -}}
{{- end -}}
