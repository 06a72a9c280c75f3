#!/usr/bin/env bash
# Starts three nodes on this machine, and checks Quorate's promises on them.
set -euo pipefail
# shellcheck source=cluster/lib.sh
source "$(dirname "${BASH_SOURCE[0]}")/lib.sh"
# shellcheck source=cluster/promises.sh
source "$ROOT/cluster/promises.sh"

usage() {
  cat <<'TEXT'
Usage: cluster/quickstart.sh [FILE]
       cluster/quickstart.sh --sites

Builds Quorate, starts three nodes on this machine, and checks five things:

  1. The lines of FILE are appended while the leader is killed, and every node ends up with all of them.
  2. A leader that is cut off from its peers acknowledges nothing, and the other two continue.
  3. A follower answers a read with a staleness bound, and the cut-off node refuses it.
  4. A new writer fences a log, and the old writer is refused.
  5. After the network has healed, all replicas are identical.

The exit code is 0 if everything was correct. The cluster keeps running.

If you run it again, it first stops that cluster and deletes its data (.run/ in this repository).

With --sites, it starts two clusters with a round trip of 100 ms between them, and mirrors a log. It
cuts the link, promotes the mirror, rejoins the old site, and compares the reported loss with the
real one. It can run next to the three nodes, and leaves nothing running.

Environment:
  QUORATE_BASE_PORT  the first port for clients [7101]; peers use 100 and 150 more, and HTTP 200 more
  QUORATE_RUN_DIR    the directory for data and logs [.run in this repository]
  QUORATE_BIN_DIR    run quorate and quorate-node from this directory, instead of building them
  QUORATE_BUILD_PROFILE  the profile to build: quick, release, or dist as in the packages [quick]
TEXT
}

# Appending should take at least this long, so that there is time to kill the leader.
APPEND_SECONDS=6
LOG_NAME=quickstart

# A text file that most machines have.
default_file() {
  local file
  for file in /usr/share/dict/words /usr/share/dict/american-english \
    /usr/share/common-licenses/GPL-3 "$ROOT/Cargo.lock"; do
    [[ -s $file ]] && { readlink -f "$file"; return; }
  done
}

wrong() {
  bad "$*"
  correct=no
}

start_cluster() {
  title "Three nodes"
  quorate config local --nodes "$NODES" --dir "$RUN_DIR" --base-port "$BASE_PORT" >/dev/null
  local n
  for ((n = 1; n <= NODES; n++)); do start_node "$n"; done
  whole_within 30
  for ((n = 1; n <= NODES; n++)); do
    good "node $n: clients on $(node_address "$n")"
  done
  good "node $(leader) leads"
}

# The id of the leader; if two nodes say that they lead, the one with the newer term. `status` fails if a
# node is down, which is expected here.
leader() {
  { quorate --timeout 2s status 2>/dev/null || true; } |
    awk '$3 == "leader" && $4 > term { term = $4; node = $1 } END { if (node == "") exit 1; print node }'
}

# The number of records in the log.
appended() {
  quorate --timeout 2s log describe "$LOG_NAME" --output json 2>/dev/null |
    sed -n 's/^ *"next_offset": \([0-9]*\).*/\1/p'
}

# Also succeeds if the append has ended. Sets `have` to the number of records.
appended_at_least() {
  kill -0 "$append_pid" 2>/dev/null || return 0
  have=$(appended) && [[ -n $have ]] && ((have >= $1))
}

other_leader() { new_leader=$(leader) && [[ $new_leader != "$1" ]]; }

append_with_failure() {
  local lines=$1 rate=$2 batch=$3
  title "1. Quorum commits: appending $lines lines, with kill -9 half way"
  quorate log create "$LOG_NAME" >/dev/null
  quorate append "$LOG_NAME" "$FILE" --encoding raw --rate "$rate" --batch-records "$batch" \
    --output json >"$RUN_DIR/append.json" 2>"$RUN_DIR/append.log" &
  append_pid=$!
  wait_for 60 appended_at_least $((lines / 2)) || die "no records were appended within 60 s"
  kill -0 "$append_pid" 2>/dev/null || append_failed "it ended too early"

  local pid killed_ms pause
  killed=$(leader) || die "there is no leader"
  pid=$(node_pid "$killed") || die "node $killed does not run"
  kill -KILL "$pid"
  killed_ms=$(now_ms)
  good "killed node $killed, the leader, after $have lines"
  wait_for 30 other_leader "$killed" || die "no other node became the leader within 30 s"
  good "node $new_leader is the new leader, $(($(now_ms) - killed_ms)) ms later"

  wait "$append_pid" || append_failed "see above"
  append_pid=
  pause=$(sed -n 's/^ *"longest_pause_ms": \([0-9]*\).*/\1/p' "$RUN_DIR/append.json")
  good "appending continued; the longest time without an acknowledgement was ${pause:-?} ms"
  have=$(appended) || die "the log can't be described"
  if [[ $have == "$lines" ]]; then
    good "all $lines lines are in the log, each once"
  else
    wrong "the log has $have records, but the file has $lines lines"
  fi
}

append_failed() {
  tail -n 5 "$RUN_DIR/append.log" | sed 's/^/    /' >&2
  die "appending failed: $1" "look at $RUN_DIR/node*.log"
}

# Waits until every replica has caught up, and compares their digests.
compare_replicas() {
  if quorate verify --timeout 60s >"$RUN_DIR/verify.log" 2>&1; then
    good "all replicas have caught up and have the same digest"
  else
    wrong "verify: $(tail -n 3 "$RUN_DIR/verify.log")"
  fi
}

read_back() {
  start_node "$killed"
  whole_within 60
  good "node $killed runs again"
  compare_replicas
  local n
  for ((n = 1; n <= NODES; n++)); do
    if quorate read "$LOG_NAME" --node "$(node_address "$n")" --consistency eventual |
      cmp -s - <(expected_bytes); then
      good "node $n has exactly the content of the file"
    else
      wrong "node $n has something else than the file"
    fi
  done
}

# The file, with a line feed at its end, as `quorate read` writes one after every record.
expected_bytes() {
  cat -- "$FILE"
  [[ -z $(tail -c 1 -- "$FILE" | tr -d '\n' | tr '\0' 'x') ]] || echo
}

case ${1:-} in
  -h | --help) usage; exit 0 ;;
  --sites) exec "$ROOT/cluster/sites.sh" "${@:2}" ;;
  -*) usage >&2; exit 2 ;;
esac
FILE=${1:-$(default_file)}
[[ -f $FILE && -r $FILE ]] || die "$FILE is not a file that can be read"
[[ -s $FILE ]] || die "$FILE is empty"

correct=yes
append_pid='' killed='' new_leader='' have=''
# If this script is interrupted, stop the append. The nodes keep running; down.sh stops them.
trap '[[ -z $append_pid ]] || kill "$append_pid" 2>/dev/null || true; end_partition' EXIT

title "Building"
if [[ -z ${QUORATE_BIN_DIR:-} ]]; then
  "$ROOT/cluster/setup.sh"
  need_cargo
fi
build
good "$(quorate --version | sed -n 1p) in ${BIN_DIR#"$ROOT"/}"

for ((n = 1; n <= NODES; n++)); do stop_node "$n"; done
wipe_run_dir
mkdir -p "$RUN_DIR"
QUORATE_ENDPOINTS=$(endpoints)
export QUORATE_ENDPOINTS
start_cluster

# A last line without a line feed counts too.
lines=$(expected_bytes | wc -l)
rate=$((lines / APPEND_SECONDS + 1))
# Small batches, so that there are many before and after the kill.
batch=$((rate / 50 + 1))
info "the file: $FILE ($lines lines, $(wc -c <"$FILE") bytes)"
append_with_failure "$lines" "$rate" "$((batch > 4096 ? 4096 : batch))"
read_back
cut_off_leader
read_with_bound
fence_writer
heal_network
end_partition

title "The cluster now"
quorate status || correct=no

title "The cluster keeps running. Try it:"
cat <<TEXT
  export QUORATE_ENDPOINTS=$QUORATE_ENDPOINTS
  export PATH=$(printf %q "$BIN_DIR"):\$PATH
  quorate read $LOG_NAME --last 3
  echo hello | quorate append $LOG_NAME
  quorate --help

In a browser: http://127.0.0.1:$((BASE_PORT + 200))/ shows how the cluster is.

  cluster/down.sh           # stop it, and keep its data
  cluster/down.sh --wipe    # stop it, and delete its data
TEXT
if [[ $(built_profile) == quick ]]; then
  echo
  echo "This build is not for measuring. For that, run: QUORATE_BUILD_PROFILE=release cluster/quickstart.sh"
fi
if [[ $correct == yes ]]; then
  printf '\n%sEverything was correct.%s\n' "$BOLD$GREEN" "$PLAIN"
else
  printf '\n%sSomething is wrong: see the lines marked with ✗.%s\n' "$BOLD$RED" "$PLAIN"
  exit 1
fi
