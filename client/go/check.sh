#!/usr/bin/env bash
# Tests the Go client. With QUORATE_BIN_DIR, the folder with `quorate-node` and `quorate`, it also tests with three real
# nodes. With --without-nodes, it runs only the tests that need no node. With --lint, it only lints the client, and with
# --cross, it only compiles it for another system.
set -euo pipefail
if [[ -n ${QUORATE_BIN_DIR:-} ]]; then QUORATE_BIN_DIR=$(cd "$QUORATE_BIN_DIR" && pwd); fi
cd "$(dirname "${BASH_SOURCE[0]}")"
PATH=$PATH:/usr/local/go/bin  # where Go is, unless it is somewhere better

# shellcheck source=cluster/lib.sh
source ../../cluster/lib.sh

command -v go >/dev/null || { skipped go 'there is no Go'; exit 0; }
go mod download

if [[ ${1:-} == --cross ]]; then
  # Another system and 32 bits in one build, because each target compiles the standard library and gRPC again.
  title 'cross-compilation without cgo'
  CGO_ENABLED=0 GOOS=windows GOARCH=386 go build ./...
  exit
fi

if [[ ${1:-} == --lint ]]; then
  title 'gofmt'
  unformatted=$(gofmt -l .)
  [[ -z $unformatted ]] || { echo "run gofmt -w on: $unformatted" >&2; exit 1; }

  # With -race as the tests, so that the dependencies are compiled once.
  title 'go vet'
  go vet -race ./...
  exit
fi

title 'go test'
if [[ ${1:-} == --without-nodes ]]; then
  # Every test with nodes gets them from newRealCluster, which leaves it out without this variable.
  unset QUORATE_BIN_DIR
elif [[ -z ${QUORATE_BIN_DIR:-} ]]; then
  skipped go-nodes 'QUORATE_BIN_DIR is not set'
fi
apt_install protoc:protobuf-compiler ||
  skipped protoc 'without it (Debian: protobuf-compiler), outdated generated code is not noticed'
go test -race -count=1 ./...
