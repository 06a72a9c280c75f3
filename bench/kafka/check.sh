#!/usr/bin/env bash
# The lints of this directory and cluster/compare.sh. With --test, it only runs the tests. Neither needs Kafka.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")"
PATH=$PATH:/usr/local/go/bin
# shellcheck source=cluster/lib.sh
source ../../cluster/lib.sh

need_go() { command -v go >/dev/null || { skipped go 'there is no Go'; exit 0; }; }

if [[ ${1:-} == --test ]]; then
  need_go
  exec go test -race -count=1 ./report ./load
fi

if apt_install shellcheck:shellcheck; then
  (cd "$ROOT" && shellcheck --external-sources bench/kafka/*.sh cluster/compare.sh)
else
  skipped shellcheck 'it is not installed (Debian: shellcheck)'
fi

need_go
unformatted=$(gofmt -l .)
[[ -z $unformatted ]] || die "Go files are not formatted: $unformatted" "gofmt -w bench/kafka"
# With -race as in client/go/check.sh, so that the standard library and gRPC are compiled once for both.
go vet -race ./...
