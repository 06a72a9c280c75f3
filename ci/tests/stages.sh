#!/usr/bin/env bash
# ci/test.sh misses no failure and no skip, and a filter selects the right test programs.
set -euo pipefail
# shellcheck source=ci/tests/expect.sh
source "$(dirname "${BASH_SOURCE[0]}")/expect.sh"
# shellcheck source=ci/rust-tests.sh
source "$ROOT/ci/rust-tests.sh"
need_cargo
export QUORATE_PREBUILT=no CI=true

mkdir "$WORK"/{ci,cluster}
cp "$ROOT"/ci/{lanes,test}.sh "$WORK/ci"
cp "$ROOT"/cluster/{lib,prebuilt,test}.sh "$ROOT/cluster/prebuilt.txt" "$WORK/cluster"
ln -s /bin/true "$WORK/cluster/setup.sh"
mkfifo "$WORK/meeting"
cat >"$WORK/ci/stages.sh" <<'SCRIPT'
LINTS=(format) SHORT=(build left last right) CI_EXTRAS=(extra) WIDE=(wide) LONG=()
ON_REQUEST=() BLOCKING=(build) DECLARED_SKIPS=()
LANES=('left last' right)
step() { [[ ${FAIL:-} != "$1" ]]; [[ ${SKIP:-} != "$1" ]] || skipped "$1" why; echo "the end of $1"; }
stage_format() { step format; }
stage_build() { step build; }
stage_extra() { step extra; }
stage_wide() { step wide; }
# Each of these two waits for the other.
stage_left() { timeout 60 sh -c 'echo >meeting'; step left; }
stage_right() { timeout 60 cat meeting; step right; }
stage_last() { step last; exit 0; }
SCRIPT
script=$WORK/ci/test.sh

run 0 "$script"
for stage in build left last right; do prints "the end of $stage"; done
good "lanes run side by side"

for stage in format extra wide; do does_not_print "the end of $stage"; done
run 1 env FAIL=format "$script" --lints
does_not_print 'the end of build'
run 0 "$script" --ci
for stage in format build left extra; do prints "the end of $stage"; done
does_not_print 'the end of wide'
run 1 env FAIL=wide "$script" --wide
does_not_print 'the end of left'
run 0 "$script" --full
for stage in format left extra wide; do prints "the end of $stage"; done
good "each tier has its stages"

for stage in left right; do
  run 1 env FAIL=$stage "$script"
  does_not_print "the end of $stage"
  prints "✗ $stage"
  prints '✓ last'
  run 1 env SKIP=$stage "$script"
  prints '1 checks were skipped'
done
good "a failed command or a skip in any lane fails the run"

run 1 env FAIL=build "$script"
prints 'left did not run'
good "a failed build ends the run"

run 1 env FAIL=last "$WORK/cluster/test.sh" last
prints '✗ last'
does_not_print 'the end of build'
for forwarder in observe/check.sh observe/page/check.sh; do
  run 0 "$ROOT/cluster/$forwarder" --help
  prints "Usage: ci/$forwarder"
done
good "the scripts in cluster/ forward their arguments and exit codes"

cd "$ROOT"
selects() { run 0 test "$(programs_with "$1")" = "$2"; }
selects service::drain 'quorate-raft-node --test=all'
selects ports::tests::no_port_is 'quorate-local --lib'
selects producer::window::tests 'quorate-client --lib'
selects scripts::quickstart 'quorate-cluster --test=cli'
selects everything_released 'quorate-proto --test=released'
selects 'no such test' ''
good "a filter selects only the programs that have such a test"

run 0 guarantee_tests
prints '|kill_9_at_random_moments|'
prints '|nothing_confirmed_is_lost|'
does_not_print '.rs'
good "the short tier's filter has the tests of the guarantees"
