# shellcheck shell=bash
# The part of debian.sh that uses the gateway's unit, with the node from `init`.

settings=/etc/default/quorate-gateway
gateway_pid() { systemctl show --property MainPID --value quorate-gateway; }
# responds STATUS PATH CURL_OPTION...
responds() {
  local status
  status=$(curl -sS -o /tmp/response -w '%{http_code}' "${@:3}" "http://127.0.0.1:7180$2") || return
  [[ $status == "$1" ]] || { echo "$status instead of $1: $(cat /tmp/response)"; return 1; }
}
# appends STATUS CURL_OPTION...
appends() { responds "$1" /v1/logs/web/records -H 'Content-Type: text/plain' --data-binary 'a line' "${@:2}"; }
restart_gateway() {
  apply systemctl restart quorate-gateway
  eventually responds 200 /
}

step "the gateway accepts only tokens, and can read no key"
quorate log create web >/dev/null
quorate access add shop --allow append:web >/dev/null
token=$(quorate access token shop 2>/dev/null)
sed -i 's/^#QUORATE_ENDPOINTS=.*/QUORATE_ENDPOINTS=127.0.0.1:7101/' "$settings"
apply systemctl enable quorate-gateway
restart_gateway
eventually serves_metrics 7380 http
apply appends 401
grep -q 'only callers that send a token' /tmp/response || fail "the gateway itself requires no token"
apply appends 200 -H "Authorization: Bearer $token"
apply responds 403 /v1/logs/orders/records -H "Authorization: Bearer $token"
reads_as "$(gateway_pid)" /run/quorate/ca.pem || fail "the gateway can't read its credentials"
for key in /etc/quorate/{ca,node,client-root}.key; do
  [[ -s $key ]] || fail "there is no $key"
  ! reads_as "$(gateway_pid)" "$key" || fail "the gateway can read $key"
done

step "it lends the token that it was given only with --share-credentials"
sed -i '/^QUORATE_GATEWAY_OPTIONS=/s/ --require-token//' "$settings"
install -m 600 /dev/stdin /etc/quorate/gateway.token <<<"$token"
sed -i 's/^#QUORATE_TOKEN_FILE=/QUORATE_TOKEN_FILE=/' "$settings"
restart_gateway
apply appends 401
sed -i '/^QUORATE_GATEWAY_OPTIONS=/s/"$/ --share-credentials"/' "$settings"
restart_gateway
apply appends 200
[[ $(quorate read web) == $'a line\na line' ]] || fail "wrong records: $(quorate read web)"

step "it restarts after a crash"
kill -KILL "$(gateway_pid)"
eventually restarts_of quorate-gateway 1
eventually responds 200 /

step "it takes a new token while it runs, and stops cleanly"
before=$(gateway_pid)
rotate_token quorate-gateway shop /etc/quorate/gateway.token
apply appends 200
[[ $(gateway_pid) == "$before" ]] || fail "the gateway was restarted"
! runuser -u nobody -- cat /run/quorate-credentials/quorate-gateway.service/copies/gateway.token >/dev/null 2>&1 ||
  fail "every user can read the gateway's token"
apply systemctl stop quorate-gateway
[[ $(systemctl show --property Result --value quorate-gateway) == success ]] || fail "it did not stop cleanly"
restart_gateway
