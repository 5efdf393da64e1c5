# shellcheck shell=bash
# Runs under `cluster-in-vms run`, and sends it SIGTERM if all checks pass.
fault() { cluster-in-vms fault "$@"; }
# The first request waits for an election. Each further one opens a new connection, which must reach a working master.
api_answers() {
    timeout 600 sh -c 'until stay get namespaces; do :; done'
    for _ in {1..10}; do stay get namespaces >/dev/null; done
}

fault partition m2
api_answers
fault heal

fault pause m1
[[ $(fault slow-disk m1 2>&1) = *"m1 is paused"* ]]
api_answers

fault power-cut m1
[[ $(fault power-cut m1 m2 2>&1) = *"m1 is off"* ]]
api_answers

cluster-in-vms collect logs
grep '"state": "off"' logs/status.json
[ -s logs/m1.log ]

kill -TERM $PPID
exec sleep infinity
