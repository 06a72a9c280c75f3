#!/usr/bin/env bash
# The fault suite with Kafka's clients. franz-go has a run for each group protocol and one with transactions, and Java and
# librdkafka each have one with KIP-848. These must be valid, and a run with a careless client must not.
# QUORATE_BIN_DIR is the folder with jepsen, quorate and quorate-node. Arguments go to `jepsen test` in the runs of groups.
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

sdks=(kafka kafka-kip848)
for library in java librdkafka; do
  code=0
  "$ROOT/services/kafka/clients/check.sh" --members "$library" >/dev/null || code=$?
  case $code in
    0) sdks+=("kafka-$library") ;;
    3) skipped "kafka-$library" "this machine can't install it" ;;
    *) exit "$code" ;;
  esac
done

for sdk in "${sdks[@]}"; do
  run "$sdk" --sdk "$sdk" --nemesis kill,pause,partition,reply-loss --time-limit 60 --nemesis-interval 7 "$@" ||
    failed "$sdk" "--sdk $sdk under faults"
  good "$sdk: $(grep '^the Kafka clients had' "$store/$sdk.txt")"
done

run transactions --plan "$ROOT/jepsen/scenarios/transactions.json" --seed "${QUORATE_SEED:-$RANDOM}" ||
  failed transactions 'transactions under faults'
good "$(grep '^the transactions of' "$store/transactions.txt")"

# The nodes have no faults here, so this also shows that those of the gateways lose answers.
run careless-kafka --sdk careless-kafka --nemesis none --time-limit 30 || true
for anomaly in duplicate-record read-gap; do
  grep -q "$anomaly" "$store/careless-kafka.txt" || failed careless-kafka "a careless client shows no $anomaly"
done
good 'a careless client is caught'
rm -r "$store"
