#!/usr/bin/env bash
# Installs real Kafka clients, and runs them against the gateway and against Apache Kafka.
set -euo pipefail
HERE=$(cd "$(dirname "${BASH_SOURCE[0]}")" && pwd)
# shellcheck source=cluster/lib.sh
source "$HERE/../../../cluster/lib.sh"
PATH=$PATH:/usr/local/go/bin

ALL=(kcat franz-go sarama confluent-kafka kafka-python aiokafka kafkajs java console streams flink connect verifiable
  whole-topic)

usage() {
  cat <<TEXT
Usage: services/kafka/clients/check.sh [--against quorate|apache] [CLIENT...]
       services/kafka/clients/check.sh --lint
       services/kafka/clients/check.sh --decode FILE   (from packing/tests/mutations.rs)

Without arguments, all clients run against both servers. They are installed into target/peers/kafka-clients.

Clients: ${ALL[*]}

Environment:
  QUORATE_BIN_DIR     the folder with quorate and quorate-node [target/release]
TEXT
}

TOOLS=$TARGET_DIR/peers/kafka-clients
export KAFKA_CLIENTS_DIR=$TOOLS QUORATE_BIN_DIR=$BIN_DIR PYTHONDONTWRITEBYTECODE=1
export PIP_DISABLE_PIP_VERSION_CHECK=1 PIP_ROOT_USER_ACTION=ignore

# client/python/lint.sh covers the Python. Go and Java are vetted when they are built.
lint() {
  if apt_install shellcheck:shellcheck; then
    (cd "$ROOT" && shellcheck --external-sources "$HERE/check.sh")
  else
    skipped shellcheck 'it is not installed (Debian: shellcheck)'
  fi
  command -v gofmt >/dev/null || { skipped go 'there is no Go'; return; }
  [[ -z $(gofmt -l "$HERE/go") ]] || die "Go files are not formatted" "gofmt -w $HERE/go"
}

# once FOLDER PINS COMMAND...: fills a folder of $TOOLS, unless that was done for the same file of versions.
once() {
  ! cmp -s "$HERE/$2" "$TOOLS/$1/installed" || return 0
  rm -rf -- "${TOOLS:?}/$1"
  mkdir -p "$TOOLS/$1"
  "${@:3}" "$TOOLS/$1"
  cp "$HERE/$2" "$TOOLS/$1/installed"
}

with_pip() { python3 -m pip install --quiet --requirement "$HERE/python/requirements.txt" --target "$1"; }
with_npm() { cp "$HERE"/node/package*.json "$1" && npm ci --prefix "$1" --ignore-scripts --no-audit --no-fund; }
with_maven() {
  mvn -q -B -f "$HERE/pom.xml" -P "${1##*/}" dependency:copy-dependencies -DincludeScope=runtime -DoutputDirectory="$1"
}
build_go() { (cd "$HERE/go" && go vet ./adapter "./$1" && go build -o "$TOOLS/$1" "./$1"); }

# build_java PROFILE [CLASS]
build_java() {
  once "$1" pom.xml with_maven
  [[ -n ${2:-} && ! $TOOLS/classes/$2.class -nt $HERE/java/$2.java ]] || return 0
  javac -Xlint:all,-path,-classfile -Werror -proc:none -cp "$TOOLS/$1/*" -d "$TOOLS/classes" "$HERE/java/$2.java"
}

has_java() { apt_install javac:default-jdk-headless mvn:maven; }

has_postgres() {
  compgen -G '/usr/lib/postgresql/*/bin/initdb' >/dev/null || apt_install initdb:postgresql || return 1
  local initdb
  initdb=$(command -v initdb || compgen -G '/usr/lib/postgresql/*/bin/initdb' | tail -n 1)
  export POSTGRES_BIN_DIR=${initdb%/*}
}

# Sets `lacking` to what the client needs and this machine can't install.
find_lacking() {
  lacking=''
  case $1 in
    franz-go | sarama) command -v go >/dev/null || lacking=Go ;;
    confluent-kafka | kafka-python | aiokafka)
      python3 -m pip --version >/dev/null 2>&1 || apt_install pip3:python3-pip || lacking=pip ;;
    kafkajs) command -v npm >/dev/null || lacking=npm ;;
    whole-topic) { has_java && command -v go >/dev/null; } || lacking='a JDK, Maven and Go' ;;
    kcat) apt_install kcat:kcat || lacking=kcat ;;
    connect) { has_java && apt_install kcat:kcat && has_postgres; } || lacking='a JDK, Maven, kcat and PostgreSQL' ;;
    *) { has_java && apt_install kcat:kcat; } || lacking='a JDK, Maven and kcat' ;;
  esac
}

install() {
  case $1 in
    franz-go) build_go franz ;;
    sarama) build_go sarama ;;
    confluent-kafka | kafka-python | aiokafka) once python python/requirements.txt with_pip ;;
    kafkajs) once node node/package-lock.json with_npm ;;
    java) build_java kafka Adapter ;;
    whole-topic) build_java kafka Adapter; go -C "$ROOT/client/conformance/go" build -o "$TOOLS" ./topicworker ;;
    console | verifiable) build_java kafka ;;
    streams) build_java kafka WordCount ;;
    flink) build_java kafka Adapter; build_java flink UpperCase ;;
    connect) build_java kafka; build_java plugins/debezium ;;
  esac
}

# decode FILE: franz-go and Java must find the same records in these batches as nodes do.
decode() {
  { has_java && command -v go >/dev/null; } || { skipped kafka-decoders 'they need a JDK, Maven and Go'; return; }
  build_java kafka Decode
  build_go decode
  "$TOOLS/decode" "$1"
  java -cp "$TOOLS/kafka/*:$TOOLS/classes" Decode "$1"
}

servers=(apache quorate)
case ${1:-} in
  -h | --help) usage; exit ;;
  --lint) lint; exit ;;
  --decode) decode "${2:?a file}"; exit ;;
  --against) servers=("${2:?quorate or apache}"); shift 2 ;;
esac
(($#)) || set -- "${ALL[@]}"

if ! apt_install python3:python3 || ! python3 -c 'import sys; sys.exit(sys.version_info < (3, 10))'; then
  skipped python 'the Kafka clients need Python 3.10 or later'
  exit
fi
mkdir -p "$TOOLS"
clients=() against=()
for client; do
  [[ " ${ALL[*]} " == *" $client "* ]] || { usage >&2; exit 2; }
  find_lacking "$client"
  [[ -z $lacking ]] || { skipped "$client" "it needs $lacking"; continue; }
  install "$client"
  clients+=("$client")
done
for server in "${servers[@]}"; do
  if [[ $server == apache ]]; then
    { has_java && apt_install openssl:openssl; } || { skipped apache-kafka 'it needs a JDK, Maven and openssl'; continue; }
    "$ROOT/bench/kafka/kafka.sh" fetch
  fi
  against+=(--against "$server")
done
((${#clients[@]} && ${#against[@]})) || exit 0
exec python3 -u "$HERE/run.py" "${against[@]}" "${clients[@]}"
