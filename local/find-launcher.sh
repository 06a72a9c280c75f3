#!/usr/bin/env bash
# Prints the path of quorate-launcher: the one next to the programs under test, or else one that is
# built here. A release has none.
set -euo pipefail
programs=${1:?usage: find-launcher.sh FOLDER_WITH_PROGRAMS}
if [[ -x $programs/quorate-launcher ]]; then
  realpath "$programs/quorate-launcher"
  exit
fi

PATH=$PATH:${CARGO_HOME:-$HOME/.cargo}/bin
if ! command -v cargo >/dev/null; then
  echo "$programs has no quorate-launcher, and building it needs cargo: see https://rustup.rs" >&2
  exit 1
fi
cd "$(dirname "${BASH_SOURCE[0]}")/.."
# In a folder of its own, an outdated build is never mistaken for one of the programs under test.
target=${CARGO_TARGET_DIR:-target}/launcher
cargo build --quiet --locked --target-dir "$target" -p quorate-local --bin quorate-launcher >&2
realpath "$target/debug/quorate-launcher"
