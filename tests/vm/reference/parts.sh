# shellcheck shell=bash disable=SC2034,SC2154 # `run` reads parts, and sets guest
# The parts of tests/vm/reference/run. pack_PART runs on the host and copies files below $guest; run_PART runs in the guest.

parts=(quickstart docker smoke scripts machines kubelet applications training shell)

pack_quickstart() { pack_programs; }
run_quickstart() {
    FORESTAY_QUICKSTART_RUNTIME=${FORESTAY_QUICKSTART_RUNTIME:-builtin} deploy/quickstart
    curl -fsS --max-time 60 --cacert /var/lib/forestay/quickstart/ca.crt https://hello.localhost/
    deploy/quickstart --down
}

pack_docker() { pack_programs; }
run_docker() { FORESTAY_QUICKSTART_RUNTIME=docker run_quickstart; }

pack_smoke() { pack_programs; }
run_smoke() { tests/smoke/run; }

pack_scripts() { :; }
run_scripts() { tests/cluster/machine-scripts; }

pack_machines() { pack_programs; pack_test tests::machines; }
run_machines() { rust_tests tests/cluster tests::machines a_pod_that_waits_for_its_lost_folder_gets_its_files_with_their_owner; }

pack_kubelet() { pack_test kubelet::docker; }
run_kubelet() {
    rust_tests services/kubelet kubelet::docker requests_and_limits_set_cgroups_and_an_oom_kill_is_reported \
        {builtin,containerd}::a_container_is_confined_and_limited pod_start_stays_within_its_budgets the_hooks_of_a_cdi_device_run
}

pack_applications() (
    pack_programs
    # shellcheck source=/dev/null
    . tests/applications/tools.sh
    cp "$APPLICATIONS_IMAGES" "$guest/opt/images.tar"
    cp -L "$(command -v kubectl)" "$guest/usr/local/bin/"
    # The virtual environment itself depends on the host's interpreter.
    cp -a "$(python3 -c 'import sysconfig; print(sysconfig.get_path("purelib"))')" "$guest/opt/python"
)
run_applications() {
    cd tests/applications || return
    APPLICATIONS_IMAGES=/opt/images.tar PYTHONPATH=$PWD:/opt/python python3 -m harness run python3 -m pytest --numprocesses 0 \
        test_pod_files.py::test_memory_volumes_fit_the_memory_limit
}

pack_training() { pack_programs; pack_executable "$CARGO_TARGET_DIR/debug/node-bench" /opt/forestay/bin/node-bench; }
run_training() { tests/bench/train --sample "$FORESTAY_BIN"; }

# For debugging, before or after other parts.
pack_shell() { :; }
run_shell() { bash -i &>/dev/tty; }

# rust_tests PACKAGE_DIRECTORY BINARY_ID TEST...: runs each test in a process of its own, as nextest does.
rust_tests() {
    local name
    cd "$1" || return
    for name in "${@:3}"; do
        CARGO_MANIFEST_DIR=$PWD "/opt/tests/$2" --nocapture "$name" | tee /run/test-output
        grep -q ' 1 passed' /run/test-output || { echo "$name does not match exactly one test of $2" >&2; return 1; }
    done
}
