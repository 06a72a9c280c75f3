#!/usr/bin/env bash
# Runs the fault suite: builds what is missing, then starts `jepsen` with the same arguments.
#   jepsen/run.sh test --workload append --nemesis partition,kill --time-limit 30
#   jepsen/run.sh --help
set -euo pipefail
# shellcheck source=cluster/lib.sh
source "$(dirname "${BASH_SOURCE[0]}")/../cluster/lib.sh"

# compile ARGUMENTS...: only the profile `quick` shares its libraries, and so their features, with the tests.
compile() {
  local shared=()
  [[ $PROFILE != quick ]] || shared=(-p quorate-test-deps)
  (cd "$ROOT" && with_progress cargo build --profile "$PROFILE" --locked "${shared[@]}" "$@") >&2
}

if [[ -z ${QUORATE_BIN_DIR:-} ]]; then
  "$ROOT/cluster/setup.sh" >&2
  need_cargo
  use_quick_build
  # With --hosts, the node is copied to other machines.
  [[ " $* " != *" --hosts"* ]] || use_static_rocksdb
  first_build >&2
  programs=(-p quorate-raft-node -p quorate-cluster -p quorate-jepsen)
  compile "${programs[@]}" --bins
  [[ ${1:-} != scale ]] || compile "${programs[@]}" -p quorate-client --example conformance
  for word in "$@"; do
    if [[ $word == mutants || $word == --mutant* ]]; then
      # These programs have other names than the real ones, which stay as they are.
      compile -p quorate-raft-node --features quorate-raft-node/planted --bin quorate-node-planted
      [[ $1 == installed || $1 == scale ]] ||
        compile -p quorate-cluster --features quorate-cluster/planted --bin quorate-planted
      break
    fi
  done
fi

# Installs the missing tools that some faults need. Without them, `jepsen` reports what is impossible.
need_tools() {
  apt_install ip:iproute2 nft:nftables iptables:iptables faketime:faketime mkfs.ext4:e2fsprogs \
    strace:strace curl:curl >&2 ||
    echo "some faults need the packages iproute2, nftables, iptables, faketime, e2fsprogs, strace and curl" >&2
}
case ${1:-} in
  installed | scale) apt_install strace:strace curl:curl >&2 || echo "this needs the packages strace and curl" >&2 ;;
  archive) apt_install curl:curl ss:iproute2 >&2 || echo "this needs the package curl, and iproute2 for S3" >&2 ;;
  sites) apt_install curl:curl faketime:faketime >&2 || echo "this needs the package curl, and faketime for clocks" >&2 ;;
  test | test-all | ci | swarm | scenarios | mutants | doctor)
    # With --hosts, the tools on the hosts matter.
    [[ " $* " == *" --hosts"* ]] || need_tools
    ;;
esac

# Kafka's clients are built with Go.
PATH=$PATH:/usr/local/go/bin
# The default of the program is relative to the current folder.
export QUORATE_JEPSEN_STORE=${QUORATE_JEPSEN_STORE:-$ROOT/jepsen/store}
exec "$BIN_DIR/jepsen" "$@"
