#!/usr/bin/env bash
# The crates of top-level folders depend on each other in one direction only. Cargo refuses a cycle
# of crates, but a folder can hold several crates.
set -euo pipefail
# shellcheck source=ci/tests/expect.sh
source "$(dirname "${BASH_SOURCE[0]}")/expect.sh"
need_cargo

# dependencies REPOSITORY: prints a line "FOLDER USED_FOLDER" for each dependency
# within the repository, including optional ones and those of tests and build scripts.
dependencies() {
  local root
  root=$(realpath -- "$1")
  cargo tree --manifest-path "$root/Cargo.toml" --locked --color never --workspace \
    --all-features --depth 1 --no-dedupe --prefix depth | awk -v root="($root/" '
    index($0, root) {
      folder = substr($0, index($0, root) + length(root))
      sub("[/)].*", "", folder)
      if (/^0/) user = folder; else print user, folder
    }'
}

dependencies "$ROOT" >"$WORK/ours"
run 0 grep -x 'raft-node local' "$WORK/ours"
run 0 tsort "$WORK/ours"
good "there is no cycle between top-level folders"

# crate FOLDER [DEPENDENCY_OF_TESTS]
crate() {
  mkdir -p "$WORK/$1/src"
  touch "$WORK/$1/src/lib.rs"
  printf '[package]\nname = "%s"\nedition = "2024"\n[dev-dependencies]\n%s\n' "${1##*/}" "${2:-}" \
    >"$WORK/$1/Cargo.toml"
}
crate upper 'lower.path = "../lower"'
crate lower 'inner.path = "../upper/inner"'
crate upper/inner
printf '[workspace]\nresolver = "3"\nmembers = ["upper"]\n' >"$WORK/Cargo.toml"
run 0 cargo generate-lockfile --offline --manifest-path "$WORK/Cargo.toml"
dependencies "$WORK" >"$WORK/cyclic"
run 1 tsort "$WORK/cyclic"
good "a cycle through a nested crate is found"
