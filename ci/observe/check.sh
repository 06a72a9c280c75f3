#!/usr/bin/env bash
# Checks the alert rules and runs their tests, with Prometheus's promtool.
set -euo pipefail
# shellcheck source=cluster/lib.sh
source "$(dirname "${BASH_SOURCE[0]}")/../../cluster/lib.sh"

usage() {
  cat <<'TEXT'
Usage: ci/observe/check.sh [--optional]

Checks the alert rules in deploy/observe and runs their tests. That needs promtool, which comes with
Prometheus. On Debian and Ubuntu, a missing one is unpacked from its package into a temporary folder.

  --optional  without promtool, say so and succeed
TEXT
}

optional=no
case ${1:-} in
  '') ;;
  --optional) optional=yes ;;
  -h | --help) usage; exit 0 ;;
  *) usage >&2; exit 2 ;;
esac

# Unpacked and not installed, because the package would start a server.
if ! command -v promtool >/dev/null && command -v apt-get >/dev/null; then
  work=$(mktemp -d)
  trap 'rm -rf "$work"' EXIT
  PATH=$PATH:$work/usr/bin
  # From Debian 13 on it has a package of its own.
  (cd "$work" && { apt-get download promtool || apt-get download prometheus; } &&
    dpkg-deb --fsys-tarfile ./*.deb | tar -x ./usr/bin/promtool) >/dev/null 2>&1 || true
fi

if ! command -v promtool >/dev/null; then
  [[ $optional == yes ]] || die "promtool is missing, so the alert rules can't be checked" \
    "install Prometheus (on Debian and Ubuntu: apt-get install --no-install-recommends prometheus)"
  skipped promtool "it is missing, so the alert rules were not checked"
  exit 0
fi

cd "$ROOT/deploy/observe"
promtool check rules quorate.rules.yml
promtool test rules rules_test.yml
good "the alert rules are valid, and fire when they should"
