#!/usr/bin/env bash
# Runs the fault suite: builds what is missing, then starts `jepsen` with the same arguments.
#   jepsen/run.sh test --workload append --nemesis partition,kill --time-limit 30
#   jepsen/run.sh --help
set -euo pipefail
# shellcheck source=cluster/lib.sh
source "$(dirname "${BASH_SOURCE[0]}")/../cluster/lib.sh"

if [[ -z ${QUORATE_BIN_DIR:-} ]]; then
  "$ROOT/cluster/setup.sh" >&2
  need_cargo
  # With --hosts, the node is copied to other machines.
  if [[ " $* " == *" --hosts"* ]]; then use_static_rocksdb; else use_prebuilt_rocksdb; fi
  first_build >&2
  (cd "$ROOT" && with_progress \
    cargo build --profile "$PROFILE" --locked -p quorate-raft-node -p quorate-cluster -p quorate-jepsen --bins) >&2
  [[ ${1:-} != scale ]] || (cd "$ROOT" && with_progress cargo build --profile "$PROFILE" --locked -p quorate-raft-node \
    -p quorate-cluster -p quorate-jepsen -p quorate-client --example conformance) >&2
  for word in "$@"; do
    if [[ $word == mutants || $word == --mutant* ]]; then
      # These programs have other names than the real ones, which stay as they are.
      (cd "$ROOT" && with_progress cargo build --profile "$PROFILE" --locked -p quorate-raft-node \
        --features planted --bin quorate-node-planted) >&2
      [[ $1 == installed || $1 == scale ]] || (cd "$ROOT" && with_progress cargo build --profile "$PROFILE" --locked \
        -p quorate-cluster --features planted --bin quorate-planted) >&2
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
