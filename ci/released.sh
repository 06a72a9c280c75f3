#!/usr/bin/env bash
# Runs the manual and the examples of a release against this version's programs and SDKs. Whatever fails is a break:
# undo it, or add its upgrade step to the changelog and to ci/released-breaks.sed.
#
# Usage: QUORATE_BIN_DIR=FOLDER ci/released.sh COMMIT
set -euo pipefail
# shellcheck source=cluster/lib.sh
source "$(dirname "${BASH_SOURCE[0]}")/../cluster/lib.sh"
commit=${1:?the commit of a release}
: "${QUORATE_BIN_DIR:?the folder with the programs}"
PATH=$PATH:/usr/local/go/bin
need_cargo
use_quick_build

# Below the checkout, so that cargo finds its configuration.
work=$TARGET_DIR/released/manual
release=$work/release

unpack_release() {
  rm -rf -- "$work"
  mkdir -p "$release"
  git -C "$ROOT" archive "$commit" README.md docs ci/manual.py client local | tar x -m -C "$release"
  find "$release" \( -name '*.md' -o -path '*example*' \) -type f -exec sed -i -f "$ROOT/ci/released-breaks.sed" {} +
}

# use_sdk NAME FILE...: replaces the release's SDK by this version's, except for these files.
use_sdk() {
  local folder=$release/client/$1 file
  mv "$folder" "$folder.released"
  cp -r "$ROOT/client/$1" "$folder"
  for file in "${@:2}"; do cp "$folder.released/$file" "$folder/$file"; done
}

# Compiles all examples. As a member of a copy of this workspace, their package shares its compiled libraries.
build_rust_examples() {
  local workspace=$work/workspace folder example
  mkdir -p "$workspace/released"
  for folder in "$ROOT"/*/; do [[ $folder == "$ROOT/target/" ]] || ln -s "$folder" "$workspace/"; done
  sed 's/^members = \[/&"released",/' "$ROOT/Cargo.toml" >"$workspace/Cargo.toml"
  cp "$ROOT/Cargo.lock" "$workspace/"
  cp -r "$release/client/examples" "$workspace/released/"
  {
    printf '[package]\nname = "released"\nedition.workspace = true\nautoexamples = false\n[dependencies]\n'
    printf '%s.workspace = true\n' bytes futures quorate-client quorate-proto serde serde_json tokio
    for example in "$workspace"/released/examples/*.rs; do
      printf '[[example]]\nname = "released-%s"\npath = "examples/%s"\n' "$(basename "$example" .rs)" "${example##*/}"
    done
  } >>"$workspace/released/Cargo.toml"
  with_progress cargo build --profile quick --offline --manifest-path "$workspace/Cargo.toml" \
    --target-dir "$TARGET_DIR" -p quorate-test-deps -p released --examples
}

run_rust_examples() (
  coproc LAUNCHER { "$BIN_DIR/quorate-launcher" "$BIN_DIR" "$work/cluster"; }
  printf 'start\tnode1\nstart\tnode2\nstart\tnode3\nendpoints\n' >&"${LAUNCHER[1]}"
  for _ in 1 2 3 4; do read -r answer endpoints <&"${LAUNCHER[0]}" && [[ $answer == ok ]]; done
  export QUORATE_ENDPOINTS=${endpoints//$'\t'/,}
  wait_for 60 whole || die "the cluster does not start"
  for example in "$release"/client/examples/*.rs; do
    name=$(basename "$example" .rs)
    # These are tools, which need arguments or requests.
    [[ " conformance failover_gap rates " != *" $name "* ]] || continue
    timeout 60 "$TARGET_DIR/quick/examples/released-$name" >/dev/null
    good "$name"
  done
)

run_go_examples() {
  command -v go >/dev/null || { skipped go 'there is no Go'; return; }
  use_sdk go README.md example_test.go
  GOFLAGS="${GOFLAGS:-} -race" go -C "$release/client/go" test -count=1 -run 'Example|Readme|GettingStarted' .
}

run_typescript_examples() (
  command -v npm >/dev/null || { skipped typescript 'there is no npm'; exit; }
  use_sdk typescript README.md
  cd "$release/client/typescript"
  [[ -d node_modules ]] || npm ci --ignore-scripts --no-audit --no-fund
  npm run --silent build
  node_modules/.bin/tsc --outDir build --noEmit false
  node --test --test-name-pattern 'README|Getting started' build/test/{client,getting-started}.test.js
)

unpack_release
title "The manual"
"$release/ci/manual.py"
title "Rust"
build_rust_examples
run_rust_examples
title "Go"
run_go_examples
title "Python"
"$ROOT/client/python/check.sh" --examples-of "$release"
title "TypeScript"
run_typescript_examples
