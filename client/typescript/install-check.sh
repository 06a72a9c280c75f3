#!/usr/bin/env bash
# Installs the client into a new program, from a folder in which nothing is built. With --all, also from a git URL and
# from a tarball. It needs node_modules, which check.sh installs.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")"
client=$PWD
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
export npm_config_audit=false npm_config_fund=false npm_config_loglevel=error

# npm installs a git URL only from the root of a repository, so there is a second package.json.
node -e '
  const [root, own] = [require("../../package.json"), require("./package.json")];
  for (const field of ["name", "version", "description", "license", "engines"]) {
    require("assert").deepEqual(root[field], own[field], `the two package.json files differ in ${field}`);
  }'

repository=$work/quorate
mkdir -p "$repository/client/typescript"
cp ../../package.json ../../.gitignore "$repository"
cp -r package.json README.md src tsconfig.json tsconfig.build.json .gitignore .npmignore "$repository/client/typescript"
git -C "$repository" init --quiet
git -C "$repository" add .
git -C "$repository" -c user.name=test -c user.email=test@example.com -c commit.gpgsign=false commit --quiet -m client

# installs NAME SOURCE: the package can be imported, and has its types.
installs() {
  mkdir "$work/$1"
  (
    cd "$work/$1"
    echo '{"type": "module"}' >package.json
    npm install "$2" >/dev/null
    echo 'import { Quorate } from "quorate"; new Quorate("http://127.0.0.1:1").producer("log");' >main.ts
    "$client/node_modules/.bin/tsc" --strict --module nodenext --skipLibCheck main.ts
    node main.js
  )
  echo "installed from a $1"
}

installs folder "$repository/client/typescript"
if [[ ${1:-} == --all ]]; then
  installs git-url "git+file://$repository"
  rm -r "$repository/client/typescript/dist"
  (cd "$work" && npm pack "$repository/client/typescript" >/dev/null)
  installs tarball "$work"/quorate-*.tgz
fi
