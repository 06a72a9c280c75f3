# Builds and runs Rust tests; sourced by ci/stages.sh.
# shellcheck shell=bash

# Tests of real nodes mostly wait, so more of them run at once than there are cores.
export RUST_TEST_THREADS=${RUST_TEST_THREADS:-4}

workspace() { cargo "$1" --profile quick --locked --workspace "${@:2}"; }

# For some packages. Without quorate-test-deps, their libraries would get other features, and be compiled again.
some_packages() { cargo "$1" --profile quick --locked -p quorate-test-deps "${@:2}"; }

# What the short tier builds: everything but the benchmarks, the examples, and the unit tests of the fault suite.
SHORT_BUILD=(--exclude quorate-bench --bins --tests --example conformance)

build_tests() {
  first_build
  with_progress workspace build "${SHORT_BUILD[@]}" "$@"
}

# no_warnings CARGO_COMMAND...: fails if the build has warnings, which include clippy's (.cargo/rustc-quick).
# Cargo repeats the warnings of what it has compiled earlier.
no_warnings() {
  local output
  output=$(CARGO_TERM_COLOR=never "$@" 2>&1) || { echo "$output" >&2; return 1; }
  grep -q '^warning' <<<"$output" || return 0
  echo "$output" >&2
  die "the build has warnings"
}

# Prints nextest's filter for the tests that the page of the guarantees' tests names.
guarantee_tests() {
  local names
  # shellcheck disable=SC2016  # the backticks are Markdown's
  names=$(sed -n 's/^[^→]*→//p' "$ROOT/docs/internals/guarantee-tests.md" | grep -oE '`[a-z0-9_]+`' | tr -d '`' |
    sort -u | paste -sd '|')
  echo "test(/(^|::)($names)\$/)"
}

# Prints nextest's filter for the short tier. `default()` is in ci/nextest.toml.
short_tier() { echo "(default() | $(guarantee_tests)) - test(/(^|::)long_running::/)"; }

need_nextest() {
  prebuilt nextest && return 0
  [[ ! -x $PREBUILT_DIR/nextest/bin/cargo-nextest ]] || return 0
  info "nextest is built from source, because $WHY_NOT_PREBUILT"
  local version
  version=$(awk '$1 == "nextest" { print $3 }' "$PREBUILT_LIST")
  (cd / && use_plain_build && unset CARGO_TARGET_DIR &&
    with_progress cargo install --locked --debug --root "$PREBUILT_DIR/nextest" "cargo-nextest@$version")
}

# run_tests FILTER CARGO_OPTION...: nextest has one queue for all test programs, where cargo runs them in turn.
run_tests() {
  need_nextest
  local code=0 report=$ROOT/target/nextest/default/junit.xml
  rm -f -- "$report"
  nextest run "$@" --retries 0 || code=$?
  # Only the report has the output of the tests that passed.
  sed -n -e "s/&apos;/'/g" -e 's/&quot;/"/g' -e 's/^.*\(SKIPPED [a-z0-9_-]*: \)/\1/p' "$report" || code=$?
  nextest list "$@" --run-ignored only --message-format oneline | sed 's/^/SKIPPED ignored: /' || code=$?
  return "$code"
}

# nextest COMMAND FILTER OPTION...
nextest() {
  "$PREBUILT_DIR/nextest/bin/cargo-nextest" nextest "$1" --config-file "$ROOT/ci/nextest.toml" \
    --cargo-profile quick --cargo-quiet --locked --ignore-default-filter --filterset "$2" "${@:3}"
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
    *quorate-jepsen\ * | *benchmarks* | *" --workspace "*) with_progress workspace build --bins --example conformance ;;
    " -p quorate-cluster --lib "*) ;;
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
    build_servers -p "$package" "$option" "$@"
    some_packages test --no-fail-fast -p "$package" "$option" "$@" </dev/null || code=$?
  done <<<"$programs"
  return "$code"
}
