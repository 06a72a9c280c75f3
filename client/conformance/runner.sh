#!/usr/bin/env bash
# Prints the command that starts the runner of an SDK, as a line for a shell:
#   runner.sh rust|python|go|typescript|careless|kafka-scenarios|kafka|kafka-kip848|kafka-java|kafka-librdkafka|careless-kafka FOLDER
# Quick builds go into the folder. If anything else is missing, it reports that and exits with 3.
set -euo pipefail
: "${QUORATE_BIN_DIR:?must name the folder in which cargo builds}"
QUORATE_BIN_DIR=$(cd "$QUORATE_BIN_DIR" && pwd)
cd "$(dirname "${BASH_SOURCE[0]}")"
PATH=$PATH:/usr/local/go/bin  # where Go is, unless it is somewhere better
sdk=${1:?the name of an SDK} folder=${2:?a folder}

missing() { echo "$1" >&2; exit 3; }

case $sdk in
  rust | careless)
    rust=$QUORATE_BIN_DIR/examples/conformance
    [[ -x $rust ]] || missing "there is no $rust (cargo build --release -p quorate-client --example conformance)"
    command=("$rust")
    # This one is wrong on purpose.
    [[ $sdk == rust ]] || command+=(careless)
    ;;
  python)
    native=$QUORATE_BIN_DIR/lib_native.so
    python=$(python3 -c 'import sys; print(sys.executable)') ||  # which starts faster than what a version manager puts there
      missing 'there is no python3'
    if [[ -e $native ]]; then
      cp -r ../python/python "$folder/python"
      cp "$native" "$folder/python/quorate/_native.abi3.so"
    fi
    command=(env "PYTHONPATH=$folder/python" "$python" "$PWD/python/runner.py")
    PYTHONPATH=$folder/python "$python" -c 'import quorate' 2>/dev/null ||
      missing "there is no $native, and no installed package (in client/python: cargo build --release --features shared)"
    ;;
  go)
    command -v go >/dev/null || missing 'there is no go'
    cd go
    go mod download
    go vet ./...
    go build -o "$folder/go" .
    command=("$folder/go")
    ;;
  kafka-scenarios)
    command -v go >/dev/null || missing 'there is no go'
    go -C kafka build -o "$folder/kafka-scenarios" ./scenarios
    command=("$folder/kafka-scenarios")
    ;;
  kafka | kafka-kip848 | careless-kafka)
    command -v go >/dev/null || missing 'there is no go'
    go -C kafka build -o "$folder/kafka" .
    command=("$folder/kafka")
    [[ $sdk != careless-kafka ]] || command+=(careless)
    ;;
  kafka-java | kafka-librdkafka)
    command -v go >/dev/null || missing 'there is no go'
    go -C kafka build -o "$folder/kafka" .
    members=$(../../services/kafka/clients/check.sh --members "${sdk#kafka-}")
    mapfile -t words <<<"$members"
    command=("$folder/kafka" members "${words[@]}")
    ;;
  typescript)
    command -v node >/dev/null || missing 'there is no node'
    [[ -e ../typescript/dist/index.js ]] || missing 'it is not built (client/typescript/check.sh does it)'
    command=(node "$PWD/typescript/runner.mjs")
    ;;
  *) echo "there is no SDK for $sdk" >&2; exit 1 ;;
esac
printf '%q ' "${command[@]}"
