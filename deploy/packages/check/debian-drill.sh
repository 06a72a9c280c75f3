# shellcheck shell=bash
# The part of debian-services.sh that verifies and drills the backup as root, and follows the hints.

# at_backup WORD...: runs `quorate` on the archiver's machine, with the umask of a hardened system.
at_backup() { on node3 bash -c 'umask 027; exec sudo quorate "$@"' quorate "$@"; }

step "a verification by root leaves the archive usable for the archiver"
apply at_backup archive verify "$BACKUP"
[[ -z $(on node3 find "$BACKUP" ! -user quorate-archive) ]] || fail "root owns files of the archive"
apply on node3 systemctl restart quorate-archive
apply as_shop 10.0.0.3 -P -t orders -p 0 <<<'order 5'
orders+=$'\norder 5'
eventually has_backup "$orders"

step "a drill passes, and its hints remove its warnings"
apply at_backup drill archive "$BACKUP"
cp /tmp/dpkg.log /tmp/drill.log
hint() { grep -oE "$1" /tmp/drill.log || { cat /tmp/drill.log >&2; fail "the drill has no hint like $1" >&2; }; }
grant=$(hint 'quorate --profile PROFILE .*')
setting=$(hint 'QUORATE_[A-Z_]+=[a-z]+')
file=$(hint '/etc/default/[a-z-]+')
restart=$(hint 'systemctl restart [a-z-]+')
grant=${grant/PROFILE//etc/quorate/profile.toml}
apply on node1 bash -c "sudo ${grant/ARCHIVER/archiver}"
apply on node3 bash -c "echo $setting >>$file && $restart"
eventually at_backup drill archive "$BACKUP" --strict

step "the setting from the hint outlasts a repeated command"
follow_section 'Debian and Ubuntu' 'join .*archive='
on node3 grep -qx "$setting" "$file" || fail "it is gone"
