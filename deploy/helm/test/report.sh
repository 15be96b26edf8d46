# shellcheck shell=bash
# A step's findings and figures, and the table of results. They are files in $STEP, because each step runs in a subshell.

ROWS=()
FAILED=0

# Shows progress. Descriptor 3 is the terminal, while a step's own output goes to its log.
note() {
  say "$(printf '%(%T)T' -1) $*"
  say "  $*" >&3
}

# Marks the step as failed, and lets it continue.
problem() { say "$*" >>"$STEP/problems"; }

# Marks the step as failed, and ends it.
abort() {
  problem "$*"
  exit 1
}

failed_command() { [[ -s $STEP/failed-command ]] || say "$1" >"$STEP/failed-command"; }

# record NAME VALUE: saves a figure for the table.
record() { say "$2" >"$STEP/figure-$1"; }

# at_most NAME VALUE BOUND: records a figure, and fails the step if it exceeds the bound or was not measured.
at_most() {
  if [[ $2 =~ ^[0-9]+$ ]]; then
    record "$1" "$2"
    (($2 <= $3)) || problem "$1 is $2, but the bound is $3"
  else
    problem "$1 was not measured"
  fi
}

figure() { cat "$STEP/figure-$1" 2>/dev/null || say -; }

row() { printf '%-7s %-13s %4s %8s %5s %10s %10s %12s %10s\n' "$@"; }
heading() { row verdict step s sent lost duplicated silence_ms no_quorum_ms nodes_down; }

# report_step NAME SECONDS
report_step() {
  local verdict=PASS
  if [[ ! -e $STEP/completed && -s $STEP/failed-command ]]; then
    problem "\`$(head -n 1 "$STEP/failed-command")\` failed; see $STEP/step.log"
  elif [[ ! -e $STEP/completed ]]; then
    problem "the step did not complete; see $STEP/step.log"
  fi
  [[ ! -s $STEP/problems ]] || verdict=FAIL FAILED=1
  ROWS+=("$(row "$verdict" "$1" "$2" "$(figure sent)" "$(figure lost)" "$(figure duplicated)" "$(figure silence_ms)" \
    "$(figure no_quorum_ms)" "$(figure nodes_down)")")
  heading
  say "${ROWS[-1]}"
  [[ $verdict == PASS ]] || sed 's/^/  problem: /' "$STEP/problems"
}

report_all() {
  say
  say "== results at $RATE messages a second; a dash is a figure that was not measured"
  { heading && printf '%s\n' "${ROWS[@]}"; } | tee "$LOGS/results.txt"
  return "$FAILED"
}
