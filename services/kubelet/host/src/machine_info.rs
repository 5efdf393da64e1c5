//! Machine information: CPUs, memory, disk, addresses, kernel and operating system.

use std::{
    collections::BTreeMap,
    fs,
    net::{IpAddr, Ipv6Addr, UdpSocket},
    path::Path,
};

use objects::ip_family::Family;

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct MachineInfo {
    pub cpus: usize,
    pub memory_bytes: u64,
    pub swap_bytes: u64,
    pub disk_bytes: u64,
    /// Bytes of huge pages, by the size of a page, such as "2Mi".
    pub huge_pages: BTreeMap<String, u64>,
    pub ips: Vec<IpAddr>,
    pub kernel: String,
    pub os_image: String,
    pub machine_id: String,
    pub system_uuid: String,
    pub boot_id: String,
    /// Go's name for it: "amd64", "arm64".
    pub architecture: &'static str,
}

impl MachineInfo {
    /// `disk` is a path on the file system that pods use. `ips` are known addresses of the node; those of `families` that are
    /// not among them are detected.
    pub fn read(disk: &Path, ips: &[IpAddr], families: impl Iterator<Item = Family>) -> Self {
        Self {
            cpus: std::thread::available_parallelism().map_or(1, usize::from),
            memory_bytes: meminfo("MemTotal"),
            swap_bytes: meminfo("SwapTotal"),
            disk_bytes: DiskSpace::of(disk).map_or(0, |space| space.capacity_bytes),
            huge_pages: huge_pages(Path::new("/sys/kernel/mm/hugepages")),
            ips: node_ips(ips, families),
            kernel: read_line("/proc/sys/kernel/osrelease"),
            os_image: os_image(&fs::read_to_string("/etc/os-release").unwrap_or_default()),
            machine_id: read_line("/etc/machine-id"),
            system_uuid: read_line("/sys/class/dmi/id/product_uuid"),
            boot_id: read_line("/proc/sys/kernel/random/boot_id"),
            architecture: match std::env::consts::ARCH {
                "x86_64" => "amd64",
                "aarch64" => "arm64",
                other => other,
            },
        }
    }
}

/// Reads the number of pages of each size that the kernel supports, from folders like "hugepages-2048kB".
fn huge_pages(folder: &Path) -> BTreeMap<String, u64> {
    let entries = fs::read_dir(folder).into_iter().flatten().flatten();
    let read = |entry: fs::DirEntry| {
        let name = entry.file_name().into_string().ok()?;
        let kib: u64 = name.strip_prefix("hugepages-")?.strip_suffix("kB")?.parse().ok()?;
        // trusted: provided by the kernel
        let count: u64 = fs::read_to_string(entry.path().join("nr_hugepages")).ok()?.trim().parse().ok()?;
        let size = match kib {
            kib if kib.is_multiple_of(1 << 20) => format!("{}Gi", kib >> 20),
            kib if kib.is_multiple_of(1 << 10) => format!("{}Mi", kib >> 10),
            kib => format!("{kib}Ki"),
        };
        Some((size, count * kib * 1024))
    };
    entries.filter_map(read).collect()
}

/// Whether the kernel enforces AppArmor profiles.
pub fn has_app_armor() -> bool {
    read_line("/sys/module/apparmor/parameters/enabled") == "Y"
}

/// Reads a file of one line; empty if it does not exist.
pub fn read_line(path: &str) -> String {
    // trusted: callers name files in /proc, /sys and /etc
    fs::read_to_string(path).map(|text| text.trim().to_owned()).unwrap_or_default()
}

fn os_image(os_release: &str) -> String {
    let name = os_release.lines().find_map(|line| line.strip_prefix("PRETTY_NAME="));
    name.map_or_else(|| "Linux".to_owned(), |name| name.trim_matches('"').to_owned())
}

/// A value of /proc/meminfo in bytes; 0 if it is missing.
pub fn meminfo(name: &str) -> u64 {
    let text = fs::read_to_string("/proc/meminfo").unwrap_or_default();
    meminfo_in(&text, name)
}

fn meminfo_in(text: &str, name: &str) -> u64 {
    let line = text.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(':'));
    let kib = line.and_then(|line| line.trim().strip_suffix("kB")?.trim().parse::<u64>().ok());
    kib.unwrap_or(0) * 1024
}

/// Space of a file system.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct DiskSpace {
    pub capacity_bytes: u64,
    /// Free for all users. A part of the free space is reserved for root.
    pub available_bytes: u64,
    pub used_bytes: u64,
    pub inodes: u64,
    pub inodes_free: u64,
}

impl DiskSpace {
    /// The file system that holds `path`.
    pub fn of(path: &Path) -> Option<Self> {
        let existing = path.ancestors().find(|path| path.exists())?;
        let stat = nix::sys::statvfs::statvfs(existing).ok()?;
        Some(Self {
            capacity_bytes: stat.blocks() * stat.fragment_size(),
            available_bytes: stat.blocks_available() * stat.fragment_size(),
            used_bytes: stat.blocks().saturating_sub(stat.blocks_free()) * stat.fragment_size(),
            inodes: stat.files(),
            inodes_free: stat.files_free(),
        })
    }

    pub fn inodes_used(&self) -> u64 {
        self.inodes.saturating_sub(self.inodes_free)
    }
}

/// When the machine was started, in seconds since 1970.
pub fn boot_time() -> i64 {
    let stat = fs::read_to_string("/proc/stat").unwrap_or_default();
    let seconds = stat.lines().find_map(|line| line.strip_prefix("btime "));
    seconds.and_then(|seconds| seconds.trim().parse().ok()).unwrap_or_default()
}

/// The node's addresses: those that are known first, then one of each other family.
fn node_ips(known: &[IpAddr], families: impl Iterator<Item = Family>) -> Vec<IpAddr> {
    let families: Vec<Family> = families.collect();
    let detected = || families.iter().find_map(|family| default_route_ip(*family)).or_else(first_interface_ip);
    let mut ips = known.to_vec();
    if ips.is_empty() {
        // Without any network pods can still run.
        ips.push(detected().unwrap_or_else(|| IpAddr::from([127, 0, 0, 1])));
    }
    let first = ips[0];
    let missing = families.into_iter().filter(|family| !ips.iter().any(|ip| Family::of(*ip) == *family));
    let others = missing.filter_map(|family| match family {
        Family::IPv4 => default_route_ip(family),
        Family::IPv6 => ipv6_beside(first).or_else(|| default_route_ip(family)),
    });
    let others: Vec<IpAddr> = others.collect();
    [ips, others].concat()
}

/// The source address of packets to other networks. Nothing is sent to find it.
fn default_route_ip(family: Family) -> Option<IpAddr> {
    let source_ip_to = |own: &str, remote: &str| {
        let socket = UdpSocket::bind(own).ok()?;
        socket.connect(remote).ok()?;
        Some(socket.local_addr().ok()?.ip()).filter(|ip| !ip.is_unspecified() && !ip.is_loopback())
    };
    // Addresses reserved for documentation: routed like any remote one, but used by nobody.
    match family {
        Family::IPv4 => {
            source_ip_to("0.0.0.0:0", "198.51.100.1:9").or_else(|| source_ip_to("0.0.0.0:0", "10.255.255.254:9"))
        }
        Family::IPv6 => source_ip_to("[::]:0", "[2001:db8::1]:9"),
    }
}

/// A lasting IPv6 address of the interface that has this address.
fn ipv6_beside(ip: IpAddr) -> Option<IpAddr> {
    let mut addresses = nix::ifaddrs::getifaddrs().ok()?;
    let found = addresses.find(|interface| {
        interface.address.as_ref().and_then(|address| address.as_sockaddr_in()).is_some_and(|found| ip == found.ip())
    })?;
    // An address with a label has it as its interface's name, as in eth0:1.
    let interface = found.interface_name.split(':').next().unwrap_or_default();
    lasting_ipv6_addresses().into_iter().find(|(name, _)| name == interface).map(|(_, address)| IpAddr::V6(address))
}

/// The global addresses of this machine that are neither temporary nor about to go, with their interfaces.
pub fn lasting_ipv6_addresses() -> Vec<(String, Ipv6Addr)> {
    // A kernel without IPv6 does not have the file.
    lasting_ipv6(&fs::read_to_string("/proc/thread-self/net/if_inet6").unwrap_or_default()).collect()
}

fn lasting_ipv6(text: &str) -> impl Iterator<Item = (String, Ipv6Addr)> {
    const GLOBAL: &str = "00";
    /// Temporary, without duplicate address detection so far or failed in it, deprecated.
    const UNUSABLE: u8 = 0x01 | 0x08 | 0x20 | 0x40;
    text.lines().filter_map(|line| {
        let [address, _, _, scope, flags, name] = line.split_whitespace().collect::<Vec<_>>()[..] else { return None };
        let is_lasting = u8::from_str_radix(flags, 16).ok()? & UNUSABLE == 0;
        let address = Ipv6Addr::from_bits(u128::from_str_radix(address, 16).ok()?);
        (scope == GLOBAL && is_lasting).then(|| (name.to_owned(), address))
    })
}

fn first_interface_ip() -> Option<IpAddr> {
    let mut addresses = nix::ifaddrs::getifaddrs().ok()?;
    addresses.find_map(|interface| {
        let ip = interface.address?.as_sockaddr_in()?.ip();
        (!ip.is_loopback() && !ip.is_link_local()).then_some(IpAddr::V4(ip))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn memory_lines_are_read_in_bytes() {
        let text = "MemTotal:       24684160 kB\nMemAvailable:    1024 kB\n";
        assert_eq!(meminfo_in(text, "MemAvailable"), 1 << 20);
        assert_eq!(meminfo_in(text, "SwapTotal"), 0);
    }

    #[test]
    fn a_node_has_a_lasting_ipv6_address_of_its_interface() {
        let text = "00000000000000000000000000000001 01 80 10 80       lo\n\
                    fe80000000000000021122fffe334455 02 40 20 80     eth0\n\
                    fd00001000000000a1b2c3d4e5f60718 02 40 00 01     eth0\n\
                    fd000010000000000000000000000003 03 40 00 80  docker0\n\
                    fd000010000000000000000000000002 02 40 00 80     eth0\n";
        let lasting: Vec<String> = lasting_ipv6(text).map(|(name, address)| format!("{name} {address}")).collect();
        assert_eq!(lasting, ["docker0 fd00:10::3", "eth0 fd00:10::2"]);
    }

    #[test]
    fn a_node_has_the_addresses_that_were_given() {
        let given: [IpAddr; 2] = [[192, 0, 2, 7].into(), "2001:db8::7".parse().unwrap()];
        assert_eq!(node_ips(&given, Family::ALL.into_iter()), given);
        assert_eq!(node_ips(&given[..1], [Family::IPv4].into_iter()), given[..1]);
    }

    #[test]
    fn the_os_image_is_the_pretty_name() {
        assert_eq!(
            os_image("ID=debian\nPRETTY_NAME=\"Debian GNU/Linux 12 (bookworm)\"\n"),
            "Debian GNU/Linux 12 (bookworm)"
        );
    }
}
