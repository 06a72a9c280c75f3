#!/usr/bin/env bash
# The Kafka part of cluster/compare.sh: three servers of each system and one load generator on this machine.
set -euo pipefail
HERE=$(cd "$(dirname "${BASH_SOURCE[0]}")" && pwd)
: "${QUORATE_BUILD_PROFILE:=dist}" "${QUORATE_BASE_PORT:=17000}"
# shellcheck source=cluster/lib.sh
source "$HERE/../../cluster/lib.sh"

usage() {
  cat <<'TEXT'
Usage: bench/kafka/versus.sh prepare       download Kafka and build the load generator; needs Java 17, Maven and Go
       bench/kafka/versus.sh run DIR       measure, and write kafka.json, kafka.md and kafka.svg to DIR
       bench/kafka/versus.sh gateway DIR   measure the Kafka gateway, and write kafka-gateway.json and .md to DIR
       bench/kafka/versus.sh report DIR    rewrite the pages and the chart from the .json files in DIR, without measuring

`cluster/compare.sh --only-kafka` builds Quorate, and then calls `prepare` and `run`. With --kafka-gateway, it calls
`gateway` instead of `run`.

Environment:
  ROUNDS              measure everything this many times [3]
  DURATION            the length of each measurement [2s]
  WARM_UP             the limit of Kafka's warm-up, which ends earlier if Java has finished compiling [170s; gateway: 100s]
  LIMIT               leave out rounds that would end after this many seconds in total [480; gateway: 300]
  QUORATE_BASE_PORT   the first of 400 ports on loopback [17000]
  QUORATE_RUN_DIR     the directory for the servers' data, on a real disk with 15 GB free [.run]
  KAFKA_HEAP, KAFKA_EXTRA   see bench/kafka/kafka.sh --help
TEXT
}

LOAD=$TARGET_DIR/peers/kafka/load
PATH=$PATH:/usr/local/go/bin

need_go() { command -v go >/dev/null || die "there is no Go"; }
java_version() { java --version 2>/dev/null | awk 'NR == 1 { print $2 }'; }

prepare() {
  local java
  java=$(java_version) || java=0
  ((${java%%[!0-9]*} >= 17)) || die "there is no Java 17 or later"
  need_go
  "$HERE/kafka.sh" fetch
  go -C "$HERE" build -buildvcs=false -o "$(realpath "$LOAD")" ./load || die "the load generator could not be built"
}

data='' nodes=() gateway=() load=()

finish() {
  # Some of them may have exited already.
  kill "${load[@]}" "${gateway[@]}" "${nodes[@]}" 2>/dev/null || true
  "$HERE/kafka.sh" down "$data/kafka"
  wait
  rm -rf -- "$data"
}

# Not with start_node: Linux may schedule each session as a group, and the nodes must compete for processors on the same
# terms as the brokers.
start_quorate() {
  local n
  quorate config local --nodes 3 --dir "$data/quorate" --base-port "$BASE_PORT" >/dev/null
  for n in 1 2 3; do
    "$BIN_DIR/quorate-node" --config "$data/quorate/node$n.toml" 2>"$data/node$n.log" &
    nodes+=($!)
  done
  export QUORATE_ENDPOINTS
  QUORATE_ENDPOINTS=$(node_address 1),$(node_address 2),$(node_address 3)
  # If a node has exited, the answer came from another cluster on the same ports.
  if ! wait_for 60 whole || (($(jobs -pr | wc -l) < 3)); then
    tail "$data"/node*.log >&2
    die "the nodes did not start"
  fi
}

start_gateway() {
  "$BIN_DIR/quorate" gateway --kafka "$1" >"$data/gateway.log" 2>&1 &
  gateway=($!)
  if ! wait_for 60 grep -qs 'listening for Kafka clients' "$data/gateway.log"; then
    tail "$data/gateway.log" >&2
    die "the gateway did not start"
  fi
}

# run DIR OPTION: OPTION selects the comparison, as in cluster/compare.sh.
run() {
  local out=$1 option=$2 limit=480 warm_up=170s reserve=25 files='kafka.json, kafka.md and kafka.svg'
  local quorate_start brokers settings address=127.0.0.1:$((BASE_PORT + 350)) more=()
  if [[ $option == --kafka-gateway ]]; then
    limit=300 warm_up=100s reserve=5 files='kafka-gateway.json and kafka-gateway.md'
  fi
  limit=${LIMIT:-$limit}
  [[ -x $LOAD ]] || die "the load generator is missing" "bench/kafka/versus.sh prepare"
  settings="Java $(java_version), heap of ${KAFKA_HEAP:-1G}${KAFKA_EXTRA:+, ${KAFKA_EXTRA//$'\n'/, }}"
  mkdir -p "$out" "$RUN_DIR"
  data=$(mktemp -d "$RUN_DIR/kafka.XXXXXX")
  trap finish EXIT
  trap 'exit 130' INT TERM
  SECONDS=0
  start_quorate
  if [[ $option == --kafka-gateway ]]; then
    start_gateway "$address"
    more=(-gateway "$address" -gateway-pid "${gateway[0]}")
  fi
  quorate_start=$SECONDS
  brokers=$("$HERE/kafka.sh" up "$data/kafka" $((BASE_PORT + 300)))

  # The first round always runs, so the timeout for a run that hangs is longer than the limit.
  timeout $((2 * limit)) "$LOAD" -brokers "$brokers" -dir "$data" -out "$out" "${more[@]}" \
    -quorate-pids "${nodes[*]}" -kafka-pids "$(<"$data/kafka/pids")" \
    -rounds "${ROUNDS:-3}" -duration "${DURATION:-2s}" -warm-up "${WARM_UP:-$warm_up}" -budget $((limit - reserve - SECONDS))s \
    -command "$(command_line "$option")" -profile "$(built_profile)" \
    -quorate-version "$("$BIN_DIR/quorate-node" --version | awk 'NR == 1 { print $2 }')" -quorate-start "$quorate_start" \
    -kafka-version "$("$HERE/kafka.sh" version)" -kafka-settings "$settings" -kafka-start $((SECONDS - quorate_start)) &
  load=($!)
  if ! wait "${load[0]}"; then
    ((${#gateway[@]} == 0)) || tail "$data/gateway.log" >&2
    die "the load generator failed or timed out"
  fi
  load=()
  good "wrote $files to $out after $SECONDS s"
}

# The command that repeats this run.
command_line() {
  local name words
  words=QUORATE_BUILD_PROFILE=$(built_profile)
  for name in ROUNDS DURATION WARM_UP LIMIT KAFKA_HEAP KAFKA_EXTRA; do
    [[ -z ${!name:-} ]] || words+=" $name=$(printf %q "${!name}")"
  done
  echo "$words cluster/compare.sh $1"
}

case "${1:-} $#" in
  'prepare 1') prepare ;;
  'run 2') run "$2" --only-kafka ;;
  'gateway 2') run "$2" --kafka-gateway ;;
  'report 2') need_go; go -C "$HERE" run ./render "$(realpath -m "$2")" ;;
  '-h 1' | '--help 1') usage ;;
  *) usage >&2; exit 2 ;;
esac
