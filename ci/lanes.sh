# Runs stages, alone or side by side, and records how each ended; sourced by ci/test.sh.
# shellcheck shell=bash
#
# For each stage, the folder $RESULTS gets NAME.log with its output, NAME.time with its elapsed, user and system
# seconds, and NAME.passed if it passed. These functions must not be called in a condition, where bash would ignore
# `set -e` inside the stages.

run_stage() {
  local TIMEFORMAT='%0R %0U %0S'
  title "Stage $1"
  set +e
  {
    time (
      set -e
      # A stage may end with `exit 0`.
      ("stage_${1//-/_}")
      touch "$RESULTS/$1.passed"
    ) 2>&1 | tee "$RESULTS/$1.log"
  } 2>"$RESULTS/$1.time"
  set -e
}

passed() { [[ -e $RESULTS/$1.passed ]]; }

# run_lane STAGE...: prints each stage's output when it ends, so that lanes don't mix their lines.
run_lane() {
  local stage
  for stage; do
    info "stage $stage has started"
    run_stage "$stage" >"$RESULTS/$stage.output"
    flock "$RESULTS" cat "$RESULTS/$stage.output"
  done
}

# run_lanes LANE...: each lane is a list of stages. They form a pipeline, which carries no data, because Ctrl-C
# reaches a pipeline. Background jobs would ignore it, and so would every program that their tests interrupt.
run_lanes() {
  (($#)) || return 0
  local lane
  read -ra lane <<<"$1"
  { run_lane "${lane[@]}" >&3 3>&- </dev/null | run_lanes "${@:2}" 3>&-; } 3>&1
}

# run_stages STAGE...: runs them in order, but those in LANES last, and side by side.
# It stops after a BLOCKING stage has failed.
run_stages() {
  local lane stage chosen selected=()
  for lane in "${LANES[@]}"; do
    chosen=''
    for stage in $lane; do [[ " $* " != *" $stage "* ]] || chosen+=" $stage"; done
    [[ -z $chosen ]] || selected+=("$chosen")
  done
  # Without a stage that builds, one lane would compile while another runs tests that depend on time.
  ((${#selected[@]} > 1)) && [[ " $* " == *" build"* ]] || selected=()
  for stage; do
    [[ " ${selected[*]} " != *" $stage "* ]] || continue
    run_stage "$stage"
    if ! passed "$stage" && [[ " ${BLOCKING[*]} " == *" $stage "* ]]; then return 0; fi
  done
  run_lanes "${selected[@]}"
}

# Prints the line of a stage for the report.
report_stage() {
  if [[ ! -s $RESULTS/$1.time ]]; then
    info "  $1 did not run"
    return
  fi
  local elapsed user system line
  read -r elapsed user system < <(tail -n 1 "$RESULTS/$1.time")
  line=$(printf '%-16s %4d s, processor %4d s' "$1" "$elapsed" $((user + system)))
  if passed "$1"; then good "$line"; else bad "$line  failed"; fi
}
