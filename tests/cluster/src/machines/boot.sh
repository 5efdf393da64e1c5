# shellcheck shell=sh
# Boots a machine: TESTBED NAME INIT. The only child of this process is the machine's first. It sets up cgroups and private folders,
# and executes INIT, which reaps orphaned processes.
set -eu
testbed=$1 name=$2 init=$3
# shellcheck source=tests/cluster/src/machines/cgroups.sh
. "${0%/*}/cgroups.sh"

# Cgroups: the machine sees its own as the root. `joined` lists where its processes belong.
case ${4-outside} in
    outside)
        if is_cgroup_v2; then
            # The processes of a container are visible only from its PID namespace.
            delegate $groups
            # No process can join the cgroup of an earlier boot, because its controllers are delegated.
            [ ! -d "$groups/$testbed/$name" ] || find "$groups/$testbed/$name" -depth -type d -delete
        fi
        exec unshare --fork --kill-child=KILL --pid --mount-proc --mount --net --uts --ipc sh "$0" "$@" inside
        ;;
    inside)
        hostname "$name"
        join_cgroup "$testbed" "$name"
        exec unshare --cgroup sh "$0" "$testbed" "$name" "$init" rooted
        ;;
esac
joined=
for place in $(hierarchies); do
    mount --bind "$place/$testbed/$name" "$place"
    joined="$joined $place/cgroup.procs"
done
if is_cgroup_v2; then
    delegate $groups
    joined=$groups/processes/cgroup.procs
fi

# Files: private to the machine, and in memory.
resolver=$(realpath -m /etc/resolv.conf)
mount -t tmpfs machine /run
# With systemd-resolved, /etc/resolv.conf is a link into /run.
case $resolver in /run/*) install -D -m 644 /dev/null "$resolver" ;; esac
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
