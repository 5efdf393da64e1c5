# shellcheck shell=bash
# The functions that the commands of tests/jobs.toml use. Sourced before each job, in the repository's root.
. deploy/lib/machine.sh
. tests/support/downloads.sh

# Many tests provoke errors, and symbolizing a backtrace for each one is slow. Panics still follow RUST_BACKTRACE.
export RUST_LIB_BACKTRACE=${RUST_LIB_BACKTRACE:-0}

cargo_environment() {
    need_rust
    rocksdb_environment
}

# link_programs NAME...: jobs do not use bin/, because a build with another profile replaces its links.
link_programs() {
    local name
    mkdir -p "$CARGO_TARGET_DIR/tests/bin"
    for name in "$@"; do ln -sfn "../../debug/$name" "$CARGO_TARGET_DIR/tests/bin/$name"; done
}

# write_atomically FILE COMMAND...: other runs share the target directory, and may read or write the file at the same time.
write_atomically() {
    "${@:2}" >"$1.$$" || { rm -f "$1.$$"; return 1; }
    mv "$1.$$" "$1"
}

# build_tests CARGO_SELECTION...: records the executables in $TEST_BINARIES, so that running them needs no Cargo.
build_tests() {
    cargo_environment
    mkdir -p "$CARGO_TARGET_DIR/tests"
    write_atomically "$CARGO_TARGET_DIR/tests/cargo.json" cargo metadata --locked --format-version 1 --no-deps
    write_atomically "$TEST_BINARIES" cargo-nextest nextest list --locked --list-type binaries-only --message-format json "$@"
}

nextest() {
    cargo-nextest nextest "$@" --run-ignored all --binaries-metadata "$TEST_BINARIES" \
        --cargo-metadata "$CARGO_TARGET_DIR/tests/cargo.json" --workspace-remap "$root" --target-dir-remap "$CARGO_TARGET_DIR"
}

# run_tests NEXTEST_ARGUMENT...: the report has each test's time, and its output, in which the runner finds the skips.
run_tests() {
    local settings=${JUNIT_FILE%.xml}.toml
    printf "store.dir = '%s'\nprofile.default.junit = { path = '%s', store-success-output = true }\n" \
        "$CARGO_TARGET_DIR/nextest" "$JUNIT_FILE" >"$settings"
    nextest run --tool-config-file "runner:$settings" --no-fail-fast --no-tests fail "$@"
}

# A tool that cannot be downloaded is not an error here: the tests that need it report a skip.
need_test_tools() {
    local program
    need_packages nftables iptables iproute2 procps curl openssl busybox-static e2fsprogs mount conmon containernetworking-plugins \
        etcd-server etcd-client pebble strace libfaketime conntrack bind9-dnsutils python3-venv python3-yaml zstd
    # For systemd-analyze. Elsewhere a machine without systemd stays without it, and one test is skipped.
    if [ "${CI:-}" = true ]; then need_packages systemd; fi
    if [ "$(uname -m)" = x86_64 ]; then need_packages user-mode-linux qemu-system-x86; fi
    need_docker_packages
    need_builtin_runtime
    need_node
    get_kubernetes kubectl kubernetes-client || true
    for program in kubelet kubeadm kube-{apiserver,controller-manager,scheduler,proxy}; do
        get_kubernetes "$program" kubernetes-server || break
    done
    get_newer_etcd || true
    get_seaweedfs || true
}

# The registry is only unpacked, because its package starts a service on all addresses.
need_image_builders() {
    need_packages buildah umoci skopeo libcap2-bin
    has docker-registry && return
    mkdir -p "$downloads/bin" "$downloads/registry"
    (cd "$downloads/registry" && apt-get download docker-registry && dpkg --extract docker-registry_*.deb .)
    ln -sfr "$downloads/registry/usr/bin/docker-registry" "$downloads/bin/"
}

# with_docker: starts dockerd for the rest of the job, unless one is running.
with_docker() {
    trap 'stop_docker "${JUNIT_FILE%.xml}-dockerd.pid"' EXIT
    need_docker "${JUNIT_FILE%.xml}-dockerd.pid"
}

# need_component fmt|clippy: ends the job as skipped if Cargo lacks it.
need_component() {
    need_rust
    cargo "$1" --version || exec tests/support/skips/skip "$1" "cargo $1 is not installed"
}
