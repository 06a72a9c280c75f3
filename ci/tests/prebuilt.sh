#!/usr/bin/env bash
# When the scripts use a prebuilt RocksDB. A stand-in for micromamba writes the records of a real installation.
set -euo pipefail
# shellcheck source=ci/tests/expect.sh
source "$(dirname "${BASH_SOURCE[0]}")/expect.sh"
unset ROCKSDB_LIB_DIR QUORATE_PREBUILT CARGO_TARGET_DIR

cd "$WORK"
mkdir bin cluster
cp "$ROOT"/cluster/{lib.sh,prebuilt.sh,prebuilt.txt} cluster
cp "$ROOT/Cargo.lock" .
# The real micromamba must not be on the path.
for tool in awk bash dirname grep mkdir realpath rm sed tail; do ln -s "$(command -v "$tool")" bin; done
printf '#!/bin/sh\necho Linux x86_64\n' >bin/uname
cat >bin/choose <<'SCRIPT'
#!/usr/bin/env bash
source cluster/lib.sh
use_prebuilt_rocksdb
echo "library: ${ROCKSDB_LIB_DIR:-none}"
SCRIPT
cat >micromamba <<'SCRIPT'
#!/usr/bin/env bash
[[ -z ${OFFLINE:-} ]] || exit 1
records=target/prebuilt/rocksdb/conda-meta
mkdir -p "$records"
grep '^rocksdb ' cluster/prebuilt.txt | while read -r _ name version build checksum; do
  echo "{\"sha256\": \"${CHECKSUM:-$checksum}\"}" >"$records/$name-$version-$build.json"
done
SCRIPT
chmod +x bin/{uname,choose} micromamba
choose() { env PATH="$WORK/bin" "$@" choose; }

run 0 choose
prints 'micromamba is not installed'
prints 'library: none'
mv micromamba bin
run 0 choose OFFLINE=1
prints 'could not install it'
prints 'library: none'
good "without micromamba or the network, RocksDB is compiled, and the script says why"

run 1 choose CHECKSUM=0123
prints 'does not have the checksum'
run 0 test ! -e target/prebuilt/rocksdb
good "a package with another checksum is refused"

run 0 choose
prints /target/prebuilt/rocksdb/lib
run 0 choose OFFLINE=1
prints /target/prebuilt/rocksdb/lib
good "it is installed once"

run 0 choose QUORATE_BUILD_PROFILE=dist
prints 'library: none'
run 0 choose QUORATE_PREBUILT=no
prints 'library: none'
good "packages and QUORATE_PREBUILT=no don't use it"

sed -i '/^name = "librocksdb-sys"$/ { n; s/+.*"/+99.0.0"/ }' Cargo.lock
run 1 choose
prints 'Cargo.lock has RocksDB 99.0.0'
good "its version must be the locked one"
