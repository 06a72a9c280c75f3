# Run on a host, as root: creates our folder, and reports its content and file system.
base=$1 hash=$2
PATH=$PATH:/usr/sbin:/sbin
umask 077
if [ -L "$base" ] || ! mkdir -p "$base/bin" 2>/dev/null || [ ! -O "$base" ] || [ ! -O "$base/bin" ]; then
  echo "folder=it cannot be made, or is not its user's own"
  exit 0
fi
echo "folder=ok"
echo "on=$(stat -f -c %T "$base" 2>/dev/null)"
command -v nft >/dev/null 2>&1 && echo "nft=$(nft --version 2>/dev/null | head -n 1)"
[ -x "$base/bin/$hash" ] && echo "program=there"
exit 0
