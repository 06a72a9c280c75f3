# Assertions for the tests of our build scripts; sourced, not run.
# shellcheck shell=bash
# shellcheck source=cluster/lib.sh
source "$(dirname "${BASH_SOURCE[0]}")/../../cluster/lib.sh"

WORK=$(mktemp -d)
trap 'rm -rf -- "$WORK"' EXIT

# run EXIT_CODE COMMAND...: runs a program, which must exit with that code. Its output is kept for `prints`.
run() {
  local code=0
  output=$("${@:2}" 2>&1) || code=$?
  ((code == $1)) || die "${*:2} exited with $code instead of $1: $output"
}

prints() { [[ $output == *"$1"* ]] || die "\"$1\" is missing in: $output"; }

does_not_print() { [[ $output != *"$1"* ]] || die "\"$1\" must not be in: $output"; }
