//! The command `cluster-in-vms`: it controls a cluster, and leaves nothing behind.
#![allow(clippy::unwrap_used)]

/// `tests/run` selects tests by this name.
mod whole_clusters {
    use std::{
        fs,
        os::unix::fs::symlink,
        path::{Path, PathBuf},
        process::{Child, Command, Output, Stdio},
    };

    use eventually::blocking::eventually_within;
    use nix::{
        sys::signal::{Signal, kill},
        unistd::{Pid, geteuid},
    };
    use vm::{
        cluster::{TIMEOUT, binary},
        control, testbed,
    };

    /// The smallest cluster.
    const UP: [&str; 5] = ["up", "--masters", "1", "--workers", "0"];
    const READ_BOOT_ID: [&str; 4] = ["exec", "m1", "cat", "/proc/sys/kernel/random/boot_id"];

    /// The binary under test.
    fn harness() -> PathBuf {
        if std::env::var_os("FORESTAY_BIN").is_some() {
            binary("cluster-in-vms").unwrap()
        } else {
            env!("CARGO_BIN_EXE_cluster-in-vms").into()
        }
    }

    /// The command with all its files below `home`, so that it does not find another cluster. It ends with the test.
    fn command(home: &Path, words: &[&str]) -> Command {
        let mut command = Command::new("setpriv");
        command.args(["--pdeathsig", "KILL"]).arg(harness()).args(words).env("TMPDIR", home);
        command
    }

    fn run(home: &Path, words: &[&str]) -> Output {
        command(home, words).output().unwrap()
    }

    /// Processes that name this folder in their command line.
    fn processes_of(folder: &Path) -> Vec<String> {
        let processes = fs::read_dir("/proc").unwrap().flatten();
        let commands = processes.filter_map(|process| fs::read_to_string(process.path().join("cmdline")).ok());
        commands.filter(|command| command.contains(folder.to_str().unwrap())).collect()
    }

    fn until_nothing_is_left(home: &Path, mut owner: Child) {
        owner.wait().unwrap();
        eventually_within(3 * TIMEOUT, "no process and no file is left", || {
            processes_of(home).is_empty() && fs::read_dir(home).unwrap().next().is_none()
        });
    }

    #[test]
    fn a_cluster_is_controlled_and_removed_even_if_its_owner_is_killed() {
        if let Err(missing) = testbed::check_available() {
            skips::skip("virtual-machines", format_args!("{missing:#}"));
            return;
        }
        let home = tempfile::tempdir().unwrap();
        let home = home.path();
        let mut owner = command(home, &UP).spawn().unwrap();
        let socket = home.join(format!("cluster-in-vms-{}", geteuid())).join(control::SOCKET);
        eventually_within(3 * TIMEOUT, "the cluster is up", || {
            assert!(owner.try_wait().unwrap().is_none(), "it ended");
            socket.exists()
        });

        let result = run(home, &["exec", "m1", "sh", "-c", "hostname; echo err >&2; exit 3"]);
        assert_eq!(
            (result.status.code(), &result.stdout[..], &result.stderr[..]),
            (Some(3), &b"m1\n"[..], &b"err\n"[..])
        );
        assert!(run(home, &["fault", "clock", "m1", "-3600"]).status.success());
        let unknown = run(home, &["fault", "pause", "m2"]);
        assert_eq!(unknown.status.code(), Some(1));
        assert!(String::from_utf8_lossy(&unknown.stderr).contains("there is no machine m2, but m1"));
        a_reboot_completes_without_its_client(home);

        kill(Pid::from_raw(owner.id().try_into().unwrap()), Signal::SIGINT).unwrap();
        until_nothing_is_left(home, owner);

        let mut owner = command(home, &UP).spawn().unwrap();
        eventually_within(3 * TIMEOUT, "a machine starts", || {
            processes_of(home).iter().any(|command| command.contains("qemu-system"))
        });
        owner.kill().unwrap();
        until_nothing_is_left(home, owner);
    }

    /// Runs a Bash script in a cluster. The binaries are laid out as in a package, outside the target directory.
    fn run_installed(prefix: &Path, flags: &str, script: &str) -> Option<i32> {
        for (from, to) in [
            (harness(), "bin/cluster-in-vms"),
            (harness().with_file_name("vm-agent"), "libexec/forestay/vm-agent"),
            (binary("forestay").unwrap(), "bin/forestay"),
            (binary("stay").unwrap(), "bin/stay"),
        ] {
            assert!(Command::new("install").arg("-D").args([from, prefix.join(to)]).status().unwrap().success());
        }
        // Shares the guest image with the other tests.
        symlink(Path::new(env!("CARGO_TARGET_TMPDIR")).join(".."), prefix.join("forestay")).unwrap();
        let home = tempfile::tempdir().unwrap();
        let mut owner = Command::new("setpriv")
            .args(["--pdeathsig", "KILL", "bin/cluster-in-vms", "run"])
            .args(flags.split(' '))
            .args(["--", "bash", "-euxo", "pipefail", "-c", script])
            .current_dir(prefix)
            .env("PATH", format!("{}/bin:/usr/sbin:/usr/bin", prefix.display()))
            .envs([("TMPDIR", home.path()), ("XDG_CACHE_HOME", prefix)])
            .env_remove("FORESTAY_BIN")
            .stdin(Stdio::null())
            .spawn()
            .unwrap();
        let code = owner.wait().unwrap().code();
        until_nothing_is_left(home.path(), owner);
        code
    }

    fn report(directory: &Path) -> String {
        fs::read_to_string(directory.join("vm-artifacts/cluster-in-vms.xml")).unwrap()
    }

    #[test]
    fn run_injects_disk_faults_and_keeps_the_logs_of_a_failed_command() {
        if let Err(missing) = testbed::check_available() {
            return skips::skip("virtual-machines", format_args!("{missing:#}"));
        }
        let prefix = tempfile::tempdir().unwrap();
        let flags = "--runtime containerd --memory 1500M --cpus 2 --extra-disk 64M:/data --extra-disk 32M";
        assert_eq!(run_installed(prefix.path(), flags, include_str!("run/disks.sh")), Some(42));
        assert!(report(prefix.path()).contains(r#"<failure message="bash exited with code 42">"#));
        let artifacts = fs::read_dir(prefix.path().join("vm-artifacts")).unwrap();
        let logs = artifacts.map(|entry| entry.unwrap().path()).find(|path| path.is_dir()).unwrap();
        for (file, expected) in
            [("w1.log", "forestay"), ("nodes.txt", "containerd://"), ("pods/default_a_a.log", "hello")]
        {
            let content = fs::read(logs.join(file)).unwrap();
            assert!(String::from_utf8_lossy(&content).contains(expected), "{file}");
        }
    }

    #[test]
    fn run_survives_the_loss_of_a_master_and_cleans_up_after_sigterm() {
        if let Err(missing) = testbed::check_available() {
            return skips::skip("virtual-machines", format_args!("{missing:#}"));
        }
        let prefix = tempfile::tempdir().unwrap();
        assert_eq!(run_installed(prefix.path(), "--masters 3 --nodes 0", include_str!("run/masters.sh")), Some(143));
        assert!(report(prefix.path()).contains("interrupted by SIGTERM"));
    }

    #[test]
    fn run_reports_a_missing_command_or_tool_without_starting_machines() {
        let home = tempfile::tempdir().unwrap();
        for (program, code, message) in
            [("no-such", 127, "was not found"), ("/bin/true", 125, "apt-get install qemu-system-x86")]
        {
            let mut run = Command::new(harness());
            let output = run.args(["run", "--", program]).current_dir(&home).env("PATH", home.path()).output().unwrap();
            assert_eq!(output.status.code(), Some(code));
            assert!(String::from_utf8_lossy(&output.stderr).contains(message) && report(home.path()).contains(message));
        }
    }

    fn a_reboot_completes_without_its_client(home: &Path) {
        let before = run(home, &READ_BOOT_ID).stdout;
        let mut client = command(home, &["fault", "reboot", "m1"]).spawn().unwrap();
        eventually_within(3 * TIMEOUT, "it shuts down", || {
            let state = run(home, &["exec", "m1", "systemctl", "is-system-running"]).stdout;
            !["starting\n", "running\n", "degraded\n"].map(str::as_bytes).contains(&&state[..])
        });
        client.kill().unwrap();
        client.wait().unwrap();
        eventually_within(3 * TIMEOUT, "it is on again", || {
            let now = run(home, &READ_BOOT_ID);
            now.status.success() && now.stdout != before
        });
    }
}
