{{- /*
What a pod needs to reach the archive, as YAML with the lists `env`, `mounts` and `volumes`. Arguments: `archive` (the
values), `user` (the values `archive.archiver` or `archive.reads`), and `writes`, which is true for the archiver.
*/ -}}
{{- define "quorate.archive" -}}
{{- $archive := .archive -}}
{{- $s3 := $archive.s3 | default dict -}}
{{- $credentials := .user.credentialsSecret -}}
{{- if and $credentials .user.instanceCredentials -}}
{{- fail "set either credentialsSecret or instanceCredentials" -}}
{{- end -}}
{{- if eq (empty $archive.url) (empty $archive.claim) -}}
{{- fail "set either archive.url or archive.claim" -}}
{{- end -}}
{{- if and $archive.url (not (hasPrefix "s3://" $archive.url)) -}}
{{- fail "archive.url must begin with s3://; for a folder, set archive.claim" -}}
{{- end -}}
env:
  # A new volume may have a folder lost+found, so the archive is not at its root.
  - name: {{ ternary "QUORATE_ARCHIVE_TO" "QUORATE_ARCHIVE_URL" .writes }}
    value: {{ $archive.url | default "/var/lib/quorate-archive/archive" | quote }}
  {{- with $s3.endpoint }}
  - { name: QUORATE_ARCHIVE_S3_ENDPOINT, value: {{ quote . }} }
  {{- end }}
  {{- with $s3.region }}
  - { name: QUORATE_ARCHIVE_S3_REGION, value: {{ quote . }} }
  {{- end }}
  {{- if $s3.virtualHosted }}
  - { name: QUORATE_ARCHIVE_S3_VIRTUAL_HOSTED, value: "true" }
  {{- end }}
  {{- if and .writes $s3.sse }}
  - { name: QUORATE_ARCHIVE_S3_SSE, value: {{ quote $s3.sse }} }
  {{- end }}
  {{- if and .writes $s3.sseKmsKey }}
  - { name: QUORATE_ARCHIVE_S3_SSE_KMS_KEY, value: {{ quote $s3.sseKmsKey }} }
  {{- end }}
  {{- if $s3.caSecret }}
  - { name: QUORATE_ARCHIVE_S3_CA, value: /etc/quorate/archive-ca/ca.crt }
  {{- end }}
  {{- if $credentials }}
  - { name: QUORATE_ARCHIVE_S3_CREDENTIALS, value: /etc/quorate/archive-keys/credentials }
  {{- end }}
  {{- if .user.instanceCredentials }}
  - { name: QUORATE_ARCHIVE_S3_INSTANCE_CREDENTIALS, value: "true" }
  {{- end }}
mounts:
  {{- if $archive.claim }}
  - { name: archive, mountPath: /var/lib/quorate-archive, readOnly: {{ not .writes }} }
  {{- end }}
  {{- if $s3.caSecret }}
  - { name: archive-ca, mountPath: /etc/quorate/archive-ca, readOnly: true }
  {{- end }}
  {{- if $credentials }}
  - { name: archive-keys, mountPath: /etc/quorate/archive-keys, readOnly: true }
  {{- end }}
volumes:
  {{- with $archive.claim }}
  - { name: archive, persistentVolumeClaim: { claimName: {{ quote . }} } }
  {{- end }}
  {{- with $s3.caSecret }}
  - { name: archive-ca, secret: { secretName: {{ quote . }}, items: [{ key: ca.crt, path: ca.crt }] } }
  {{- end }}
  {{- with $credentials }}
  - name: archive-keys
    secret: { secretName: {{ quote . }}, defaultMode: 0440, items: [{ key: credentials, path: credentials }] }
  {{- end }}
{{- end -}}
