//! Virtual hardware beyond a machine's memory and root disk, and how flags describe it.

use std::str::FromStr;

use anyhow::{Context as _, ensure};

/// Drives 0 and 1 are the read-only guest image and binaries. Extra disks follow the root disk.
pub(crate) const ROOT_DRIVE: u8 = 2;

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Hardware {
    pub cpus: u8,
    pub extra_disks: Vec<ExtraDisk>,
}

impl Default for Hardware {
    fn default() -> Self {
        Self { cpus: 1, extra_disks: Vec::new() }
    }
}

impl Hardware {
    /// The extra disks with their device names in the guest: vdd, vde and so on.
    pub(crate) fn devices(&self) -> impl Iterator<Item = (String, &ExtraDisk)> {
        ('a'..='z').skip(usize::from(ROOT_DRIVE) + 1).map(|letter| format!("vd{letter}")).zip(&self.extra_disks)
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct ExtraDisk {
    pub size_mb: u32,
    /// `None` leaves the disk unformatted.
    pub mount: Option<String>,
}

impl FromStr for ExtraDisk {
    type Err = anyhow::Error;

    fn from_str(text: &str) -> anyhow::Result<Self> {
        let (size, mount) = split_mount(text)?;
        Ok(Self { size_mb: megabytes::<16>(size)?, mount: mount.map(str::to_owned) })
    }
}

/// Splits `VALUE[:/MOUNT]`. The mount point needs no quoting in a shell or in fstab.
pub(crate) fn split_mount(text: &str) -> anyhow::Result<(&str, Option<&str>)> {
    let Some((value, mount)) = text.split_once(':') else { return Ok((text, None)) };
    let is_name = |name: &str| {
        !["", ".", ".."].contains(&name) && name.chars().all(|c| c.is_ascii_alphanumeric() || "._-".contains(c))
    };
    ensure!(
        mount.strip_prefix('/').is_some_and(|path| path.split('/').all(is_name)),
        "mount point {mount:?} must be a path such as /data, made of letters, digits, '.', '_' and '-'"
    );
    Ok((value, Some(mount)))
}

/// Limits for each writable disk of a machine. Zero means unlimited.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Throttle {
    pub iops: u32,
    pub bytes_per_second: u64,
}

/// Parses a size such as `512M` or `4Gi`. As in QEMU, units are powers of 1024.
pub(crate) fn bytes(text: &str) -> anyhow::Result<u64> {
    let size = text.strip_suffix('i').unwrap_or(text);
    [('K', 10), ('M', 20), ('G', 30), ('T', 40)]
        .into_iter()
        .find_map(|(unit, shift)| size.strip_suffix(unit)?.parse::<u64>().ok()?.checked_mul(1 << shift))
        .filter(|bytes| (1..=1 << 43).contains(bytes))
        .context("expected a whole number and a unit, such as 512M or 4G, between 1K and 8T")
}

pub(crate) fn megabytes<const MIN: u32>(text: &str) -> anyhow::Result<u32> {
    let megabytes = u32::try_from(bytes(text)?.div_ceil(1 << 20))?;
    ensure!(megabytes >= MIN, "the minimum is {MIN}M");
    Ok(megabytes)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn extra_disks_have_a_size_and_an_optional_mount_point() {
        assert_eq!("2Gi".parse::<ExtraDisk>().unwrap(), ExtraDisk { size_mb: 2048, mount: None });
        assert_eq!("64M:/a/b".parse::<ExtraDisk>().unwrap(), ExtraDisk { size_mb: 64, mount: Some("/a/b".into()) });
    }

    #[test]
    fn invalid_disks_are_rejected() {
        let sizes = ["", "64", "0G", "1M", "-1G", "1.5G", "9T", "99999999999999G", "é"];
        for text in sizes.into_iter().chain(["1G:", "1G:/", "1G:data", "1G:/a b", "1G:/a/.."]) {
            assert!(text.parse::<ExtraDisk>().is_err(), "{text}");
        }
    }
}
