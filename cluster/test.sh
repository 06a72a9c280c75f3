#!/usr/bin/env bash
# Every check there is, in the order of how quickly it fails. What CI runs (.ci/run) is this.
set -euo pipefail
# shellcheck source=cluster/lib.sh
source "$(dirname "${BASH_SOURCE[0]}")/lib.sh"

usage() {
  cat <<'TEXT'
Usage: cluster/test.sh [cargo test's arguments]

Sets up what building needs, then checks formatting, lints, documentation and all tests, and ends
with cargo test's own closing lines. With arguments, runs only the tests they name:
  cluster/test.sh -p quorate-cluster
TEXT
}

case ${1:-} in
  -h | --help) usage; exit 0 ;;
esac

"$ROOT/cluster/setup.sh"
need_cargo
cd "$ROOT"
# A toolchain of rustup's minimal profile lacks these two.
cargo fmt --version >/dev/null 2>&1 || rustup component add rustfmt
cargo clippy --version >/dev/null 2>&1 || rustup component add clippy
# cargo colours by itself on a terminal only, but the tests below write into a pipe.
[[ -z $BOLD ]] || export CARGO_TERM_COLOR=always
export CARGO_TERM_PROGRESS_WHEN=never
# Property tests draw the same cases in every run. Set another number for other cases.
export PROPTEST_RNG_SEED=${PROPTEST_RNG_SEED:-1}

check() {
  local name=$1 began=$SECONDS
  shift
  title "$name"
  "$@"
  good "$name ($((SECONDS - began)) s)"
}

failed=no
second_try=()
packages=
log=$(mktemp)
simulation_log=$(mktemp)
simulation=
trap '[[ -z $simulation ]] || kill "$simulation" 2>/dev/null || true; rm -f "$log" "$simulation_log"' EXIT

# All tests run even when some fail: one run should tell everything.
tests() {
  cargo test --release --locked --no-fail-fast "$@" 2>&1 | tee "$log"
}

# Tests of whole nodes wait for clocks, on a machine that does more than that. A few that failed beside all others
# run once more by themselves. What fails again is broken; what passes is named at the end, for somebody to look at.
alone() {
  local names targets target
  mapfile -t names < <(sed -n 's/^test \(.*\) \.\.\. FAILED$/\1/p' "$log")
  # Without the name of the package: libraries would be compiled anew, with other features.
  mapfile -t targets < <(sed -nE 's/^.*`-p [^ ]+ (--[^`]+)`.*$/\1/p' "$log" | sort -u)
  ((${#names[@]} > 0 && ${#names[@]} <= 5 && ${#targets[@]} > 0)) || return 1
  title "once more: ${names[*]}"
  for target in "${targets[@]}"; do
    # shellcheck disable=SC2086  # it is several words
    cargo test --release --locked --workspace $target -- --exact "${names[@]}" 2>&1 | tee -a "$log" || return 1
  done
  second_try=("${names[@]}")
}

# The simulation is a workspace of its own with flags of its own, so it shares no compiled package with
# the rest. It needs processors and no clock; the tests of real nodes mostly wait for clocks. So it runs
# beside them, with a low priority: it takes what they leave.
start_simulation() {
  nice -n 10 "$ROOT/jepsen/sim.sh" ci >"$simulation_log" 2>&1 &
  simulation=$!
}

finish_simulation() {
  local code=0
  wait "$simulation" || code=$?
  simulation=
  tee -a "$log" <"$simulation_log"
  return "$code"
}

# Uses the nodes that the tests are built with.
go_client() {
  if ! command -v go >/dev/null; then
    warn "there is no Go here: the Go client was NOT tested"
  elif ! (cd "$ROOT/client/go" && go mod download); then
    warn "Go can't get the packages of the Go client: it was NOT tested"
  else
    QUORATE_BIN_DIR=$BIN_DIR "$ROOT/client/go/check.sh" || failed=yes
  fi
}

# They wait for real nodes on a machine that is busy with the simulation. What fails twice is broken.
twice() { timeout -k 10 900 "$@" || { warn "once more: $*"; timeout -k 10 900 "$@"; }; }

# Every SDK against the same scenarios; what can't run here is named.
conformance() {
  (
    export QUORATE_BIN_DIR=$BIN_DIR
    twice "$ROOT/client/conformance/check.sh"
  ) || failed=yes
}

# In a browser, if there is one.
status_page() { twice "$ROOT/cluster/observe/page/check.sh" --optional || failed=yes; }

# Each says by itself what it could not test. The Python SDK shares what was compiled for the Rust one.
other_clients() {
  (
    export QUORATE_BIN_DIR=$BIN_DIR CARGO_TARGET_DIR=${CARGO_TARGET_DIR:-$ROOT/target}
    twice "$ROOT/client/python/check.sh"
  ) || failed=yes
  (
    export QUORATE_BIN_DIR=$BIN_DIR
    twice "$ROOT/client/typescript/check.sh"
  ) || failed=yes
}

# This boots a system and runs containers, which not every machine can do: then it ends with 77.
packages() {
  QUORATE_BIN_DIR=$BIN_DIR timeout -k 10 900 "$ROOT/cluster/packages/check.sh" || case $? in
    77) warn "the packages were not tested in full: see above" ;;
    *) packages=failed failed=yes ;;
  esac
}

# cargo's line for each program of tests, with the result that program closed with.
closing_lines() {
  sed 's/\x1b\[[0-9;]*m//g' "$log" | awk -v again="${#second_try[@]}" '
    /^ +Running / || /^ +Doc-tests / { what = $0 }
    /^test result: / { print what; print $0; what = ""
      for (i = 1; i < NF; i++) { if ($(i+1) == "passed;") p += $i; if ($(i+1) == "failed;") f += $i; if ($(i+1) == "ignored;") g += $i } }
    END { printf "\ntotal: %d passed; %d failed; %d ignored\n", p, f - again, g }'
}

if (($#)); then
  tests "$@" || failed=yes
else
  check "formatting" cargo fmt --all --check
  first_build
  check "lints" with_progress cargo clippy --release --locked --workspace --all-targets \
    --features quorate-jepsen/ssh-hosts -- -D warnings
  # Module documentation is for who works on the module, so it may link to what is private.
  check "documentation" \
    env RUSTDOCFLAGS="${RUSTDOCFLAGS:-} -D warnings -A rustdoc::private_intra_doc_links" \
    cargo doc --release --locked --workspace --no-deps --quiet
  check "alert rules" "$ROOT/cluster/observe/check.sh" --optional
  check "building the tests" with_progress cargo test --release --locked --workspace --no-run
  start_simulation
  title "Go client"
  began=$SECONDS
  go_client
  info "$((SECONDS - began)) s"
  title "Python and TypeScript clients"
  began=$SECONDS
  other_clients
  info "$((SECONDS - began)) s"
  title "all SDKs, the same scenarios"
  began=$SECONDS
  conformance
  info "$((SECONDS - began)) s"
  title "status page"
  began=$SECONDS
  status_page
  info "$((SECONDS - began)) s"
  title "packages"
  began=$SECONDS
  packages
  info "$((SECONDS - began)) s"
  title "tests"
  began=$SECONDS
  tests --workspace || alone || failed=yes
  info "$((SECONDS - began)) s"
  title "fault suite"
  began=$SECONDS
  # The programs that the tests were run with: others would be compiled anew, because libraries have other
  # features without the tests.
  # 254: this machine can't do one of the faults (no loop devices in a container, say). That is no
  # finding about the code, and the runner says so.
  QUORATE_BIN_DIR=$BIN_DIR "$ROOT/jepsen/run.sh" ci || case $? in
    254) warn "the fault suite did not run in full: see above, and jepsen/run.sh doctor" ;;
    *) failed=yes ;;
  esac
  info "$((SECONDS - began)) s"
  title "simulation (it ran beside the others)"
  finish_simulation || failed=yes
fi

title "what cargo test said"
closing_lines
[[ -z $packages ]] || bad "the packages did not pass: run cluster/packages/check.sh" >&2
((${#second_try[@]} == 0)) || warn "passed only at the second try, by themselves: ${second_try[*]}"
if [[ $failed == yes ]]; then
  bad "tests failed" >&2
  exit 1
fi
good "all checks passed in $((SECONDS / 60)) min $((SECONDS % 60)) s"
