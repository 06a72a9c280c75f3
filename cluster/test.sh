#!/usr/bin/env bash
# Runs stages of tests (cluster/stages.sh), and reports what passed, failed and was skipped. CI runs this (.ci/run).
set -euo pipefail
export QUORATE_BUILD_PROFILE=quick
unset QUORATE_BIN_DIR
# shellcheck source=cluster/lib.sh
source "$(dirname "${BASH_SOURCE[0]}")/lib.sh"
# shellcheck source=cluster/stages.sh
source "$ROOT/cluster/stages.sh"

usage() {
  cat <<TEXT
Usage: cluster/test.sh [STAGE...]           the short tier, which CI runs; fixed seeds
       cluster/test.sh --full [STAGE...]    the short and the long tier; fresh seeds
       cluster/test.sh FILTER               the Rust tests whose names contain FILTER; takes cargo test's options

Each stage can run alone, and installs and builds what it needs. Nothing is retried.

  short tier   ${SHORT[*]}
  long tier    ${LONG[*]}
  on request   ${ON_REQUEST[*]}

The last lines list every check that this machine could not run. With --full or CI=true, such a skip fails the
run, unless it is declared.

Environment:
  QUORATE_SEED         the seed of all tests [1; with --full a fresh one]
  QUORATE_ALLOW_SKIPS  more declared skips: their names, separated by commas
  QUORATE_REPEAT       rounds of the stage "repeat" [20]

Examples:
  cluster/test.sh lints rust
  cluster/test.sh service::tls
  cluster/test.sh --full upgrades mutants
  CI=true QUORATE_ALLOW_SKIPS=mount,netns cluster/test.sh

Exit codes: 0 passed, 1 a stage failed or a skip was not declared, 2 wrong arguments.
TEXT
}

is_stage() { [[ " ${SHORT[*]} ${LONG[*]} ${ON_REQUEST[*]} " == *" $1 "* ]]; }

full=no stages=("${SHORT[@]}") seed=${QUORATE_SEED:-1} cargo_arguments=()
case ${1:-} in
  -h | --help) usage; exit 0 ;;
  --full) full=yes stages+=("${LONG[@]}") seed=${QUORATE_SEED:-$SRANDOM}; shift ;;
esac
if (($#)) && [[ $full == no ]] && ! is_stage "$1"; then
  stages=(rust) cargo_arguments=("$@")
elif (($#)); then
  for stage; do is_stage "$stage" || { echo "there is no stage $stage; see --help" >&2; exit 2; }; done
  stages=("$@")
fi

"$ROOT/cluster/setup.sh"
need_cargo
use_test_flags
export RUSTC_WRAPPER=${RUSTC_WRAPPER:-$ROOT/.cargo/rustc-for-tests}
# Help texts show the variable, and a test compares them with the manual.
unset QUORATE_PROFILE
cd "$ROOT"
# cargo uses color only on a terminal, and the stages write into a pipe.
[[ -z $BOLD ]] || export CARGO_TERM_COLOR=always
export CARGO_TERM_PROGRESS_WHEN=never CARGO_TARGET_DIR=$TARGET_DIR
export QUORATE_SEED=$seed PROPTEST_RNG_SEED=${PROPTEST_RNG_SEED:-$seed}
info "QUORATE_SEED=$seed"

log=$(mktemp)
trap 'rm -f "$log"' EXIT
plain_log() { sed 's/\x1b\[[0-9;]*m//g' "$log"; }

report=() failed=no last_lines=()
for stage in "${stages[@]}"; do
  title "Stage $stage"
  began=$SECONDS
  # Not in a condition, where bash would ignore `set -e` inside the stage.
  set +e
  (set -e; "stage_${stage//-/_}") 2>&1 | tee -a "$log"
  code=${PIPESTATUS[0]}
  set -e
  line=$(printf '%-16s %4d s' "$stage" $((SECONDS - began)))
  if ((code == 0)); then
    report+=("$(good "$line")")
    continue
  fi
  report+=("$(bad "$line  failed")") failed=yes
  last_lines+=("$(title "The end of stage $stage"; plain_log | tail -n 25 | cut -c -400)")
  if [[ " ${BLOCKING[*]} " == *" $stage "* ]]; then
    report+=("$(info "later stages did not run")")
    break
  fi
done

# CI may keep only the end of the output.
[[ $failed == no ]] || printf '%s\n' "${last_lines[@]}"

title "Rust tests"
plain_log | awk '
  /^test .* \.\.\. FAILED$/ { print }
  /^test result: / { passed += $4; failed += $6; ignored += $8 }
  END { printf "total: %d passed, %d failed, %d skipped\n", passed, failed, ignored }'

title "Stages (QUORATE_SEED=$seed)"
printf '%s\n' "${report[@]}"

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
