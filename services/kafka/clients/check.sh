#!/usr/bin/env bash
# Installs real Kafka clients, and runs them against the gateway and against Apache Kafka.
set -euo pipefail
HERE=$(cd "$(dirname "${BASH_SOURCE[0]}")" && pwd)
# shellcheck source=cluster/lib.sh
source "$HERE/../../../cluster/lib.sh"
PATH=$PATH:/usr/local/go/bin

# The libraries' own tests. Some dial made-up hosts, so they run in a network namespace that has only loopback.
OWN_SUITES=(franz-go-suite kafka-go-suite kafka-python-suite)
EXACTLY_ONCE=(exactly-once-streams exactly-once-flink exactly-once-connect)
ALL=(kcat franz-go sarama sarama-2.8 sarama-3.6 confluent-kafka kafka-python kafka-python-2.8 aiokafka kafkajs java
  kafkajs-reconnects kafka-go-reconnects console streams flink connect verifiable verifiable-kip-848 whole-topic
  logins "${EXACTLY_ONCE[@]}" migration migration-3.9)

usage() {
  cat <<TEXT
Usage: services/kafka/clients/check.sh [--against quorate|apache] [CLIENT...]
       services/kafka/clients/check.sh [--against quorate|apache] --own-suites [SUITE...]
       services/kafka/clients/check.sh --next-to COMMIT [exactly-once-JOB...]
       services/kafka/clients/check.sh --lint
       services/kafka/clients/check.sh --decode FILE   (from packing/tests/mutations.rs)
       services/kafka/clients/check.sh --members java|librdkafka   (from the fault suite)
       services/kafka/clients/check.sh --transactions java|librdkafka|kafkajs   (from the fault suite)

Without arguments, all clients run against both servers. They are installed into target/peers/kafka-clients.
With --next-to, one of the two gateways is of that commit, which jepsen/upgrade.sh builds. Gateways serve side by
side only with those of the previous release: 104104aa is 0.10.0.

Clients: ${ALL[*]}

The libraries' own test suites: ${OWN_SUITES[*]}

Environment:
  QUORATE_BIN_DIR           the folder with quorate and quorate-node [target/release]
  QUORATE_RELEASED_BIN_DIR  the programs of the release; then it is not built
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
  if command -v node >/dev/null; then
    for script in "$HERE"/node/*.cjs; do node --check "$script"; done
  else
    skipped kafkajs 'there is no Node.js'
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

# build_go_suite NAME PACKAGE: compiles a library's own tests. They run in the package's folder, which has their files.
build_go_suite() {
  go -C "$HERE/go/suites" test -c -vet=off -o "$TOOLS/$1/tests" "$2"
  ln -sfn "$(go -C "$HERE/go/suites" list -f '{{.Dir}}' "$2")" "$TOOLS/$1/source"
}

# Only kafka-python's source package has its tests. It lacks two of their files, which start a broker.
with_kafka_python_tests() {
  python3 -m pip install --quiet --requirement "$HERE/python/suite-requirements.txt" --target "$1/packages"
  python3 -m pip download --quiet --no-deps --no-binary kafka-python --dest "$1" \
    "$(grep '^kafka-python==' "$HERE/python/suite-requirements.txt")"
  tar --extract --file "$1"/kafka_python-*.tar.gz --directory "$1" --strip-components 1 --wildcards '*/test'
  touch "$1/test/__init__.py"
  cp "$HERE/python/external_service.py" "$1/test/service.py"
}

# build_java PROFILE [CLASS]
build_java() {
  once "$1" pom.xml with_maven
  [[ -n ${2:-} && ! $TOOLS/classes/$2.class -nt $HERE/java/$2.java ]] || return 0
  javac -Xlint:all,-path,-classfile -Werror -proc:none -cp "$TOOLS/$1/*:$TOOLS/classes" -d "$TOOLS/classes" \
    "$HERE/java/$2.java"
}

has_java() { apt_install javac:default-jdk-headless mvn:maven; }

has_pip() { python3 -m pip --version >/dev/null 2>&1 || apt_install pip3:python3-pip; }

has_postgres() {
  compgen -G '/usr/lib/postgresql/*/bin/initdb' >/dev/null || apt_install initdb:postgresql || return 1
  local initdb
  initdb=$(command -v initdb || compgen -G '/usr/lib/postgresql/*/bin/initdb' | tail -n 1)
  export POSTGRES_BIN_DIR=${initdb%/*}
}

ISOLATED=(unshare --net)
((EUID == 0)) || ISOLATED+=(--map-root-user)
can_isolate() { apt_install ip:iproute2 unshare:util-linux && "${ISOLATED[@]}" ip link set lo up; }

# Sets `lacking` to what the client needs and this machine can't install.
find_lacking() {
  lacking=''
  case $1 in
    *-suite) can_isolate || lacking='a network namespace' ;;
    whole-topic | logins) ;;
    *) apt_install kcat:kcat || lacking=kcat ;;
  esac
  case $1 in
    kcat) ;;
    franz-go* | sarama* | kafka-go-*) command -v go >/dev/null || lacking=Go ;;
    confluent-kafka | kafka-python* | aiokafka) has_pip || lacking=pip ;;
    kafkajs*) command -v npm >/dev/null || lacking=npm ;;
    whole-topic) { has_java && command -v go >/dev/null; } || lacking='a JDK, Maven and Go' ;;
    logins) { has_java && has_pip && command -v npm >/dev/null; } || lacking='a JDK, Maven, pip and npm' ;;
    *connect) { has_java && has_postgres; } || lacking='a JDK, Maven and PostgreSQL' ;;
    migration*) { has_java && apt_install openssl:openssl; } || lacking='a JDK, Maven and openssl' ;;
    *) has_java || lacking='a JDK and Maven' ;;
  esac
}

install() {
  case $1 in
    franz-go) build_go franz ;;
    sarama*) build_go sarama ;;
    confluent-kafka | kafka-python | kafka-python-2.8 | aiokafka) once python python/requirements.txt with_pip ;;
    kafka-go-reconnects) build_go segmentio ;;
    kafkajs*) once node node/package-lock.json with_npm ;;
    java) build_java kafka Adapter ;;
    whole-topic) build_java kafka Adapter; go -C "$ROOT/client/conformance/go" build -o "$TOOLS" ./topicworker ;;
    logins) build_java kafka Logins; install confluent-kafka; once node node/package-lock.json with_npm ;;
    console | verifiable*) build_java kafka ;;
    *streams) build_java kafka WordCount ;;
    *flink) build_java kafka Adapter; build_java flink UpperCase ;;
    *connect) build_java kafka; build_java plugins/debezium ;;
    migration) build_java kafka Adapter; build_java mirror; "$ROOT/bench/kafka/kafka.sh" fetch ;;
    migration-3.9) build_java kafka Adapter; build_java kafka-3 ;;
    franz-go-suite) build_go_suite "$1" github.com/twmb/franz-go/pkg/kgo ;;
    kafka-go-suite) build_go_suite "$1" github.com/segmentio/kafka-go ;;
    kafka-python-suite)
      once python python/requirements.txt with_pip
      once "$1" python/suite-requirements.txt with_kafka_python_tests ;;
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

# The start of the command for a Java program in the fault suite. With SASL, Kafka's client looks up the name of each
# broker's address in its network thread. The suite's namespaces reach no DNS server, so it gets only the hosts file.
SMALL_JVM=(java -Xmx256m -XX:+UseSerialGC -XX:TieredStopAtLevel=1 -Djava.net.preferIPv4Stack=true
  -Djdk.net.hosts.file=/etc/hosts
  "-Dlog4j2.configurationFile=$ROOT/bench/kafka/log4j2.properties" -cp "$TOOLS/classes:$TOOLS/kafka/*")

# members LIBRARY: installs the program that runs a group's members in the fault suite, and prints its command, a word
# on each line. It exits with 3 if this machine can't install the library.
members() {
  case $1 in
    java)
      has_java >&2 || { echo 'it needs a JDK and Maven' >&2; exit 3; }
      build_java kafka Adapter >&2
      build_java kafka Members >&2
      printf '%s\n' "${SMALL_JVM[@]}" Members
      ;;
    librdkafka)
      has_pip >&2 || { echo 'it needs pip' >&2; exit 3; }
      install confluent-kafka >&2
      printf '%s\n' env "PYTHONPATH=$TOOLS/python" python3 -B "$HERE/python/members.py"
      ;;
    *) usage >&2; exit 2 ;;
  esac
}

# transactions LIBRARY: the same for the program that runs transactions, but the command is one line for a shell.
transactions() {
  # The runs of a swarm start together.
  mkdir -p "$TOOLS"
  exec 9>"$TOOLS/installing"
  flock 9
  case $1 in
    java)
      has_java >&2 || { echo 'it needs a JDK and Maven' >&2; exit 3; }
      build_java kafka Adapter >&2
      build_java kafka Transactions >&2
      printf '%q ' "${SMALL_JVM[@]}" Transactions
      ;;
    librdkafka)
      has_pip >&2 || { echo 'it needs pip' >&2; exit 3; }
      install confluent-kafka >&2
      printf '%q ' env "PYTHONPATH=$TOOLS/python" python3 -B "$HERE/python/transactions.py"
      ;;
    kafkajs)
      command -v npm >/dev/null || { echo 'it needs npm' >&2; exit 3; }
      install kafkajs >&2
      printf '%q ' env "NODE_PATH=$TOOLS/node/node_modules" node "$HERE/node/transactions.cjs"
      ;;
    *) usage >&2; exit 2 ;;
  esac
}

servers=(apache quorate)
case ${1:-} in
  -h | --help) usage; exit ;;
  --lint) lint; exit ;;
  --decode) decode "${2:?a file}"; exit ;;
  --members) members "${2:?java or librdkafka}"; exit ;;
  --transactions) transactions "${2:?java, librdkafka or kafkajs}"; exit ;;
  --against) servers=("${2:?quorate or apache}"); shift 2 ;;
  --next-to)
    release=${2:?the commit of a release}
    shift 2
    KAFKA_GATEWAY_PROGRAMS=${QUORATE_RELEASED_BIN_DIR:-$("$ROOT/jepsen/upgrade.sh" --build "$release")}
    export KAFKA_GATEWAY_PROGRAMS
    servers=(quorate)
    ALL=("${EXACTLY_ONCE[@]}")
    ;;
esac
runner=(python3 -u "$HERE/run.py")
if [[ ${1:-} == --own-suites ]]; then
  shift
  ALL=("${OWN_SUITES[@]}")
  runner=("${ISOLATED[@]}" "${runner[@]}" --own-suites)
fi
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
exec "${runner[@]}" "${against[@]}" "${clients[@]}"
