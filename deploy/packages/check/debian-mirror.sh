# shellcheck shell=bash
# The part of debian.sh that uses the mirror's unit, with the node from `init` and a second site of one node.

from=/etc/quorate/mirror/dr
far=/var/lib/far-site
mirror_pid() { systemctl show --property MainPID --value quorate-mirror@dr; }
at_far_site() { quorate --endpoints 127.0.0.1:7111 --ca $far/ca.pem --certificate $far/client-root.pem \
  --key $far/client-root.key "$@"; }
is_mirrored() { [[ $(quorate read far/orders) == 'from afar' ]]; }

step "a mirror copies from a site with another authority, with tokens that only root can read"
apply quorate-node init --address 127.0.0.1 --base-port 7111 --dir $far --no-start
apply systemd-run --unit far-site quorate-node --config $far/node.toml
eventually at_far_site --timeout 2s status
apply at_far_site log create far/orders
apply at_far_site append far/orders <<<'from afar'
apply at_far_site access add mirror --allow 'replicate:far/*' --allow 'operate:*'
apply quorate access add mirror --allow 'replicate:far/*'
install -Dm 644 $far/ca.pem $from/from-ca.pem
at_far_site access token mirror 2>/dev/null | install -m 600 /dev/stdin $from/from.token
quorate access token mirror 2>/dev/null | install -m 600 /dev/stdin /etc/quorate/mirror.token
printf '%s\n' 'endpoints = ["127.0.0.1:7111"]' 'ca = "from-ca.pem"' 'token_file = "from.token"' >$from/from.toml
sed -i 's/^#QUORATE_ENDPOINTS=.*/QUORATE_ENDPOINTS=127.0.0.1:7101/' /etc/default/quorate-mirror
apply quorate mirror create dr --from $from/from.toml --logs 'far/*' --max-age 0
apply systemctl enable --now quorate-mirror@dr
eventually is_mirrored
for key in /etc/quorate/{ca,node,client-root}.key; do
  ! reads_as "$(mirror_pid)" "$key" || fail "the mirror can read $key"
done

step "the mirror stops cleanly, and waits for a site that is down"
apply systemctl stop quorate-mirror@dr far-site
[[ $(systemctl show --property Result --value quorate-mirror@dr) == success ]] || fail "it did not stop cleanly"
apply systemctl start quorate-mirror@dr
