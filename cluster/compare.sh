#!/usr/bin/env bash
# Compares Quorate with other replicated systems on this machine.
set -euo pipefail
# By default, measure the same build that is released (docs/adr/0014).
: "${QUORATE_BUILD_PROFILE:=dist}"
# shellcheck source=cluster/lib.sh
source "$(dirname "${BASH_SOURCE[0]}")/lib.sh"

usage() {
  cat <<'TEXT'
Usage: cluster/compare.sh [--only-kafka | --kafka-gateway | --kafka-typical | --no-kafka] [--only-debian]
                          [options of `quorate-bench compare`]

Builds Quorate, finds or downloads etcd, NATS JetStream and Redis, starts three nodes of each on this
machine and runs the same loads on all of them, in turns. Writes compare.json, compare.md and
compare.svg to docs/performance (or --out DIR). That takes about half an hour; for a quick look, use
--rounds 1 --duration 2s --no-kafka.

Then it compares Quorate with Kafka, with and without fsync, and writes kafka.json, kafka.md and
kafka.svg to the same directory. That takes 13 minutes, and needs Java 17, Maven and Go. The options
--rounds, --duration and --out apply to both parts; bench/kafka/versus.sh --help has further settings.

The programs of the other systems are, in this order:
  those named by QUORATE_ETCD, QUORATE_NATS and QUORATE_REDIS;
  etcd and NATS, built with go into target/peers;
  those in the PATH;
  Debian packages, unpacked into target/peers without installing them.
A system without a program is left out.

  --only-kafka    compare only with Kafka
  --kafka-gateway compare only Quorate's Kafka gateway, with Kafka and with the SDK; 11 minutes
  --kafka-typical compare only the gateway with Kafka, with compressed JSON on many partitions; 11 minutes
  --no-kafka      leave Kafka out; --only LIST implies this
  --only-debian   don't build anything with go, which also leaves Kafka out

Environment:
  QUORATE_BUILD_PROFILE   cargo's profile [dist]; the reports name the profile that was measured
  QUORATE_BIN_DIR         use quorate, quorate-node and quorate-bench from this directory, and don't build them
TEXT
}

# The versions in the published results. If one needs a newer Go, `go` downloads that, unless GOTOOLCHAIN forbids it.
ETCD_VERSION=v3.7.5
NATS_VERSION=v2.15.4
PEERS_DIR=${CARGO_TARGET_DIR:-$ROOT/target}/peers
VERSUS=$ROOT/bench/kafka/versus.sh

typed="cluster/compare.sh${*:+ $*}"
use_go=yes kafka=yes others=yes out=docs/performance arguments=() not_for_kafka='' versus=run only=''
while (($#)); do
  case $1 in
    -h | --help) usage; exit 0 ;;
    --only-debian) use_go=no kafka=no ;;
    --only-kafka) others=no only=$1 versus=run ;;
    --kafka-gateway) others=no only=$1 versus=gateway ;;
    --kafka-typical) others=no only=$1 versus=typical ;;
    --no-kafka) kafka=no ;;
    --rounds=* | --duration=* | --out=* | --only=*) set -- "${1%%=*}" "${1#*=}" "${@:2}"; continue ;;
    --rounds | --duration | --out | --only)
      (($# > 1)) || die "$1 needs a value"
      arguments+=("$1" "$2")
      case $1 in
        --rounds) export ROUNDS=$2 ;;
        # Go's durations need a unit, and have no spaces.
        --duration) export DURATION=${2// /}; [[ $DURATION == *[a-z] ]] || DURATION+=s ;;
        --out) out=$2 ;;
        --only) kafka=no ;;
      esac
      shift
      ;;
    *) arguments+=("$1") not_for_kafka+=" $1" ;;
  esac
  shift
done
if [[ $others == no ]]; then
  [[ $kafka == yes ]] || die "$only can't be combined with --no-kafka, --only or --only-debian"
  [[ -z $not_for_kafka ]] || die "$only does not take$not_for_kafka" "bench/kafka/versus.sh --help"
fi

# Builds a program with go, in a temporary module: `go install` refuses modules with replace directives,
# which etcd has.
from_go() {
  local name=$1 module=$2 version=$3
  command -v go >/dev/null && [[ $use_go == yes ]] || return 1
  local program=$PEERS_DIR/$name-$version
  if [[ ! -x $program ]]; then
    info "building $name $version from $module"
    local work
    work=$(mktemp -d "$PEERS_DIR/build.XXXXXX")
    if ! (cd "$work" && go mod init compare && go get "$module@$version" &&
      go build -trimpath -ldflags '-s -w' -o "$program" "$module") >"$PEERS_DIR/$name.log" 2>&1; then
      warn "$name $version could not be built; see $PEERS_DIR/$name.log"
      rm -rf -- "$work"
      return 1
    fi
    rm -rf -- "$work"
  fi
  echo "$program" >&3
}

# Unpacks a program from Debian packages. They are not installed, which would start a service.
# from_debian NAME FILE PACKAGE...: FILE is the program, the packages have it and its libraries.
from_debian() {
  local name=$1 file=$2 dir=$PEERS_DIR/debian-$1 program=$PEERS_DIR/$1
  shift 2
  command -v apt-get >/dev/null && command -v dpkg-deb >/dev/null || return 1
  # Also again if this checkout was moved, as the script has the path of the libraries.
  if ! "$program" --version >/dev/null 2>&1; then
    info "downloading $name from Debian"
    local package
    rm -rf -- "$dir"
    mkdir -p "$dir"
    if ! (cd "$dir" && apt-get download "$@" && for package in *.deb; do dpkg-deb -x "$package" .; done) \
      >"$PEERS_DIR/$name.log" 2>&1; then
      warn "$name could not be downloaded; see $PEERS_DIR/$name.log"
      return 1
    fi
    rm -f -- "$dir"/*.deb
    ln -sf "$file" "$dir/$name"
    # shellcheck disable=SC2016 # These variables belong to the new script.
    printf '#!/bin/sh\nLD_LIBRARY_PATH="%s" exec "%s" "$@"\n' \
      "$dir/usr/lib/$(uname -m)-linux-gnu" "$dir/$name" >"$program"
    chmod +x "$program"
  fi
  if ! "$program" --version >/dev/null 2>&1; then
    warn "$name from Debian does not run here"
    return 1
  fi
  echo "$program" >&3
}

on_path() {
  local found
  found=$(command -v "$1") || return 1
  echo "$found" >&3
}

# find_peer NAME: prints the path of the program, or fails. Messages go to stderr.
find_peer() {
  exec 3>&1 1>&2
  case $1 in
    etcd)
      from_go etcd go.etcd.io/etcd/server/v3 "$ETCD_VERSION" || on_path etcd ||
        from_debian etcd usr/bin/etcd etcd-server
      ;;
    nats)
      from_go nats-server github.com/nats-io/nats-server/v2 "$NATS_VERSION" || on_path nats-server ||
        from_debian nats-server usr/bin/nats-server nats-server
      ;;
    redis)
      # redis-check-rdb in redis-tools is the same program as the server.
      on_path redis-server ||
        from_debian redis-server usr/bin/redis-check-rdb redis-tools liblzf1 libjemalloc2 \
          liblua5.1-0 lua-cjson lua-bitop
      ;;
  esac
}

title "Building"
if [[ -z ${QUORATE_BIN_DIR:-} ]]; then
  "$ROOT/cluster/setup.sh"
  need_cargo
fi
build -p quorate-bench
good "$(quorate --version)"

title "Other systems"
mkdir -p "$PEERS_DIR"
options=()
for peer in etcd nats redis; do
  [[ $others == yes ]] || break
  variable=QUORATE_${peer^^}
  if program=${!variable:-} && [[ -n $program ]] || program=$(find_peer "$peer"); then
    good "$peer: $program"
    options+=("--$peer" "$program")
  else
    warn "$peer is left out: there is no program"
  fi
done
if [[ $kafka == yes ]]; then
  if "$VERSUS" prepare >"$PEERS_DIR/kafka.log" 2>&1; then
    good "kafka: $PEERS_DIR/kafka"
  else
    warn "kafka is left out: $(tail -n 1 "$PEERS_DIR/kafka.log" | sed 's/^error: //'); see $PEERS_DIR/kafka.log"
    [[ $others == yes ]] || die "nothing was measured"
    kafka=no
  fi
fi

mkdir -p "$RUN_DIR"
cd "$ROOT"
if [[ $others == yes ]]; then
  title "Measuring"
  QUORATE_COMPARE_COMMAND="QUORATE_BUILD_PROFILE=$(built_profile) $typed"
  export QUORATE_COMPARE_COMMAND
  "$BIN_DIR/quorate-bench" compare --data "$RUN_DIR" --node "$BIN_DIR/quorate-node" "${options[@]}" "${arguments[@]}"
fi
if [[ $kafka == yes ]]; then
  title "Measuring against Kafka"
  exec "$VERSUS" "$versus" "$out"
fi
