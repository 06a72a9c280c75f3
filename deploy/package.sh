#!/usr/bin/env bash
# Builds the packages: for Debian, a tarball, a container image and a Helm chart.
set -euo pipefail
# shellcheck source=cluster/lib.sh
source "$(dirname "${BASH_SOURCE[0]}")/../cluster/lib.sh"
PACKAGES=$ROOT/deploy/packages
PROGRAMS=(quorate quorate-node quorate-bench)
PARTS=(debian tarball image chart)

usage() {
  cat <<'TEXT'
Usage: deploy/package.sh [--bin-dir DIR] [--out DIR] [--fast] [PART...]

Builds Quorate for production and makes its packages in target/packages. PART is debian, tarball, image or
chart; without one, all are made.

  --bin-dir DIR  pack quorate, quorate-node and quorate-bench from this directory, instead of building them
  --out DIR      put the packages there
  --fast         compress less, for tests

That needs Debian or Ubuntu with cargo and python3, and for the image the packages umoci and skopeo. The packages run
on this release and later ones. Their licence texts come from this checkout's Cargo.lock, also with --bin-dir.
TEXT
}

out=$ROOT/target/packages given='' level=6 parts=()
while (($#)); do
  case $1 in
    -h | --help) usage; exit 0 ;;
    --bin-dir | --out)
      [[ -n ${2:-} ]] || { usage >&2; exit 2; }
      if [[ $1 == --out ]]; then out=$2; else given=$2; fi
      shift 2
      ;;
    --fast) level=1; shift ;;
    debian | tarball | image | chart) parts+=("$1"); shift ;;
    *) usage >&2; exit 2 ;;
  esac
done
((${#parts[@]})) || parts=("${PARTS[@]}")
if [[ " ${parts[*]} " == *" image "* ]]; then
  for tool in umoci skopeo; do
    command -v "$tool" >/dev/null || die "the image needs $tool" "apt-get install umoci skopeo"
  done
fi

# ---- the programs -------------------------------------------------------------------------------

# The C++ library is linked in, because RocksDB needs a newer one than many systems have.
build_programs() {
  "$ROOT/cluster/setup.sh"
  need_cargo
  use_static_rocksdb
  title "Building (profile dist: it optimises everything as a whole, for many minutes)"
  (cd "$ROOT" && CXXSTDLIB_STATIC=1 with_progress \
    cargo build --profile dist --locked -p quorate-raft-node -p quorate-cluster -p quorate-bench --bins)
  BIN_DIR=${CARGO_TARGET_DIR:-$ROOT/target}/dist
  ! needs libstdc++ || die "quorate-node needs the system's C++ library, which should be linked in"
}

# needs LIBRARY: whether the server loads it.
needs() { readelf -d "$BIN_DIR/quorate-node" | grep -F NEEDED | grep -F "[$1" >/dev/null; }

# The oldest glibc that has all functions that the programs call.
glibc() {
  readelf -V "${PROGRAMS[@]/#/"$BIN_DIR"/}" | grep -oP 'Name: GLIBC_\K[0-9.]+' | sort -Vu | tail -n 1
}

version() {
  local name node other
  for name in "${PROGRAMS[@]}"; do
    [[ -x $BIN_DIR/$name ]] || die "$BIN_DIR lacks $name"
  done
  ! needs librocksdb || die "$BIN_DIR/quorate-node needs a prebuilt RocksDB, which packages don't contain" \
    "build it with QUORATE_PREBUILT=no, or unset QUORATE_BIN_DIR"
  node=$("$BIN_DIR/quorate-node" --version | sed -n 1p)
  for name in "${PROGRAMS[@]}"; do
    other=$("$BIN_DIR/$name" --version | sed -n 1p)
    [[ ${other#* } == "${node#* }" ]] || die "$BIN_DIR has programs of two builds: $other, $node" "build them all anew"
  done
  cut -d ' ' -f 2 <<<"$node"
}

# With the names of functions, for the traces of panics, and without line numbers.
stage_programs() {
  local name
  mkdir "$stage/bin"
  for name in "${PROGRAMS[@]}"; do
    strip --strip-debug -o "$stage/bin/$name" "$BIN_DIR/$name"
    chmod 755 "$stage/bin/$name"
  done
}

stage_licences() {
  need_cargo
  apt_install python3:python3 || die "collecting the licence texts needs python3" "sudo apt-get install python3"
  install -Dm644 -t "$stage/licences" "$ROOT/LICENSE"
  "$ROOT/deploy/licences/texts.py" "$ROOT/Cargo.toml" quorate-raft-node quorate-cluster quorate-bench \
    >"$stage/licences/LICENSES-THIRD-PARTY.txt"
}

completions() {
  install -d "$1/bash-completion/completions" "$1/zsh/vendor-completions" "$1/fish/vendor_completions.d"
  "$BIN_DIR/quorate" completions bash >"$1/bash-completion/completions/quorate"
  "$BIN_DIR/quorate" completions zsh >"$1/zsh/vendor-completions/_quorate"
  "$BIN_DIR/quorate" completions fish >"$1/fish/vendor_completions.d/quorate.fish"
}

# One page for each command.
manual_pages() {
  install -d "$1/man/man1"
  "$BIN_DIR/quorate" manual --dir "$1/man/man1"
  gzip -9n "$1/man/man1/"*.1
}

unit_settings() {
  local file
  for file in "$ROOT"/deploy/systemd/*.env; do install -Dm644 "$file" "$1/$(basename "$file" .env)"; done
}

# archive DIR NAME: DIR/NAME as a tar archive that is reproducible.
archive() {
  tar -C "$1" --sort=name --mtime="@$SOURCE_DATE_EPOCH" --owner=0 --group=0 --numeric-owner -c "$2"
}

# ---- the packages -------------------------------------------------------------------------------

make_debian() {
  local root=$stage/debian/quorate
  completions "$root/usr/share"
  manual_pages "$root/usr/share"
  install -Dt "$root/usr/bin" "$stage/bin/quorate" "$stage/bin/quorate-bench"
  install -D "$ROOT/deploy/systemd/quorate-unit" "$root/usr/bin/quorate-unit"
  debian_unit "$root" quorate-credentials.service
  debian_unit "$root" quorate-gateway.service
  debian_unit "$root" quorate-archive.service
  debian_unit "$root" quorate-mirror@.service
  unit_settings "$root/etc/default"
  debian_package quorate

  root=$stage/debian/quorate-server
  install -D "$stage/bin/quorate-node" "$root/usr/bin/quorate-node"
  debian_unit "$root" quorate-node@.service
  install -Dm644 "$PACKAGES/debian/needrestart.conf" "$root/etc/needrestart/conf.d/quorate.conf"
  install -Dm644 -t "$root/usr/share/quorate" "$ROOT"/deploy/observe/{quorate.rules.yml,grafana.json}
  debian_package quorate-server
}

# debian_unit ROOT NAME
debian_unit() {
  install -d "$1/usr/lib/systemd/system"
  sed 's:/usr/local/bin/:/usr/bin/:g' "$ROOT/deploy/systemd/$2" >"$1/usr/lib/systemd/system/$2"
}

# debian_package NAME: packs $stage/debian/NAME with the control files of this name.
debian_package() {
  local name=$1 root=$stage/debian/$1 control=$PACKAGES/debian/$1 architecture libraries file
  architecture=$(dpkg --print-architecture)
  libraries="libc6 (>= $(glibc)), libgcc-s1"
  # Only programs that were not built for packages need it.
  [[ $name == quorate ]] || ! needs libstdc++ || libraries+=", libstdc++6"
  install -Dm644 "$PACKAGES/debian/copyright" "$root/usr/share/doc/$name/copyright"
  install -m644 -t "$root/usr/share/doc/$name" "$stage/licences/LICENSES-THIRD-PARTY.txt"
  gzip -9n <"$ROOT/docs/CHANGELOG.md" >"$root/usr/share/doc/$name/changelog.gz"
  install -d "$root/DEBIAN"
  (cd "$root" && find etc usr -type f -exec md5sum {} + 2>/dev/null | sort -k 2 >DEBIAN/md5sums) || true
  # 0.5.0-rc1 is older than 0.5.0.
  sed -e "s/@VERSION@/${VERSION/-/\~}/" -e "s/@ARCHITECTURE@/$architecture/" -e "s/@LIBRARIES@/$libraries/" \
    -e "/^Section:/i Installed-Size: $(du -sk --apparent-size "$root" | cut -f 1)" \
    "$control/control" >"$root/DEBIAN/control"
  for file in "$control"/{conffiles,postinst,prerm,postrm}; do
    [[ ! -e $file ]] || install -m "$([[ $file == */conffiles ]] && echo 644 || echo 755)" -t "$root/DEBIAN" "$file"
  done
  rm -f "$out/${name}_"*.deb
  dpkg-deb --root-owner-group "${compression[@]}" --build "$root" "$out/${name}_${VERSION/-/\~}_$architecture.deb" >/dev/null
}

make_tarball() {
  local name root
  name=quorate-$VERSION-linux-$(uname -m)
  root=$stage/tarball/$name
  install -Dt "$root/bin" "$stage/bin/"* "$ROOT/deploy/systemd/quorate-unit"
  completions "$root/share"
  manual_pages "$root/share"
  install -Dm644 -t "$root/systemd" "$ROOT"/deploy/systemd/*.service
  unit_settings "$root/default"
  install -Dm644 -t "$root/observe" "$ROOT"/deploy/observe/{quorate.rules.yml,grafana.json}
  install -Dm644 -t "$root/compose" "$PACKAGES"/compose/*
  sed -i 's:\.\./\.\./observe/:../observe/:' "$root/compose/compose.yaml"
  install -m644 -t "$root" "$stage/licences/"*
  rm -f "$out"/quorate-*-linux-*.tar.gz
  archive "$stage/tarball" "$name" | gzip -n$level >"$out/$name.tar.gz"
}

make_chart() {
  install -d "$stage/chart"
  cp -r "$PACKAGES/helm/quorate" "$stage/chart"
  sed -i -E "s/^(version|appVersion): .*/\1: $VERSION/" "$stage/chart/quorate/Chart.yaml"
  rm -f "$out"/quorate-chart-*.tgz
  archive "$stage/chart" quorate | gzip -n$level >"$out/quorate-chart-$VERSION.tgz"
}

make_image() { "$PACKAGES/image/build.sh" "$VERSION" "$stage/bin" "$stage/licences" "$out" "$level"; }

# ---- all of it ----------------------------------------------------------------------------------

if [[ -n $given ]]; then BIN_DIR=$given; else build_programs; fi
umask 022
VERSION=$(version)
SOURCE_DATE_EPOCH=$(git -C "$ROOT" log -1 --format=%ct 2>/dev/null || date +%s)
export SOURCE_DATE_EPOCH
stage=$(mktemp -d)
trap 'rm -rf "$stage"' EXIT
mkdir -p "$out"
out=$(cd "$out" && pwd -P)

((level == 1)) && compression=(-Zgzip -z1) || compression=(-Zxz)

title "Packages of Quorate $VERSION, for glibc $(glibc) and later"
! needs libstdc++ || warn "these programs need the system's C++ library: good for tests, not for a release"
stage_programs
[[ ${parts[*]} == chart ]] || stage_licences
for part in "${parts[@]}"; do
  "make_$part"
  good "$part"
done
info "in $out:"
(cd "$out" && du -h --apparent-size -- *)
