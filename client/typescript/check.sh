#!/usr/bin/env bash
# Tests the TypeScript client. With QUORATE_BIN_DIR, the folder with `quorate-node` and `quorate`, it also tests
# with a real gateway and three real nodes. With --browser, it also tests in Chromium, and all ways to install.
# With --without-nodes, it runs only the tests that need no node. With --lint, it only lints the client.
set -euo pipefail
if [[ -n ${QUORATE_BIN_DIR:-} ]]; then QUORATE_BIN_DIR=$(cd "$QUORATE_BIN_DIR" && pwd); fi
cd "$(dirname "${BASH_SOURCE[0]}")"

# shellcheck source=cluster/lib.sh
source ../../cluster/lib.sh
missing() { skipped typescript "$1"; exit 0; }

command -v node >/dev/null && command -v npm >/dev/null || missing 'there is no node or no npm (Debian: nodejs, npm)'
node -e 'const [a, b] = process.versions.node.split("."); process.exit(a > 20 || (a == 20 && b >= 3) ? 0 : 1)' ||
  missing "it needs Node 20.3 or later, and this is $(node --version)"
# Only when the list of packages has changed.
if ! cmp -s package-lock.json node_modules/.installed; then
  title 'npm ci'
  npm ci --ignore-scripts --no-audit --no-fund
  cp package-lock.json node_modules/.installed
fi

# The client itself must not need anything of Node. The tests are type-checked below.
title 'types'
npm run --silent build

if [[ ${1:-} == --lint ]]; then
  title 'eslint'
  npm run --silent lint
  exit
fi

title 'npm install'
if [[ ${1:-} == --browser ]]; then ./install-check.sh --all; else ./install-check.sh; fi

title 'tests'
if [[ ${1:-} == --without-nodes ]]; then
  # Every test with nodes finds their programs through this variable, and is left out without it.
  unset QUORATE_BIN_DIR
elif [[ -z ${QUORATE_BIN_DIR:-} ]]; then
  skipped typescript-nodes 'QUORATE_BIN_DIR is not set'
fi
if [[ ${1:-} == --browser ]]; then
  if ../../cluster/chromium.sh --find >/dev/null || apt_install chromium:chromium; then
    export QUORATE_TEST_BROWSER=1
  else
    skipped chromium 'it is missing (Debian: chromium)'
  fi
fi
npm run --silent test
