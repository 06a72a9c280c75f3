# The persistent workspace of .ci/run; sourced, not run. ci/tests/workspace.sh tests it.
# shellcheck shell=bash
#
# Cargo rebuilds a package if one of its files is newer than its last build. Checkouts that shared a target directory
# would therefore run each other's code. Here, a file is written exactly when its content differs, and it gets the
# time of that write, never the time that it has in the checkout.

CACHE=$(realpath -m -- "${XDG_CACHE_HOME:-$HOME/.cache}/quorate-ci")
WORKSPACE=$CACHE/workspace
DEFAULT_CACHE_MB=30000
# Files that git ignores are build output, which never travels in either direction.
WITHOUT_IGNORED='--filter=:- .gitignore'

# Child processes inherit the lock. So a compiler that outlives a killed run keeps the next run waiting.
lock_workspace() {
  [[ $CACHE/ != "$ROOT"/* && $ROOT/ != "$CACHE"/* ]] ||
    die "this checkout and $CACHE overlap" "set XDG_CACHE_HOME to another folder, or run ci/test.sh"
  mkdir -p "$CACHE"
  local lock
  exec {lock}>"$CACHE/lock"
  flock --nonblock "$lock" && return 0
  info "waiting for another run; this shows its processes: fuser -v $CACHE/lock"
  flock "$lock"
}

# Makes the workspace equal to the checkout. Only the target directory and npm's packages remain of earlier runs.
update_workspace() {
  touch "$CACHE/copy-began"
  mkdir -p "$WORKSPACE/target"
  rsync --recursive --links --perms --checksum --delete --delete-excluded --force \
    --filter='protect /target' --filter='protect /client/typescript/node_modules' --exclude=/target \
    "$WITHOUT_IGNORED" "$ROOT/" "$WORKSPACE/"
  touch "$CACHE/copy-ended"
  discard_unusable_build
  remove_programs
}

# Prints the inputs of a build whose changes cargo does not notice.
untracked_inputs() (
  cd "$WORKSPACE" || exit
  find .cargo -type f ! -name config.toml -exec sha256sum {} + | sort
  # Cargo takes the time of a link's target, which can be old although the link is new.
  find . \( -name target -o -name node_modules -o -name .git \) -prune -o -type l -printf '%p -> %l\n' | sort
)

# No build reads a Python module, so a link to one can change without effect.
without_python() { sed '/\.py -> /d'; }

discard_unusable_build() {
  local target=$WORKSPACE/target limit_mb=${QUORATE_CI_CACHE_MB:-$DEFAULT_CACHE_MB} inputs reason=''
  [[ $limit_mb =~ ^[1-9][0-9]{0,8}$ ]] || die "QUORATE_CI_CACHE_MB must be a whole number of megabytes, such as 30000"
  inputs=$(untracked_inputs)
  if [[ -z $(ls -A "$target") ]]; then
    info "nothing is compiled yet"
  elif [[ ! -e $target/inputs || $(without_python <"$target/inputs") != "$(without_python <<<"$inputs")" ]]; then
    reason="a compiler wrapper or a symbolic link has changed"
  elif [[ -n $(find "$target" -path '*/.fingerprint/*' -newer "$CACHE/copy-began" -print -quit) ]]; then
    reason="the clock was set back since the last build"
  elif (($(du -sm "$target" | cut -f 1) > limit_mb)); then
    reason="the build output is larger than $limit_mb MB"
  fi
  if [[ -n $reason ]]; then
    info "compiling everything again, because $reason"
    # If the deletion is interrupted, the next run repeats it.
    rm -f -- "$target/inputs"
    rm -rf -- "$target"
    mkdir "$target"
  fi
  echo "$inputs" >"$target/inputs"
}

# Tests find programs by name, and must not find one that this run has not asked cargo for. These files are only
# hard links, which cargo restores without compiling.
remove_programs() {
  local fingerprints profile
  for fingerprints in "$WORKSPACE"/target/*/.fingerprint; do
    [[ -d $fingerprints ]] || continue
    profile=${fingerprints%/*}
    find "$profile" "$profile/examples" -maxdepth 1 -regextype posix-extended \
      -type f -perm -u+x ! -regex '.*-[0-9a-f]{16}' -delete
  done
}

# Enters the workspace, and overrides the caller's settings that lead to programs or build output elsewhere.
use_workspace() {
  cd "$WORKSPACE" || exit
  export CARGO_TARGET_DIR=$WORKSPACE/target CARGO_BUILD_BUILD_DIR=$WORKSPACE/target GOCACHE=$WORKSPACE/target/go
  unset QUORATE_BIN_DIR QUORATE_NODE_BIN QUORATE_RELEASED_BIN_DIR ROCKSDB_LIB_DIR
}

# Copies the files that the run has written, such as golden output, into the checkout. It overwrites no edit.
copy_back() {
  local differing file
  differing=$(rsync --dry-run --recursive --links --checksum --8-bit-output --out-format=%n \
    --exclude=/.git --exclude=/target "$WITHOUT_IGNORED" "$WORKSPACE/" "$ROOT/")
  while IFS= read -r file; do
    [[ -f $WORKSPACE/$file && $WORKSPACE/$file -nt $CACHE/copy-ended ]] || continue
    if [[ -e $ROOT/$file && -n $(find "$ROOT/$file" -cnewer "$CACHE/copy-began") ]]; then
      warn "$file was edited during the run, so its regenerated version is only in $WORKSPACE"
      continue
    fi
    mkdir -p "$(dirname "$ROOT/$file")"
    cp -- "$WORKSPACE/$file" "$ROOT/$file"
    info "updated $file"
  done <<<"$differing"
}
