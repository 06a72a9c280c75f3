# shellcheck shell=bash
# The part of debian.sh that uses the archiver's unit, with the node from `init`.

archive=/var/lib/quorate-archive/archive
archiver_pid() { systemctl show --property MainPID --value quorate-archive; }
is_reported() { curl -sS --cacert /etc/quorate/ca.pem https://127.0.0.1:7301/overview | grep -F '"name":"_archive.'; }
# is_archived LOG RECORDS
is_archived() {
  local prefix=restored-$SRANDOM/
  quorate restore --archive "$archive" --logs "$1" --prefix "$prefix" --no-pin --yes &&
    [[ $(quorate read "$prefix$1") == "$2" ]]
}
# archiver_has CAUSE
archiver_has() { curl -fsS http://127.0.0.1:7381/metrics | grep -E "^quorate_service_problem\\{.*\"$1\".*\\} 1"; }
is_trimmed() { quorate log describe history --output json | grep -E '"start_offset": ?1\b'; }

step "the archiver writes to its folder with a token that only root can read, and can read no key"
quorate log create history >/dev/null
for record in old new; do quorate append history >/dev/null <<<"$record"; done
add_principal archiver
quorate access token archiver 2>/dev/null | install -m 600 /dev/stdin /etc/quorate/archive.token
sed -i -e 's/^#QUORATE_ENDPOINTS=.*/QUORATE_ENDPOINTS=127.0.0.1:7101/' -e "\:^#QUORATE_ARCHIVE_TO=$archive:s/#//" \
  -e 's/^#QUORATE_ARCHIVE_OPTIONS=/QUORATE_ARCHIVE_OPTIONS=/' /etc/default/quorate-archive
apply systemctl enable --now quorate-archive
eventually quorate archive status "$archive"
eventually is_reported
eventually serves_metrics 7381 archiver
reads_as "$(archiver_pid)" "$archive/archive.json" || fail "the archiver can't read its archive"
for key in /etc/quorate/{ca,node,client-root}.key; do
  ! reads_as "$(archiver_pid)" "$key" || fail "the archiver can read $key"
done
! reads_as "$(gateway_pid)" "$archive/archive.json" || fail "every user can read the archive"

step "a node in the archiver's group serves old records from that folder"
mkdir -p /etc/systemd/system/quorate-node@node.service.d
printf '[Service]\nSupplementaryGroups=quorate-archive\nEnvironment=QUORATE_ARCHIVE_URL=%s\n' "$archive" \
  >/etc/systemd/system/quorate-node@node.service.d/archive.conf
systemctl daemon-reload
apply systemctl restart quorate-node@node
answers
apply quorate log archive-reads history on
apply quorate log retention history --max-records 1
eventually is_trimmed
[[ $(quorate read history --from 0) == $'old\nnew' ]] || fail "the node does not read the archive"

step "the archiver reports a lost token, takes a new one while it runs, and misses no record"
before=$(archiver_pid)
quorate log create rotation >/dev/null
mv /etc/quorate/archive.token /root
eventually archiver_has credential_file
quorate append rotation >/dev/null <<<'without a token'
mv /root/archive.token /etc/quorate
rotate_token quorate-archive archiver /etc/quorate/archive.token
quorate append rotation >/dev/null <<<'with the new token'
eventually is_archived rotation $'without a token\nwith the new token'
! reads_as "$(gateway_pid)" /run/quorate/archive.token || fail "the gateway can read the archiver's token"

step "a reload passes on a bucket's new keys at once"
apply systemctl stop quorate-credentials
printf '%s\n' '[default]' 'aws_access_key_id = second' 'aws_secret_access_key = secret' |
  install -m 600 /dev/stdin /etc/quorate/archive.s3
apply systemctl reload quorate-archive
apply has_copy quorate-archive /etc/quorate/archive.s3
apply systemctl start quorate-credentials
[[ $(archiver_pid) == "$before" ]] || fail "the archiver was restarted"

step "the archiver outlives the node's restart, and stops cleanly"
restarts_of quorate-archive 0 || fail "the archiver has exited"
apply systemctl stop quorate-archive
[[ $(systemctl show --property Result --value quorate-archive) == success ]] || fail "it did not stop cleanly"
apply systemctl start quorate-archive
