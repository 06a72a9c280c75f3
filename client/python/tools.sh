# Installs the tools in tools.txt into the target directory, once, and puts them on the PATH. Sourced by check.sh and
# lint.sh, which end here if that is impossible.
# shellcheck shell=bash
# shellcheck source=cluster/lib.sh
source "$(dirname "${BASH_SOURCE[0]}")/../../cluster/lib.sh"
export PIP_DISABLE_PIP_VERSION_CHECK=1 PIP_ROOT_USER_ACTION=ignore PYTHONDONTWRITEBYTECODE=1

no_python() { skipped python "$1"; exit 0; }

apt_install python3:python3 || no_python 'there is no python3'
python=$(python3 -c 'import sys; print(sys.executable)')
"$python" -c 'import sys; sys.exit(sys.version_info < (3, 10))' || no_python "$("$python" --version) is older than 3.10"
"$python" -m pip --version >/dev/null 2>&1 || apt_install pip3:python3-pip || no_python 'there is no pip (Debian: python3-pip)'

tools=$TARGET_DIR/python-tools
wanted=$(cat "$ROOT/client/python/tools.txt"; echo "$python")
if [[ ! -e $tools/installed || $(<"$tools/installed") != "$wanted" ]]; then
  rm -rf -- "$tools"
  "$python" -m pip install --quiet --target "$tools" --requirement "$ROOT/client/python/tools.txt"
  echo "$wanted" >"$tools/installed"
fi
export PATH=$tools/bin:$PATH PYTHONPATH=$tools
