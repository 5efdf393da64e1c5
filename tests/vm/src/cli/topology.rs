//! The flags that describe a cluster, and the machines that follow from them.

use std::{collections::BTreeSet, convert::Infallible, env, io, path::PathBuf};

use anyhow::ensure;
use clap::{Args, ValueEnum, value_parser};

use crate::{
    MachineSpec,
    cluster::{master, worker},
    hardware::{ExtraDisk, Hardware, megabytes},
    host,
    image::ImageSource,
};

const EXTRA_DISKS_MAX: usize = 16;
/// Leaves room for the testbed's socket names within the 107 bytes of a Unix socket path.
const TMPDIR_BYTES_MAX: usize = 80;

#[derive(Debug, Args)]
pub struct Topology {
    /// Number of masters: m1, m2 ...
    #[arg(long, value_name = "N", default_value_t = 1, value_parser = value_parser!(u8).range(1..=50))]
    masters: u8,
    /// Number of nodes, which run the pods: w1, w2 ...
    #[arg(long, visible_alias = "workers", value_name = "N", default_value_t = 1, value_parser = value_parser!(u8).range(..=200))]
    nodes: u8,
    /// How many of the nodes are behind a router
    #[arg(long, value_name = "N", default_value_t = 0)]
    far: u8,
    /// Memory of each node [default: 1G]
    #[arg(long, value_name = "SIZE", value_parser = megabytes::<384>)]
    memory: Option<u32>,
    /// CPUs of each node [default: 1]
    #[arg(long, value_name = "N", value_parser = value_parser!(u8).range(1..))]
    cpus: Option<u8>,
    /// Root disk of each node, which also holds images and volumes [default: 4G]
    #[arg(long, value_name = "SIZE", value_parser = megabytes::<512>)]
    disk: Option<u32>,
    /// Add a disk to each node (/dev/vdd, /dev/vde ...): unformatted, or ext4 mounted at MOUNT. Can be repeated
    #[arg(long = "extra-disk", value_name = "SIZE[:MOUNT]")]
    extra_disks: Vec<ExtraDisk>,
    /// Memory of each master [default: 768M]
    #[arg(long, value_name = "SIZE", value_parser = megabytes::<384>)]
    master_memory: Option<u32>,
    /// Root disk of each master [default: 2G]
    #[arg(long, value_name = "SIZE", value_parser = megabytes::<512>)]
    master_disk: Option<u32>,
    /// Container runtime of the nodes [default: docker]
    #[arg(long)]
    runtime: Option<Runtime>,
    /// Package file of a Debian cloud kernel for all machines [env: FORESTAY_VM_KERNEL]
    #[arg(long, value_name = "DEB", value_parser = existing_path)]
    kernel: Option<PathBuf>,
    /// Boot from the output of `build-image`; then neither root nor mmdebstrap is needed
    #[arg(long, value_name = "DIR", env = "FORESTAY_VM_GUEST_IMAGE", value_parser = existing_path, conflicts_with = "kernel")]
    guest_image: Option<PathBuf>,
    /// Load a `docker save` archive or an OCI layout into all nodes. Can be repeated
    #[arg(long = "image", value_name = "ARCHIVE", value_parser = existing_path)]
    pub images: Vec<PathBuf>,
    /// Flag for `forestay master --init`. Can be repeated
    #[arg(long = "master-flag", value_name = "FLAG", allow_hyphen_values = true, value_parser = quote)]
    pub master_flags: Vec<String>,
    /// Flag for `forestay node`. Can be repeated
    #[arg(long = "node-flag", value_name = "FLAG", allow_hyphen_values = true, value_parser = quote)]
    node_flags: Vec<String>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum Runtime {
    Docker,
    #[value(alias = "cri")]
    Containerd,
    Builtin,
}

impl Topology {
    /// Checks the flags and the host, before anything slow starts.
    pub fn check(&self) -> anyhow::Result<()> {
        self.validate()?;
        let temporary = env::temp_dir().display().to_string();
        ensure!(
            temporary.len() <= TMPDIR_BYTES_MAX && !temporary.contains([',', '=']),
            "cannot keep machines in {temporary}: set TMPDIR to a path of at most {TMPDIR_BYTES_MAX} bytes without ',' or '='"
        );
        host::check_can_run()?;
        if self.guest_image.is_some() { Ok(()) } else { host::check_can_build() }
    }

    fn validate(&self) -> anyhow::Result<()> {
        ensure!(self.far <= self.nodes, "--far {} must not exceed --nodes {}", self.far, self.nodes);
        ensure!(self.extra_disks.len() <= EXTRA_DISKS_MAX, "a node can have at most {EXTRA_DISKS_MAX} extra disks");
        let mut mounts = BTreeSet::new();
        for mount in self.extra_disks.iter().filter_map(|disk| disk.mount.as_ref()) {
            ensure!(mounts.insert(mount), "two extra disks are mounted at {mount}: give each its own mount point");
        }
        let node_settings = [
            ("--memory", self.memory.is_some()),
            ("--cpus", self.cpus.is_some()),
            ("--disk", self.disk.is_some()),
            ("--extra-disk", !self.extra_disks.is_empty()),
            ("--runtime", self.runtime.is_some()),
            ("--image", !self.images.is_empty()),
            ("--node-flag", !self.node_flags.is_empty()),
        ];
        for (flag, is_set) in node_settings {
            ensure!(self.nodes > 0 || !is_set, "{flag} applies only to nodes: remove it, or raise --nodes");
        }
        Ok(())
    }

    pub fn image_source(&self) -> ImageSource {
        self.guest_image.clone().map_or(ImageSource::Build { kernel: self.kernel.clone() }, ImageSource::Exported)
    }

    pub fn runtime(&self) -> Runtime {
        self.runtime.unwrap_or(Runtime::Docker)
    }

    pub fn masters(&self) -> Vec<(MachineSpec, Hardware)> {
        let specs = (1..=self.masters).map(|n| resize(master(&format!("m{n}")), self.master_memory, self.master_disk));
        specs.map(|spec| (spec, Hardware::default())).collect()
    }

    pub fn nodes(&self) -> Vec<(MachineSpec, Hardware)> {
        let masked: &[&str] = match self.runtime() {
            Runtime::Docker => &[],
            Runtime::Containerd => &["docker.service", "docker.socket"],
            Runtime::Builtin => &["docker.service", "docker.socket", "containerd.service"],
        };
        let node = |n| {
            let mut spec = worker(&format!("w{n}"), u8::from(self.nodes - n < self.far));
            spec.without = masked.iter().map(ToString::to_string).collect();
            let hardware = Hardware { cpus: self.cpus.unwrap_or(1), extra_disks: self.extra_disks.clone() };
            (resize(spec, self.memory, self.disk), hardware)
        };
        (1..=self.nodes).map(node).collect()
    }

    /// The flags of `forestay node`, as shell words.
    pub fn node_flags(&self) -> String {
        let runtime = match self.runtime() {
            Runtime::Docker => "docker",
            Runtime::Containerd => "cri",
            Runtime::Builtin => "builtin",
        };
        format!("--runtime={runtime} {}", self.node_flags.join(" "))
    }
}

fn resize(spec: MachineSpec, memory_mb: Option<u32>, disk_mb: Option<u32>) -> MachineSpec {
    MachineSpec { memory_mb: memory_mb.unwrap_or(spec.memory_mb), disk_mb: disk_mb.unwrap_or(spec.disk_mb), ..spec }
}

/// Quotes a word for the guest's shell.
fn quote(word: &str) -> Result<String, Infallible> {
    Ok(format!("'{}'", word.replace('\'', r"'\''")))
}

pub fn role(machine: &str) -> &'static str {
    if machine.starts_with('m') { "master" } else { "node" }
}

pub fn existing_path(path: &str) -> io::Result<PathBuf> {
    std::fs::canonicalize(path)
}

#[cfg(test)]
mod tests {
    use clap::{Command, FromArgMatches};

    use super::*;

    fn parse(flags: &str) -> anyhow::Result<Topology> {
        let command = Topology::augment_args(Command::new("up").no_binary_name(true));
        let topology = Topology::from_arg_matches(&command.try_get_matches_from(flags.split(' '))?)?;
        topology.validate().map(|()| topology)
    }

    #[test]
    fn flags_size_masters_and_nodes_separately() {
        let topology = parse("--workers 2 --far 1 --memory 2G --cpus 2 --master-disk 1G").unwrap();
        let machines = [topology.masters(), topology.nodes()].concat();
        let sizes = machines.iter().map(|(m, hardware)| (&*m.name, m.segment, m.memory_mb, m.disk_mb, hardware.cpus));
        assert_eq!(
            sizes.collect::<Vec<_>>(),
            [("m1", 0, 768, 1024, 1), ("w1", 0, 2048, 4096, 2), ("w2", 1, 2048, 4096, 2)]
        );
    }

    #[test]
    fn node_flags_are_quoted() {
        let topology = parse("--runtime containerd --node-flag --eviction-hard=memory.available<1Mi").unwrap();
        assert_eq!(topology.node_flags(), "--runtime=cri '--eviction-hard=memory.available<1Mi'");
    }

    #[test]
    fn impossible_and_ineffective_flags_are_rejected() {
        for (flags, message) in [
            ("--far 2", "must not exceed"),
            ("--memory 64M", "minimum"),
            ("--nodes 0 --runtime builtin", "only to nodes"),
            ("--extra-disk 1G:/a --extra-disk 2G:/a", "own mount point"),
            ("--image /no/such.tar", "No such file"),
            ("--kernel / --guest-image /", "cannot be used with"),
        ] {
            assert!(parse(flags).unwrap_err().to_string().contains(message), "{flags}");
        }
    }
}
