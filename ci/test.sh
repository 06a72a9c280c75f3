#!/usr/bin/env bash
# Runs stages of tests (ci/stages.sh), and reports what passed, failed and was skipped. CI runs this (.ci/run).
set -euo pipefail
export QUORATE_BUILD_PROFILE=quick
unset QUORATE_BIN_DIR
# shellcheck source=cluster/lib.sh
source "$(dirname "${BASH_SOURCE[0]}")/../cluster/lib.sh"
# shellcheck source=ci/stages.sh
source "$ROOT/ci/stages.sh"
# shellcheck source=ci/lanes.sh
source "$ROOT/ci/lanes.sh"

usage() {
  cat <<TEXT
Usage: ci/test.sh [STAGE...]           the short tier of the tests; fixed seeds
       ci/test.sh --lints              formatting, lints and type checks
       ci/test.sh --ci                 the lints, the short tier, and the other SDKs; .ci/run runs this
       ci/test.sh --wide               the wide tier: the other tests with processes
       ci/test.sh --full [STAGE...]    all of that, and the long tier; fresh seeds
       ci/test.sh FILTER               the Rust tests whose names contain FILTER; takes cargo test's options

Each stage can run alone, and installs and builds what it needs. Nothing is retried. With a FILTER, only the test
programs that have such a test are built.

  lints        ${LINTS[*]}
  short tier   ${SHORT[*]}
  CI adds      ${CI_EXTRAS[*]}
  wide tier    ${WIDE[*]}
  long tier    ${LONG[*]}
  on request   ${ON_REQUEST[*]}

The last lines list every check that this machine could not run. With --full or CI=true, such a skip fails the
run, unless it is declared.

Environment:
  QUORATE_SEED         the seed of all tests [1; with --full a fresh one]
  QUORATE_ALLOW_SKIPS  more declared skips: their names, separated by commas
  QUORATE_REPEAT       rounds of the stage "repeat" [20]
  QUORATE_PREBUILT     "no" compiles RocksDB, zstd and nextest, even where micromamba is installed [yes]

Examples:
  ci/test.sh rust-lints rust
  ci/test.sh service::tls
  ci/test.sh --full upgrades mutants
  CI=true QUORATE_ALLOW_SKIPS=mount,netns ci/test.sh

Exit codes: 0 passed, 1 a stage failed or a skip was not declared, 2 wrong arguments.
TEXT
}

is_stage() { [[ " ${LINTS[*]} ${SHORT[*]} ${CI_EXTRAS[*]} ${WIDE[*]} ${LONG[*]} ${ON_REQUEST[*]} " == *" $1 "* ]]; }

# Whether the data of all test clusters that run at once fits into /dev/shm.
has_memory_for_data() {
  local needed_kb=$((6 << 20))
  [[ -w /dev/shm ]] || return 1
  (($(df -k --output=avail /dev/shm | tail -n 1) >= needed_kb)) &&
    (($(awk '$1 == "MemAvailable:" { print $2 }' /proc/meminfo) >= needed_kb))
}

full=no stages=("${SHORT[@]}") seed=${QUORATE_SEED:-1} cargo_arguments=()
case ${1:-} in
  -h | --help) usage; exit 0 ;;
  --lints | --ci | --wide)
    (($# == 1)) || { echo "$1 takes no arguments; see --help" >&2; exit 2; }
    ;;&
  --lints) set -- "${LINTS[@]}" ;;
  --ci) set -- "${LINTS[@]}" "${SHORT[@]}" "${CI_EXTRAS[@]}" ;;
  --wide) set -- "${WIDE[@]}" ;;
  --full)
    full=yes seed=${QUORATE_SEED:-$SRANDOM}
    shift
    (($#)) || set -- "${LINTS[@]}" "${SHORT[@]}" "${CI_EXTRAS[@]}" "${WIDE[@]}" "${LONG[@]}"
    ;;
esac
if (($#)) && [[ $full == no ]] && ! is_stage "$1"; then
  stages=(rust) cargo_arguments=("$@")
elif (($#)); then
  for stage; do is_stage "$stage" || { echo "there is no stage $stage; see --help" >&2; exit 2; }; done
  mapfile -t stages < <(printf '%s\n' "$@" | awk '!seen[$0]++')
fi

"$ROOT/cluster/setup.sh"
need_cargo
# A toolchain of rustup's minimal profile lacks it, and the build of the tests runs it.
cargo clippy --version >/dev/null 2>&1 || rustup component add clippy
use_quick_build
# Help texts show the variable, and a test compares them with the manual.
unset QUORATE_PROFILE
cd "$ROOT"
# cargo uses color only on a terminal, and the stages write into a pipe.
[[ -z $BOLD ]] || export CARGO_TERM_COLOR=always
export CARGO_TERM_PROGRESS_WHEN=never CARGO_TARGET_DIR=$TARGET_DIR
export QUORATE_SEED=$seed PROPTEST_RNG_SEED=${PROPTEST_RNG_SEED:-$seed}
info "QUORATE_SEED=$seed"

RESULTS=$(mktemp -d)
unset QUORATE_TEST_MEMORY_DIR
trap 'rm -rf --one-file-system -- "$RESULTS" "${QUORATE_TEST_MEMORY_DIR:-$RESULTS}"' EXIT
if has_memory_for_data; then
  QUORATE_TEST_MEMORY_DIR=$(mktemp -d /dev/shm/quorate-tests.XXXXXX)
  export QUORATE_TEST_MEMORY_DIR
fi

run_stages "${stages[@]}"

plain() { sed 's/\x1b\[[0-9;]*m//g' "$@"; }
plain_log() { plain "$RESULTS"/*.log; }

# CI may keep only the end of the output.
failed=no
for stage in "${stages[@]}"; do
  passed "$stage" && continue
  failed=yes
  [[ -e $RESULTS/$stage.log ]] || continue
  title "The end of stage $stage"
  plain "$RESULTS/$stage.log" | tail -n 25 | cut -c -400
  # The message of a failed Rust test can be far from the end.
  plain "$RESULTS/$stage.log" | awk '/ panicked at / { lines = 4 } lines-- > 0' | tail -n 40 | cut -c -400
done

totals=$(plain_log | awk '
  /^test .* \.\.\. FAILED$/ { print }
  /^test result: / { passed += $4; failed += $6; ignored += $8 }
  # From nextest: "Summary [ 1.5s] 12 tests run: 11 passed, 1 failed".
  /^ +Summary \[.* run: / { sub(/.*\] /, ""); passed += $4; failed += $1 - $4 }
  /^SKIPPED ignored: / { ignored++ }
  END { printf "total: %d passed, %d failed, %d skipped\n", passed, failed, ignored }')
if [[ $totals != 'total: 0 passed, 0 failed, 0 skipped' ]]; then
  title "Rust tests"
  echo "$totals"
elif ((${#cargo_arguments[@]})) && [[ $failed == no ]]; then
  warn "no test ran: check the filter, or see --help for the names of the stages"
fi

title "Stages (QUORATE_SEED=$seed)"
for stage in "${stages[@]}"; do report_stage "$stage"; done

title "Skipped"
mapfile -t skips < <(plain_log | sed -nE \
  -e 's/^.*SKIPPED ([a-z0-9_-]+: .*)$/\1/p' \
  -e 's/^test (.*) \.\.\. ignored.*$/ignored: \1/p' | sort -u)
((${#skips[@]})) || info "nothing"
allowed=${QUORATE_ALLOW_SKIPS:-} undeclared=0
for skip in "${skips[@]}"; do
  if [[ " ${DECLARED_SKIPS[*]} ${allowed//,/ } " == *" ${skip%%:*} "* ]]; then
    warn "$skip (declared)"
  else
    bad "$skip"
    undeclared=$((undeclared + 1))
  fi
done

echo
took="$((SECONDS / 60)) min $((SECONDS % 60)) s"
[[ $failed == no ]] || die "stages failed, after $took"
if ((undeclared)) && [[ $full == yes || ${CI:-} == true ]]; then
  die "$undeclared checks were skipped" "give this machine what they need, or name them in QUORATE_ALLOW_SKIPS"
fi
good "passed in $took; ${#skips[@]} skipped"
