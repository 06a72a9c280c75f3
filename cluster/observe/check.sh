#!/usr/bin/env bash
# Forwards to ci/observe/check.sh, because the manuals of releases name this path.
exec "$(dirname "${BASH_SOURCE[0]}")/../../ci/observe/check.sh" "$@"
