# Prebuilt libraries and tools from conda-forge; sourced by lib.sh. Without them, builds are slower and a few
# checks are skipped.
# shellcheck shell=bash

PREBUILT_LIST=$ROOT/cluster/prebuilt.txt
PREBUILT_DIR=$(realpath -m -- "$TARGET_DIR/prebuilt")

# prebuilt TOOL: installs the packages that prebuilt.txt lists for TOOL into $PREBUILT_DIR/TOOL, unless they are there.
# If that is impossible, it fails, with the reason in `WHY_NOT_PREBUILT`. A wrong checksum ends the script.
prebuilt() {
  local prefix=$PREBUILT_DIR/$1 wanted
  wanted=$(grep "^$1 " "$PREBUILT_LIST")
  if [[ ${QUORATE_PREBUILT:-yes} == no ]]; then
    WHY_NOT_PREBUILT="QUORATE_PREBUILT is no"
  elif [[ ${QUORATE_PREBUILT:-yes} != yes ]]; then
    die "QUORATE_PREBUILT must be yes or no"
  elif [[ -e $prefix/installed && $(<"$prefix/installed") == "$wanted" ]]; then
    return 0
  elif [[ $(uname -sm) != 'Linux x86_64' ]]; then
    WHY_NOT_PREBUILT="the prebuilt one is for Linux on x86-64"
  elif ! command -v micromamba >/dev/null; then
    WHY_NOT_PREBUILT="micromamba is not installed"
  elif install_prebuilt "$prefix" "$wanted"; then
    return 0
  else
    WHY_NOT_PREBUILT="micromamba could not install it"
  fi
  return 1
}

# install_prebuilt PREFIX LINES: micromamba checks each download against the checksum that it records in conda-meta/.
install_prebuilt() {
  local specs log name version build checksum
  mapfile -t specs < <(awk '{ print $2 "==" $3 "=" $4 }' <<<"$2")
  rm -rf -- "$1"
  if ! log=$(micromamba create --yes --quiet --no-deps --prefix "$1" --override-channels --channel conda-forge \
    "${specs[@]}" 2>&1 </dev/null); then
    tail -n 5 <<<"$log" >&2
    return 1
  fi
  while read -r _ name version build checksum; do
    grep -qs "\"sha256\": *\"$checksum\"" "$1/conda-meta/$name-$version-$build.json" && continue
    rm -rf -- "$1"
    die "the package $name $version does not have the checksum in cluster/prebuilt.txt, so it was removed" \
      "QUORATE_PREBUILT=no builds without it"
  done <<<"$2"
  echo "$2" >"$1/installed"
}

# use_tool PROGRAM: puts the prebuilt program on the PATH. Where there is none, the machine's own will do.
use_tool() {
  if prebuilt "$1"; then PATH=$PREBUILT_DIR/$1/bin:$PATH; fi
  command -v "$1" >/dev/null
}

# Makes cargo link the prebuilt RocksDB where that is possible. Such a node runs only while $PREBUILT_DIR exists, so
# the profile of the packages never uses it. A caller's own ROCKSDB_LIB_DIR is kept.
use_prebuilt_rocksdb() {
  [[ $PROFILE != dist && -z ${ROCKSDB_LIB_DIR:-} ]] || return 0
  if ! prebuilt rocksdb; then
    info "RocksDB is built from source, because $WHY_NOT_PREBUILT" >&2
    return 0
  fi
  # The bindings are generated from the headers in the crate, so they fit only that version.
  local locked pinned
  locked=$(sed -n '/^name = "librocksdb-sys"$/ { n; s/^version = ".*+\(.*\)"$/\1/p }' "$ROOT/Cargo.lock")
  pinned=$(awk '$1 == "rocksdb" && $2 == "rocksdb" { print $3 }' "$PREBUILT_LIST")
  [[ $locked == "$pinned" ]] || die "Cargo.lock has RocksDB $locked, but cluster/prebuilt.txt has $pinned" \
    "update cluster/prebuilt.txt; QUORATE_PREBUILT=no builds without it"
  export ROCKSDB_LIB_DIR=$PREBUILT_DIR/rocksdb/lib
}

# For programs that are copied to other machines: this script, and those that it calls, link RocksDB statically.
use_static_rocksdb() {
  unset ROCKSDB_LIB_DIR
  export QUORATE_PREBUILT=no
}

# Makes cargo link a prebuilt zstd where that is possible. It is a static library, so programs don't need the folder.
use_prebuilt_zstd() {
  command -v pkg-config >/dev/null && prebuilt zstd || return 0
  export ZSTD_SYS_USE_PKG_CONFIG=1 PKG_CONFIG_PATH=$PREBUILT_DIR/zstd/lib/pkgconfig
}
