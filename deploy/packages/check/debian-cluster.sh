# shellcheck shell=bash
# The slow part of debian.sh: from its one node to a cluster that is watched, and loses nodes.

# page PATH TEXT
page() { [[ $(curl -sS --cacert /etc/quorate/ca.pem "https://127.0.0.1:7301$1") == *"$2"* ]]; }
# query EXPRESSION: whether Prometheus finds anything.
query() { promtool query instant http://127.0.0.1:9090 "$1" | grep -F '=>'; }
# override INSTANCE SETTING...
override() {
  local dir=/etc/systemd/system/quorate-node@$1.service.d
  mkdir -p "$dir"
  printf '%s\n' '[Service]' "${@:2}" >"$dir/check.conf"
  systemctl daemon-reload
}
restarts() { restarts_of "quorate-node@$1" "$2"; }
well='All is well. The cluster can survive the loss of one node.'

step "two more nodes join, and the status page says that all is well"
token=$(grep -om1 'quorate-join\.v1\.[^ ]*' /tmp/init.log)
for n in 2 3; do
  apply quorate-node join "$token" --address 127.0.0.1 --base-port "710$n" --dir "/var/lib/quorate/n$n" --no-start
  ln -s "/var/lib/quorate/n$n/node.toml" "/etc/quorate/n$n.toml"
  chown -R quorate: /var/lib/quorate
  apply systemctl start "quorate-node@n$n"
done
eventually page /overview "$well"
page / '<title>' || fail "there is no status page"

step "Prometheus scrapes them, with the rules of the package"
# Only the times are shortened; rules_test.yml tests the real ones.
sed -e 's/interval: 15s/interval: 1s/' -e '/alert: QuorateNodeDown/,/for:/s/for: .*/for: 3s/' \
  /usr/share/quorate/quorate.rules.yml >/etc/prometheus/quorate.rules.yml
install -m 644 /etc/quorate/ca.pem /etc/prometheus/quorate-ca.pem
echo 'ARGS=--web.listen-address=127.0.0.1:9090' >/etc/default/prometheus
cat >/etc/prometheus/prometheus.yml <<'YAML'
rule_files: [quorate.rules.yml]
scrape_configs:
  - job_name: quorate
    scrape_interval: 2s
    scheme: https
    tls_config: {ca_file: quorate-ca.pem}
    static_configs:
      - targets: ["127.0.0.1:7301", "127.0.0.1:7302", "127.0.0.1:7303"]
        labels: {cluster: main}
YAML
apply systemctl restart prometheus
eventually query 'count(quorate_build_info) == 3'
eventually query 'absent(ALERTS{alertstate="firing"})'

step "a node is killed: the page names it, an alert fires, and appends go on"
override n3 Restart=no
kill -KILL "$(pid n3)"
eventually page /overview 'Node 3 has been down'
eventually query 'ALERTS{alertname="QuorateNodeDown", alertstate="firing", instance="127.0.0.1:7303"}'
apply quorate append orders <<<'third order'

step "it is started again: both clear"
override n3 WatchdogSec=6 LimitCORE=0
apply systemctl start quorate-node@n3
eventually page /overview "$well"
eventually query 'absent(ALERTS{alertstate="firing"})'

step "the watchdog spares a node without a quorum, one that waits for its peers, and one from before an upgrade"
systemctl stop quorate-node@node quorate-node@n2
cat >/etc/quorate/waiting.toml <<'TOML'
name = "waiting"
join = ["127.0.0.1:7104", "127.0.0.1:7105", "127.0.0.1:7106"]
data_dir = "/var/lib/quorate/waiting"
listen = {client = "127.0.0.1:7104", peer = "127.0.0.1:7204", http = "127.0.0.1:7304"}
TOML
override waiting WatchdogSec=6
apply timeout 20 systemctl start quorate-node@waiting
# Stands in for a release that reports nothing, and keeps running when a package brings a unit with a watchdog.
override old Type=simple WatchdogSec=0 ExecStart= 'ExecStart=/bin/sleep infinity'
apply systemctl start quorate-node@old
override old WatchdogSec=6 LimitCORE=0
before=$(pid n3; pid waiting; pid old)
sleep 15
[[ $(pid n3; pid waiting; pid old) == "$before" ]] && restarts n3 0 && restarts waiting 0 || fail "one was ended"
apply systemctl is-active quorate-node@waiting
apply systemctl start quorate-node@node quorate-node@n2

step "the watchdog restarts a node that is stuck"
kill -STOP "$(pid n3)"
eventually restarts n3 1
eventually page /overview "$well"
