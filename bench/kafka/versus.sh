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
       bench/kafka/versus.sh typical DIR   measure compressed JSON on many partitions: kafka-typical.json and .md
       bench/kafka/versus.sh service DIR   measure with retention, compaction and a cold replay: kafka-service.json and .md
       bench/kafka/versus.sh builds DIR    run the loads of `run` and `gateway` against BASELINE: builds.json and .md
       bench/kafka/versus.sh report DIR    rewrite the pages and the chart from the .json files in DIR, without measuring

`cluster/compare.sh --only-kafka` builds Quorate, and then calls `prepare` and `run`. With --kafka-gateway or
--kafka-typical, it calls `gateway` or `typical` instead of `run`.

Environment:
  ROUNDS              measure everything this many times [3]
  DURATION            the length of each measurement [2s; typical: 4s; service: 20s]
  WARM_UP             the length of Kafka's warm-up; the report warns of a shorter one [420s]
  LIMIT               leave out rounds that would end after this many seconds in total [1000; service: 3600]
  BASELINE            for `typical`, `service` and `builds`: a directory with another quorate and quorate-node
  QUORATE_BIN_DIR     the directory with the quorate and quorate-node to measure [target/dist]
  QUORATE_BASE_PORT   the first of 400 ports on loopback [17000]
  QUORATE_RUN_DIR     the directory for the servers' data, on a real disk with 15 GB free [.run]
  KAFKA_HEAP, KAFKA_EXTRA   see bench/kafka/kafka.sh --help

For `typical`:
  GATEWAYS            the gateways of each build, 1 or 3; "3,1" adds a cluster of this build with one gateway [1]
  ONLY                some of the loads steady, wide, bulk and transactions, separated by commas [the first three]
  PARTITIONS          the partitions of each load [12; wide: 100]
  CODEC               none, gzip, snappy, lz4 or zstd [lz4; bulk: zstd]
  RATE                the records a second of the paced loads [steady: 2000; wide: 5000]
  NO_KAFKA            if set, leave Kafka out
  IN_MEMORY           if set, add a broker without replicas or a disk, which shows the limits of the client

For `service`:
  GATEWAYS, NO_KAFKA  as for `typical`
  SIZE                the MiB that the live topic keeps, at least 1 for each partition; the replayed topic has a third
                      of that. Each system needs about five times SIZE on the disk, plus 3 GB [300]
  PARTITIONS          the partitions of the live topic [100]
  RATE                its records a second while the producers are paced [5000]
TEXT
}

LOAD=$TARGET_DIR/peers/kafka/load
MEMORY_BROKER=$TARGET_DIR/peers/kafka/memory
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
  go -C "$HERE" build -buildvcs=false -o "$(realpath "$MEMORY_BROKER")" ./memory || die "the in-memory broker could not be built"
}

# The processes other than Kafka's, and the options of the load generator.
data='' started=() options=()

finish() {
  # Some of them may have exited already.
  kill "${started[@]}" 2>/dev/null || true
  "$HERE/kafka.sh" down "$data/kafka"
  wait
  rm -rf -- "$data"
}

# start_quorate NAME BIN_DIR BASE_PORT GATEWAYS: starts one cluster. NAME is quorate, single or baseline.
# Not with start_node: Linux may schedule each session as a group, and the nodes must compete for processors on the same
# terms as the brokers.
start_quorate() {
  local name=$1 BIN_DIR=$2 BASE_PORT=$3 gateways=$4 since=$SECONDS n nodes=() settings=defaults
  [[ -x $BIN_DIR/quorate && -x $BIN_DIR/quorate-node ]] || die "$BIN_DIR lacks quorate or quorate-node"
  quorate config local --nodes 3 --dir "$data/$name" --base-port "$BASE_PORT" >/dev/null
  for n in 1 2 3; do
    "$BIN_DIR/quorate-node" --config "$data/$name/node$n.toml" 2>"$data/$name-node$n.log" &
    nodes+=($!) started+=($!)
  done
  export QUORATE_ENDPOINTS
  QUORATE_ENDPOINTS=$(node_address 1),$(node_address 2),$(node_address 3)
  # If a node has exited, the answer came from another cluster on the same ports.
  if ! wait_for 60 whole || (($(jobs -pr | wc -l) < ${#started[@]})); then
    tail "$data/$name"-node*.log >&2
    die "the nodes did not start"
  fi
  ((gateways == 0)) || start_gateways "$name" $((BASE_PORT + 350)) "$gateways"
  options+=("-$name-endpoints" "$QUORATE_ENDPOINTS" "-$name-pids" "${nodes[*]}")
  # The report describes each build once.
  [[ $name != single ]] || return 0
  [[ $name == quorate ]] || settings+=", profile $(built_profile)"
  options+=("-$name-start" $((SECONDS - since))
    "-$name-version" "$("$BIN_DIR/quorate-node" --version | awk 'NR == 1 { print $2 }')" "-$name-settings" "$settings")
}

# start_gateways NAME FIRST_PORT COUNT
start_gateways() {
  local features=() addresses='' pids=() n address log
  [[ ${ONLY:-} != *transactions* ]] || features=(--kafka-transactions)
  for n in $(seq "$3"); do
    address=127.0.0.1:$(($2 + n - 1)) log=$data/$1-gateway$n.log
    "$BIN_DIR/quorate" gateway --kafka "$address" "${features[@]}" >"$log" 2>&1 &
    started+=($!) pids+=($!) addresses+=,$address
    if ! wait_for 60 grep -qs 'listening for Kafka clients' "$log"; then
      tail "$log" >&2
      die "the gateway did not start"
    fi
  done
  options+=("-$1-gateways" "${addresses#,}" "-$1-gateway-pids" "${pids[*]}")
}

# start_memory_broker PORT
start_memory_broker() {
  "$MEMORY_BROKER" -port "$1" >"$data/memory.log" 2>&1 &
  started+=($!) options+=(-memory "127.0.0.1:$1" -memory-pid $!)
  if ! wait_for 60 grep -qs 'listening for Kafka clients' "$data/memory.log"; then
    tail "$data/memory.log" >&2
    die "the in-memory broker did not start"
  fi
}

# start_kafka COMPARISON
start_kafka() {
  local since=$SECONDS brokers extra=${KAFKA_EXTRA:-}
  # By default, Kafka applies retention every five minutes, which most measurements would miss.
  [[ $1 != service ]] || extra=log.retention.check.interval.ms=1000${extra:+$'\n'$extra}
  brokers=$(KAFKA_EXTRA=$extra "$HERE/kafka.sh" up "$data/kafka" $((BASE_PORT + 300)))
  options+=(-brokers "$brokers" -kafka-pids "$(<"$data/kafka/pids")" -kafka-start $((SECONDS - since))
    -kafka-version "$("$HERE/kafka.sh" version)"
    -kafka-settings "Java $(java_version), heap of ${KAFKA_HEAP:-1G}${extra:+, ${extra//$'\n'/, }}")
}

# Refuses the settings that a comparison would ignore.
check_settings() {
  local name accepted=''
  case $1 in
    typical) accepted='GATEWAYS ONLY PARTITIONS CODEC RATE NO_KAFKA IN_MEMORY BASELINE' ;;
    service) accepted='GATEWAYS SIZE PARTITIONS RATE NO_KAFKA BASELINE' ;;
    builds) accepted=BASELINE ;;
  esac
  for name in GATEWAYS SIZE ONLY PARTITIONS CODEC RATE NO_KAFKA IN_MEMORY BASELINE; do
    [[ -z ${!name:-} || " $accepted " == *" $name "* ]] || die "\`$1\` does not take $name" "unset $name"
  done
  [[ $1 != builds || -n ${BASELINE:-} ]] || die "\`builds\` needs BASELINE" "bench/kafka/versus.sh --help"
  [[ ${GATEWAYS:-1} =~ ^(1|3|3,1)$ ]] || die "GATEWAYS must be \"1\", \"3\" or \"3,1\", not \"$GATEWAYS\""
}

# measure COMPARISON DIR REPORT COMMAND: REPORT is the name of the files, and COMMAND repeats the run.
measure() {
  local comparison=$1 out=$2 report=$3 command=$4 limit=${LIMIT:-1000} reserve=25 gateways=${GATEWAYS:-1}
  check_settings "$comparison"
  [[ $comparison != service ]] || limit=${LIMIT:-3600}
  [[ $comparison != run ]] || gateways=0
  [[ -x $LOAD ]] || die "the load generator is missing" "bench/kafka/versus.sh prepare"
  mkdir -p "$out" "$RUN_DIR"
  data=$(mktemp -d "$RUN_DIR/kafka.XXXXXX")
  trap finish EXIT
  trap 'exit 130' INT TERM
  SECONDS=0
  start_quorate quorate "$BIN_DIR" "$BASE_PORT" "${gateways%,1}"
  [[ $gateways != *,1 ]] || start_quorate single "$BIN_DIR" $((BASE_PORT + 10)) 1
  [[ -z ${BASELINE:-} ]] || start_quorate baseline "$BASELINE" $((BASE_PORT + 20)) "${gateways%,1}"
  [[ -z ${IN_MEMORY:-} ]] || start_memory_broker $((BASE_PORT + 390))
  [[ $comparison == builds || -n ${NO_KAFKA:-} ]] || start_kafka "$comparison"
  [[ -z ${WARM_UP:-} ]] || options+=(-warm-up "$WARM_UP")
  if [[ $comparison == typical ]]; then
    options+=(-duration "${DURATION:-4s}" -only "${ONLY:-}" -partitions "${PARTITIONS:-0}" -codec "${CODEC:-}" -rate "${RATE:-0}")
  elif [[ $comparison == service ]]; then
    options+=(-duration "${DURATION:-20s}" -size "${SIZE:-0}" -partitions "${PARTITIONS:-0}" -rate "${RATE:-0}")
  else
    options+=(-duration "${DURATION:-2s}")
  fi

  # The first round always runs, so the timeout for a run that hangs is longer than the limit.
  timeout $((2 * limit)) "$LOAD" -comparison "$comparison" -dir "$data" -out "$out" "${options[@]}" \
    -rounds "${ROUNDS:-3}" -budget $((limit - reserve - SECONDS))s \
    -command "$(settings_used) $command" -profile "$(built_profile)" &
  started+=($!)
  if ! wait $!; then
    tail "$data"/*.log >&2
    die "the load generator failed or timed out"
  fi
  good "wrote $out/$report.md after $SECONDS s"
}

# The environment that repeats this run.
settings_used() {
  local name words
  words=QUORATE_BUILD_PROFILE=$(built_profile)
  for name in ROUNDS DURATION WARM_UP LIMIT GATEWAYS SIZE ONLY PARTITIONS CODEC RATE NO_KAFKA IN_MEMORY KAFKA_HEAP KAFKA_EXTRA; do
    [[ -z ${!name:-} ]] || words+=" $name=$(printf %q "${!name}")"
  done
  echo "$words${BASELINE:+ BASELINE=DIR}"
}

case "${1:-} $#" in
  'prepare 1') prepare ;;
  'run 2') measure "$@" kafka 'cluster/compare.sh --only-kafka' ;;
  'gateway 2') measure "$@" kafka-gateway 'cluster/compare.sh --kafka-gateway' ;;
  'typical 2') measure "$@" kafka-typical 'cluster/compare.sh --kafka-typical' ;;
  'service 2') measure "$@" kafka-service 'bench/kafka/versus.sh service OUT' ;;
  'builds 2') measure "$@" builds 'bench/kafka/versus.sh builds OUT' ;;
  'report 2') need_go; go -C "$HERE" run ./render "$(realpath -m "$2")" ;;
  '-h 1' | '--help 1') usage ;;
  *) usage >&2; exit 2 ;;
esac
