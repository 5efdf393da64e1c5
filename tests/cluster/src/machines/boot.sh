# shellcheck shell=sh
# The first process of a machine: TESTBED NAME INIT. It runs in new namespaces, sets up cgroups and private folders, and
# executes INIT, which reaps orphaned processes.
set -eu
testbed=$1 name=$2 init=$3 groups=/sys/fs/cgroup

# Cgroups: the machine sees its own as the root. `joined` lists where its processes belong.
if [ "${4-}" != rooted ]; then
    hostname "$name"
    if [ -f $groups/cgroup.controllers ]; then places=$groups; else places=$(echo $groups/*); fi
    for place in $places; do
        [ -f "$place/cgroup.procs" ] || continue
        mkdir -p "$place/$testbed/$name"
        for folder in "$place/$testbed" "$place/$testbed/$name"; do
            # Version 1: processes can join only after CPUs and memory nodes are set.
            if [ -f "$folder/cpuset.mems" ] && [ ! -f $groups/cgroup.controllers ]; then
                cat "$place/cpuset.cpus" >"$folder/cpuset.cpus"
                cat "$place/cpuset.mems" >"$folder/cpuset.mems"
            fi
        done
        if [ -f $groups/cgroup.controllers ]; then
            sed 's/^/+/; s/ / +/g' "$place/$testbed/cgroup.controllers" >"$place/$testbed/cgroup.subtree_control"
        fi
        echo $$ >"$place/$testbed/$name/cgroup.procs"
    done
    exec unshare --cgroup sh "$0" "$testbed" "$name" "$init" rooted
fi
if [ -f $groups/cgroup.controllers ]; then
    mount --bind "$groups/$testbed/$name" $groups
    # Version 2: a cgroup has either processes or child cgroups.
    mkdir $groups/processes
    echo $$ >$groups/processes/cgroup.procs
    sed 's/^/+/; s/ / +/g' $groups/cgroup.controllers >$groups/cgroup.subtree_control
    joined=$groups/processes/cgroup.procs
else
    joined=
    for place in "$groups"/*; do
        [ -f "$place/cgroup.procs" ] || continue
        mount --bind "$place/$testbed/$name" "$place"
        joined="$joined $place/cgroup.procs"
    done
fi

# Files: private to the machine, and in memory.
mount -t tmpfs machine /run
echo "$joined" >/run/joined
mkdir -p /run/var-lib/upper /run/var-lib/work
mount -t overlay machine -o lowerdir=/var/lib,upperdir=/run/var-lib/upper,workdir=/run/var-lib/work /var/lib
# Hides the data of the host. Docker needs its own file system, since overlays cannot be nested.
rm -rf /var/lib/docker /var/lib/forestay
mkdir /var/lib/docker
mount -t tmpfs machine /var/lib/docker
mount -t tmpfs machine /var/log

ip link set lo up
echo ready
exec "$init"
