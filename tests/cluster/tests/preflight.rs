//! `forestay check`. tests/vm/debian-13 covers machines that lack kernel features or D-Bus.

use std::{fs, net::TcpListener, process::Command};

use tests::cluster::binary;

const FREE_PORTS: &str = "api-port: 0\nkubelet-port: 0\ncontrollers-port: 0\nscheduler-port: 0\nproxy-mode: none\n";

/// Whether the check passes with this configuration file, and its output.
fn check(arguments: &str, config: &str) -> (bool, String) {
    let dir = tempfile::tempdir().unwrap();
    let (file, data) = (dir.path().join("config.yaml"), dir.path().join("data"));
    fs::write(&file, config).unwrap();
    let mut command = Command::new(binary("forestay"));
    command.arg("check").args(arguments.split_whitespace()).arg("--config").arg(file).arg("--data-dir").arg(&data);
    let output = command.output().unwrap();
    assert!(!data.exists(), "the check must not change the machine");
    (output.status.success(), String::from_utf8([output.stdout, output.stderr].concat()).unwrap())
}

#[test]
fn suitable_machine_passes() {
    for arguments in ["", "up"] {
        let (passes, output) = check(arguments, &format!("{FREE_PORTS}up: {{runtime: fake}}"));
        assert!(passes && output.contains("This machine can run `forestay up`."), "{output}");
    }
}

#[test]
fn every_problem_is_reported_with_its_fix() {
    let taken = TcpListener::bind("127.0.0.1:0").unwrap();
    let port = taken.local_addr().unwrap().port();
    let (passes, output) = check(&format!("--api-port {port} --runtime builtin --oci-runtime /missing"), FREE_PORTS);
    assert!(!passes, "{output}");
    for expected in [&format!("error: port {port} "), "with --api-port", "error: /missing is not an executable file"] {
        assert!(output.contains(expected), "{output}");
    }
}

#[test]
fn masters_and_witnesses_need_no_runtime() {
    for command in ["master --init", "witness"] {
        let (passes, output) = check(&format!("{command} --store-peer-port 0 --docker-socket /missing"), FREE_PORTS);
        assert!(passes && !output.contains("docker"), "{output}");
    }
}

#[test]
fn root_without_capabilities_is_pointed_to_the_sandbox() {
    if !nix::unistd::geteuid().is_root() {
        return skips::skip("root", "only root can drop capabilities");
    }
    let dir = tempfile::tempdir().unwrap();
    let file = dir.path().join("config.yaml");
    fs::write(&file, FREE_PORTS).unwrap();
    let mut command = Command::new("setpriv");
    command.args(["--bounding-set=-sys_admin,-net_admin", "--inh-caps=-all"]).arg(binary("forestay"));
    command.args(["check", "--runtime=builtin", "--config"]).arg(file).arg("--data-dir").arg(dir.path().join("data"));
    let output = command.output().unwrap();
    let printed = String::from_utf8([output.stdout, output.stderr].concat()).unwrap();
    assert!(!output.status.success(), "{printed}");
    for expected in ["create namespaces", "mount file", "network interfaces", "packet filter", "`forestay sandbox`"] {
        assert!(printed.contains(expected), "{printed}");
    }
}
