#!/usr/bin/env bash
# With .cargo/rustc-quick, a crate is compiled incrementally from its second compilation on, and clippy lints it.
set -euo pipefail
# shellcheck source=ci/tests/expect.sh
source "$(dirname "${BASH_SOURCE[0]}")/expect.sh"
# shellcheck source=ci/rust-tests.sh
source "$ROOT/ci/rust-tests.sh"
need_cargo
export RUSTC_WRAPPER=$ROOT/.cargo/rustc-quick CARGO_INCREMENTAL=1 CARGO_TARGET_DIR="$WORK/a target"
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

run 0 no_warnings cargo build --offline --tests
echo 'pub fn is_blank(text: &[u8]) -> bool { text.len() == 0 }' >src/lib.rs
for _compiled_and_cached in 1 2; do
  run 1 no_warnings cargo build --offline --tests
  prints 'clippy::len_zero'
done
good "a lint in a library fails the build of its tests, also from the cache"
