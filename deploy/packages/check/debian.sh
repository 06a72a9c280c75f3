#!/bin/bash
# What an operator does with the Debian packages. check.sh starts it in a bare system that was booted for this,
# without a network, with the packages in /packages and newer ones in /packages/newer. It prints "passed" if all is
# well. With --full, it begins with debian-services.sh, and ends with debian-cluster.sh.
set -euo pipefail
export HOME=/root PAGER=cat

# The machines of debian-machines.sh, while they run.
MACHINES=()

step() { echo "  - $*"; }
fail() {
  echo "failed: $*"
  journalctl --no-pager --quiet --lines 40 --output cat --unit 'quorate-*' --unit 'machine-*'
  for machine in "${MACHINES[@]}"; do
    on "$machine" journalctl --no-pager --quiet --lines 25 --unit 'quorate-*' || true
  done
  exit 1
}
apply() { "$@" >/tmp/dpkg.log 2>&1 || { cat /tmp/dpkg.log; fail "$*"; }; }
pid() { systemctl show --property MainPID --value "quorate-node@${1:-node}"; }
restarts_of() { [[ $(systemctl show --property NRestarts --value "$1") == "$2" ]]; }
eventually() {
  local end=$((SECONDS + 60))
  until "$@" >/tmp/try.log 2>&1; do
    ((SECONDS < end)) || fail "not within a minute: $*: $(cat /tmp/try.log)"
    sleep 0.5
  done
}
answers() { eventually quorate --timeout 2s status; }
# reads_as PID FILE: whether the user of that process can read the file, in that process's view of the file system.
reads_as() {
  nsenter --target "$1" --mount --setuid "$(stat -c %u "/proc/$1")" --setgid "$(stat -c %g "/proc/$1")" \
    cat "$2" >/dev/null 2>&1
}
pid_of() { systemctl show --property MainPID --value "$1"; }
# serves_metrics PORT SERVICE: whether that service is ready, and reports it on loopback only.
serves_metrics() {
  curl -fsS "http://127.0.0.1:$1/metrics" | grep -E "^quorate_service_ready\\{.*service=\"$2\".*\\} 1" &&
    ! curl -sS "http://127.0.0.2:$1/livez"
}
# has_copy UNIT FILE: whether the running service sees that file as it is.
has_copy() { cmp "$2" "/proc/$(pid_of "$1")/root/run/quorate/${2##*/}"; }
# rotate_token UNIT PRINCIPAL FILE [COMMAND]: replaces the token, and revokes the old one when the new one has arrived.
rotate_token() {
  local old
  old=$(<"$3")
  apply "${4:-quorate}" access token "$2" --save "$3"
  eventually has_copy "$1" "$3"
  apply "${4:-quorate}" access revoke "$2" --token "$old"
}
# add_principal NAME: with the manual's first command for it.
add_principal() {
  apply bash -c "$(grep -om1 "quorate access add $1 .*" /packages/service-permissions.md || echo false)"
}
has_both_records() {
  [[ $(quorate read orders) == $'first order\nsecond order' ]] || fail "the records are not there"
}

if ! systemd-run --quiet --wait -p User=nobody -p PrivateUsers=yes -p PrivateDevices=yes -p ProtectSystem=strict \
  -p ProtectProc=invisible -p SystemCallFilter=@system-service true; then
  touch /packages/unable
  exit
fi

# Its machines are copies of this system, which must therefore still be bare.
# shellcheck source=deploy/packages/check/debian-services.sh
if [[ ${1:-} == --full ]]; then source /packages/debian-services.sh; fi

step "install"
apply dpkg --install /packages/*.deb
dpkg --verify quorate quorate-server || fail "installed files differ from the packages"
[[ $(stat --format '%U:%G %a' /var/lib/quorate /etc/quorate) == $'quorate:quorate 750\nroot:quorate 750' ]] ||
  fail "wrong owners: $(stat --format '%n %U:%G %a' /var/lib/quorate /etc/quorate)"
[[ -s /usr/share/bash-completion/completions/quorate ]] || fail "no completions"
[[ -s /usr/share/man/man1/quorate-log-create.1.gz ]] || fail "no manual pages"
for package in quorate quorate-server; do
  grep -qF rocksdb/LICENSE.Apache "/usr/share/doc/$package/LICENSES-THIRD-PARTY.txt" || fail "no licence texts"
done
# It exits with 0 after it has warned of a setting that it ignores.
apply systemd-analyze verify /usr/lib/systemd/system/quorate-*.service
! grep quorate /tmp/dpkg.log || fail "systemd finds mistakes in the units"
for unit in quorate-node@ quorate-gateway quorate-archive quorate-mirror@ quorate-credentials; do
  systemd-analyze security --offline=true --threshold=20 "/usr/lib/systemd/system/$unit.service" >/tmp/unit.log ||
    fail "$unit allows too much: $(tail -n 1 /tmp/unit.log)"
done
[[ -z $(systemctl list-units --plain --no-legend 'quorate-*') ]] || fail "something was started"
[[ $(systemctl is-enabled quorate-gateway) == disabled ]] || fail "the gateway was enabled"
[[ $(systemctl is-enabled quorate-archive) == disabled ]] || fail "the archiver was enabled"
apply quorate-bench --version

step "quorate dev works for any user, and leaves nothing behind"
# shellcheck disable=SC2016  # The inner shell expands the variable.
apply runuser -u nobody -- quorate dev -- \
  sh -ec 'quorate log create users --table; curl -fsS "$QUORATE_URL/v1/logs/users"'
! compgen -G '/tmp/quorate-dev-*' || fail "its directory is left"

step "first node, first record"
quorate-node init --address 127.0.0.1 --no-start >/tmp/init.log
chown -R quorate: /etc/quorate /var/lib/quorate
apply systemctl enable --now quorate-node@node
answers
[[ $(systemctl show --property StatusText --value quorate-node@node) == running ]] || fail "systemd gets no reports"
quorate log create orders >/dev/null
echo 'first order' | quorate append orders >/dev/null
systemctl reload quorate-node@node || fail "reload"

# shellcheck source=deploy/packages/check/debian-gateway.sh
source /packages/debian-gateway.sh
# shellcheck source=deploy/packages/check/debian-kafka.sh
source /packages/debian-kafka.sh
# shellcheck source=deploy/packages/check/debian-archive.sh
source /packages/debian-archive.sh
# shellcheck source=deploy/packages/check/debian-mirror.sh
source /packages/debian-mirror.sh

step "an upgrade leaves the services running, and keeps the gateway's settings"
before=$(pid; gateway_pid; archiver_pid; mirror_pid; cat "$settings")
apply dpkg --install /packages/newer/*.deb
[[ $(pid) != 0 && $(pid; gateway_pid; archiver_pid; mirror_pid; cat "$settings") == "$before" ]] ||
  fail "one was restarted or changed"
echo 'second order' | quorate append orders >/dev/null

step "the new release starts on the same data"
systemctl restart quorate-node@node
answers
has_both_records

step "a purge stops all services, and keeps the node's data and keys, and the archive"
apply dpkg --purge quorate-server quorate
[[ ! -e /proc/$(pid) || $(pid) == 0 ]] || fail "the node still runs"
[[ $(gateway_pid) == 0 ]] || fail "the gateway still runs"
[[ $(mirror_pid) == 0 && ! -L /etc/systemd/system/multi-user.target.wants/quorate-mirror@dr.service ]] ||
  fail "the mirror still runs, or is still enabled"
[[ $(archiver_pid) == 0 && -s $archive/archive.json ]] || fail "the archiver still runs, or the archive is gone"
[[ ! -e $settings && ! -L /etc/systemd/system/multi-user.target.wants/quorate-gateway.service ]] ||
  fail "files of the gateway are left"
[[ $(pid_of quorate-credentials) == 0 && -z $(ls -A /run/quorate-credentials) ]] ||
  fail "copies of credentials are left, or their service still runs"
[[ ! -e /etc/default/quorate-mirror@dr ]] || fail "the settings of a link are left"
[[ ! -e /usr/bin/quorate-node && -s /etc/quorate/ca.key && -d /var/lib/quorate/node ]] || fail "wrong files are left"
apply dpkg --install /packages/*.deb
apply systemctl enable --now quorate-node@node
answers
has_both_records
# shellcheck source=deploy/packages/check/debian-cluster.sh
[[ ${1:-} != --full ]] || source /packages/debian-cluster.sh

step "--services adds the console to a node that was set up without that option"
! quorate-node init --address 127.0.0.2 --services console &>/dev/null || fail "another address is accepted"
apply quorate-node init --address 127.0.0.1 --services console
apply quorate access explain gateway observe
quorate access add reader --allow view:orders &>/dev/null
apply curl -fsS --cacert /etc/quorate/ca.pem -H "Authorization: Bearer $(quorate access token reader 2>/dev/null)" \
  https://127.0.0.1:7180/v1/logs/orders/records
echo passed
