# shellcheck shell=bash
# The part of debian.sh that uses the mirror's unit, with the node from `init` and a second site of one node.

from=/etc/quorate/mirror/dr
far=/var/lib/far-site
mirror_pid() { systemctl show --property MainPID --value quorate-mirror@dr; }
has_logged() { journalctl --quiet --output cat --unit "$1" | grep -F "$2"; }
at_far_site() { quorate --endpoints 127.0.0.1:7111 --ca $far/ca.pem --certificate $far/client-root.pem \
  --key $far/client-root.key "$@"; }
# is_mirrored LOG RECORDS
is_mirrored() { [[ $(quorate read "$1") == "$2" ]]; }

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
eventually is_mirrored far/orders 'from afar'
eventually serves_metrics 7382 mirror
for key in /etc/quorate/{ca,node,client-root}.key; do
  ! reads_as "$(mirror_pid)" "$key" || fail "the mirror can read $key"
done

step "it takes new tokens of both sites while it runs"
before=$(mirror_pid)
rotate_token quorate-mirror@dr mirror /etc/quorate/mirror.token
rotate_token quorate-mirror@dr mirror $from/from.token at_far_site
apply at_far_site append far/orders <<<'with new tokens'
eventually is_mirrored far/orders $'from afar\nwith new tokens'
[[ $(mirror_pid) == "$before" ]] || fail "the mirror was restarted"

step "a second link gets its own metrics port, and works with a token that a drop-in supplies"
apply at_far_site access add second --allow 'replicate:other/*' --allow 'operate:*'
apply quorate access add second --allow 'replicate:other/*'
apply at_far_site log create other/orders
apply at_far_site append other/orders <<<'over the second link'
cp -r $from /etc/quorate/mirror/second
apply at_far_site access token second --save /etc/quorate/mirror/second/from.token
apply quorate mirror create second --from /etc/quorate/mirror/second/from.toml --logs 'other/*' --max-age 0
mkdir /etc/systemd/system/quorate-mirror@second.service.d
printf '%s\n' '[Service]' 'LoadCredential=mirror.token:/nowhere' \
  "SetCredential=mirror.token:$(quorate access token second 2>/dev/null)" \
  >/etc/systemd/system/quorate-mirror@second.service.d/token.conf
systemctl daemon-reload
apply systemctl start quorate-mirror@second
eventually is_mirrored other/orders 'over the second link'
eventually serves_metrics 7383 mirror
eventually has_logged quorate-mirror@second "mirror.token can't be kept up to date"
apply systemctl stop quorate-mirror@second

step "the mirror stops cleanly, and waits for a site that is down"
apply systemctl stop quorate-mirror@dr far-site
[[ $(systemctl show --property Result --value quorate-mirror@dr) == success ]] || fail "it did not stop cleanly"
apply systemctl start quorate-mirror@dr
