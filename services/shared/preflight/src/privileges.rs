//! Tries the privileged operations of a node. Being root is not enough, for example in an unprivileged container.

use std::{
    fs::{self, File},
    io::{self, ErrorKind, Read as _, Write as _},
    path::Path,
    process, thread,
};

use nix::{
    libc,
    mount::{MsFlags, mount},
    sched::{CloneFlags, unshare},
    sys::socket::{AddressFamily, SockFlag, SockProtocol, SockType, socket},
};

use crate::Finding;

/// The alternative for users who cannot get the privileges.
pub const SANDBOX_HINT: &str = "to try Forestay without privileges, run `forestay sandbox`, which has fake nodes";

#[derive(Clone, Copy, Debug)]
pub enum Operation {
    Namespaces,
    Mounts,
    Cgroups,
    Network,
    PacketFilter,
}

/// Tries the operations without leaving anything behind, and reports those that are denied.
pub fn check(operations: &[Operation]) -> Option<Finding> {
    // New namespaces and their mounts end with the thread.
    let attempt = |operation: Operation| thread::Builder::new().spawn(move || operation.attempt()).ok()?.join().ok();
    denied(operations.iter().filter_map(|&operation| Some((operation, attempt(operation)?.err()?.kind()))))
}

/// Other failures are inconclusive. Missing kernel features have their own checks.
fn denied(failures: impl IntoIterator<Item = (Operation, ErrorKind)>) -> Option<Finding> {
    let actions: Vec<_> = failures
        .into_iter()
        .filter(|(_, error)| matches!(error, ErrorKind::PermissionDenied | ErrorKind::ReadOnlyFilesystem))
        .map(|(operation, _)| operation.action())
        .collect();
    let problem = format!("root is not permitted to do the following here: {}", actions.join(", "));
    let fix = format!("run Forestay on the host, in a virtual machine or in a privileged container; {SANDBOX_HINT}");
    (!actions.is_empty()).then(|| Finding::error(problem, fix))
}

impl Operation {
    fn action(self) -> &'static str {
        match self {
            Self::Namespaces => "create namespaces",
            Self::Mounts => "mount file systems",
            Self::Cgroups => "create cgroups",
            Self::Network => "configure network interfaces",
            Self::PacketFilter => "configure the packet filter",
        }
    }

    fn attempt(self) -> io::Result<()> {
        match self {
            Self::Namespaces => unshare(CloneFlags::CLONE_NEWNET | CloneFlags::CLONE_NEWIPC | CloneFlags::CLONE_NEWUTS)
                .map_err(io::Error::from),
            Self::Mounts => mount_privately().map_err(io::Error::from),
            Self::Cgroups => create_cgroup(),
            Self::Network => send_empty_request(SockProtocol::NetlinkRoute, libc::RTM_SETLINK),
            Self::PacketFilter => send_empty_request(SockProtocol::NetlinkNetFilter, libc::NLMSG_NOOP as u16),
        }
    }
}

fn mount_privately() -> nix::Result<()> {
    let none = None::<&str>;
    unshare(CloneFlags::CLONE_NEWNS)?;
    // Keeps the mount from propagating to the host. In a chroot, this fails with EINVAL, which is inconclusive.
    mount(none, "/", none, MsFlags::MS_REC | MsFlags::MS_PRIVATE, none)?;
    mount(Some("tmpfs"), "/tmp", Some("tmpfs"), MsFlags::empty(), none)
}

fn create_cgroup() -> io::Result<()> {
    let roots = ["/sys/fs/cgroup", "/sys/fs/cgroup/cpu", "/sys/fs/cgroup/memory"].map(Path::new);
    let root = roots.into_iter().find(|root| root.join("cgroup.procs").exists()).ok_or(ErrorKind::NotFound)?;
    let cgroup = root.join(format!("forestay-check-{}", process::id()));
    fs::create_dir(&cgroup)?;
    fs::remove_dir(&cgroup)
}

/// Sends a netlink request that names no object, and so changes nothing. The kernel checks permissions first.
fn send_empty_request(protocol: SockProtocol, kind: u16) -> io::Result<()> {
    const LENGTH: u32 = 32;
    const FLAGS: u16 = (libc::NLM_F_REQUEST | libc::NLM_F_ACK) as u16;
    let options = SockFlag::SOCK_CLOEXEC | SockFlag::SOCK_NONBLOCK;
    let mut kernel = File::from(socket(AddressFamily::Netlink, SockType::Raw, options, protocol)?);
    let mut request = [&LENGTH.to_ne_bytes()[..], &kind.to_ne_bytes()[..], &FLAGS.to_ne_bytes()[..]].concat();
    request.resize(LENGTH as usize, 0);
    kernel.write_all(&request)?;
    // The acknowledgment is a header of 16 bytes, followed by a negated errno.
    let mut reply = [0_u8; 20];
    kernel.read_exact(&mut reply)?;
    match i32::from_ne_bytes([reply[16], reply[17], reply[18], reply[19]]) {
        0 => Ok(()),
        code => Err(io::Error::from_raw_os_error(-code)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_denied_operations_are_reported() {
        let in_chroot = (Operation::Mounts, ErrorKind::InvalidInput);
        assert_eq!(denied([in_chroot]), None);
        let read_only = (Operation::Cgroups, ErrorKind::ReadOnlyFilesystem);
        let finding = denied([(Operation::Namespaces, ErrorKind::PermissionDenied), in_chroot, read_only]).unwrap();
        assert!(finding.problem.ends_with(": create namespaces, create cgroups"), "{finding}");
    }

    #[test]
    fn attempts_leave_the_caller_unchanged() {
        let state = || {
            let namespaces = ["net", "mnt"].map(|name| fs::read_link(format!("/proc/thread-self/ns/{name}")).unwrap());
            (namespaces, nix::sys::stat::stat("/tmp").unwrap().st_dev)
        };
        let before = state();
        check(&[Operation::Namespaces, Operation::Mounts]);
        assert_eq!(state(), before);
    }
}
