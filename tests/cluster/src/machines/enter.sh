# shellcheck shell=sh disable=SC2016 # expanded inside the machine
# Runs a command in a machine: PID DIRECTORY COMMAND... PID is the machine's first process. The command is a child of this process.
#
# The cgroup namespace is entered last. systemd mounts cgroup v2 with `nsdelegate`, under which a process can only move between
# cgroups that are both inside its namespace.
set -eu
init=$1
shift
exec nsenter --target "$init" --mount --net --uts --ipc --pid -- sh -euc '
    read -r files </run/joined
    for file in $files; do
        echo 0 >"$file" || { echo "cannot join the cgroup of the test machine: the kernel rejected a write to $file" >&2; exit 125; }
    done
    cd "$1"
    shift
    exec nsenter --target 1 --cgroup -- "$@"' enter.sh "$@"
