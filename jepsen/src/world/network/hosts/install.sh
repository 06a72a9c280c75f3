# Run on a host, as root: stores the program from standard input under its hash, and removes all
# others. A partial upload is discarded.
base=$1 hash=$2
umask 077
cat >"$base/bin/new" || exit 1
said=$(sha256sum "$base/bin/new") || exit 1
if [ "${said%% *}" != "$hash" ]; then
  echo "what arrived has another hash: ${said%% *}" >&2
  rm -f "$base/bin/new"
  exit 1
fi
for old in "$base"/bin/*; do
  [ "$old" = "$base/bin/new" ] || rm -f "$old"
done
chmod 700 "$base/bin/new" && mv "$base/bin/new" "$base/bin/$hash"
