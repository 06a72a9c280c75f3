#!/usr/bin/env bash
# Every page and section of the manual that code, scripts or alert rules name exists.
# The relative links between pages are checked by cluster/tests/cli/docs.rs.
set -euo pipefail
# shellcheck source=ci/tests/expect.sh
source "$(dirname "${BASH_SOURCE[0]}")/expect.sh"

# A decision record's number, or a page with an optional anchor.
MENTION='\b(jepsen/)?docs/(adr/[0-9]{4}|[A-Za-z0-9_/-]+\.md(#[a-z0-9_-]+)?)'

# mentions REPOSITORY: prints a line "FILE:PATH" for each mention outside the Markdown files.
mentions() (
  cd "$1"
  find . \( -name target -o -name node_modules -o -name .git -o -name .run -o -path ./jepsen/store \) \
    -prune -o -type f ! -name '*.md' -print0 |
    # grep fails for a batch of files without a mention, and xargs then exits with 123.
    { xargs -0 grep -IHoE "$MENTION" || (($? == 123)); } | sort -u
)

# anchors PAGE: those of its headings, as code hosts make them.
anchors() {
  awk '
    /^```/ { in_code = !in_code }
    !in_code && sub(/^#+ /, "") {
      anchor = tolower($0)
      gsub(/ /, "-", anchor)
      gsub(/[^a-z0-9_-]/, "", anchor)
      print anchor
    }' "$1"
}

exists() {
  case $1 in
    *.md) [[ -f $1 ]] ;;
    *.md#*) [[ -f ${1%#*} ]] && grep -qxF -- "${1##*#}" <<<"$(anchors "${1%#*}")" ;;
    *) compgen -G "$1-*.md" >/dev/null ;;
  esac
}

# check REPOSITORY: prints the mentions that lead nowhere, and fails if there is one.
check() {
  local file path code=0
  while IFS=: read -r file path; do
    exists "$1/$path" && continue
    echo "$file names $path, which does not exist"
    code=1
  done < <(mentions "$1")
  return "$code"
}

run 0 mentions "$ROOT"
prints ./deploy/observe/quorate.rules.yml:
run 0 check "$ROOT"
good "the pages and sections that code and alert rules name exist"

mkdir -p "$WORK/docs/adr"
touch "$WORK/docs/adr/"0001-first.md
printf '%s\n' "## A node's disk" '```' '# comment' '```' >"$WORK/docs/"page.md
printf 'See docs/%s.\n' page.md#a-nodes-disk page.md#comment missing.md adr/0001 adr/0002 >"$WORK/rules.yml"
run 1 check "$WORK"
prints page.md#comment
prints missing.md
prints adr/0002
does_not_print a-nodes-disk
does_not_print adr/0001
good "a missing page, section or decision record is found"
