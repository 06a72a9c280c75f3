#!/usr/bin/env bash
# Builds main.rs on the Rust SDK of the last release, and prints the program's path:
#   build.sh COMMIT
set -euo pipefail
# shellcheck source=cluster/lib.sh
source "$(dirname "${BASH_SOURCE[0]}")/../../../cluster/lib.sh"
cd "$ROOT"
need_cargo >&2

commit=$(git rev-parse --short "${1:?a commit}^{commit}") || die "no such commit: $1"
name=sdk-$commit
work=$TARGET_DIR/released/$name
rm -rf -- "$work"
mkdir -p "$work/source" "$work/workspace/runner"
git archive "$commit" | tar x -C "$work/source"

# As a member of a copy of this workspace, it selects the same features as the tests, and shares their compiled libraries.
for dir in */; do [[ $dir == target/ ]] || ln -s "$ROOT/$dir" "$work/workspace/"; done
sed 's/^members = \[/&"runner",/' Cargo.toml >"$work/workspace/Cargo.toml"
cp Cargo.lock "$work/workspace/"
cat >"$work/workspace/runner/Cargo.toml" <<TOML
[package]
name = "$name"
edition.workspace = true

[[example]]
name = "$name"
path = "../client/conformance/released/main.rs"

[dependencies]
quorate-client.path = "../../source/client"
serde.workspace = true
serde_json.workspace = true
tokio.workspace = true
TOML
use_quick_build >&2
with_progress cargo build --profile "$PROFILE" --manifest-path "$work/workspace/Cargo.toml" --target-dir "$TARGET_DIR" \
  --workspace --example "$name" >&2
echo "$TARGET_DIR/$PROFILE/examples/$name"
