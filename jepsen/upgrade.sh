#!/usr/bin/env bash
# Upgrades a cluster of the last release node by node, under load.
set -euo pipefail
# This test has its own cluster, which does not affect others of this checkout.
QUORATE_RUN_DIR=${QUORATE_RUN_DIR:-$(cd "$(dirname "${BASH_SOURCE[0]}")/.." && pwd -P)/target/upgrade}
QUORATE_BASE_PORT=${QUORATE_BASE_PORT:-15401}
# shellcheck source=cluster/lib.sh
source "$(dirname "${BASH_SOURCE[0]}")/../cluster/lib.sh"

usage() {
  cat <<'TEXT'
Usage: jepsen/upgrade.sh [--build] [COMMIT]

Builds the last release from git, and this version, and starts three nodes of the release. While the released
client appends, it upgrades a node, downgrades it again, and then upgrades all nodes. Before its turn, the last
node needs a snapshot with large batches from an upgraded one. The exit code is 0 if no append failed, nothing
is lost or repeated, the replicas are equal, both clients still work, and all groups have the format level of
this version.

COMMIT is that of the last release, which is the default. No older release runs next to this version.

ci/test.sh --full upgrades runs this.

  --build  only builds the released version, into target/released/COMMIT, and prints that folder

Environment:
  QUORATE_RELEASED_BIN_DIR  programs of the released version; then it is not built
  QUORATE_BIN_DIR           programs of this version; then it is not built
TEXT
}

LAST_RELEASE=104104aa
LOG_NAME=upgraded
RATE=200
# Its batches stay in the Raft log's segments, which a snapshot then has to carry.
LARGE_LOG=large

only_build=no
case ${1:-} in
  --build) only_build=yes; shift ;;
  -h | --help) usage; exit 0 ;;
  -*) usage >&2; exit 2 ;;
esac
commit=$(git -C "$ROOT" rev-parse --short "${1:-$LAST_RELEASE}^{commit}") || die "no such commit: ${1:-$LAST_RELEASE}"
released=$TARGET_DIR/released
old_bin=${QUORATE_RELEASED_BIN_DIR:-$released/$commit}

build_released() {
  [[ ! -x $old_bin/quorate-node ]] || return 0
  need_cargo
  local work=$released/work
  rm -rf -- "$work"
  mkdir -p "$work/source" "$old_bin"
  git -C "$ROOT" archive "$commit" | tar x -C "$work/source"
  # The compiler wrapper of this version, which builds RocksDB faster.
  (cd "$work/source" && use_plain_build && CXX=$ROOT/.cargo/cxx CARGO_TARGET_DIR=$work/build with_progress \
    cargo build --release --locked -p quorate-raft-node -p quorate-cluster --bins)
  cp "$work/build/release/"{quorate,quorate-node} "$old_bin/"
  rm -rf -- "$work"
}

if [[ $only_build == yes ]]; then
  build_released >&2
  echo "$old_bin"
  exit
fi

failed=no
check() {
  local what=$1
  shift
  if "$@"; then good "$what"; else bad "$what"; failed=yes; fi
}

# restart N BIN_DIR VERSION: restarts node N with the programs in BIN_DIR.
restart() {
  local n=$1 BIN_DIR=$2
  stop_node "$n"
  start_node "$n"
  BIN_DIR=$new_bin whole_within 60
  kill -0 "$append_pid" 2>/dev/null || die "the client stopped appending: $(tail -n 3 "$RUN_DIR/append.log")"
  good "node $n runs $3"
}

appended_all() { [[ $("$1/quorate" read "$LOG_NAME" | cmp - "$RUN_DIR/lines" 2>&1) == '' ]]; }

# reported FIELD: its distinct values on the nodes that answer, in ascending order.
reported() {
  { quorate --timeout 2s status --output json 2>/dev/null || true; } |
    sed -n 's/^ *"'"$1"'": \([0-9]*\),*$/\1/p' | sort -un
}
replicas_equal() { quorate verify --deep >"$RUN_DIR/verify.log" 2>&1; }
raised() { [[ $(reported level) == "$1" ]]; }
purged_past() { (($(reported purged_index | sed -n 1p) + 0 > $1)); }

# serves N BIN_DIR LOG FILE: whether node N has exactly these lines, read with the client in BIN_DIR.
serves() { "$2/quorate" read "$3" --node "$(node_address "$1")" --consistency linearizable | cmp -s - "$4"; }

# Makes node $1, which runs the released version, catch up by a snapshot from an upgraded node.
snapshot_to_released() {
  local last before
  stop_node "$1"
  last=$(reported last_log_index | tail -n 1)
  head -c 18M /dev/urandom | base64 -w 4096 >"$RUN_DIR/large"
  "$old_bin/quorate" append "$LARGE_LOG" "$RUN_DIR/large" --create >/dev/null 2>&1 ||
    die "appending large batches failed"
  wait_for 60 purged_past "$last" || die "the upgraded nodes did not purge their logs past entry $last"
  before=$(wc -l <"$(node_log "$1")")
  restart "$1" "$old_bin" "$commit, and is behind the others' logs"
  check "it serves all large batches" wait_for 60 serves "$1" "$old_bin" "$LARGE_LOG" "$RUN_DIR/large"
  check "it has installed a snapshot" grep -q "snapshot installed" <(tail -n "+$((before + 1))" "$(node_log "$1")")
}

title "Building $commit and this version"
build_released
build
new_bin=$BIN_DIR
info "$("$old_bin/quorate-node" --version) → $("$new_bin/quorate-node" --version | sed -n 1p)"

append_pid=
end() {
  [[ -z $append_pid ]] || kill "$append_pid" 2>/dev/null || true
  local n
  for ((n = 1; n <= NODES; n++)); do stop_node "$n"; done
}
trap end EXIT
end
wipe_run_dir
mkdir -p "$RUN_DIR"
QUORATE_ENDPOINTS=$(endpoints)
export QUORATE_ENDPOINTS

title "Three nodes of $commit"
"$old_bin/quorate" config local --nodes "$NODES" --dir "$RUN_DIR" --base-port "$BASE_PORT" >/dev/null
for ((n = 1; n <= NODES; n++)); do BIN_DIR=$old_bin start_node "$n"; done
whole_within 30
# A node of this version joins only a cluster that has finished its last upgrade.
wait_for 30 raised "$(reported supported_level)" || die "the nodes of $commit did not raise their format level"
"$old_bin/quorate" log create "$LOG_NAME" >/dev/null
# Appends lines until the file `enough` exists.
: >"$RUN_DIR/lines"
feed() {
  local i=0
  until [[ -e $RUN_DIR/enough ]]; do
    i=$((i + 1))
    echo "line $i" | tee -a "$RUN_DIR/lines"
    sleep 0.005
  done
}
feed | "$old_bin/quorate" append "$LOG_NAME" --rate "$RATE" --batch-records 5 --output json \
  >"$RUN_DIR/append.json" 2>"$RUN_DIR/append.log" &
append_pid=$!

title "Upgrading node by node while the client of $commit appends"
restart 1 "$new_bin" "this version"
restart 1 "$old_bin" "$commit again"
for ((n = 1; n < NODES; n++)); do QUORATE_LOG_RETAIN_MB=2 restart "$n" "$new_bin" "this version"; done
snapshot_to_released "$NODES"
restart "$NODES" "$new_bin" "this version"
touch "$RUN_DIR/enough"
if wait "$append_pid"; then good "no append failed"; else bad "$(tail -n 3 "$RUN_DIR/append.log")"; failed=yes; fi
append_pid=
info "longest time without an acknowledgement: $(sed -n 's/^ *"longest_pause_ms": \([0-9]*\).*/\1/p' "$RUN_DIR/append.json") ms"

title "Afterwards"
want=$(reported supported_level | tail -n 1)
check "every group has format level $want" wait_for 30 raised "$want"
check "the client of $commit reads what was appended ($(wc -l <"$RUN_DIR/lines") lines)" appended_all "$old_bin"
check "so does this one" appended_all "$new_bin"
echo "line of $commit" | tee -a "$RUN_DIR/lines" | "$old_bin/quorate" append "$LOG_NAME" >/dev/null 2>&1 || failed=yes
echo "line of this version" | tee -a "$RUN_DIR/lines" | quorate append "$LOG_NAME" >/dev/null 2>&1 || failed=yes
check "both go on appending" appended_all "$new_bin"
check "node $NODES still serves the large batches" serves "$NODES" "$new_bin" "$LARGE_LOG" "$RUN_DIR/large"
check "the replicas are equal" replicas_equal
if [[ $failed == yes ]]; then
  info "logs and data: $RUN_DIR"
  bad "the upgrade failed"
  exit 1
fi
end
rm -f "$RUN_DIR/lines" "$RUN_DIR/large" "$RUN_DIR/enough"
wipe_run_dir
good "upgraded"
