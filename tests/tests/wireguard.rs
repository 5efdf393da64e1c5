//! The whole program with `--wireguard` and pods on Docker, in a guest: this kernel may have no WireGuard.

use std::{env, path::Path};

use tests::cluster::binary;
use vm::{File, Guest, Kernel};

const DOCKER: [&str; 5] = ["docker", "dockerd", "containerd", "containerd-shim-runc-v2", "runc"];

#[test]
fn long_proof_pods_and_services_use_wireguard_until_their_node_is_revoked() {
    if let Err(missing) = Kernel::Emulated.check_available() {
        skips::skip("guests", format_args!("{missing:#}"));
        return;
    }
    let folders = format!("{}:/usr/sbin", env::var("PATH").unwrap());
    let installed = |name: &str| {
        let found = env::split_paths(&folders).map(|folder| folder.join(name)).find(|path| path.exists());
        found.unwrap_or_else(|| panic!("{name} is not installed"))
    };
    let script = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/data/wireguard-cluster.sh");
    let programs = DOCKER.map(installed).into_iter().chain([binary("forestay"), binary("stay"), script]);
    let files: Vec<File> = programs
        .map(|from| File { to: format!("/usr/bin/{}", from.file_name().unwrap().to_string_lossy()), from })
        .collect();
    let ran = Guest::boot(Kernel::Emulated, &files).unwrap().run("sh /usr/bin/wireguard-cluster.sh").unwrap();
    assert_eq!(ran.code, 0, "{}", ran.output);
}
