# shellcheck shell=bash
# The part of debian.sh that installs three machines with the commands of docs/operating/installing.md, and uses the
# result with the users and principals that those commands create.

# shellcheck source=deploy/packages/check/debian-machines.sh
source /packages/debian-machines.sh

MAX_COMMANDS=15
BACKUP=/mnt/backup/quorate
join_token=''

# manual HEADING: the commands of that section, each as `MACHINE$ COMMAND`.
manual() { sed -n "/^#* $1\$/,/^#/p" /packages/installing.md | grep -E '^node[1-3]\$ '; }

# follow LINE: runs a command of the manual. The umask is that of a hardened system.
follow() {
  local command=${1#*\$ }
  command=${command//_0.11.0_amd64/_*}
  apply on "${1%%\$*}" bash -c "umask 027; ${command/TOKEN/$join_token}"
  join_token=$(grep -om1 'quorate-join\.v1\.[^ ]*' /tmp/dpkg.log || echo "$join_token")
}

# follow_section HEADING [PATTERN]: all its commands, or those that match.
follow_section() {
  local lines line
  mapfile -t lines < <(manual "$1" | grep -E "${2:-.}")
  ((${#lines[@]} > 0)) || fail "the manual has no commands under $1"
  for line in "${lines[@]}"; do follow "$line"; done
}

# Differs if a service was restarted, or if its files or the principals were changed.
installation() {
  local name
  for name in "${MACHINES[@]}"; do
    on "$name" systemctl show --property InvocationID quorate-node@node quorate-gateway quorate-archive
    on "$name" sh -c 'sha256sum /etc/quorate/*.pem /etc/quorate/*.key /etc/quorate/node.toml /etc/default/quorate-*'
  done
  on node1 quorate access list --output json | grep -oE '"revision": ?[0-9]+'
}

# as_shop ADDRESS KCAT_OPTION...
as_shop() {
  on node1 timeout 50 kcat -b "$1:9092" -X security.protocol=SASL_SSL -X ssl.ca.location=/etc/quorate/ca.pem \
    -X sasl.mechanism=PLAIN -X sasl.username=shop -X sasl.password="$shop_token" "${@:2}"
}

# https ADDRESS PATH CURL_OPTION...: prints the status, and leaves the body in /root/body.
https() { on node1 curl -sS --cacert /etc/quorate/ca.pem -o /root/body -w '%{http_code}' "${@:3}" "https://$1:7180$2"; }

prometheus_finds() { on node1 promtool query instant http://127.0.0.1:9090 "$1" | grep -F '=>'; }

# has_backup RECORDS: whether the archive restores these records of the log orders.
has_backup() {
  local prefix=restored-$SRANDOM/
  on node3 tar -C "$BACKUP" -c . | on node1 sh -c 'rm -rf /root/backup && mkdir /root/backup && tar -C /root/backup -x' &&
    on node1 quorate restore --archive /root/backup --logs orders --prefix "$prefix" --no-pin --yes &&
    [[ $(on node1 quorate read "${prefix}orders") == "$1" ]]
}

step "three machines are installed by the manual, in at most $MAX_COMMANDS commands"
(($(manual 'Debian and Ubuntu' | wc -l) <= MAX_COMMANDS)) || fail "the manual has more commands"
! manual 'Debian and Ubuntu' | grep -E 'tee|sed|edit|[>;|&]' || fail "the manual edits a file, or chains commands"
boot_machines
on node3 sh -c 'mkdir /mnt/backup && mount -t tmpfs -o mode=755 tmpfs /mnt/backup'
follow_section 'Debian and Ubuntu' 'apt|quorate-node|prometheus'
eventually on node1 sh -c 'curl -sS --cacert /etc/quorate/ca.pem https://10.0.0.1:7301/overview | grep "loss of one node"'
follow_section 'Debian and Ubuntu' 'quorate status'

step "only the first machine has the authority's key, and no service or node can read another's key"
for name in node2 node3; do on "$name" test ! -e /etc/quorate/ca.key || fail "$name has the authority's key"; done
! on node1 runuser -u quorate -- cat /etc/quorate/client-root.key &>/dev/null || fail "the node is an administrator"
! on node3 runuser -u quorate -- cat /etc/quorate/client-kafka.key &>/dev/null || fail "the node has Kafka's key"
! on node3 runuser -u quorate-archive -- cat /etc/quorate/node.key &>/dev/null || fail "the archiver has the node's key"

step "each gateway serves Kafka, with transactions and groups"
apply on node1 quorate access add shop --allow 'read,append,create:orders/#'
shop_token=$(on node1 quorate access token shop 2>/dev/null)
for n in 1 2 3; do apply as_shop "10.0.0.$n" -P -t orders -p 0 -X "transactional.id=till-$n" <<<"order $n"; done
orders=$'order 1\norder 2\norder 3'
[[ $(as_shop 10.0.0.2 -G shop -X auto.offset.reset=earliest -e -q orders) == "$orders" ]] ||
  fail "wrong records: $(on node1 quorate read orders)"

step "the console has HTTPS, and shows records only to a caller with a token"
[[ $(https 10.0.0.1 / -H 'Accept: text/html') == 200 ]] || fail "the console doesn't answer"
on node1 grep -q '<title>' /root/body || fail "there is no console"
[[ $(https 10.0.0.1 /v1/logs/orders/records) == 401 ]] || fail "a caller without a token is served"
[[ $(https 10.0.0.1 /v1/logs/orders/records -H "Authorization: Bearer $shop_token") == 200 ]] || fail "a token is refused"

step "the backup has the records, and Prometheus scrapes all nodes and services with the alert rules"
eventually has_backup "$orders"
eventually prometheus_finds 'sum(up{job="quorate", cluster!=""}) == 3'
eventually prometheus_finds 'sum(up{job="quorate-services", cluster!=""}) == 4'
on node1 curl -fsS http://127.0.0.1:9090/api/v1/rules | grep -F QuorateNodeDown >/dev/null || fail "no alert rules"

step "repeating the commands tells a service of later nodes, and otherwise changes nothing, also without ca.key"
follow_section 'Debian and Ubuntu' '^node2.*quorate-node'
on node2 grep -q '^QUORATE_ENDPOINTS=.*10.0.0.3:7101' /etc/default/quorate-gateway || fail "the third node is unknown"
before=$(installation)
on node1 mv /etc/quorate/ca.key /root
follow_section 'Debian and Ubuntu' 'quorate-node'
on node1 mv /root/ca.key /etc/quorate
[[ $(installation) == "$before" ]] || fail "it has changed: $(diff <(echo "$before") <(installation))"

step "a service is added later by a command that is killed, and repeated"
follow_section 'Repeat a command' 'join-token'
# This stands in for systemctl, and kills the command when it has written the settings.
# shellcheck disable=SC2016  # That script expands the variables.
printf '%s\n' '#!/bin/sh' '[ "$1" != restart ] || { kill -KILL $PPID; exit 1; }' 'exec /usr/bin/systemctl "$@"' |
  on node2 sh -c 'cat >/usr/local/bin/systemctl && chmod 755 /usr/local/bin/systemctl'
! on node2 quorate-node join "$join_token" --address 10.0.0.2 --services console &>/dev/null || fail "it was not killed"
on node2 rm /usr/local/bin/systemctl
follow_section 'Repeat a command' 'quorate-node join '
[[ $(https 10.0.0.2 /v1/logs/orders/records -H "Authorization: Bearer $shop_token") == 200 ]] || fail "no second console"
apply as_shop 10.0.0.2 -P -t orders -p 0 -X transactional.id=till-2 <<<'order 4'
orders+=$'\norder 4'

step "a certificate that is about to expire is renewed with a new token, while its service runs"
apply on node1 sh -c 'mkdir /root/old && cp /etc/quorate/ca.* /root/old && quorate cert client archiver --dir /root/old --days 5'
on node1 tar -C /root/old -c client-archiver.pem client-archiver.key | on node3 tar -C /etc/quorate -x
before=$(on node3 systemctl show --property InvocationID quorate-archive)
! on node3 quorate-node join "$join_token" --address 10.0.0.3 --services archive &>/dev/null || fail "a used token works"
# shellcheck disable=SC2016  # It is the manual's prompt.
follow 'node1$ sudo quorate-node join-token --nodes 1 --services archive'
# shellcheck disable=SC2016
follow 'node3$ sudo quorate-node join TOKEN --address 10.0.0.3 --services archive'
apply on node3 openssl x509 -checkend $((300 * 86400)) -in /etc/quorate/client-archiver.pem
apply on node3 systemctl reload quorate-archive
apply on node1 quorate cert revoke /root/old/client-archiver.pem
[[ $(on node3 systemctl show --property InvocationID quorate-archive) == "$before" ]] || fail "it was restarted"

# shellcheck source=deploy/packages/check/debian-drill.sh
source /packages/debian-drill.sh

step "the first machine's gateway starts while its own node is down"
apply on node1 systemctl stop quorate-node@node
apply on node1 systemctl restart quorate-gateway
eventually on node1 quorate gateway --check-ready 10.0.0.1:7380
stop_machines
