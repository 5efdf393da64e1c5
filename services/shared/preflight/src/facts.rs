//! Gathers the facts that [`crate::node`] checks.

use std::{
    cell::LazyCell,
    env, fs,
    os::fd::AsRawFd,
    path::{Path, PathBuf},
};

use nix::{
    errno::Errno,
    sys::socket::{AddressFamily, SockFlag, SockType, UnixAddr, connect, socket},
};

use crate::{cgroups::Cgroups, programs};

const MODULES: [&str; 7] = ["overlay", "veth", "vxlan", "wireguard", "nf_tables", "nf_conntrack", "ip_vs"];
const NAMESPACES: [&str; 4] = ["ipc", "net", "pid", "uts"];
const PROGRAMS: [&str; 7] =
    ["conmon", "crun", "runc", "nft", "iptables-restore", "iptables-legacy-restore", "apparmor_parser"];
const CA_BUNDLES: [&str; 4] = [
    "/etc/ssl/certs/ca-certificates.crt",
    "/etc/pki/tls/certs/ca-bundle.crt",
    "/etc/ssl/ca-bundle.pem",
    "/etc/ssl/cert.pem",
];

/// The default lacks nothing.
#[derive(Clone, Debug, Default)]
pub struct Facts {
    /// Major and minor version.
    pub kernel: Option<(u32, u32)>,
    pub cgroups: Cgroups,
    pub missing_modules: Vec<&'static str>,
    pub missing_namespaces: Vec<&'static str>,
    pub missing_programs: Vec<&'static str>,
    pub lacks_seccomp: bool,
    pub lacks_forwarding: bool,
    pub lacks_ca_certificates: bool,
    /// systemd runs, but nothing listens on the socket of the D-Bus system bus.
    pub lacks_system_bus: bool,
    pub has_app_armor: bool,
    /// The default OCI runtime, if SELinux would deny it access to containers.
    pub confined_oci_runtime: Option<PathBuf>,
}

impl Facts {
    pub fn gather() -> Self {
        let (release, status) = (read("/proc/sys/kernel/osrelease"), read("/proc/self/status"));
        let lacks_namespace = |name: &&str| !status.is_empty() && !Path::new("/proc/self/ns").join(name).exists();
        let missing_programs = PROGRAMS.into_iter().filter(|name| programs::find(name).is_none());
        Self {
            kernel: kernel_version(&release),
            cgroups: Cgroups::gather(),
            missing_modules: missing_modules(&release),
            missing_namespaces: NAMESPACES.into_iter().filter(lacks_namespace).collect(),
            missing_programs: missing_programs
                .chain((!programs::is_in_path("conntrack")).then_some("conntrack"))
                .collect(),
            lacks_seccomp: !status.is_empty() && !status.contains("\nSeccomp:"),
            lacks_forwarding: read("/proc/sys/net/ipv4/ip_forward") == "0",
            lacks_ca_certificates: ["SSL_CERT_FILE", "SSL_CERT_DIR"].iter().all(|name| env::var_os(name).is_none())
                && !CA_BUNDLES.iter().any(|path| Path::new(path).exists()),
            lacks_system_bus: has_systemd() && has_no_listener(Path::new("/run/dbus/system_bus_socket")),
            has_app_armor: read("/sys/module/apparmor/parameters/enabled") == "Y",
            confined_oci_runtime: confined_oci_runtime(),
        }
    }

    pub(crate) fn lacks_module(&self, name: &str) -> bool {
        debug_assert!(MODULES.contains(&name), "{name} is not gathered");
        self.missing_modules.contains(&name)
    }

    pub(crate) fn lacks_program(&self, name: &str) -> bool {
        self.missing_programs.contains(&name)
    }
}

pub fn has_systemd() -> bool {
    Path::new("/run/systemd/system").exists()
}

/// Whether systemd started this process as a service.
pub fn is_service() -> bool {
    has_systemd() && env::var_os("INVOCATION_ID").is_some()
}

/// Whether a Unix socket is missing or refuses connections. Never blocks.
pub fn has_no_listener(path: &Path) -> bool {
    let flags = SockFlag::SOCK_NONBLOCK | SockFlag::SOCK_CLOEXEC;
    let connected = socket(AddressFamily::Unix, SockType::Stream, flags, None)
        .and_then(|client| connect(client.as_raw_fd(), &UnixAddr::new(path)?));
    matches!(connected, Err(Errno::ENOENT | Errno::ECONNREFUSED))
}

/// The label belongs to the reference policy, which Debian uses. Fedora's policy has another one.
fn confined_oci_runtime() -> Option<PathBuf> {
    if read("/sys/fs/selinux/enforce") != "1" {
        return None;
    }
    let path = programs::find("crun").or_else(|| programs::find("runc"))?.canonicalize().ok()?;
    let mut label = [0_u8; 256];
    rustix::fs::getxattr(&path, "security.selinux", &mut label[..]).ok()?;
    String::from_utf8_lossy(&label).contains(":container_engine_exec_t").then_some(path)
}

fn read(path: impl AsRef<Path>) -> String {
    fs::read_to_string(path).unwrap_or_default().trim().to_owned()
}

fn kernel_version(release: &str) -> Option<(u32, u32)> {
    let mut numbers = release.split(|character: char| !character.is_ascii_digit());
    Some((numbers.next()?.parse().ok()?, numbers.next()?.parse().ok()?))
}

/// Modules that are not loaded, built in or installed.
fn missing_modules(release: &str) -> Vec<&'static str> {
    let dir = Path::new("/lib/modules").join(release);
    let lists = LazyCell::new(|| ["modules.builtin", "modules.dep"].map(|list| read(dir.join(list))));
    let is_missing = |name: &&str| {
        !Path::new("/sys/module").join(name).exists()
            && lists.iter().any(|list| !list.is_empty())
            && !lists.iter().flat_map(|list| list.lines()).any(|line| names_module(line, name))
    };
    MODULES.into_iter().filter(is_missing).collect()
}

/// Example: `kernel/fs/overlayfs/overlay.ko.xz: kernel/...`
fn names_module(line: &str, name: &str) -> bool {
    let path = line.split(':').next().unwrap_or_default();
    let file = path.rsplit('/').next().unwrap_or_default();
    file.split('.').next().is_some_and(|module| module.len() == name.len() && module.replace('-', "_") == name)
}

#[cfg(test)]
mod tests {
    use std::os::unix::net::UnixListener;

    use super::*;

    #[test]
    fn module_names_are_derived_from_file_names() {
        assert!(names_module("kernel/fs/overlayfs/overlay.ko.xz: kernel/a.ko", "overlay"));
        assert!(names_module("kernel/net/netfilter/nf-tables.ko", "nf_tables"));
        assert!(!names_module("kernel/a.ko: kernel/fs/overlayfs/overlay.ko", "overlay"));
    }

    #[test]
    fn kernel_version_ignores_vendor_suffixes() {
        let versions = ["6.12.25+rpt-rpi-2712", "6.16+unreleased", ""].map(kernel_version);
        assert_eq!(versions, [Some((6, 12)), Some((6, 16)), None]);
    }

    #[test]
    fn stale_socket_has_no_listener() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("bus");
        assert!(has_no_listener(&path));
        let listener = UnixListener::bind(&path).unwrap();
        assert!(!has_no_listener(&path));
        drop(listener);
        assert!(has_no_listener(&path));
    }
}
