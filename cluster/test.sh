#!/usr/bin/env bash
# Forwards to ci/test.sh, because the manuals of releases name this path.
exec "$(dirname "${BASH_SOURCE[0]}")/../ci/test.sh" "$@"
