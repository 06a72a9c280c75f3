#!/usr/bin/env bash
# Makes the container image, without a container engine: the programs, the few Debian packages that they
# need, and neither a shell nor a package manager.
set -euo pipefail
# shellcheck source=cluster/lib.sh
source "$(dirname "${BASH_SOURCE[0]}")/../../../cluster/lib.sh"

(($# == 5)) || die "deploy/package.sh calls this" "deploy/package.sh image"
version=$1 programs=$2 licences=$3 out=$4 level=$5
# An id that a host is unlikely to use for another user.
USER_ID=10001

work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
root=$work/root layout=$work/layout
mkdir -p "$root" "$work/packages"

# base-files first: it has the links between /lib and /usr/lib where a release has them.
packages=(base-files libc6 libgcc-s1 ca-certificates)
# It has the licence of GCC's libraries, and nothing else.
packages+=("$(dpkg-query --show --showformat '${Depends}' "libgcc-s1:$(dpkg --print-architecture)" |
  grep -oE 'gcc-[0-9]+-base')")
! readelf -d "$programs/quorate-node" | grep -F '[libstdc++' >/dev/null || packages+=(libstdc++6)
(cd "$work/packages" && apt-get download -qq "${packages[@]}" 2>&1) >"$work/log" ||
  { cat "$work/log" >&2; die "these Debian packages can't be downloaded: ${packages[*]}" "apt-get update"; }
for package in "${packages[@]}"; do
  file=("$work/packages/${package}_"*.deb)
  dpkg-deb --extract "${file[0]}" "$root"
  # Where scanners for vulnerable packages look in images without a package manager.
  mkdir -p "$root/var/lib/dpkg/status.d"
  dpkg-deb --field "${file[0]}" >"$root/var/lib/dpkg/status.d/$package"
done
# For S3 over HTTPS. The package's installation script would write this file.
mkdir -p "$root/etc/ssl/certs"
awk 1 "$root"/usr/share/ca-certificates/mozilla/*.crt >"$root/etc/ssl/certs/ca-certificates.crt"
rm -r "$root"/usr/share/ca-certificates "$root"/usr/sbin/update-ca-certificates
# Character sets and translations, which the programs don't use.
rm -rf "$root"/usr/share/{locale,man,lintian,gdb} "$root"/{,usr/}lib/*/{gconv,audit}
# Of the documentation, only the licences stay.
find "$root/usr/share/doc" -mindepth 2 -maxdepth 2 ! -name copyright -exec rm -r {} +

install -Dt "$root/usr/bin" "$programs"/*
install -Dm644 -t "$root/usr/share/doc/quorate" "$licences"/*
echo "root:x:0:0::/root:/sbin/nologin
quorate:x:$USER_ID:$USER_ID::/var/lib/quorate:/sbin/nologin" >"$root/etc/passwd"
echo "root:x:0:
quorate:x:$USER_ID:" >"$root/etc/group"
echo "hosts: files dns" >"$root/etc/nsswitch.conf"
# Engines write their own.
echo "127.0.0.1 localhost" >"$root/etc/hosts"
mkdir -p "$root/var/lib/quorate"

# Root owns everything but the data directory.
pack() { tar -C "$root" --sort=name --mtime="@$SOURCE_DATE_EPOCH" --numeric-owner -f "$work/layer.tar" "$@"; }
pack --owner=0 --group=0 --exclude=./var/lib/quorate -c .
pack --owner="$USER_ID" --group="$USER_ID" --mode=0750 -r ./var/lib/quorate

umoci init --layout "$layout"
umoci new --image "$layout:$version"
created=$(date -u -d "@$SOURCE_DATE_EPOCH" +%FT%TZ)
umoci raw add-layer --image "$layout:$version" --history.created "$created" "$work/layer.tar"
# `quorate dev` keeps its temporary data in the volume, because the root file system may be read-only.
umoci config --image "$layout:$version" --history.created "$created" --created "$created" \
  --config.user "$USER_ID:$USER_ID" --config.entrypoint /usr/bin/quorate-node \
  --config.env PATH=/usr/bin --config.env TMPDIR=/var/lib/quorate \
  --config.workingdir /var/lib/quorate --config.volume /var/lib/quorate \
  --config.exposedports 7101/tcp --config.exposedports 7201/tcp --config.exposedports 7301/tcp \
  --config.label org.opencontainers.image.title=Quorate --config.label "org.opencontainers.image.version=$version" \
  --config.label org.opencontainers.image.licenses=Apache-2.0

rm -f "$out"/quorate-image-*.tar.gz "$work/image.tar"
skopeo --insecure-policy copy --quiet --additional-tag quorate:latest \
  "oci:$layout:$version" "docker-archive:$work/image.tar:quorate:$version"
gzip -n"$level" <"$work/image.tar" >"$out/quorate-image-$version.tar.gz"
