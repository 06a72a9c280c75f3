#!/usr/bin/env bash
# Every check of the Go client. With QUORATE_BIN_DIR, the folder with `quorate-node` and `quorate`, it also tests with
# three real nodes.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")"
PATH=$PATH:/usr/local/go/bin  # where Go is, unless it is somewhere better

title() { printf '\n== %s\n' "$1"; }

title 'gofmt'
unformatted=$(gofmt -l .)
[[ -z $unformatted ]] || { echo "run gofmt -w on: $unformatted" >&2; exit 1; }

# With -race as the tests, so that the dependencies are compiled once.
title 'go vet'
go vet -race ./...

# Another system and 32 bits in one build, because each target compiles the standard library and gRPC again.
title 'cross-compilation without cgo'
CGO_ENABLED=0 GOOS=windows GOARCH=386 go build ./...

title 'go test'
[[ -n ${QUORATE_BIN_DIR:-} ]] || echo 'NOT TESTED with real nodes: QUORATE_BIN_DIR is not set'
command -v protoc >/dev/null ||
  echo 'NOT TESTED whether generated code is outdated: there is no protoc (Debian: protobuf-compiler)'
go test -race -count=1 ./...
