#!/usr/bin/env bash
# Runs Apache Kafka on loopback, for versus.sh and services/kafka/clients.
set -euo pipefail
HERE=$(cd "$(dirname "${BASH_SOURCE[0]}")" && pwd)
# shellcheck source=cluster/lib.sh
source "$HERE/../../cluster/lib.sh"

usage() {
  cat <<'TEXT'
Usage: bench/kafka/kafka.sh fetch          download the jars into target/peers/kafka, with Maven
       bench/kafka/kafka.sh version        print Kafka's version
       bench/kafka/kafka.sh up DIR PORT    start three brokers in a new directory, and print their addresses
       bench/kafka/kafka.sh down DIR       stop them and remove their data

The brokers listen on PORT to PORT+2, and their KRaft controllers on PORT+10 to PORT+12. Topics get three replicas
and min.insync.replicas=2.

Environment:
  KAFKA_BROKERS 1 for a single broker, without replication [3]
  KAFKA_HEAP    the heap of each broker [1G, as in Kafka's start script]
  KAFKA_EXTRA   more lines for each broker's properties; they override the others
  KAFKA_LIBS    for up: a folder with the jars of another release of Kafka
TEXT
}

LIBS=$TARGET_DIR/peers/kafka/libs
VERSION=$(sed -n 's:.*<kafka.version>\(.*\)</kafka.version>:\1:p' "$HERE/pom.xml")
HEAP=${KAFKA_HEAP:-1G}
BROKERS=${KAFKA_BROKERS:-3}
MAJORITY=$((BROKERS / 2 + 1))

common=(-cp "${KAFKA_LIBS:-$LIBS}/*" -Djava.awt.headless=true -Djava.net.preferIPv4Stack=true
  -Dlog4j2.configurationFile="$HERE/log4j2.properties")
tool=(java -Xmx256m -XX:+UseSerialGC -XX:TieredStopAtLevel=1 "${common[@]}")
# The options of Kafka's start script, without JMX.
broker=(java -Xms"$HEAP" -Xmx"$HEAP" -server -XX:+UseG1GC -XX:MaxGCPauseMillis=20
  -XX:InitiatingHeapOccupancyPercent=35 -XX:+ExplicitGCInvokesConcurrent -XX:MaxInlineLevel=15 "${common[@]}")

fetched() { [[ -e $LIBS/complete && -e $LIBS/kafka_2.13-$VERSION.jar ]]; }

fetch() {
  ! fetched || return 0
  command -v mvn >/dev/null || die "there is no Maven to download Kafka with"
  # Jars of another version must not stay on the class path.
  rm -rf -- "$LIBS"
  mkdir -p "$LIBS"
  mvn -q -B -f "$HERE/pom.xml" dependency:copy-dependencies -DincludeScope=runtime \
    -DoutputDirectory="$(realpath "$LIBS")" >&2 || die "Kafka $VERSION could not be downloaded"
  touch "$LIBS/complete"
}

listens() { (exec 3<>"/dev/tcp/127.0.0.1/$1") 2>/dev/null; }

# properties DIR PORT N: the configuration of broker N.
properties() {
  local client=127.0.0.1:$(($2 + $3 - 1)) controller=127.0.0.1:$(($2 + $3 + 9)) n voters=''
  for n in $(seq "$BROKERS"); do voters+=,$n@127.0.0.1:$(($2 + n + 9)); done
  cat <<END
process.roles=broker,controller
node.id=$3
controller.quorum.voters=${voters#,}
listeners=PLAINTEXT://$client,CONTROLLER://$controller
advertised.listeners=PLAINTEXT://$client
listener.security.protocol.map=PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT
controller.listener.names=CONTROLLER
inter.broker.listener.name=PLAINTEXT
log.dirs=$1/data$3
default.replication.factor=$BROKERS
min.insync.replicas=$MAJORITY
offsets.topic.replication.factor=$BROKERS
transaction.state.log.replication.factor=$BROKERS
transaction.state.log.min.isr=$MAJORITY
share.coordinator.state.topic.replication.factor=$BROKERS
share.coordinator.state.topic.min.isr=$MAJORITY
${KAFKA_EXTRA:-}
END
}

# ours PID DIR: whether the process is a broker of this directory, and not another one that has reused its id.
ours() { grep -qaF "$2/broker" "/proc/$1/cmdline" 2>/dev/null || jobs -pr | grep -qx "$1"; }

# wait_until_started DIR
wait_until_started() {
  local deadline=$((SECONDS + 400)) n pid
  for n in $(seq "$BROKERS"); do
    until grep -q 'Kafka Server started' "$1/broker$n.log"; do
      for pid in $(<"$1/pids"); do
        if ! ours "$pid" "$1" || ((SECONDS > deadline)); then
          tail -n 15 "$1"/broker*.log >&2
          die "the brokers did not start"
        fi
      done
      sleep 0.5
    done
  done
}

up() {
  local dir=$1 port=$2 cluster n
  [[ -n ${KAFKA_LIBS:-} ]] || fetched || die "Kafka's jars are missing" "bench/kafka/kafka.sh fetch"
  [[ -z $(ls -A "$dir" 2>/dev/null) ]] || die "$dir is not empty"
  for n in $(seq 0 $((BROKERS - 1))) $(seq 10 $((BROKERS + 9))); do
    ! listens $((port + n)) || die "port $((port + n)) is in use"
  done
  mkdir -p "$dir"
  dir=$(realpath "$dir")
  : >"$dir/pids"
  # shellcheck disable=SC2064  # the variable is local
  trap "down $(printf %q "$dir")" EXIT
  # 16 bytes in base64.
  cluster=Q$(od -An -N10 -tx1 /dev/urandom | tr -d ' \n')A
  for n in $(seq "$BROKERS"); do
    properties "$dir" "$port" "$n" >"$dir/broker$n.properties"
    "${tool[@]}" kafka.tools.StorageTool format -t "$cluster" -c "$dir/broker$n.properties" >"$dir/broker$n.log" 2>&1 &
  done
  # If formatting fails, the broker exits at its start, and its log shows both errors.
  wait
  for n in $(seq "$BROKERS"); do
    "${broker[@]}" kafka.Kafka "$dir/broker$n.properties" </dev/null >>"$dir/broker$n.log" 2>&1 &
    echo $! >>"$dir/pids"
  done
  wait_until_started "$dir"
  trap - EXIT
  seq -s , -f 127.0.0.1:%g "$port" $((port + BROKERS - 1))
}

gone() { ! ours "$@"; }

down() {
  [[ -f $1/pids ]] || return 0
  local dir pid
  dir=$(realpath "$1")
  # The data is discarded, so there is no need for an orderly shutdown.
  for pid in $(<"$dir/pids"); do gone "$pid" "$dir" || kill -KILL "$pid"; done
  for pid in $(<"$dir/pids"); do wait_for 30 gone "$pid" "$dir" || die "broker $pid can't be killed"; done
  rm -rf -- "$dir"/data[123] "$dir"/broker[123].{properties,log} "$dir/pids"
  rmdir --ignore-fail-on-non-empty -- "$dir"
}

case "${1:-} $#" in
  'fetch 1') fetch ;;
  'version 1') echo "$VERSION" ;;
  'up 3') up "$2" "$3" ;;
  'down 2') down "$2" ;;
  '-h 1' | '--help 1') usage ;;
  *) usage >&2; exit 2 ;;
esac
