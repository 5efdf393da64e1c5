//! Runs the comparisons of `tests/conformance/images` that need a node with the built-in runtime.

use process_runtime::ports_and_paths::DATA_DIR;
use tests::{cluster::binary, machines::in_testbed};

fn compare(suite: &str) {
    in_testbed(async |testbed| {
        testbed.start(&[("m1", 0)]);
        // On disk: overlays cannot be nested, and tmpfs lacks user xattrs before Linux 6.6.
        let data = testbed.folder().join("data");
        let machine = testbed.machine_mut("m1");
        machine.run("sh", &["-ec", r#"mkdir "$0" "$1"; mount --bind "$0" "$1""#, data.to_str().unwrap(), DATA_DIR]);
        machine.start(binary("forestay"), &["up", "--runtime=builtin"]);
        let (script, stay) = (tests::package().join("../conformance/images/compare.py"), binary("stay"));
        machine.run("python3", &["-B", script.to_str().unwrap(), suite, stay.to_str().unwrap(), DATA_DIR]);
    });
}

#[test]
fn imported_archives_match_containerd() {
    compare("archives");
}

#[test]
fn long_proof_images_of_real_builders_match_containerd() {
    compare("builders");
}
