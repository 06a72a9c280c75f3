#!/usr/bin/env bash
# Plays the scenarios through every way in that can run here, and says which ones can't. QUORATE_BIN_DIR is the folder in
# which cargo has built `quorate`, `quorate-node`, and what the Rust and the Python SDK need. With --faults, the SDKs are
# clients of the fault suite instead.
set -euo pipefail
: "${QUORATE_BIN_DIR:?must name the folder with quorate and quorate-node}"
QUORATE_BIN_DIR=$(cd "$QUORATE_BIN_DIR" && pwd)
cd "$(dirname "${BASH_SOURCE[0]}")"
export QUORATE_BIN_DIR PYTHONDONTWRITEBYTECODE=1

title() { printf '\n== %s\n' "$1"; }

if ! python3 -c 'import sys; sys.exit(sys.version_info < (3, 10))' 2>/dev/null; then
  echo 'SKIPPED python: the scenarios need Python 3.10 or later'
  exit 0
fi
python=$(python3 -c 'import sys; print(sys.executable)')  # which starts faster than what a version manager puts there
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT

title 'runners'
sdks=() names=()
for sdk in rust python go typescript; do
  code=0
  command=$(./runner.sh "$sdk" "$work" 2>"$work/why") || code=$?
  case $code in
    0) sdks+=(--sdk "$sdk=$command") names+=("$sdk") ;;
    3) echo "SKIPPED $sdk: no scenarios, because $(<"$work/why")" ;;
    *) cat "$work/why" >&2; exit 1 ;;
  esac
done

if [[ ${1:-} == --faults ]]; then
  title 'the fault suite'
  ./faults.sh "${names[@]}"
  exit
fi

others=(--cli --http)
code=0
command=$(./runner.sh kafka-scenarios "$work" 2>"$work/why") || code=$?
case $code in
  0) others+=(--kafka "$command") ;;
  3) echo "SKIPPED go: no scenarios through Kafka, because $(<"$work/why")" ;;
  *) cat "$work/why" >&2; exit 1 ;;
esac

title 'the checker'
"$python" -m unittest --quiet test_checker

title 'scenarios'
"$python" run.py --self-test "${sdks[@]}" "${others[@]}" "$@"
