#!/usr/bin/env bash
# Checks the dependencies' licences against deny.toml, and that the packages can get the text of each.
set -euo pipefail
# shellcheck source=ci/tests/expect.sh
source "$(dirname "${BASH_SOURCE[0]}")/tests/expect.sh"
need_cargo
TEXTS=$ROOT/deploy/licences/texts.py

# The other checks of cargo-deny, such as that of advisories, need more of the network than the registry.
deny() { cargo-deny --locked --workspace --manifest-path "$1/Cargo.toml" check --config "$ROOT/deny.toml" licenses sources; }

# sample LICENCE: makes the current folder a workspace with one dependency, which has that licence and no text of it.
sample() {
  mkdir -p .cargo src vendor/used/src
  touch src/lib.rs vendor/used/src/lib.rs
  printf '%s\n' 'source.crates-io.replace-with = "here"' 'source.here.directory = "vendor"' >.cargo/config.toml
  printf '%s\n' 'package = { name = "user", edition = "2024", license = "MIT" }' 'dependencies.used = "1"' \
    '[workspace]' >Cargo.toml
  echo "package = { name = 'used', version = '1.0.0', edition = '2024', license = '$1' }" >vendor/used/Cargo.toml
  echo '{"files": {}}' >vendor/used/.cargo-checksum.json
  run 0 cargo generate-lockfile --offline
}

check_policy() {
  deny "$ROOT"
  good "all dependencies have an allowed licence"

  cd "$WORK"
  sample MIT
  run 0 deny .
  sample GPL-3.0-only
  run 4 deny .
  prints GPL-3.0-only
  good "a forbidden licence is refused"
}

check_texts() {
  local library
  cd "$ROOT"
  "$TEXTS" Cargo.toml quorate-raft-node quorate-cluster quorate-bench >"$WORK/programs.txt"
  for library in 'The LevelDB Authors' 'LZ4 Library' 'For Zstandard software' 'Jason Evans' 'xxHash' BoringSSL; do
    grep -qF "$library" "$WORK/programs.txt" || die "the licence texts of the programs don't mention $library"
  done
  "$TEXTS" Cargo.toml quorate-python >"$WORK/wheel.txt"
  grep -q '^pyo3 .*: LICENSE' "$WORK/wheel.txt" || die "the licence texts of the wheel lack that of pyo3"
  good "there is a licence text for everything in the programs and the wheel"

  cd "$WORK"
  sample MIT
  run 1 "$TEXTS" Cargo.toml user
  prints 'used 1.0.0 (MIT) has no licence text'
  echo 'The terms of the crate.' >vendor/used/LICENSE
  mkdir vendor/used/bundled
  echo 'The terms of its C library.' >vendor/used/bundled/COPYING
  run 0 "$TEXTS" Cargo.toml user
  prints 'The terms of the crate.'
  prints 'The terms of its C library.'
  echo 'GNU GENERAL PUBLIC LICENSE Version 2' >vendor/used/bundled/COPYING
  run 1 "$TEXTS" Cargo.toml user
  prints 'bundled/COPYING is a GPL'
  good "a crate without a text is refused, and so is a bundled library under the GPL"
}

if use_tool cargo-deny; then
  check_policy
else
  skipped cargo-deny "it is not installed, and $WHY_NOT_PREBUILT"
fi
if apt_install python3:python3; then check_texts; else skipped python 'there is no python3'; fi
