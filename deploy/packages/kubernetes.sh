#!/usr/bin/env bash
# Tests the Helm chart against Kubernetes' own control plane.
set -euo pipefail
# shellcheck source=cluster/lib.sh
source "$(dirname "${BASH_SOURCE[0]}")/../../cluster/lib.sh"
HERE=$ROOT/deploy/packages

usage() {
  cat <<'TEXT'
Usage: deploy/packages/kubernetes.sh [STEP...]

Starts etcd, kube-apiserver and kube-controller-manager in a network namespace without a route to the outside. Installs
the chart with TLS and principals, and changes it with Helm while clients write. At the end, each acknowledged record
must be stored exactly once. check/kube/ stands in for the kubelet, the scheduler and DNS. No other cluster is contacted.

Steps, by default all:
  manifests     the API server accepts the chart's objects
  applications  pods log in with service accounts, and Kafka serves inside and outside; has its own release, and no load
  upgrade       begins with the chart and the programs of the last release, and upgrades them
  admin         the admin pod acts as an administrator
  archiver      an archiver becomes ready and archives
  tokens        the tokens of the archiver and the Kafka gateways are rotated without a restart
  to-logins     the Kafka gateways change from a secret to their service account, and get a second listener
  pod-down      an upgrade is refused while a pod is down; without the hook, it stops a second node
  zones         each node gets the zone of its machine
  scale         grows to five nodes and shrinks to three, which is refused until the members are removed
  rollback      restarts all nodes and gateways, and rolls that back
  volumes       grows the volume claims without a restart
  mirror        installs a second site, whose mirror becomes ready and copies

Needs root, micromamba to install the control plane and Helm into target/peers, and pip for a Kafka client. Keeps all
logs after a failure.

Environment:
  QUORATE_BIN_DIR           programs of this version; then it is not built
  QUORATE_RELEASED_BIN_DIR  programs of the last release; then it is not built

Example: deploy/packages/kubernetes.sh pod-down scale
TEXT
}

KUBERNETES_VERSION=1.34.3
ETCD_VERSION=3.4.16
HELM_VERSION=4.2.0
# The last release.
RELEASED_COMMIT=104104aa
RELEASED_VERSION=0.10.0

case ${1:-} in
  -h | --help) usage; exit 0 ;;
  -*) usage >&2; exit 2 ;;
esac

unable() { skipped kubernetes "$1"; exit 0; }

# isolated COMMAND...: in a network, mounts and processes of its own.
isolated() { unshare --net --mount --pid --fork --kill-child --mount-proc "$@"; }

# make_image PROGRAMS: a bundle for runc, named after their version, with them and their libraries on this machine.
make_image() {
  local bundle library
  bundle=$work/images/$(version_of "$1")
  umoci unpack --image "$work/layout:empty" "$bundle"
  install -Dt "$bundle/rootfs/usr/bin" "$1"/{quorate,quorate-node}
  for library in $(ldd "$1"/{quorate,quorate-node} | grep -oP '=> \K/\S+' | sort -u); do
    install -Dt "$bundle/rootfs/usr/lib" "$library"
  done
  library=$(ldd "$1/quorate" | grep -oP '^\s*\K/\S+')
  install -D "$library" "$bundle/rootfs$library"
  install -d "$bundle/rootfs/var/lib/quorate"
  echo 'hosts: dns' | install -Dm644 /dev/stdin "$bundle/rootfs/etc/nsswitch.conf"
}

version_of() { "$1/quorate" --version | awk 'NR == 1 { print $2 }'; }

# make_chart FOLDER VERSION
make_chart() { "$tools/bin/helm" package "$1" --version "$2" --app-version "$2" --destination "$work" >/dev/null; }

((EUID == 0)) || unable "this needs root"
apt_install curl:curl ip:iproute2 kcat:kcat openssl:openssl python3:python3 runc:runc umoci:umoci ||
  unable "this needs curl, iproute2, kcat, openssl, python3, runc and umoci"
isolated ip link add type veth || unable "this machine can't make network namespaces"
tools=$TARGET_DIR/peers/kubernetes-$KUBERNETES_VERSION-$ETCD_VERSION-$HELM_VERSION
if [[ ! -x $tools/bin/kube-apiserver ]]; then
  command -v micromamba >/dev/null || unable "installing the control plane needs micromamba"
  micromamba create --yes --quiet --prefix "$tools" --override-channels --channel conda-forge \
    "kubernetes-server=$KUBERNETES_VERSION" "kubernetes-client=$KUBERNETES_VERSION" "etcd=$ETCD_VERSION" \
    "kubernetes-helm=$HELM_VERSION"
fi
kafka_client=$(grep '^confluent-kafka==' "$ROOT/services/kafka/clients/python/requirements.txt")
packages=$TARGET_DIR/peers/${kafka_client/==/-}
if [[ ! -d $packages/confluent_kafka ]]; then
  python3 -m pip --version >/dev/null 2>&1 || apt_install pip3:python3-pip || unable "installing a Kafka client needs pip"
  PIP_ROOT_USER_ACTION=ignore python3 -m pip install --quiet --disable-pip-version-check \
    --target "$packages" "$kafka_client"
fi

title "Kubernetes $KUBERNETES_VERSION, with Helm $HELM_VERSION"
build
version=$(version_of "$BIN_DIR")
umask 022
work=$(mktemp -d)
trap 'if (($? == 0)); then rm -rf --one-file-system "$work"; else info "logs and data: $work"; fi' EXIT
mkdir "$work/images" "$work/released"
umoci init --layout "$work/layout"
umoci new --image "$work/layout:empty"
umoci config --image "$work/layout:empty" --config.entrypoint /usr/bin/quorate-node --config.env PATH=/usr/bin \
  --config.workingdir /var/lib/quorate
make_image "$BIN_DIR"
make_chart "$HERE/helm/quorate" "$version"
if [[ $# == 0 || " $* " == *" upgrade "* ]]; then
  "$ROOT/jepsen/upgrade.sh" --build "$RELEASED_COMMIT"
  make_image "${QUORATE_RELEASED_BIN_DIR:-$TARGET_DIR/released/$(git -C "$ROOT" rev-parse --short "$RELEASED_COMMIT")}"
  git -C "$ROOT" archive "$RELEASED_COMMIT:deploy/packages/helm/quorate" | tar -C "$work/released" -x
  make_chart "$work/released" "$RELEASED_VERSION"
fi

# None of the user's variables and files reach the test: no kubeconfig, no cloud credentials and no proxy.
python=$(python3 -c 'import sys; print(sys.executable)')
isolated env --ignore-environment HOME="$work" PYTHONPATH="$HERE/check:$packages" \
  PATH="$tools/bin:$work/images/$version/rootfs/usr/bin:$PATH" "$python" -B -m kube --images "$work/images" \
  --chart "$work/quorate-$version.tgz" --released-chart "$work/quorate-$RELEASED_VERSION.tgz" "$@"
good "Helm chart, against Kubernetes' control plane"
