# The quickstart's steps with a network partition; sourced, not run.
# shellcheck shell=bash
#
# For these steps, a relay takes the nodes' peer ports, and the nodes listen 50 ports higher. The relay can hold back
# one node's traffic with its peers, which needs no root. Clients reach all nodes directly.

LEDGER=quickstart-ledger
BOUND_MS=1000

relay_pid='' to_relay='' from_relay='' writer_pid='' to_writer=''
old_epoch='' cut_off='' successor='' missed_since_ms='' answer=''

peer_port() { echo $((BASE_PORT + 100 + $1 - 1)); }

# restart_nodes STARTER: all nodes stop before the first one starts, so that their ports are free.
restart_nodes() {
  local n
  for ((n = 1; n <= NODES; n++)); do stop_node "$n"; done
  "$1"
  whole_within 30
}

start_behind_relay() {
  local n port line
  for ((n = 1; n <= NODES; n++)); do
    port=$(peer_port "$n")
    start_node "$n" --set "listen.peer=127.0.0.1:$((port + 50))" --set "listen.advertise_peer=127.0.0.1:$port"
  done
  coproc RELAY { exec -a quorate-relay "$BIN_DIR/quorate" "$(peer_port 1)" "$NODES"; }
  relay_pid=$! from_relay=${RELAY[0]} to_relay=${RELAY[1]}
  read -r -t 10 line <&"$from_relay" || die "the relay did not start"
}

start_without_relay() {
  local n
  # An interrupt has ended it already.
  kill "$relay_pid" 2>/dev/null || true
  wait "$relay_pid" 2>/dev/null || true
  relay_pid=
  for ((n = 1; n <= NODES; n++)); do start_node "$n"; done
}

tell_relay() {
  local line=
  echo "$*" >&"$to_relay"
  read -r -t 10 line <&"$from_relay" || true
  [[ $line == 'done' ]] || die "the relay did not confirm: $*"
}

# Leaves an ordinary cluster, also after a failure or an interrupt.
end_partition() {
  [[ -z $writer_pid ]] || kill "$writer_pid" 2>/dev/null || true
  [[ -z $relay_pid ]] || restart_nodes start_without_relay
}

# read_at NODE LEVEL [OPTION]: sets `answer` to the ledger's records and their age, or to the error, as JSON.
read_at() {
  answer=$(quorate read "$LEDGER" --node "$(node_address "$1")" --consistency "$2" "${@:3}" \
    --freshness --output json 2>&1)
}

# The value of a field in `answer`, if it is a number or one word.
field() { sed -n "s/.*\"$1\": *\"\{0,1\}\([A-Z_0-9]*\).*/\1/p" <<<"$answer"; }
has_record() { [[ $answer == *"\"value\":\"$1\""* ]]; }
serves() { read_at "$1" "$2" && has_record "$3"; }

# A node that is down, or merely slow, has not refused.
refuses() { ! read_at "$1" "$2" --no-wait && [[ $(field kind) == TOO_STALE ]]; }

# The term, the last index and the commit index of a node.
raft_state() {
  { quorate --timeout 2s status 2>/dev/null || true; } |
    awk -v node="$1" '$1 == node && $3 ~ /^[a-z-]+$/ && $4 ~ /^[0-9]+$/ { print $4, $5, $6; exit }'
}

# A writer that is connected to the leader before the cut, so that its next record goes there.
start_writer() {
  quorate log create "$LEDGER" >/dev/null
  old_epoch=$(quorate fence "$LEDGER" --epoch-only)
  exec {to_writer}> >(exec "$BIN_DIR/quorate" append "$LEDGER" --writer-epoch "$old_epoch" --timeout 30s \
    >"$RUN_DIR/append.log" 2>&1)
  writer_pid=$!
  echo 'before the cut' >&"$to_writer"
  wait_for 10 serves "$cut_off" linearizable 'before the cut' || append_failed "its first record is missing"
}

cut_off_leader() {
  title "2. No split brain: the leader loses its peers, but not its clients"
  local old_term new_term last commit
  restart_nodes start_behind_relay
  cut_off=$(leader) || die "there is no leader"
  start_writer
  read -r old_term _ < <(raft_state "$cut_off")
  tell_relay cut "$(peer_port "$cut_off")" "$(node_pid "$cut_off")"
  echo 'during the cut' >&"$to_writer"
  exec {to_writer}>&-

  if refuses "$cut_off" linearizable; then
    good "node $cut_off, the leader of term $old_term, is cut off, and refuses a linearizable read"
  else
    wrong "node $cut_off is cut off, but did not refuse a linearizable read: $answer"
  fi

  wait_for 30 other_leader "$cut_off" || die "no other node became the leader within 30 s"
  successor=$(leader)
  wait "$writer_pid" || append_failed "see above"
  writer_pid='' missed_since_ms=$(now_ms)
  read -r _ last commit < <(raft_state "$cut_off")
  if ((last > commit)) && read_at "$cut_off" eventual && ! has_record 'during the cut'; then
    good "node $cut_off received a record, but neither committed nor acknowledged it"
  else
    wrong "node $cut_off should hold an uncommitted record, but has committed $commit of $last entries: $answer"
  fi
  read -r new_term _ < <(raft_state "$successor")
  if ((new_term > old_term)) && serves "$successor" linearizable 'during the cut'; then
    good "the other two elected node $successor for term $new_term, and the writer continued there"
  else
    wrong "node $successor leads term $new_term, and should have the acknowledged record: $answer"
  fi
}

has_missed_bound() { (($(now_ms) - missed_since_ms > BOUND_MS)); }

read_with_bound() {
  title "3. Follower reads: at most 1 s old, or refused"
  local follower=$((1 + 2 + 3 - cut_off - successor)) age missed_ms
  wait_for 5 has_missed_bound
  if serves "$follower" "bounded:${BOUND_MS}ms" 'during the cut' && age=$(field age_ms) && [[ -n $age ]]; then
    good "node $follower, a follower, answers with the new record, and proves an age of at most $age ms"
  else
    wrong "node $follower, a follower, did not answer with the new record and an age: $answer"
  fi
  if refuses "$cut_off" "bounded:${BOUND_MS}ms"; then
    good "node $cut_off refuses the same read"
  else
    wrong "node $cut_off did not refuse a read with a bound that it can't meet: $answer"
  fi
  missed_ms=$(($(now_ms) - missed_since_ms))
  if serves "$cut_off" eventual 'before the cut' && age=$(field age_ms) && ((${age:-0} >= missed_ms)); then
    good "node $cut_off answers an eventual read, and says that it may be $age ms old"
  else
    wrong "node $cut_off has lacked a record for $missed_ms ms, and did not state such an age: $answer"
  fi
}

# append_as EPOCH RECORD
append_as() { answer=$(quorate append "$LEDGER" --writer-epoch "$1" --output json 2>&1 <<<"$2"); }

fence_writer() {
  title "4. Fencing: a new writer takes over"
  local epoch
  epoch=$(quorate fence "$LEDGER" --epoch-only)
  append_as "$epoch" 'from the new writer' || die "the new writer can't append: $answer"
  if ! append_as "$old_epoch" 'from the old writer' && [[ $(field kind) == FENCED ]]; then
    good "the new writer appends with epoch $epoch, and the old one, with epoch $old_epoch, is refused"
  else
    wrong "the old writer was not refused as fenced: $answer"
  fi
}

heal_network() {
  title "5. The network heals"
  tell_relay heal
  whole_within 30
  compare_replicas
  local n expected=$'before the cut\nduring the cut\nfrom the new writer'
  for ((n = 1; n <= NODES; n++)); do
    answer=$(quorate read "$LEDGER" --node "$(node_address "$n")" --consistency eventual)
    [[ $answer == "$expected" ]] || { wrong "node $n has other records than were acknowledged: $answer"; return; }
  done
  good "each has exactly the acknowledged records, in their order"
}
