#!/usr/bin/env bash
# Tests the Python SDK: builds the wheel, installs it into an empty environment, and tests it there. With
# QUORATE_BIN_DIR, the folder with `quorate-node` and `quorate`, it also tests with real nodes. lint.sh has the lints.
set -euo pipefail
if [[ -n ${QUORATE_BIN_DIR:-} ]]; then QUORATE_BIN_DIR=$(cd "$QUORATE_BIN_DIR" && pwd); fi
cd "$(dirname "${BASH_SOURCE[0]}")"
source ./tools.sh
export CARGO_TERM_PROGRESS_WHEN=never
use_test_flags
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT

title 'the binding'
cargo metadata --locked --format-version 1 >/dev/null ||
  { echo 'run in client/python: cargo update --workspace' >&2; exit 1; }
version() { sed -n 's/^version = //p' "$1" | head -1; }
[[ $(version Cargo.toml) == $(version ../../Cargo.toml) ]] ||
  { echo "give client/python/Cargo.toml the version $(version ../../Cargo.toml)" >&2; exit 1; }
cargo clippy --profile quick --locked --quiet --features shared -- -D warnings

title 'wheel'
maturin build --profile quick --locked --quiet --features shared --out "$work"
wheel=$(echo "$work"/*.whl)
echo "$(basename "$wheel"), $(du -h "$wheel" | cut -f1)"
"$python" -m venv --without-pip "$work/empty"
empty=$work/empty/bin/python
"$python" -m pip install --quiet --no-index --target "$("$empty" -c 'import sysconfig; print(sysconfig.get_path("purelib"))')" "$wheel"
"$empty" -I -c 'import quorate'
"$empty" -m mypy.stubtest quorate._native

title 'tests'
[[ -n ${QUORATE_BIN_DIR:-} ]] || skipped python-nodes 'QUORATE_BIN_DIR is not set'
"$empty" -m pytest -p no:cacheprovider --basetemp "$work/pytest"
