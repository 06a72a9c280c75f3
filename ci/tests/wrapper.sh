#!/usr/bin/env bash
# With .cargo/rustc-for-tests, a crate is compiled incrementally from its second compilation on.
set -euo pipefail
# shellcheck source=ci/tests/expect.sh
source "$(dirname "${BASH_SOURCE[0]}")/expect.sh"
need_cargo
export RUSTC_WRAPPER=$ROOT/.cargo/rustc-for-tests CARGO_INCREMENTAL=1 CARGO_TARGET_DIR="$WORK/a target"
unset CARGO_BUILD_BUILD_DIR

cd "$WORK"
mkdir src
printf '[package]\nname = "tiny"\nedition = "2024"\n[workspace]\n' >Cargo.toml

# compile WORD: leaves the names of the incremental caches in `output`.
compile() {
  echo "fn main() { println!(\"$1\"); }" >src/main.rs
  run 0 cargo run --offline --quiet
  prints "$1"
  run 0 ls "$CARGO_TARGET_DIR/debug/incremental"
}

compile first
does_not_print tiny
compile second
prints tiny
good "only a crate that is compiled again gets an incremental cache"
