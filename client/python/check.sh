#!/usr/bin/env bash
# Tests the Python SDK: builds the wheel, installs it into an empty environment, and tests it there. With
# QUORATE_BIN_DIR, the folder with `quorate-node` and `quorate`, it also tests with real nodes. With --without-nodes,
# it leaves those tests out on purpose. lint.sh has the lints of the Python code. With --lint, this only lints the
# binding, and with --build, it only compiles it. With --examples-of CHECKOUT, it runs only the programs in the manual
# of another version.
#
# With --install, it follows the manual instead: it installs a release wheel, and the last commit from a git URL.
# That takes ten minutes or more.
set -euo pipefail
if [[ -n ${QUORATE_BIN_DIR:-} ]]; then QUORATE_BIN_DIR=$(cd "$QUORATE_BIN_DIR" && pwd); fi
cd "$(dirname "${BASH_SOURCE[0]}")"
source ./tools.sh
export CARGO_TERM_PROGRESS_WHEN=never
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT

# install NAME SOURCE: installs the package into a new environment, and uses it there.
install() {
  "$python" -m venv "$work/$1"
  "$work/$1/bin/pip" install --quiet "$2"
  "$work/$1/bin/python" -I -c 'import quorate; quorate.sync.connect(["127.0.0.1:7101"]).close()'
}

if [[ $* == --install ]]; then
  # A user has none of this repository's tools. Both builds share the compiled dependencies.
  unset PYTHONPATH
  export CARGO_TARGET_DIR=$TARGET_DIR
  title 'from a wheel'
  "$python" -m pip wheel --quiet --no-deps --wheel-dir "$work" "$ROOT/client/python"
  install wheel "$work"/quorate-*.whl
  title 'from a git URL'
  install git "git+file://$ROOT#subdirectory=client/python"
  exit
fi
[[ $* =~ ^(--lint|--build|--without-nodes|--examples-of\ .+)?$ ]] ||
  die 'usage: check.sh [--lint | --build | --without-nodes | --examples-of CHECKOUT | --install]'
PROFILE=quick use_quick_build

if [[ $* == --lint ]]; then
  source "$ROOT/ci/rust-tests.sh"
  # Clippy runs inside the build (.cargo/rustc-quick).
  no_warnings maturin build --profile quick --locked --features shared --out "$work"
  exit
fi

with_progress maturin build --profile quick --locked --features shared --out "$work"
[[ $* != --build ]] || exit 0

title 'wheel'
wheel=$(echo "$work"/*.whl)
echo "$(basename "$wheel"), $(du -h "$wheel" | cut -f1)"
"$python" -m venv --without-pip "$work/empty"
empty=$work/empty/bin/python
"$python" -m pip install --quiet --no-index --target "$("$empty" -c 'import sysconfig; print(sysconfig.get_path("purelib"))')" "$wheel"
"$empty" -I -c 'import quorate'
"$empty" -m mypy.stubtest quorate._native

title 'tests'
selection=()
if [[ $* == --without-nodes ]]; then
  selection=(-m 'not nodes')
elif [[ ${1:-} == --examples-of ]]; then
  selection=("$2"/client/python/tests/test_{examples,getting_started}.py -k 'not test_docstring')
elif [[ -z ${QUORATE_BIN_DIR:-} ]]; then
  skipped python-nodes 'QUORATE_BIN_DIR is not set'
fi
"$empty" -m pytest -p no:cacheprovider --basetemp "$work/pytest" "${selection[@]}"
