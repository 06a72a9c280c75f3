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
       jepsen/sim.sh build          only compiles it and its tests
       jepsen/sim.sh ci             its tests, determinism, and some seeds
       jepsen/sim.sh nightly        determinism and planted faults, and many new seeds

Simulates clusters, one for each seed; see jepsen/sim/README.md. QUORATE_BUILD_PROFILE=quick shares the build
of ci/test.sh.
TEXT
}

case ${1:-} in
  '' | -h | --help) usage; exit 0 ;;
esac

need_cargo
use_test_flags
export CARGO_TARGET_DIR=$TARGET_DIR
cd "$ROOT/jepsen/sim"

sim() { "$TARGET_DIR/$PROFILE/sim" "$@"; }

build_sim() { with_progress cargo build --profile "$PROFILE" --locked --bins "$@" >&2; }

step() {
  local began=$SECONDS
  title "simulation: $1"
  shift
  "$@"
  info "$((SECONDS - began)) s"
}

# Planted faults need a feature that nothing in the main workspace enables.
no_faults_in_servers() {
  local features
  features=$(cd "$ROOT" && cargo tree --locked --workspace --edges features --invert quorate-state-machine)
  # Checks that the output has the expected form.
  grep -q 'quorate-state-machine feature "rocksdb"' <<<"$features"
  if grep -Eq 'feature "(simulation|planted)"' <<<"$features"; then
    bad "a server would be built with planted faults: see cargo tree --workspace -e features" >&2
    return 1
  fi
}

case $1 in
  build) build_sim --tests ;;
  ci)
    step "no planted faults in servers" no_faults_in_servers
    build_sim --tests
    step "tests" cargo test --profile "$PROFILE" --locked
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
    step "planted faults are caught" sim mutants --from 1000
    good "simulation"
    ;;
  *)
    build_sim
    exec "$TARGET_DIR/$PROFILE/sim" "$@"
    ;;
esac
