#!/usr/bin/env bash
# .ci/run tests exactly the checkout that it is called in. Two checkouts of a tiny crate share a workspace here.
set -euo pipefail
# shellcheck source=ci/tests/expect.sh
source "$(dirname "${BASH_SOURCE[0]}")/expect.sh"
need_cargo
apt_install rsync:rsync || { skipped rsync 'it is not installed (Debian: rsync)'; exit 0; }
export XDG_CACHE_HOME=$WORK/cache CARGO_TERM_COLOR=never
unset RUSTC_WRAPPER QUORATE_CI_CACHE_MB

# checkout NAME: its program prints NAME, and its test script runs the commands that it is given. Both names have the
# same length, and all files have the same old time, so only their contents differ.
checkout() {
  local dir=$WORK/$1
  mkdir -p "$dir"/{.cargo,ci,cluster,src/bin}
  cp -r "$ROOT/.ci" "$dir"
  cp "$ROOT"/cluster/{lib,prebuilt}.sh "$dir/cluster"
  printf '/target/\ndist/\n' >"$dir/.gitignore"
  printf '[package]\nname = "tiny"\nedition = "2024"\n[workspace]\n' >"$dir/Cargo.toml"
  echo "fn main() { println!(\"I am $1\"); }" >"$dir/src/main.rs"
  cat >"$dir/ci/test.sh" <<'SCRIPT'
#!/bin/sh -e
if [ "$*" = --ci ]; then set -- "echo all of CI; exit ${CI_CODE:-0}"; fi
cargo build --offline
target/debug/tiny
eval "$*"
SCRIPT
  chmod +x "$dir/ci/test.sh"
  find "$dir" -type f -exec touch --date 2020-01-01 {} +
}
checkout one
checkout two
one=$WORK/one/.ci/run
two=$WORK/two/.ci/run

run 0 "$one"
prints 'I am one'
cp -r "$WORK/one" "$WORK/a clone"
run 0 "$WORK/a clone/.ci/run"
prints 'I am one'
does_not_print Compiling
good "an equal checkout at another path compiles nothing"

run 1 env CI_CODE=1 "$one"
prints 'all of CI'
run 0 env CI_CODE=1 "$one" true
does_not_print 'all of CI'
good "without arguments, it runs all of CI, and has its exit code"

run 0 "$two"
prints 'I am two'
run 0 "$one"
prints 'I am one'
good "an older file with other content is compiled"

echo 'fn main() {}' >"$WORK/one/src/bin/extra.rs"
run 0 "$one" 'target/debug/extra; mkdir dist; touch dist/output'
run 0 "$two" 'test ! -e src/bin/extra.rs; test ! -e target/debug/extra; test ! -e dist'
good "no source, program or generated file of another checkout remains"

run 0 env CARGO_TARGET_DIR="$WORK/elsewhere" QUORATE_NODE_BIN=/another/node "$one" env
does_not_print /another/node
run 0 test ! -e "$WORK/elsewhere"
good "the caller's variables lead to no other build"

find "$XDG_CACHE_HOME/quorate-ci/workspace/target" -type f -exec touch --date tomorrow {} +
run 0 "$two"
prints 'I am two'
good "a build from the future is not trusted"

echo 'other flags' >"$WORK/two/.cargo/cxx"
run 0 "$two"
prints Compiling
run 0 "$two" --cold
prints Compiling
run 0 env QUORATE_CI_CACHE_MB=1 "$two"
prints Compiling
good "another compiler wrapper, --cold and a full cache each start from nothing"

ln -s Cargo.toml "$WORK/two/module.py"
run 0 "$two"
does_not_print Compiling
ln -s main.rs "$WORK/two/src/module.rs"
run 0 "$two"
prints 'a symbolic link has changed'
good "a new symbolic link starts from nothing, unless it is a Python module"

# The second run starts while the first one tests, and the first one continues only when the second one waits.
mkfifo "$WORK/started"
(read -r <"$WORK/started" && "$two" >"$WORK/second" 2>&1) &
run 0 timeout 60 "$one" "echo >$WORK/started; until grep -qs waiting $WORK/second; do sleep 0.1; done; cat src/main.rs"
does_not_print 'I am two'
wait $!
run 0 grep 'I am two' "$WORK/second"
good "runs take turns"

echo old | tee "$WORK"/one/{golden,edited,both,deleted} >/dev/null
run 3 "$one" "echo new | tee golden both added; cd $WORK/one; echo mine | tee edited both; rm deleted; exit 3"
prints 'both was edited during the run'
run 0 paste -d ' ' "$WORK"/one/{golden,added,edited,both}
prints 'new new mine mine'
run 0 test ! -e "$WORK/one/deleted"
good "regenerated files and the exit code come back, and edits during the run are kept"
