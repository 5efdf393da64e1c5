# shellcheck shell=sh disable=SC2086 # $left is a list of folders without spaces
# Waits for the end of the test, even after a crash, and removes what the testbed left: TESTBED FOLDER.
testbed=$1 folder=$2
cat >/dev/null

cgroups() { find /sys/fs/cgroup -maxdepth 2 -type d -name "$testbed" 2>/dev/null; }
for _ in $(seq 400); do
    left=$(cgroups)
    [ -n "$left" ] || break
    # Killing the first process of a machine kills all others in it.
    for process in $(find $left -name cgroup.procs -exec cat {} + 2>/dev/null | sort -u); do
        kill -9 "$process" 2>/dev/null
    done
    find $left -depth -type d -exec rmdir {} \; 2>/dev/null
    sleep 0.05
done
# Loop devices belong to no namespace, and would keep the space of their files.
find "$folder/disks" -type f -print0 2>/dev/null | xargs -0rn1 losetup --noheadings --output NAME --associated | xargs -r losetup --detach
rm -rf "$folder" || exit
left=$(cgroups)
[ -z "$left" ] || { echo "cannot remove these cgroups, whose processes survived SIGKILL: $left" >&2; exit 1; }
