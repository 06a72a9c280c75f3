#!/usr/bin/env bash
# Tests a node's status page and the gateway's console in Chromium.
set -euo pipefail
# shellcheck source=cluster/lib.sh
source "$(dirname "${BASH_SOURCE[0]}")/../../../cluster/lib.sh"

usage() {
  cat <<'TEXT'
Usage: ci/observe/page/check.sh [--install] [--optional]
       ci/observe/page/check.sh --pictures

Opens the status page in a headless Chromium, with each of the verdicts in verdicts/, and tests what it
shows, at 320 px, in light and dark, when the node falls silent, and by keyboard. Nothing but a small server
on this machine is called. Prints where the pictures are that it took.

With QUORATE_BIN_DIR, the folder with quorate and quorate-node, it also tests the console, with real gateways
and nodes.

  --install       install Chromium with apt-get if it is missing (as root)
  --optional      without Chromium, say so and succeed
  --pictures      only take the pictures in docs/pictures; needs pngquant, and QUORATE_BIN_DIR for the console's

CHROMIUM names the program, if it isn't found automatically.
TEXT
}

install=no optional=no pictures=no
while (($#)); do
  case $1 in
    --install) install=yes ;;
    --optional) optional=yes ;;
    --pictures) pictures=yes ;;
    -h | --help) usage; exit 0 ;;
    *) usage >&2; exit 2 ;;
  esac
  shift
done

has_chromium() { "$ROOT/cluster/chromium.sh" --find >/dev/null; }

has_chromium || [[ $install == no ]] || apt_install chromium:chromium || true
if ! has_chromium; then
  [[ $optional == yes ]] || die "Chromium is missing, so the pages can't be tested" \
    "apt-get install --no-install-recommends chromium, or --install as root"
  skipped chromium "it is missing, so the status page and the console were not tested"
  exit 0
fi

page=$ROOT/ci/observe/page

# take SCRIPT PICTURE [COMMAND...]: COMMAND, if there is one, starts the script.
take() {
  local picture=$ROOT/docs/pictures/$2
  "${@:3}" python3 "$page/$1" --picture "$picture"
  pngquant --force --strip --nofs --output "$picture" 64 "$picture"
}

export PYTHONDONTWRITEBYTECODE=1
title 'the status page'
if [[ $pictures == yes ]]; then take check.py status-page.png; else python3 "$page/check.py"; fi
title 'the console'
if [[ -z ${QUORATE_BIN_DIR:-} ]]; then
  skipped console 'QUORATE_BIN_DIR is not set'
elif [[ $pictures == yes ]]; then
  for picture in topic.png queue.png; do take console_pictures.py "$picture" "$QUORATE_BIN_DIR/quorate" dev --; done
else
  python3 "$page/check_console.py"
fi
