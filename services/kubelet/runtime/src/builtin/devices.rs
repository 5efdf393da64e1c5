//! The node's devices that a container gets.

use std::{
    fs, io,
    os::unix::fs::{FileTypeExt, MetadataExt},
    path::Path,
};

use crate::{ContainerConfig, Error};

/// What a container has of its own below `/dev`.
const OF_THE_CONTAINER: [&str; 8] = ["console", "fd", "mqueue", "pts", "ptmx", "shm", ".lxc", ".lxd-mounts"];

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DeviceNode {
    /// In the container.
    pub path: String,
    /// "c" or "b".
    pub kind: &'static str,
    pub number: (u32, u32),
    pub mode: u32,
    pub owner: (u32, u32),
    pub permissions: String,
}

/// Those that the container names, and all of the node for a privileged one.
pub fn of(config: &ContainerConfig) -> Result<Vec<DeviceNode>, Error> {
    let mut nodes = Vec::new();
    for device in &config.devices {
        let before = nodes.len();
        let found = fs::canonicalize(&device.host_path);
        let added = found.and_then(|path| add(&path, &device.container_path, &device.permissions, &mut nodes));
        let added =
            added.and_then(|()| if nodes.len() > before { Ok(()) } else { Err(io::Error::other("no device found")) });
        added.map_err(super::file_error(&device.host_path))?;
    }
    if config.security.privileged {
        add(Path::new("/dev"), "/dev", "rwm", &mut nodes).map_err(super::file_error(Path::new("/dev")))?;
    }
    Ok(nodes)
}

/// A folder stands for the devices in it.
fn add(source: &Path, path: &str, permissions: &str, nodes: &mut Vec<DeviceNode>) -> io::Result<()> {
    let found = fs::symlink_metadata(source)?;
    let kind = match found.file_type() {
        kind if kind.is_char_device() => "c",
        kind if kind.is_block_device() => "b",
        kind if kind.is_dir() => {
            let names = fs::read_dir(source)?.flatten().filter_map(|entry| entry.file_name().into_string().ok());
            for name in names.filter(|name| !OF_THE_CONTAINER.contains(&name.as_str())) {
                match add(&source.join(&name), &format!("{path}/{name}"), permissions, nodes) {
                    Err(error) if error.kind() == io::ErrorKind::NotFound => {}
                    added => added?,
                }
            }
            return Ok(());
        }
        _ => return Ok(()),
    };
    if nodes.iter().all(|known| known.path != path) {
        nodes.push(DeviceNode {
            path: path.to_owned(),
            kind,
            number: (rustix::fs::major(found.rdev()), rustix::fs::minor(found.rdev())),
            mode: found.mode() & 0o7777,
            owner: (found.uid(), found.gid()),
            permissions: permissions.to_owned(),
        });
    }
    Ok(())
}
