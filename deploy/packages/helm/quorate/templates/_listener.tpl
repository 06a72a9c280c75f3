{{- /* The Kafka gateways' listener for clients outside Kubernetes. */ -}}

{{- /* `gateway.kafka.externalListener` with its defaults, as YAML. It is empty if the listener is off. */ -}}
{{- define "quorate.listener" -}}
{{- $given := .Values.gateway.kafka.externalListener | default dict -}}
{{- if $given.serviceType -}}
{{- $login := ternary "optional" "required" (empty (include "quorate.tls.secret" .)) -}}
{{- merge (deepCopy $given) (dict "port" 9094 "firstNodePort" 30010 "login" $login) | toYaml -}}
{{- end -}}
{{- end -}}

{{- /* Its option of `quorate gateway`. */ -}}
{{- define "quorate.listener.option" -}}
{{- $listener := include "quorate.listener" . | fromYaml -}}
{{- $address := printf "$(POD_NAME)-external.%s:%d" $listener.domain (int $listener.port) -}}
{{- if eq $listener.serviceType "NodePort" -}}
{{- /* All pods have one template, in which Kubernetes can't add numbers. So a pod's index is its port's last digit. */ -}}
{{- $address = printf "%s:%d$(POD_INDEX)" $listener.host (div $listener.firstNodePort 10) -}}
{{- end -}}
--kafka-listener=external={{ include "quorate.anyHost" . }}:9094,advertise={{ $address }},login={{ $listener.login }}
{{- if $listener.certificateSecret -}}
,certificate=/etc/quorate/external/tls.crt,key=/etc/quorate/external/tls.key,ca=/etc/quorate/external-ca/ca.crt
{{- end -}}
{{- end -}}

{{- /* Refuses values with which the gateways wouldn't start, clients couldn't reach them, or anybody could. */ -}}
{{- define "quorate.listener.check" -}}
{{- $given := .Values.gateway.kafka.externalListener | default dict -}}
{{- if $given.serviceType -}}
{{- include "quorate.listener.checkAddress" . -}}
{{- include "quorate.listener.checkSecurity" . -}}
{{- end -}}
{{- end -}}

{{- define "quorate.listener.checkAddress" -}}
{{- $listener := include "quorate.listener" . | fromYaml -}}
{{- if and $listener.sourceRanges (ne $listener.serviceType "LoadBalancer") -}}
{{- fail "only load balancers apply gateway.kafka.externalListener.sourceRanges: remove it, and use a firewall" -}}
{{- end -}}
{{- if eq $listener.serviceType "NodePort" -}}
{{- if or (not $listener.host) $listener.domain -}}
{{- fail "node ports need gateway.kafka.externalListener.host, and no domain: clients call each gateway at that host" -}}
{{- end -}}
{{- if mod $listener.firstNodePort 10 -}}
{{- fail "gateway.kafka.externalListener.firstNodePort must end in 0: each gateway replaces that digit by its index" -}}
{{- end -}}
{{- if gt (include "quorate.kafka.replicas" . | int) 10 -}}
{{- fail "node ports serve at most 10 Kafka gateways: lower gateway.kafka.replicas, or use load balancers" -}}
{{- end -}}
{{- if semverCompare "<1.28.0-0" .Capabilities.KubeVersion.Version -}}
{{- fail "node ports for Kafka need Kubernetes 1.28 or later, which labels each pod with its index" -}}
{{- end -}}
{{- else if or (not $listener.domain) $listener.host -}}
{{- fail (printf "%s needs gateway.kafka.externalListener.domain, and no host: clients call each gateway by name" $listener.serviceType) -}}
{{- end -}}
{{- end -}}

{{- define "quorate.listener.checkSecurity" -}}
{{- $kafka := .Values.gateway.kafka -}}
{{- $listener := include "quorate.listener" . | fromYaml -}}
{{- if and $listener.caSecret (not $listener.certificateSecret) -}}
{{- fail "gateway.kafka.externalListener.caSecret needs a certificateSecret next to it" -}}
{{- end -}}
{{- if eq $listener.login "optional" -}}
{{- if include "quorate.kafka.requiresToken" . -}}
{{- fail "the external listener can't be more open than the internal one: remove gateway.kafka.externalListener.login, or set gateway.kafka.requireToken to false" -}}
{{- end -}}
{{- else if not (include "quorate.tls.secret" .) -}}
{{- fail "gateway.kafka.externalListener.login needs tls.secret: the gateway sends no credentials to the nodes in plaintext" -}}
{{- else if not (or $listener.certificateSecret $kafka.certificateSecret) -}}
{{- fail "clients outside Kubernetes log in only over TLS: set gateway.kafka.externalListener.certificateSecret" -}}
{{- end -}}
{{- if or (eq $listener.login "optional") (not (include "quorate.tls.administrators" .)) -}}
{{- if and (eq $listener.serviceType "LoadBalancer") (not $listener.sourceRanges) -}}
{{- fail "load balancers would open Kafka to anybody: set tls.administrators and require a login, or set gateway.kafka.externalListener.sourceRanges" -}}
{{- end -}}
{{- if and (eq $listener.serviceType "NodePort") (ne ($kafka.externalListener.login | default "") "optional") -}}
{{- fail "node ports would open Kafka to anybody who reaches a machine: set tls.secret and tls.administrators, or accept that with gateway.kafka.externalListener.login=optional" -}}
{{- end -}}
{{- end -}}
{{- end -}}
