# Builds and runs Rust tests; sourced by ci/stages.sh.
# shellcheck shell=bash

# Tests of real nodes mostly wait, so more of them run at once than there are cores.
export RUST_TEST_THREADS=${RUST_TEST_THREADS:-4}

workspace() { cargo "$1" --profile quick --locked --workspace "${@:2}"; }

# For some packages. Without quorate-test-deps, their libraries would get other features, and be compiled again.
some_packages() { cargo "$1" --profile quick --locked -p quorate-test-deps "${@:2}"; }

build_tests() {
  first_build
  with_progress workspace build --bins --tests --example conformance "$@"
}

# run_tests CARGO_OPTION... -- FILTER...: nextest has one queue for all test programs, where cargo runs them in turn.
run_tests() {
  if ! prebuilt nextest; then
    info "the test programs run in turn, without nextest, because $WHY_NOT_PREBUILT"
    workspace test --no-fail-fast "$@"
    return
  fi
  local code=0 report=$ROOT/target/nextest/default/junit.xml
  rm -f -- "$report"
  nextest run --retries 0 "$@" || code=$?
  # Only the report has the output of the tests that passed.
  sed -n -e "s/&apos;/'/g" -e 's/&quot;/"/g' -e 's/^.*\(SKIPPED [a-z0-9_-]*: \)/\1/p' "$report" || code=$?
  nextest list --run-ignored only --message-format oneline "$@" | sed 's/^/SKIPPED ignored: /' || code=$?
  return "$code"
}

nextest() {
  "$PREBUILT_DIR/nextest/bin/cargo-nextest" nextest "$1" --config-file "$ROOT/ci/nextest.toml" \
    --cargo-profile quick --cargo-quiet --locked --workspace "${@:2}"
}

# ---- the edit loop ------------------------------------------------------------------------------

# test_names FOLDER [FILE]: the names of the tests in a crate's folder, or in a crate of one file.
test_names() (
  cd "$1" || exit
  find "${2:-.}" -name '*.rs' -exec awk -v single="${2:-}" -f "$ROOT/ci/test-names.awk" {} +
)

# Prints a line "PACKAGE CARGO_OPTION NAME" for each test of the workspace, without compiling anything.
list_tests() {
  local members package dir file
  members=$(cargo tree --locked --color never --workspace --depth 0 --prefix none |
    sed -n 's/^\([^ ]*\) [^ ]* (\(.*\))$/\1 \2/p')
  while read -r package dir; do
    test_names "$dir/src" | sed "s/^/$package --lib /"
    if [[ -e $dir/tests/main.rs ]]; then
      test_names "$dir/tests" | sed "s/^/$package --test=all /"
      continue
    fi
    for file in "$dir"/tests/*/main.rs; do
      [[ ! -e $file ]] || test_names "${file%/*}" | sed "s/^/$package --test=$(basename "${file%/*}") /"
    done
    for file in "$dir"/tests/*.rs; do
      [[ ! -e $file ]] || test_names "${file%/*}" "${file##*/}" | sed "s/^/$package --test=$(basename "$file" .rs) /"
    done
  done <<<"$members"
}

# programs_with FILTER: a line "PACKAGE CARGO_OPTION" for each test program that has such a test.
programs_with() { list_tests | awk -v filter="$1" 'index($3, filter) { print $1, $2 }' | sort -u; }

# build_servers CARGO_OPTION...: builds the programs of other packages that the selected tests start.
build_servers() {
  case " $* " in
    *quorate-jepsen\ * | *" --workspace "*) with_progress workspace build --bins --example conformance ;;
    " -p quorate-cluster --lib ") ;;
    *quorate-cluster\ *) with_progress some_packages build -p quorate-raft-node --bins ;;
  esac
}

# run_filtered ARGUMENTS...: `cargo test`, on the test programs that can have the tests that were asked for.
run_filtered() {
  first_build
  local programs='' package option code=0
  # The caller's own options can select programs too.
  if [[ $1 != -* && ${2:---} == -- ]]; then programs=$(programs_with "$1"); fi
  if [[ -z $programs ]]; then
    [[ " $* " =~ \ (-p|--package|--workspace) ]] || set -- --workspace "$@"
    [[ " $* " =~ \ --(lib|doc|tests?)[\ =] ]] || set -- --tests "$@"
    build_servers "$@"
    some_packages test --no-fail-fast "$@"
    return
  fi
  while read -r package option; do
    info "testing $package $option"
    build_servers -p "$package" "$option"
    some_packages test --no-fail-fast -p "$package" "$option" "$@" </dev/null || code=$?
  done <<<"$programs"
  return "$code"
}
