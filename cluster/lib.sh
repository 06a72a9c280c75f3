# Shared by the scripts in this folder; sourced, not run.
# shellcheck shell=bash
#
# Only processes that these scripts started are ever signalled: a pid file counts only while /proc
# shows that the process runs our binary with our configuration. Every wait has a timeout, and a
# wait that fails shows the log of the node it waited for.
set -euo pipefail

ROOT=$(cd "$(dirname "${BASH_SOURCE[0]}")/.." && pwd -P)
# Node data, configuration, pid files and logs of the local cluster.
RUN_DIR=${QUORATE_RUN_DIR:-$ROOT/.run}
BASE_PORT=${QUORATE_BASE_PORT:-7101}
NODES=3
# cargo's profile (docs/adr/0001): quick, which the quickstart and the tests share, release or dist.
PROFILE=${QUORATE_BUILD_PROFILE:-quick}
TARGET_DIR=${CARGO_TARGET_DIR:-$ROOT/target}
# Programs from elsewhere than this checkout's build; then nothing is built.
BIN_DIR=${QUORATE_BIN_DIR:-$TARGET_DIR/$PROFILE}

# ---- talking ------------------------------------------------------------------------------------

if [[ -t 1 && -z ${NO_COLOR:-} && ${TERM:-dumb} != dumb ]]; then
  BOLD=$'\e[1m' DIM=$'\e[2m' RED=$'\e[31m' GREEN=$'\e[32m' YELLOW=$'\e[33m' PLAIN=$'\e[0m'
else
  BOLD='' DIM='' RED='' GREEN='' YELLOW='' PLAIN=''
fi

# A heading, a success, a failure, a note, a warning, a fatal error.
title() { printf '\n%s%s%s\n' "$BOLD" "$*" "$PLAIN"; }
good() { printf '  %s✓%s %s\n' "$GREEN" "$PLAIN" "$*"; }
bad() { printf '  %s✗ %s%s\n' "$RED" "$*" "$PLAIN"; }
info() { printf '  %s%s%s\n' "$DIM" "$*" "$PLAIN"; }
warn() { printf '  %s!%s %s\n' "$YELLOW" "$PLAIN" "$*"; }
die() {
  printf '%serror%s: %s\n' "$RED" "$PLAIN" "$1" >&2
  [[ $# -lt 2 ]] || printf '  %stry%s: %s\n' "$BOLD" "$PLAIN" "$2" >&2
  exit 1
}

# skipped NAME WHY: a check that this machine can't run. ci/test.sh collects these lines.
skipped() { printf 'SKIPPED %s: %s\n' "$1" "$2"; }

# ---- time ---------------------------------------------------------------------------------------

# Milliseconds on the wall clock; for reporting durations, not for decisions.
now_ms() { local t=${EPOCHREALTIME/[.,]/}; echo $((t / 1000)); }

# wait_for SECONDS COMMAND...: runs COMMAND every 100 ms until it succeeds; fails when time is up.
wait_for() {
  local end=$((SECONDS + $1))
  shift
  until "$@"; do
    ((SECONDS < end)) || return 1
    sleep 0.1
  done
}

# ---- building -----------------------------------------------------------------------------------

# shellcheck source=cluster/prebuilt.sh
source "$ROOT/cluster/prebuilt.sh"

# Finds cargo also where rustup put it without a new login shell, or says how to get it.
need_cargo() {
  if ! command -v cargo >/dev/null && [[ -x ${CARGO_HOME:-$HOME/.cargo}/bin/cargo ]]; then
    PATH=${CARGO_HOME:-$HOME/.cargo}/bin:$PATH
  fi
  command -v cargo >/dev/null || die "cargo is not installed" \
    "curl --proto '=https' --tlsv1.2 -sSf https://sh.rustup.rs | sh -s -- -y   (see https://rustup.rs)"
}

# Sets up cargo for PROFILE. Scripts that build `quick` must all call this, or each would compile everything again.
use_quick_build() {
  use_prebuilt_rocksdb
  [[ $PROFILE == quick ]] || return 0
  use_prebuilt_zstd
  export RUSTC_WRAPPER=${RUSTC_WRAPPER:-$ROOT/.cargo/rustc-quick}
  # The variable overrides the profile, and many CI systems set it. A run must find what a developer has built.
  export CARGO_INCREMENTAL=1
  # It would replace the flags in .cargo/config.toml.
  unset RUSTFLAGS
}

# Undoes that, for a build as users make it.
use_plain_build() {
  unset CARGO_INCREMENTAL CARGO_BUILD_BUILD_DIR ZSTD_SYS_USE_PKG_CONFIG
  [[ ${RUSTC_WRAPPER:-} != "$ROOT/.cargo/rustc-quick" ]] || unset RUSTC_WRAPPER
  use_static_rocksdb
}

# apt_install COMMAND:PACKAGE...: installs the packages whose commands are missing. Fails unless all are there then.
apt_install() {
  local tool missing=() log
  for tool in "$@"; do command -v "${tool%%:*}" >/dev/null || missing+=("${tool#*:}"); done
  ((${#missing[@]})) || return 0
  ((EUID == 0)) && command -v apt-get >/dev/null || return 1
  info "installing ${missing[*]}"
  # Stages that run side by side take turns, because apt fails while another apt runs.
  local apt=(flock --close /var/lib/apt env DEBIAN_FRONTEND=noninteractive apt-get -o Dpkg::Use-Pty=0 -o Acquire::Retries=3)
  log=$({ "${apt[@]}" update && "${apt[@]}" install -y --no-install-recommends "${missing[@]}"; } 2>&1 </dev/null) ||
    { tail -n 5 <<<"$log" >&2; return 1; }
}

# with_progress COMMAND...: runs a build of cargo's that may take minutes, and says every few seconds how
# far it is. What the build printed is shown only if it fails.
with_progress() (
  dir=$(mktemp -d) began=$SECONDS said=$SECONDS code=0
  : >"$dir/rocksdb"
  # A job in the background is not reached by Ctrl-C.
  trap 'kill "$build" 2>/dev/null || true; rm -rf "$dir"' EXIT
  QUORATE_BUILD_PROGRESS=$dir/rocksdb CARGO_TERM_PROGRESS_WHEN=never CARGO_TERM_COLOR=never \
    "$@" >"$dir/log" 2>&1 &
  build=$!
  while kill -0 "$build" 2>/dev/null; do
    sleep 0.2
    ((SECONDS - said >= 10)) || continue
    said=$SECONDS
    progress_line "$dir" $((SECONDS - began))
  done
  wait "$build" || code=$?
  if ((code != 0)); then
    grep -vE '^ +(Compiling|Checking|Downloading|Downloaded|Updating|Locking|Blocking) ' "$dir/log" >&2 || true
  fi
  exit "$code"
)

progress_line() {
  local packages parts all
  packages=$(grep -cE '^ *(Compiling|Checking) ' "$1/log") || true
  # Lines of .cargo/cxx, "12/29": one for each part that is compiled.
  parts=$(wc -l <"$1/rocksdb")
  all=$(sed -n '1s:.*/::p' "$1/rocksdb")
  info "$(($2 / 60)) min $(($2 % 60)) s: $packages packages${all:+, RocksDB $parts of $all parts}"
}

# Before the first build, warns that it takes long.
first_build() {
  ! compgen -G "$BIN_DIR/deps/quorate_node-*" >/dev/null || return 0
  info "the first build compiles over 300 packages; docs/internals/building.md says how long that takes"
}

# build [CARGO_OPTION...]: builds the node and the command line.
# shellcheck disable=SC2120  # only the benchmarks pass options
build() {
  [[ -z ${QUORATE_BIN_DIR:-} ]] || return 0
  local to_build=(-p quorate-raft-node -p quorate-cluster)
  # It gives the libraries the features that they have in the tests.
  [[ $PROFILE != quick ]] || to_build+=(-p quorate-test-deps)
  use_quick_build
  first_build
  (cd "$ROOT" && with_progress cargo build --profile "$PROFILE" --locked "${to_build[@]}" --bins "$@")
}

# The user's profile and credentials are for another cluster than the one that these scripts start.
export QUORATE_PROFILE=/dev/null
unset QUORATE_CA QUORATE_CERTIFICATE QUORATE_KEY QUORATE_TOKEN_FILE

quorate() { "$BIN_DIR/quorate" "$@"; }

# The profile that the node was built with. With QUORATE_BIN_DIR, it can differ from PROFILE.
built_profile() { "$BIN_DIR/quorate-node" --version | sed -n 's/.*(profile \(.*\)).*/\1/p'; }

# ---- nodes --------------------------------------------------------------------------------------

endpoints() { echo "http://127.0.0.1:$BASE_PORT,$((BASE_PORT + 1)),$((BASE_PORT + 2))"; }
node_address() { echo "127.0.0.1:$((BASE_PORT + $1 - 1))"; }
node_config() { echo "$RUN_DIR/node$1.toml"; }
node_log() { echo "$RUN_DIR/node$1.log"; }

# Prints the pid of node $1 if it runs and is ours.
node_pid() {
  local pid exe
  pid=$(cat "$RUN_DIR/node$1.pid" 2>/dev/null) || return 1
  [[ $pid =~ ^[0-9]+$ ]] || return 1
  # A binary that was rebuilt while it runs shows as deleted. Which build it is does not matter:
  # the configuration below is this cluster's.
  exe=$(readlink "/proc/$pid/exe" 2>/dev/null) || return 1
  [[ ${exe% (deleted)} == */quorate-node ]] || return 1
  tr '\0' '\n' 2>/dev/null <"/proc/$pid/cmdline" | grep -qxF -- "$(node_config "$1")" || return 1
  echo "$pid"
}

# start_node N [OPTION...]
start_node() {
  local log
  log=$(node_log "$1")
  # A session of its own: Ctrl-C in the terminal that started the cluster must not stop it.
  setsid "$BIN_DIR/quorate-node" --config "$(node_config "$1")" "${@:2}" </dev/null >>"$log" 2>&1 &
  local pid=$!
  echo "$pid" >"$RUN_DIR/node$1.pid"
  # Otherwise bash prints its own message when the node exits.
  disown "$pid"
  # Until it runs our binary it isn't recognized as ours. A node that exits at once is reported later.
  wait_for 5 started "$1" "$pid" || true
}

node_gone() { ! node_pid "$1" >/dev/null; }
started() { node_pid "$1" >/dev/null || ! kill -0 "$2" 2>/dev/null; }

# stop_node N: asks the node to stop, and kills it if it doesn't.
stop_node() {
  local pid
  pid=$(node_pid "$1") || { rm -f "$RUN_DIR/node$1.pid"; return 0; }
  kill -TERM "$pid" 2>/dev/null || true
  if ! wait_for 15 node_gone "$1"; then
    warn "node $1 did not stop within 15 s: killing it"
    kill -KILL "$pid" 2>/dev/null || true
    wait_for 5 node_gone "$1" || die "node $1 (pid $pid) can't be killed"
  fi
  rm -f "$RUN_DIR/node$1.pid"
}

# Exits with the last log lines of the first node that should run and doesn't.
all_alive() {
  local n
  for ((n = 1; n <= NODES; n++)); do
    node_pid "$n" >/dev/null && continue
    bad "node $n has ended; the last lines of $(node_log "$n"):"
    tail -n 15 "$(node_log "$n")" | sed 's/^/    /'
    die "node $n does not run"
  done
}

# Every node answers and every group has a leader.
whole() { quorate --timeout 2s status >/dev/null 2>&1; }

# whole_within SECONDS: waits for that, and shows what is missing after a timeout.
whole_within() {
  local end=$((SECONDS + $1))
  until whole; do
    all_alive
    if ((SECONDS >= end)); then
      quorate --timeout 2s status || true
      die "the cluster is not whole after $1 s" "look at $RUN_DIR/node*.log"
    fi
    sleep 0.1
  done
}

# Removes what these scripts and the nodes put into the run directory, and nothing else.
wipe_run_dir() {
  local n lock
  for ((n = 1; n <= NODES; n++)); do
    # A node that was started by hand has no pid file, but it holds its lock.
    lock=$RUN_DIR/node$n/LOCK
    if ! node_gone "$n" || { [[ -e $lock ]] && ! flock --nonblock "$lock" true; }; then
      die "node $n still runs, so no data was deleted" "end it where you started it, and try again"
    fi
  done
  for ((n = 1; n <= NODES; n++)); do
    rm -rf -- "${RUN_DIR:?}/node$n" "$RUN_DIR/node$n."{toml,log,pid}
  done
  rm -f -- "$RUN_DIR/append.json" "$RUN_DIR/append.log" "$RUN_DIR/verify.log"
  rmdir -- "$RUN_DIR" 2>/dev/null || true
}
