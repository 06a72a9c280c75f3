# shellcheck shell=bash
# The part of debian.sh that serves Kafka with the gateway's unit, after debian-gateway.sh.

# kafka KCAT_OPTION...: as the principal billing.
kafka() {
  timeout 30 kcat -b 127.0.0.1:9092 -t payments -X security.protocol=SASL_SSL -X ssl.ca.location=/etc/quorate/ca.pem \
    -X sasl.mechanism=PLAIN -X sasl.username=billing -X sasl.password="$billing_token" "$@"
}
# Whether new connections get the certificate that is in /etc/quorate.
presents_certificate() {
  [[ $(openssl s_client -connect 127.0.0.1:9092 </dev/null | openssl x509) == \
    "$(openssl x509 -in /etc/quorate/client-kafka.pem)" ]]
}

step "the gateway serves Kafka with TLS and tokens"
add_principal kafka
apply quorate cert client kafka --address 127.0.0.1
quorate access add billing --allow 'read,append,create:payments/#' >/dev/null
billing_token=$(quorate access token billing 2>/dev/null)
sed -i -e '/^#QUORATE_CERTIFICATE=/,/^$/{s/^#//;s/10\.0\.0\.1/127.0.0.1/}' -e 's/^QUORATE_TOKEN_FILE=/#&/' \
  -e '/^QUORATE_GATEWAY_OPTIONS=/s/--share-credentials/--require-token/' /etc/default/quorate-gateway
restart_gateway
eventually serves_metrics 7380 kafka
apply kafka -P <<<'first payment'
apply appends 401

step "it takes a renewed certificate while it runs, towards its clients and the nodes"
before=$(gateway_pid)
cp /etc/quorate/client-kafka.pem /tmp/old.pem
apply quorate cert renew /etc/quorate/client-kafka.pem
! cmp -s /etc/quorate/client-kafka.pem /tmp/old.pem || fail "the certificate was not renewed"
eventually presents_certificate
apply quorate cert revoke /tmp/old.pem
# The gateway stores a group as its own principal, so the nodes must accept its new certificate.
apply kafka -P <<<'second payment'
[[ $(kafka -G billing -X auto.offset.reset=earliest -e -q payments) == $'first payment\nsecond payment' ]] ||
  fail "wrong records: $(quorate read payments)"
[[ $(gateway_pid) == "$before" ]] || fail "the gateway was restarted"
