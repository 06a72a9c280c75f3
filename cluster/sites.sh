#!/usr/bin/env bash
# cluster/quickstart.sh --sites: a mirror, a failover that loses records, and the proof that the loss is reported exactly.
set -euo pipefail
# shellcheck source=cluster/lib.sh
source "$(dirname "${BASH_SOURCE[0]}")/lib.sh"

(($# == 0)) || { echo "Usage: cluster/quickstart.sh --sites" >&2; exit 2; }

# Each site is a cluster of one node. The ports are next to those of the other quick start, which may be running.
# A relay listens on LINK_PORT, and forwards to the port 50 above it.
LINK_PORT=$((BASE_PORT + 10))
declare -A PORT=([eu]=$((LINK_PORT + 50)) [us]=$((LINK_PORT + 1)))
ROUND_TRIP=100ms
LOG=orders/1
NODES=1

# at SITE COMMAND...: runs `quorate`, or a function of lib.sh, for that site.
at() { RUN_DIR=$work/$1 QUORATE_ENDPOINTS=${PORT[$1]} "${@:2}"; }

# shown SITE ARGUMENT...: prints a command of `quorate`, and runs it.
shown() {
  info "$1\$ quorate$(printf ' %q' "${@:2}")"
  at "$1" quorate "${@:2}" 2>&1 | sed 's/^./    &/'
}

# field NAME: the values of a numeric field in indented JSON.
field() { sed -n "s/^ *\"$1\": \([0-9][0-9]*\).*/\1/p"; }

# write SITE FIRST LAST
write() { seq -f "order %g, taken in $1" "$2" "$3" | at "$1" quorate append "$LOG" >/dev/null; }

# check CLAIM COMMAND...
check() { if "${@:2}"; then good "$1"; else bad "not true: $1"; correct=no; fi; }

link_is_up() { quorate --endpoints "$LINK_PORT" --timeout 2s log list >/dev/null 2>&1; }

connect() {
  (exec -a quorate-relay "$BIN_DIR/quorate" "$LINK_PORT" 1 "$ROUND_TRIP") >>delay.log 2>&1 &
  link_pid=$!
  wait_for 30 link_is_up || die "eu can't be reached through port $LINK_PORT: $(tail -n 1 delay.log)"
}

# stop PID: ends one of this script's jobs.
stop() { [[ -z $1 ]] || { kill "$1" && wait "$1"; } 2>/dev/null || true; }

clean_up() {
  local code=$?
  stop "$runner_pid"
  stop "$link_pid"
  at eu stop_node 1
  at us stop_node 1
  if ((code == 0)); then rm -rf -- "$work"; else info "the sites' data and logs are in $work"; fi
}

start_sites() {
  title "Two sites, with a round trip of $ROUND_TRIP"
  local site
  for site in eu us; do
    quorate config local --nodes 1 --dir "$work/$site" --base-port "${PORT[$site]}" >/dev/null
  done
  # Clients follow the address that a node advertises. If that is the proxy, the mirror can't take a shortcut.
  sed -i -e "/^\[listen\]/a advertise_client = \"127.0.0.1:$LINK_PORT\"" \
    -e "/^\[\[nodes\]\]/,\$s/^client = .*/client = \"127.0.0.1:$LINK_PORT\"/" eu/node1.toml
  echo "endpoints = [\"127.0.0.1:$LINK_PORT\"]" >eu.toml
  for site in eu us; do at "$site" start_node 1; done
  connect
  for site in eu us; do
    at "$site" whole_within 30
    good "$site: clients on 127.0.0.1:${PORT[$site]}"
  done
}

# has_records SITE FILE: a linearizable read there returns exactly these lines.
has_records() { at "$1" quorate read "$LOG" 2>/dev/null | cmp -s - "$2"; }

mirror() {
  title "eu writes, and us mirrors it"
  at eu quorate log create "$LOG" >/dev/null
  shown us mirror create dr --from eu.toml --logs 'orders/*'
  QUORATE_ENDPOINTS=${PORT[us]} "$BIN_DIR/quorate" mirror run dr --from eu.toml >runner.log 2>&1 &
  runner_pid=$!
  write eu 1 100
  at eu quorate read "$LOG" >written
  check "us has the 100 records that eu acknowledged" wait_for 30 has_records us written
  shown us read "$LOG" --last 1 --consistency bounded:2s --freshness
  shown us mirror status
}

refuses_bounded_read() { ! at us quorate read "$LOG" --consistency bounded:500ms --timeout 300ms >/dev/null 2>&1; }

fail_over() {
  title "The link is cut, and us takes over"
  stop "$link_pid"
  link_pid=''
  write eu 101 125
  at eu quorate read "$LOG" >acknowledged
  good "eu has acknowledged 25 more records"
  check "us refuses a read that may be at most 500 ms old" wait_for 10 refuses_bounded_read
  shown us mirror promote dr --force
  write us 126 135
  at us quorate read "$LOG" >survived
  good "us has acknowledged 10 records of its own"
}

rejoin() {
  title "The link is back, and eu rejoins"
  connect
  at us quorate mirror rejoin dr --from eu.toml --dry-run --output json >report.json
  shown us mirror rejoin dr --from eu.toml --save-lost lost

  # The real loss, as "offset:value": what eu acknowledged and us lacks.
  awk 'NR == FNR { has[$0]; next } !($0 in has) { print FNR - 1 ":" $0 }' survived acknowledged >real
  sed 's/^{"offset":\([0-9]*\),.*"value":"\([^"]*\)".*/\1:\2/' lost/*.jsonl >saved
  check "the report names exactly the $(wc -l <real) records that us lacks" \
    cmp -s <(cut -d: -f1 real) <(seq "$(field from_offset <report.json)" $(($(field to_offset <report.json) - 1)))
  check "the saved file has exactly those records" cmp -s real saved
  check "eu mirrors us, and has the same records" wait_for 30 has_records eu survived

  shown us append "$LOG" lost/*.jsonl --format json
  at us quorate read "$LOG" | sort >all
  check "no acknowledged record is missing, and none is doubled" cmp -s all <(sort -u acknowledged survived)
}

title "Building"
if [[ -z ${QUORATE_BIN_DIR:-} ]]; then
  "$ROOT/cluster/setup.sh"
  need_cargo
fi
build
good "$(quorate --version | sed -n 1p) in ${BIN_DIR#"$ROOT"/}"

BIN_DIR=$(cd "$BIN_DIR" && pwd -P)
work=$(mktemp -d -t quorate-sites.XXXXXX)
cd "$work"
work=$(pwd -P)
correct=yes link_pid='' runner_pid=''
trap clean_up EXIT

start_sites
mirror
fail_over
rejoin

if [[ $correct == yes ]]; then
  printf '\n%sEverything was correct.%s\n' "$BOLD$GREEN" "$PLAIN"
else
  printf '\n%sSomething is wrong: see the lines marked with ✗.%s\n' "$BOLD$RED" "$PLAIN"
  exit 1
fi
