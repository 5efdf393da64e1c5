# shellcheck shell=bash
# What the scripts of this repository share: packages, a Rust toolchain, the build's folder, Docker.
# Sourced, not run. Every step says what it does and how long it took.

# Keep this first, and compatible with the bash 3.2 of macOS.
if [ "$(uname -s)" != Linux ]; then
    echo "error: Forestay's servers and tests need Linux, but this system is $(uname -s)." \
        "Run this command in a virtual machine with Debian 12 or 13, for example with Lima on macOS or WSL 2 on Windows." >&2
    case $- in *i*) return 1 ;; *) exit 1 ;; esac
fi

root=$(cd "$(dirname "${BASH_SOURCE[0]}")/../.." && pwd)
CARGO_TARGET_DIR=$(realpath -m "${CARGO_TARGET_DIR:-${XDG_CACHE_HOME:-$HOME/.cache}/forestay/target}")
export CARGO_TARGET_DIR
export CARGO_TERM_COLOR="${CARGO_TERM_COLOR:-auto}"
export PATH="$PATH:/usr/sbin:/sbin:$HOME/.cargo/bin"

say() { printf '\033[1m==>\033[0m %s\n' "$*"; }
fail() { printf '\033[1;31merror:\033[0m %s\n' "$*" >&2; exit 1; }

# step TEXT COMMAND...: runs a command that may take long, with its output in the log and its time on the screen.
step() {
    local text=$1 log began=$SECONDS; shift
    log=$(mktemp "${TMPDIR:-/tmp}/forestay-step.XXXXXX")
    printf '\033[1m==>\033[0m %s ' "$text"
    "$@" >"$log" 2>&1 &
    local pid=$!
    while kill -0 "$pid" 2>/dev/null; do
        sleep 1
        [ $(((SECONDS - began) % 5)) = 0 ] && printf '.'
    done
    if wait "$pid"; then
        printf ' done (%ss)\n' $((SECONDS - began)); rm -f "$log"
    else
        printf ' FAILED\n'; tail -n 60 "$log" >&2; rm -f "$log"; fail "$text: see above"
    fi
}

# shellcheck source=deploy/lib/prerequisites.sh
. "$root/deploy/lib/prerequisites.sh"
# shellcheck source=deploy/lib/rocksdb.sh
. "$root/deploy/lib/rocksdb.sh"

# machine_architecture: prints the name that Debian and OCI images use.
machine_architecture() { uname -m | sed 's/x86_64/amd64/; s/aarch64/arm64/'; }

# The beginning of the names of GCC and binutils, where they are those for another architecture than this machine's.
cross=

# choose_architecture [amd64|arm64]: sets `architecture`, `processor`, `rust_target` and `cross`; without a name, for this machine.
choose_architecture() {
    architecture=${1:-$(machine_architecture)}
    case $architecture in
        amd64) processor=x86_64 ;;
        arm64) processor=aarch64 ;;
        *) fail "the architecture must be amd64 or arm64, not $architecture" ;;
    esac
    rust_target=$processor-unknown-linux-gnu
    [ "$processor" = "$(uname -m)" ] || cross=$processor-linux-gnu-
}

# need_cross_compilers: Rust and GCC for the chosen architecture.
need_cross_compilers() {
    [ -d "$(rustc --print target-libdir --target "$rust_target")" ] ||
        fail "Rust's library for $rust_target is missing. Install it with: rustup target add $rust_target"
    need_packages "g++-${processor//_/-}-linux-gnu"
    local name=${rust_target//-/_}
    # Debian's Snappy is that of this machine.
    export "CARGO_TARGET_${name^^}_LINKER=${cross}gcc" SNAPPY_COMPILE=1
}

# reuse_build: all clones build in one folder, and cargo compiles what is newer than its last build there. So a fresh clone would
# compile everything, and one that is older than another's build nothing. Files that are the same in the clone that built last
# get their times from there; all others count as new.
reuse_build() {
    local record=$CARGO_TARGET_DIR/built-from last path
    last=$(cat "$record" 2>/dev/null) || true
    [ "$last" != "$root" ] || return 0
    mkdir -p "$CARGO_TARGET_DIR"
    while IFS= read -r -d '' path; do
        if [ -n "$last" ] && same_content "$last/$path" "$root/$path"; then
            touch -r "$last/$path" "$root/$path"
        else
            touch "$root/$path"
        fi
    done < <(cd "$root" && find . -mindepth 1 \( -path ./.git -o -path ./bin -o -path ./target \) -prune -o \( -type f -o -type d \) -print0)
    printf '%s\n' "$root" >"$record"
}

# same_content ONE OTHER: files with the same bytes, or folders with the same names in them.
same_content() {
    if [ -d "$2" ]; then [ -d "$1" ] && [ "$(ls -A "$1")" = "$(ls -A "$2")" ]; else cmp -s "$1" "$2"; fi
}

# why_no_containers: prints the reason and succeeds if this user cannot run real pods, and otherwise fails. It tries the
# operations in temporary namespaces, and needs no packages.
why_no_containers() {
    if [ "$(id -u)" != 0 ]; then echo "you are not root"; return; fi
    local cgroups=/sys/fs/cgroup
    [ -f $cgroups/cgroup.controllers ] || cgroups+=/memory
    root_cannot "create namespaces" true ||
        root_cannot "configure network interfaces" 'mount -t sysfs probe /sys/fs && echo 1500 | tee /sys/fs/class/net/lo/mtu' ||
        root_cannot "create device files" 'mount -t tmpfs probe /dev && mknod /dev/null c 1 3' ||
        root_cannot "create cgroups" "ls $cgroups/cgroup.procs && probe=\$(mktemp -d $cgroups/forestay-probe.XXXXXX) && rmdir \$probe"
}

# root_cannot ACTION SCRIPT: prints the reason and succeeds if the script fails in new namespaces.
root_cannot() {
    local error
    if error=$(unshare --mount --net --uts --ipc --pid --fork --mount-proc sh -c "$2" 2>&1 >/dev/null); then return 1; fi
    echo "root cannot $1 here, as in an unprivileged container (${error%%$'\n'*})"
}

# need_binaries: sets FORESTAY_BIN to the absolute path of a directory with built binaries, by default bin/.
need_binaries() {
    local name
    FORESTAY_BIN=$(realpath -ms "${FORESTAY_BIN:-$root/bin}")
    export FORESTAY_BIN
    for name in forestay stay; do
        [ -x "$FORESTAY_BIN/$name" ] ||
            fail "cannot run $FORESTAY_BIN/$name. Set FORESTAY_BIN to the directory of the binaries, or unset it and run deploy/build dev"
    done
}

need_quickstart_programs() { need_programs nft iptables ip conntrack ps curl tar busybox-static; }

docker_root=/var/lib/docker
docker_answers() { docker version >/dev/null 2>&1; }

# need_docker_packages: Debian's Docker, unless the machine has one. Where the kernel has AppArmor, Docker starts no
# container without the tool that loads its profile, and Debian's package only recommends it.
need_docker_packages() {
    has dockerd || unstarted need_programs dockerd
    # Debian 13 packages the client separately.
    need_programs docker
    need_app_armor
}

need_app_armor() {
    if grep -qs Y /sys/module/apparmor/parameters/enabled; then need_programs apparmor_parser; fi
}

# need_builtin_runtime: what a node without Docker starts containers with.
need_builtin_runtime() {
    # crun refuses a machine whose controllers are divided between both versions of cgroups.
    if [ -d /sys/fs/cgroup/unified ]; then need_programs conmon runc; else need_programs conmon crun; fi
    need_app_armor
}

# suits_builtin_runtime FOLDER: the kernel is new enough, and can keep the layers of an overlay there. Docker can do without both.
suits_builtin_runtime() {
    version_at_least "$(uname -r | cut -d. -f1,2)" 5.6 || return 1
    case $(stat -f -c %T "$1") in ext2/ext3 | xfs | btrfs) ;; *) return 1 ;; esac
}

# is_on_overlay DIRECTORY: as in a container. The built-in runtime cannot mount its own overlays there.
is_on_overlay() { [ "$(stat -f -c %T "$1")" = overlayfs ]; }

# why_no_test_machine: like why_no_containers, for pods on tests/support/on-machine.
why_no_test_machine() {
    why_no_containers && return
    is_on_overlay "${TMPDIR:-/var/tmp}" && echo "${TMPDIR:-/var/tmp} is on an overlay; set TMPDIR to a directory on ext4, XFS or btrfs"
}

# unstarted COMMAND...: runs it while systemd starts no Docker. Its package would have it started, and nothing here would
# stop that one again, nor take away the bridge and the rules it makes.
unstarted() {
    if [ ! -d /run/systemd/system ]; then "$@"; return; fi
    # In a shell of its own, whose end takes the masks off also where the command fails, or ends the script.
    (
        units=(docker.service docker.socket)
        # Others may use the containerd that runs.
        if ! systemctl is-active --quiet containerd.service; then units+=(containerd.service); fi
        trap 'systemctl unmask --quiet --runtime "${units[@]}"' EXIT
        systemctl mask --quiet --runtime "${units[@]}"
        "$@"
    )
}

# need_docker PIDFILE: starts dockerd where none answers, and leaves its pid in the file only then.
need_docker() {
    local pidfile=$1 log=${1%.pid}.log
    need_docker_packages
    docker_answers && return
    [ "$(id -u)" = 0 ] || fail "Docker is not running, and only root can start it"
    mkdir -p "$(dirname "$pidfile")"
    say "Starting dockerd (log: $log)"
    mountpoint -q "$docker_root" || touch "${pidfile%.pid}.mount"
    # Pods are wired by the kubelet: Docker's own bridge and packet filter rules are not needed, and leave traces.
    setsid nohup dockerd --pidfile "$pidfile.docker" --bridge=none --iptables=false --ip-forward=false --ip-masq=false \
        >"$log" 2>&1 </dev/null &
    local pid=$! waited=0
    until docker_answers; do
        kill -0 "$pid" 2>/dev/null || { tail -n 20 "$log" >&2; fail "dockerd exited; see the log above"; }
        [ $waited -lt 900 ] || fail "dockerd did not respond within three minutes; see $log"
        sleep 0.2; waited=$((waited + 1))
    done
    echo "$pid" >"$pidfile"
}

# stop_docker PIDFILE: ends the dockerd that need_docker started. Below a private mount it mounts its own folder upon
# itself, and leaves that where the root is a bind mount, as a chroot's can be.
stop_docker() {
    local pidfile=$1 mount=${1%.pid}.mount
    stop_pid "$pidfile" 30
    if [ -f "$mount" ]; then
        # Who answers now is another one, started since, and the mount is its own.
        if mountpoint -q "$docker_root" && ! docker_answers; then umount "$docker_root"; fi
        rm -f "$mount"
    fi
}

# is_alive PID: it runs; one that ended and waits for a parent that never asks (a container's first process) does not.
is_alive() { kill -0 "$1" 2>/dev/null && ! grep -q '^State:[[:space:]]*Z' "/proc/$1/status" 2>/dev/null; }

# is_ours PID: it is alive, and a program that is started here. A pidfile outlives a reboot, and names a stranger then.
is_ours() {
    local program
    is_alive "$1" && IFS= read -r -d '' program 2>/dev/null <"/proc/$1/cmdline" || return 1
    case ${program##*/} in forestay | dockerd) ;; *) return 1 ;; esac
}

# stop_pid PIDFILE SECONDS: ends the process the file names, first kindly.
stop_pid() {
    local pidfile=$1 patience=$2 pid waited=0
    [ -f "$pidfile" ] || return 0
    pid=$(cat "$pidfile")
    if [ -n "$pid" ] && is_ours "$pid" && kill "$pid" 2>/dev/null; then
        while is_alive "$pid"; do
            if [ $waited -ge $((patience * 5)) ]; then
                say "Killed the process $pid, which did not stop within ${patience}s"
                kill -9 "$pid" 2>/dev/null
                break
            fi
            sleep 0.2; waited=$((waited + 1))
        done
    fi
    rm -f "$pidfile"
}
