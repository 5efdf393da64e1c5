# shellcheck shell=sh
# Creates cgroups of version 1 or 2. Source this file in a shell with `set -e`.
groups=/sys/fs/cgroup

is_cgroup_v2() { [ -f $groups/cgroup.controllers ]; }

# Prints the mount point of each hierarchy. Under systemd, `cpu` is a link to `cpu,cpuacct`.
hierarchies() {
    if is_cgroup_v2; then echo $groups; return; fi
    for place in "$groups"/*; do
        if [ -f "$place/cgroup.procs" ] && [ ! -L "$place" ]; then echo "$place"; fi
    done
}

# delegate CGROUP: enables all controllers of a v2 cgroup for its children. Only the host's root, which has no `cgroup.type`, can
# keep its processes then. Those of any other, such as the root of a container, move to the child `processes`.
delegate() {
    for _ in 1 2 3 4 5 6 7 8 9 10; do
        if [ -f "$1/cgroup.type" ]; then
            members=$(cat "$1/cgroup.procs")
            for member in $members; do
                mkdir -p "$1/processes"
                # It may have exited. If it remains, the next write fails.
                echo "$member" 2>/dev/null >"$1/processes/cgroup.procs" || true
            done
        fi
        if error=$(sed 's/[^ ][^ ]*/+&/g' "$1/cgroup.controllers" 2>&1 >"$1/cgroup.subtree_control"); then return; fi
    done
    echo "cannot enable the controllers of the cgroup $1: $error. In a container, use --privileged --cgroupns host" >&2
    return 1
}

# join_cgroup NAME...: creates nested cgroups with all controllers, and moves this shell into the last one.
join_cgroup() {
    for place in $(hierarchies); do
        for level in "$@"; do
            if is_cgroup_v2; then delegate "$place"; fi
            mkdir -p "$place/$level"
            # Processes can join only after CPUs and memory nodes are set.
            if ! is_cgroup_v2 && [ -f "$place/cpuset.mems" ]; then
                cat "$place/cpuset.cpus" >"$place/$level/cpuset.cpus"
                cat "$place/cpuset.mems" >"$place/$level/cpuset.mems"
            fi
            place=$place/$level
        done
        echo 0 >"$place/cgroup.procs"
    done
}
