//! Guests boot, run commands, and end with the process that started them.
#![allow(clippy::unwrap_used)]

use std::{
    fs,
    process::{Command, Stdio},
};

use eventually::{TIMEOUT, blocking::eventually_within};
use vm::{File, Guest, GuestOutput, Kernel};

fn is_available(kernel: Kernel) -> bool {
    kernel.check_available().inspect_err(|missing| skips::skip("guests", format_args!("{missing:#}"))).is_ok()
}

#[test]
fn commands_run_on_another_kernel() {
    if !is_available(Kernel::fastest()) {
        return;
    }
    let mut guest = Guest::boot(Kernel::fastest(), &[]).unwrap();
    let kernel = guest.run("uname -r").unwrap().output;
    assert_ne!(kernel, fs::read_to_string("/proc/sys/kernel/osrelease").unwrap());
    let both = guest.run("printf out; printf err >&2; exit 3").unwrap();
    assert_eq!(both, GuestOutput { code: 3, output: "outerr".to_owned() });
    let many = guest.run("seq 100000").unwrap().output;
    assert_eq!(many.lines().last(), Some("100000"));
    assert_eq!(many.lines().count(), 100_000);
    assert!(guest.run("poweroff -f").unwrap_err().to_string().contains("poweroff"));
}

#[test]
fn a_program_is_copied_with_its_libraries() {
    if !is_available(Kernel::fastest()) {
        return;
    }
    let mut guest = Guest::boot(Kernel::fastest(), &[File::this_program("/opt/test").unwrap()]).unwrap();
    let listed = guest.run("/opt/test --list").unwrap();
    assert!(listed.output.contains("a_program_is_copied_with_its_libraries: test"), "{listed:?}");
}

/// Runs itself as another process, which boots a guest and is killed.
#[test]
fn a_guest_ends_when_its_owner_is_killed() {
    const ROLE: &str = "FORESTAY_VM_TEST_ROLE";
    if !is_available(Kernel::fastest()) {
        return;
    }
    if let Ok(folder) = std::env::var(ROLE) {
        let mut guest = Guest::boot(Kernel::fastest(), &[]).unwrap();
        fs::write(format!("{folder}/up"), "").unwrap();
        guest.run("sleep 1000000").unwrap();
    }
    let folder = tempfile::tempdir().unwrap();
    let mut program = Command::new(std::env::current_exe().unwrap())
        .args(["--exact", "a_guest_ends_when_its_owner_is_killed"])
        .env(ROLE, folder.path())
        .env("TMPDIR", folder.path())
        .stdout(Stdio::null())
        .spawn()
        .unwrap();
    eventually_within(2 * TIMEOUT, "the guest is up", || {
        folder.path().join("up").exists() || program.try_wait().unwrap().is_some()
    });
    assert!(!processes_of(folder.path().to_str().unwrap()).is_empty());
    program.kill().unwrap();
    program.wait().unwrap();
    eventually_within(2 * TIMEOUT, "no process is left", || processes_of(folder.path().to_str().unwrap()).is_empty());
}

/// Processes that name this folder in their command line.
fn processes_of(folder: &str) -> Vec<String> {
    let processes = fs::read_dir("/proc").unwrap().flatten();
    let commands = processes.filter_map(|process| fs::read_to_string(process.path().join("cmdline")).ok());
    commands.filter(|command| command.contains(folder)).collect()
}
