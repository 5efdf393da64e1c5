# shellcheck shell=bash
# Provides the images and programs of the application tests, and puts the programs on PATH. Sourced by run, cluster and why.
applications=$(cd "$(dirname "${BASH_SOURCE[0]}")" && pwd)
# shellcheck source=deploy/lib/machine.sh
. "$applications/../../deploy/lib/machine.sh"
# shellcheck source=tests/support/downloads.sh
. "$root/tests/support/downloads.sh"

# cached NAME FUNCTION INPUT...: sets `directory`, which the function fills once for each content of the input files.
cached() {
    local name=$1 fill=$2 key
    shift 2
    key=$(cat /etc/os-release "$@" | sha256sum | cut -c1-12)
    directory=$CARGO_TARGET_DIR/applications/$name-$key
    mkdir -p "$CARGO_TARGET_DIR/applications"
    (
        flock 9
        [ ! -e "$directory/complete" ] || exit 0
        rm -rf "$directory"
        step "Preparing $name for the application tests" "$fill" "$directory"
        touch "$directory/complete"
    ) 9>"$directory.lock"
}

install_pytest() { python3 -m venv "$1" && "$1/bin/pip" install --requirement "$applications/requirements.txt"; }

build_images() { update_package_lists && python3 "$applications/images/build.py" "$1"; }

need_application_tools() {
    local directory
    [ "$(id -u)" = 0 ] || fail "the application tests start containers, so they must run as root"
    FORESTAY_BIN=$(realpath -ms "${FORESTAY_BIN:-$root/bin}")
    # tests/run executes this file to download the tools while the binaries are being built.
    [ "${BASH_SOURCE[0]}" = "$0" ] || [ -x "$FORESTAY_BIN/forestay" ] ||
        fail "$FORESTAY_BIN/forestay does not exist; run deploy/build dev, or set FORESTAY_BIN"
    need_packages python3-venv iproute2 nftables conntrack procps curl openssl pebble busybox-static containernetworking-plugins
    need_builtin_runtime
    get_kubernetes kubectl kubernetes-client || fail "kubectl could not be downloaded; install it"
    get_helm || fail "Helm 4 could not be downloaded; install it"
    cached pytest install_pytest "$applications/requirements.txt"
    PATH=$directory/bin:$PATH
    cached images build_images "$applications"/images/{build.py,{nginx,postgres,redis}/*}
    export FORESTAY_BIN APPLICATIONS_IMAGES=$directory/images.tar PYTHONPATH=$applications${PYTHONPATH:+:$PYTHONPATH}
}

# A command inside a cluster has inherited the tools, and cannot download any.
[ -n "${APPLICATIONS_CLUSTER:-}" ] || need_application_tools >&2
