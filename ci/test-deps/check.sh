#!/usr/bin/env bash
# Fails if the quickstart or some build of tests would compile a library with other features than the
# whole workspace has.
set -euo pipefail
# shellcheck source=cluster/lib.sh
source "$(dirname "${BASH_SOURCE[0]}")/../../cluster/lib.sh"
need_cargo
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

# programs WHAT ARGUMENTS...: the same for a build without tests, which has no dev-dependencies.
programs() {
  local lines
  lines=$(packages --edges no-dev -p quorate-test-deps "${@:2}")
  compare "$1" "$lines"
}

programs "the quickstart" -p quorate-raft-node -p quorate-cluster
programs "the fault suite" -p quorate-raft-node -p quorate-cluster -p quorate-jepsen
programs "the simulation" -p quorate-sim
lines=$(packages --workspace --exclude quorate-bench)
compare "the short tier" "$lines"
programs "the Python binding" -p quorate-python
members=$(packages --workspace --depth 0 | cut -d ' ' -f 1)
for member in $members; do
  lines=$(packages -p "$member" -p quorate-test-deps)
  compare "testing only $member" "$lines"
done

[[ $failed == no ]] || die "some dependencies would be compiled twice" \
  "add the missing features to ci/test-deps/Cargo.toml"
