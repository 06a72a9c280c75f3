#!/usr/bin/env bash
# Runs the simulation: builds it, then starts `sim` with the same arguments.
set -euo pipefail
# shellcheck source=cluster/lib.sh
source "$(dirname "${BASH_SOURCE[0]}")/../cluster/lib.sh"

usage() {
  cat <<'TEXT'
Usage: jepsen/sim.sh ARGUMENTS      runs `sim` with these arguments, such as
         jepsen/sim.sh run --seeds 1000
         jepsen/sim.sh replay 17 --trace
         jepsen/sim.sh mutants
       jepsen/sim.sh build          only compiles it
       jepsen/sim.sh ci             determinism, and some seeds
       jepsen/sim.sh nightly        determinism, many new seeds, and the planted faults

Simulates clusters, one for each seed; see jepsen/sim/README.md. It shares the build of the quickstart and the
tests. Only `mutants` and `--mutant` compile the node again, with planted faults. `mutants` first runs the tests
that plant a fault, unless it has --only. QUORATE_BUILD_PROFILE=release is faster for long runs.
TEXT
}

case ${1:-} in
  '' | -h | --help) usage; exit 0 ;;
esac

need_cargo
use_quick_build
# It would replace the flags in .cargo/config.toml, which the simulation needs in every profile.
unset RUSTFLAGS
cd "$ROOT"

# With quorate-test-deps, all libraries have the features that they have in the other tests.
BUILD=(--profile "$PROFILE" --locked -p quorate-test-deps -p quorate-sim)
PLANTED=(--features quorate-sim/planted)
PROGRAM=$TARGET_DIR/$PROFILE/sim

sim() { "$PROGRAM" "$@"; }

build_sim() { with_progress cargo build "${BUILD[@]}" --bins "$@" >&2; }

step() {
  local began=$SECONDS
  title "simulation: $1"
  shift
  "$@"
  info "$((SECONDS - began)) s"
}

# Planted faults need a feature that no crate of the workspace enables.
no_faults_in_servers() {
  local features
  features=$(cargo tree --locked --color never --workspace --prefix none --format '{p} [{f}]' | grep '^quorate-')
  # Checks that the output has the expected form.
  grep -q '^quorate-tls .*\[.*authority.*\]' <<<"$features"
  if grep -E '[[,]planted[],]' <<<"$features" >&2; then
    bad "a server would be built with planted faults: see cargo tree --workspace -e features" >&2
    return 1
  fi
}

# mutants OPTION...
mutants() {
  if [[ " $* " == *" --only"* ]]; then
    build_sim "${PLANTED[@]}"
  else
    build_sim "${PLANTED[@]}" --tests
    step "tests with planted faults" cargo test "${BUILD[@]}" "${PLANTED[@]}" --test all planted::
  fi
  step "planted faults are caught" sim mutants "$@"
}

case $1 in
  build) build_sim ;;
  mutants) mutants "${@:2}" ;;
  ci)
    step "no planted faults in servers" no_faults_in_servers
    build_sim
    step "the same seed is the same run" sim meta --seeds 3
    step "seeds" sim run --from "${QUORATE_SEED:-1}" --seeds 80
    step "three sites" sim run --theme sites --from "${QUORATE_SEED:-1}" --seeds 4
    step "placement" sim run --theme placement --from "${QUORATE_SEED:-1}" --seeds 20
    good "simulation"
    ;;
  nightly)
    build_sim
    step "the same seed is the same run" sim meta --seeds 50
    step "seeds" sim run --seeds 20000 --keep-going
    step "longer runs" sim run --seeds 1000 --fault-ms 30000 --keep-going
    step "the same seed is the same run, with three sites" sim meta --theme sites --seeds 10
    step "three sites" sim run --theme sites --seeds 1500 --keep-going
    step "the same seed is the same run, with placement" sim meta --theme placement --seeds 10
    step "placement" sim run --theme placement --seeds 5000 --keep-going
    mutants --from 1000
    good "simulation"
    ;;
  *)
    if [[ " $* " == *" --mutant"* ]]; then build_sim "${PLANTED[@]}"; else build_sim; fi
    exec "$PROGRAM" "$@"
    ;;
esac
