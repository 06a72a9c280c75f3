#!/usr/bin/env bash
# The fault suite with Kafka's clients. franz-go has a run for each group protocol, and Java and librdkafka each have one with
# KIP-848. franz-go, librdkafka, KafkaJS and Java each have one with transactions.
# These must be valid, and a run with a careless client must not.
#
#   jepsen/kafka.sh [OPTION...]         the options go to `jepsen test` in the runs of groups
#   jepsen/kafka.sh --next-to COMMIT    only the libraries' transactions, with one gateway of the last release, at COMMIT
#
# QUORATE_BIN_DIR is the folder with jepsen, quorate and quorate-node. The release is built by jepsen/upgrade.sh, unless
# QUORATE_RELEASED_BIN_DIR has its programs.
set -euo pipefail
# shellcheck source=cluster/lib.sh
source "$(dirname "${BASH_SOURCE[0]}")/../cluster/lib.sh"
PATH=$PATH:/usr/local/go/bin
command -v go >/dev/null || { skipped kafka-faults 'there is no Go'; exit 0; }

client=$ROOT/client/conformance/kafka
[[ -z $(gofmt -l "$client") ]] || die "Go files are not formatted" "gofmt -w $client"
go -C "$client" vet .
go -C "$client" test .

store=$(mktemp -d -p "$BIN_DIR")  # on a real disk
# run NAME OPTION...
run() { "$BIN_DIR/jepsen" test --backend process --store "$store" "${@:2}" >"$store/$1.txt" 2>&1; }
failed() { cat "$store/$1.txt"; die "$2: see above, and $store"; }

# installs PROGRAM LIBRARY: fails if this machine can't install the library.
installs() {
  local code=0
  "$ROOT/services/kafka/clients/check.sh" "--$1" "$2" >/dev/null || code=$?
  case $code in
    0) ;;
    3) skipped "kafka-$2" "this machine can't install it"; return 1 ;;
    *) exit "$code" ;;
  esac
}

# transactions LIBRARY OPTION...
transactions() {
  run "transactions-$1" "${@:2}" --seed "${QUORATE_SEED:-$RANDOM}" || failed "transactions-$1" "transactions of $1 under faults"
  good "$1: $(grep '^the transactions of' "$store/transactions-$1.txt")"
}

# under_kills LIBRARY OPTION...: the schedule begins without faults, where a worker must get no error.
under_kills() {
  [[ $1 == franz-go ]] || installs transactions "$1" || return 0
  transactions "$1" --workload transactions --transactions-with "$1" --install secured --groups 2 --rate 20 \
    --schedule "$ROOT/jepsen/scenarios/transactions-kills.json" --time-limit 75 "${@:2}"
}

if [[ ${1:-} == --next-to ]]; then
  release=${2:?the commit of the last release}
  programs=${QUORATE_RELEASED_BIN_DIR:-$("$ROOT/jepsen/upgrade.sh" --build "$release")}
  for library in franz-go librdkafka kafkajs java; do under_kills "$library" --gateway-programs "$programs"; done
  rm -r "$store"
  exit
fi

sdks=(kafka kafka-kip848)
for library in java librdkafka; do
  if installs members "$library"; then sdks+=("kafka-$library"); fi
done

for sdk in "${sdks[@]}"; do
  run "$sdk" --sdk "$sdk" --nemesis kill,pause,partition,reply-loss --time-limit 60 --nemesis-interval 7 "$@" ||
    failed "$sdk" "--sdk $sdk under faults"
  good "$sdk: $(grep '^the Kafka clients had' "$store/$sdk.txt")"
done

transactions franz-go --plan "$ROOT/jepsen/scenarios/transactions.json"
if installs transactions librdkafka; then
  transactions librdkafka --plan "$ROOT/jepsen/scenarios/transactions-outages.json"
fi
under_kills kafkajs
under_kills java

run restricted --install secured --groups 2 --services kafka --rate 20 --nemesis restricted-commits --time-limit 30 \
  --nemesis-interval 12 || failed restricted 'commits under new limits'
good 'no limit, quota or revocation stops a decided commit'

# The nodes have no faults here, so this also shows that those of the gateways lose answers.
run careless-kafka --sdk careless-kafka --nemesis none --time-limit 30 || true
for anomaly in duplicate-record read-gap; do
  grep -q "$anomaly" "$store/careless-kafka.txt" || failed careless-kafka "a careless client shows no $anomaly"
done
good 'a careless client is caught'
rm -r "$store"
