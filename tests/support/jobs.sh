# shellcheck shell=bash disable=SC2154 # `work` is the caller's temporary directory
# Runs shell functions as jobs, at most one of them in the background, and records their results. Needs deploy/lib/machine.sh.
# Never start a job in a condition or before || or &&: Bash would ignore `set -e` inside the job.

background_pid=
background_name=

# run_job FUNCTION: a failure ends the job, but not the script.
run_job() {
    local start=$SECONDS status result=passed
    say "Tier $1"
    set +e
    (set -e; "$1")
    status=$?
    set -e
    [ $status = 0 ] || result=FAILED
    record_result "$1" $result $((SECONDS - start))
}

# record_result NAME RESULT SECONDS
record_result() {
    printf '%-14s %-6s %4d:%02d\n' "$1" "$2" $(($3 / 60)) $(($3 % 60)) >>"$work/results"
    say "Tier $1 $2 ($3s)"
}

# start_job FUNCTION [--low-priority]: runs it in its own process group. wait_for_job prints its output.
start_job() {
    say "Starting $1 in the background (log: $work/$1.log)"
    set -m
    (set +m; run_job "$1") </dev/null >"$work/$1.log" 2>&1 &
    background_pid=$! background_name=$1
    set +m
    # Only if the priority can be raised again, which takes a privilege.
    if [ "${2:-}" = --low-priority ] && [ "$(nice -n -1 nice 2>/dev/null)" != "$(nice)" ]; then set_niceness "$(nice -n 15 nice)"; fi
}

# The job may have ended already.
set_niceness() { renice --priority "$1" --pgrp "$background_pid" >/dev/null 2>&1 || true; }

wait_for_job() {
    say "Waiting for $background_name"
    # Otherwise unrelated processes could starve it.
    set_niceness "$(nice)"
    # It exits with an error only if it was killed before it could record its result.
    wait "$background_pid" || { stop_job; record_result "$background_name" FAILED 0; }
    background_pid=
    cat "$work/$background_name.log"
}

stop_job() {
    [ -n "$background_pid" ] || return 0
    kill -- "-$background_pid" 2>/dev/null || true
    wait "$background_pid" 2>/dev/null || true
}

print_times() {
    printf '\n%-14s %-6s %7s\n' Tier Result Time
    cat "$work/results"
    printf '%-21s %4d:%02d\n\n' elapsed $((SECONDS / 60)) $((SECONDS % 60))
}

has_passed() { grep -q "^$1  *passed" "$work/results"; }

require_success() {
    local failed
    failed=$(awk '$2 != "passed" { printf " %s", $1 }' "$work/results")
    [ -z "$failed" ] || fail "failed tiers:$failed"
}

# Test runners handle Ctrl-C and exit normally, after which Bash would start the next job.
trap 'exit 130' INT
