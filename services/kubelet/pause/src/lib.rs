//! The program that holds a pod's namespaces open (`program.rs`), for whoever makes an image of it.
#![cfg_attr(test, allow(clippy::unwrap_used))]

/// An executable that needs no other file.
pub const PROGRAM: &[u8] = include_bytes!(concat!(env!("OUT_DIR"), "/pause"));

#[cfg(test)]
mod tests {
    use std::{
        fs,
        os::unix::{fs::PermissionsExt, process::ExitStatusExt},
        process::{Child, Command},
        thread,
        time::{Duration, Instant},
    };

    use nix::{
        sys::signal::{Signal, kill},
        unistd::Pid,
    };

    use super::*;

    /// Runs it in a folder where nothing else is, behind what a shell does first.
    fn start(before: &str) -> Child {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("pause");
        fs::write(&path, PROGRAM).unwrap();
        fs::set_permissions(&path, fs::Permissions::from_mode(0o755)).unwrap();
        let child = Command::new("sh").args(["-c", &format!("{before} exec {}", path.display())]).spawn().unwrap();
        until("it runs", || {
            fs::read(format!("/proc/{}/cmdline", child.id())).unwrap().starts_with(path.as_os_str().as_encoded_bytes())
                && state(child.id()) == 'S'
        });
        child
    }

    fn until(what: &str, is_so: impl Fn() -> bool) {
        let began = Instant::now();
        while !is_so() {
            assert!(began.elapsed() < Duration::from_secs(30), "waited in vain until {what}");
            thread::yield_now();
        }
    }

    /// "S" sleeps, "Z" has ended and was not reaped.
    fn state(process: u32) -> char {
        let stat = fs::read_to_string(format!("/proc/{process}/stat")).unwrap();
        stat.rsplit_once(") ").unwrap().1.chars().next().unwrap()
    }

    fn send(child: &Child, signal: Signal) {
        kill(Pid::from_raw(child.id().try_into().unwrap()), signal).unwrap();
    }

    #[test]
    fn it_leaves_when_it_is_told_to() {
        for signal in [Signal::SIGTERM, Signal::SIGINT] {
            let mut pause = start("");
            send(&pause, signal);
            let status = pause.wait().unwrap();
            assert_eq!((status.code(), status.signal()), (Some(0), None), "{signal}");
        }
    }

    #[test]
    fn it_reaps_those_that_end() {
        // One ends before it runs, one is ended while it does.
        let mut pause = start("true & sleep 1000 &");
        let children = || fs::read_to_string(format!("/proc/{0}/task/{0}/children", pause.id())).unwrap();
        until("the first is reaped", || children().split_whitespace().count() == 1);
        let last: i32 = children().trim().parse().unwrap();
        kill(Pid::from_raw(last), Signal::SIGKILL).unwrap();
        until("the other is reaped", || children().is_empty());
        send(&pause, Signal::SIGTERM);
        assert!(pause.wait().unwrap().success());
    }
}
