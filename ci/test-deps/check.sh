#!/usr/bin/env bash
# Fails if some build of tests would compile a dependency with another version or other features than the whole
# workspace has.
set -euo pipefail
# shellcheck source=cluster/lib.sh
source "$(dirname "${BASH_SOURCE[0]}")/../../cluster/lib.sh"
need_cargo
use_test_flags
cd "$ROOT"

# packages ARGUMENTS...: a line "NAME VERSION [(PATH)] FEATURES" for each build of a package.
packages() {
  cargo tree --locked --color never --prefix none --format '{p} {f}' "$@" | sed -e 's/ (\*)$//' -e '/^$/d' | sort -u
}

all=$(packages --workspace)
failed=no

# compare WHAT LINES: reports the lines that the workspace lacks, although it has that package.
compare() {
  local differences
  differences=$(awk '
    NR == FNR { builds[$1] = builds[$1] "\n    workspace: " $0; known[$0]; next }
    $1 in builds && !($0 in known) { print "    here:      " $0 builds[$1] }' <(echo "$all") <(echo "$2"))
  [[ -n $differences ]] || return 0
  bad "$1 would compile these packages again:"
  echo "$differences"
  failed=yes
}

# The simulation has planted faults in its own builds of our crates.
for dir in jepsen/sim client/python; do
  lines=$(packages --manifest-path "$dir/Cargo.toml" --all-features | grep -v '^quorate-')
  compare "$dir" "$lines"
done
members=$(packages --workspace --depth 0 | cut -d ' ' -f 1)
for member in $members; do
  lines=$(packages -p "$member" -p quorate-test-deps)
  compare "testing only $member" "$lines"
done

[[ $failed == no ]] || die "some dependencies would be compiled twice" \
  "add the missing features to ci/test-deps/Cargo.toml, and lock the same versions in all three Cargo.lock files"
