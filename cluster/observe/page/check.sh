#!/usr/bin/env bash
# Tests the status page of a node in Chromium, with made-up data.
set -euo pipefail
# shellcheck source=cluster/lib.sh
source "$(dirname "${BASH_SOURCE[0]}")/../../lib.sh"

usage() {
  cat <<'TEXT'
Usage: cluster/observe/page/check.sh [--install] [--optional]
       cluster/observe/page/check.sh --picture FILE

Opens the status page in a headless Chromium, with each of the verdicts in verdicts/, and tests what it
shows, at 320 px, in light and dark, when the node falls silent, and by keyboard. Nothing but a small server
on this machine is called. Prints where the pictures are that it took.

  --install       install Chromium with apt-get if it is missing (as root)
  --optional      without Chromium, say so and succeed
  --picture FILE  only take the picture for the manual, docs/pictures/status-page.png; needs pngquant

CHROMIUM names the program, if it isn't found by itself.
TEXT
}

install=no optional=no picture=()
while (($#)); do
  case $1 in
    --install) install=yes ;;
    --optional) optional=yes ;;
    --picture) [[ $# -ge 2 ]] || { usage >&2; exit 2; }; picture=(--picture "$2"); shift ;;
    -h | --help) usage; exit 0 ;;
    *) usage >&2; exit 2 ;;
  esac
  shift
done

chromium() { "$ROOT/cluster/chromium.sh" --find >/dev/null; }

chromium || [[ $install == no ]] || apt_install chromium:chromium || true
if ! chromium; then
  [[ $optional == yes ]] || die "Chromium is missing, so the status page can't be tested" \
    "apt-get install --no-install-recommends chromium, or --install as root"
  skipped chromium "it is missing, so the status page was not tested"
  exit 0
fi

PYTHONDONTWRITEBYTECODE=1 python3 "$ROOT/cluster/observe/page/check.py" "${picture[@]}"
((${#picture[@]} == 0)) || pngquant --force --strip --nofs --output "${picture[1]}" 64 "${picture[1]}"
