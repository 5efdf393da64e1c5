//! Kernel settings (sysctl) that the proxy needs. The original values are saved, and restored by cleanup.

use std::{
    fs::{self, File},
    path::{Path, PathBuf},
};

use anyhow::Context as _;
use objects::ip_family::Family;
use tracing::info;

/// Name and value.
type Setting = (&'static str, &'static str);

/// Maximum number of tracked connections. Beyond it the kernel drops the first packets of new ones.
const CONNTRACK_MAX: &str = "net/netfilter/nf_conntrack_max";
/// The same as kube-proxy's defaults (`--conntrack-max-per-core`, `--conntrack-min`). Small machines start with a few
/// thousand.
const CONNTRACK_MAX_PER_CORE: usize = 32_768;
const CONNTRACK_MAX_MIN: usize = 131_072;

/// Minimum timeout of idle TCP connections, as kube-proxy's `--conntrack-tcp-timeout-established`.
pub const ESTABLISHED_SECONDS: u32 = 24 * 3600;
const ESTABLISHED: &str = "net/netfilter/nf_conntrack_tcp_timeout_established";
/// The same for half-closed ones, as kube-proxy's `--conntrack-tcp-timeout-close-wait`.
const CLOSE_WAIT: &str = "net/netfilter/nf_conntrack_tcp_timeout_close_wait";
const CLOSE_WAIT_SECONDS: u32 = 3600;
/// Accept packets outside the TCP window as part of their connection (kube-proxy's `--conntrack-tcp-be-liberal`).
/// Otherwise they are not translated: the client gets a packet from an unknown address, and resets the connection.
/// Kernels before 6.1 see many of them in large transfers. Dropping them would affect connections unrelated to
/// Services.
const LIBERAL: &str = "net/netfilter/nf_conntrack_tcp_be_liberal";

/// Needed by every dataplane, for each IP family.
const FORWARDING: [Setting; 2] = [("net/ipv4/ip_forward", "1"), ("net/ipv6/conf/all/forwarding", "1")];
/// Pass IPVS connections through the packet filter, and end those to removed backends at once, so that their clients
/// get another. Ask neighbors from an address of the interface: asked from that of a Service, which is local on every
/// node, they would take this node for the one that has it.
const IPVS: [Setting; 4] = [
    ("net/ipv4/conf/all/arp_announce", "2"),
    ("net/ipv4/vs/conntrack", "1"),
    ("net/ipv4/vs/expire_nodest_conn", "1"),
    ("net/ipv4/vs/expire_quiescent_template", "1"),
];
/// Without it, a client that reuses a port too soon is delayed for a second, or rejected.
const IPVS_BEFORE_5_9: [Setting; 1] = [("net/ipv4/vs/conn_reuse_mode", "0")];

/// The settings that IPVS needs on a kernel release such as "6.1.0-18-amd64". Pure.
pub fn ipvs(release: &str) -> Vec<Setting> {
    let mut numbers = release.split(|letter: char| !letter.is_ascii_digit()).map_while(|number| number.parse().ok());
    let version: (u32, u32) = (numbers.next().unwrap_or(u32::MAX), numbers.next().unwrap_or_default());
    let has_old_default = ((4, 1)..(5, 9)).contains(&version);
    IPVS.into_iter().chain(IPVS_BEFORE_5_9.into_iter().filter(|_| has_old_default)).collect()
}

/// The release of the running kernel; empty if unknown.
pub fn release() -> String {
    read("kernel/osrelease").unwrap_or_default()
}

/// Lets the kernel forward packets of an IP family.
///
/// # Errors
/// As [`set`], and where the kernel does not have the family.
pub fn enable_forwarding(state_dir: &Path, family: Family) -> anyhow::Result<()> {
    let [ipv4, ipv6] = FORWARDING;
    match family {
        Family::IPv4 => set(state_dir, &[ipv4]),
        Family::IPv6 => {
            if read(ipv6.0).is_ok_and(|present| present == "0") {
                netfilter::keep_advertised_routes()
                    .context("cannot preserve routes learned from router advertisements")?;
            }
            set(state_dir, &[ipv6])
        }
    }
}

/// Raises the limits and timeouts of connection tracking. All network namespaces share the maximum, and only the
/// initial one can change it.
///
/// # Errors
/// As [`set`].
pub fn configure_conntrack(state_dir: &Path) -> anyhow::Result<()> {
    let cores = std::thread::available_parallelism().map_or(1, usize::from);
    let tracked = (CONNTRACK_MAX_PER_CORE * cores).max(CONNTRACK_MAX_MIN);
    let others = [(ESTABLISHED, ESTABLISHED_SECONDS), (CLOSE_WAIT, CLOSE_WAIT_SECONDS), (LIBERAL, 1)];
    let others = others.map(|(name, wanted)| (name, usize::try_from(wanted).unwrap_or(usize::MAX)));
    for (name, wanted) in [(CONNTRACK_MAX, tracked)].into_iter().chain(others) {
        let is_enough = read(name).is_ok_and(|present| present.parse().is_ok_and(|present: usize| present >= wanted));
        if !is_enough && File::options().write(true).open(path(name)).is_ok() {
            set(state_dir, &[(name, &wanted.to_string())])?;
        }
    }
    Ok(())
}

/// Applies settings. The original values are saved below `state_dir`.
///
/// # Errors
/// Where a setting cannot be read, saved or changed.
pub fn set(state_dir: &Path, settings: &[(&str, &str)]) -> anyhow::Result<()> {
    for (name, wanted) in settings {
        let present = read(name)?;
        if present == *wanted {
            continue;
        }
        save_original(state_dir, name, &present)?;
        fs::write(path(name), wanted)
            .with_context(|| format!("cannot set the kernel parameter {} to {wanted} (requires root)", dotted(name)))?;
        info!(setting = dotted(name), before = present, now = wanted, "kernel setting changed");
    }
    Ok(())
}

/// Restores the values saved by [`set`].
///
/// # Errors
/// Where a saved value cannot be read or restored.
pub fn restore(state_dir: &Path) -> anyhow::Result<()> {
    let file = originals_file(state_dir);
    let text = match fs::read_to_string(&file) {
        Ok(text) => text,
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => return Ok(()),
        Err(error) => return Err(error).with_context(|| format!("cannot read {}", file.display())),
    };
    for (name, before) in text.lines().filter_map(|line| line.split_once(' ')) {
        // Only settings of ours: the file must not allow to change others.
        let mut known = FORWARDING.iter().chain(&IPVS).chain(&IPVS_BEFORE_5_9);
        let is_known =
            [CONNTRACK_MAX, ESTABLISHED, CLOSE_WAIT, LIBERAL].contains(&name) || known.any(|(known, _)| *known == name);
        // Those of IPVS disappear with its module.
        if is_known && path(name).exists() {
            fs::write(path(name), before)
                .with_context(|| format!("cannot restore the kernel parameter {} to {before}", dotted(name)))?;
        }
    }
    fs::remove_file(&file).with_context(|| format!("cannot remove {}", file.display()))
}

fn save_original(state_dir: &Path, name: &str, before: &str) -> anyhow::Result<()> {
    let file = originals_file(state_dir);
    let known = fs::read_to_string(&file).unwrap_or_default();
    // After a crash the current value may be ours: keep the first one saved.
    if known.lines().any(|line| line.split_once(' ').is_some_and(|(held, _)| held == name)) {
        return Ok(());
    }
    fs::create_dir_all(state_dir).with_context(|| format!("cannot create {}", state_dir.display()))?;
    fs::write(&file, format!("{known}{name} {before}\n")).with_context(|| format!("cannot write {}", file.display()))
}

fn originals_file(state_dir: &Path) -> PathBuf {
    state_dir.join("settings-before")
}

fn read(name: &str) -> anyhow::Result<String> {
    let text = fs::read_to_string(path(name)).with_context(|| format!("cannot read {}", dotted(name)))?;
    Ok(text.trim().to_owned())
}

fn path(name: &str) -> PathBuf {
    Path::new("/proc/sys").join(name)
}

fn dotted(name: &str) -> String {
    name.replace('/', ".")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_kernels_before_5_9_need_another_port_reuse_mode() {
        let needs = |release: &str| ipvs(release).contains(&IPVS_BEFORE_5_9[0]);
        assert!(["4.1.0", "4.19.0-27-amd64", "5.8.18", "5.4"].into_iter().all(needs));
        assert!(!["3.10.0-1160.el7", "5.9.0", "5.10.0-8-amd64", "6.1.0", ""].into_iter().any(needs));
    }
}
