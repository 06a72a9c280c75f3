#!/usr/bin/env bash
# Builds the wheels for other machines of this architecture, in target/wheels. Zig links them, so they don't depend
# on this machine's C library. They contain the licence texts of what is linked. Needs rustup and python3.
#
# Usage: client/python/wheels.sh [manylinux] [musllinux]     both by default; PROFILE=dev for a quick build
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")"
(($#)) || set -- manylinux musllinux

tools=$(mktemp -d)
trap 'rm -rf "$tools" LICENSE LICENSES-THIRD-PARTY.txt' EXIT
python3 -m venv "$tools"
export PATH=$tools/bin:$PATH
pip install --quiet --disable-pip-version-check "maturin[zig]==$(sed -n 's/^maturin==//p' tools.txt)"

for kind in "$@"; do
  case $kind in
    manylinux) library=gnu tag=manylinux_2_17 ;;
    musllinux) library=musl tag=musllinux_1_2 ;;
    *) echo "$kind is neither manylinux nor musllinux" >&2; exit 2 ;;
  esac
  target=$(uname -m)-unknown-linux-$library
  [[ -d $(rustc --print target-libdir --target "$target") ]] || rustup target add "$target"
  # maturin packs the files in this folder whose names begin with LICENSE.
  cp ../../LICENSE .
  ../../deploy/licences/texts.py --target "$target" Cargo.toml quorate-python >LICENSES-THIRD-PARTY.txt
  maturin build --profile "${PROFILE:-release}" --locked --zig --target "$target" --compatibility "$tag" \
    --out "$tools/$kind"
  python3 -m zipfile --list "$tools/$kind"/*.whl | grep -F LICENSES-THIRD-PARTY.txt >/dev/null ||
    { echo "the wheel lacks its licence texts" >&2; exit 1; }
  install -Dm644 -t "${CARGO_TARGET_DIR:-../../target}/wheels" "$tools/$kind"/*.whl
done
