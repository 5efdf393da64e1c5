//! Repository files that are compiled in, so that an installed binary needs no checkout.

use std::{fs, os::unix::fs::PermissionsExt, path::Path};

use anyhow::Context as _;

/// Pairs each path, relative to the repository, with the file's content.
macro_rules! embed {
    ($($path:literal),* $(,)?) => { &[$(($path, include_str!(concat!("../../../", $path)))),*] };
}

/// Run on the host to build the guest's disks.
pub(crate) const IMAGE: &[(&str, &str)] = embed![
    "tests/vm/kernel.sh",
    "tests/vm/image/agent",
    "tests/vm/image/agent.service",
    "tests/vm/image/build",
    "tests/vm/image/identity",
    "tests/vm/image/init",
    "tests/vm/image/programs",
];

/// Run in the guests to install Forestay.
pub(crate) const INSTALLER: &[(&str, &str)] = embed![
    "deploy/install",
    "deploy/forestay-start",
    "deploy/forestay-uninstall",
    "deploy/lib/files.sh",
    "deploy/systemd/forestay-master.service",
    "deploy/systemd/forestay-node.service",
    "deploy/systemd/forestay-up.service",
    "deploy/systemd/forestay-witness.service",
];

pub(crate) fn unpack(files: &[(&str, &str)], root: &Path) -> anyhow::Result<()> {
    for (path, content) in files {
        let path = root.join(path);
        let mode = if content.starts_with("#!") { 0o755 } else { 0o644 };
        fs::create_dir_all(path.parent().unwrap_or(root))
            .and_then(|()| fs::write(&path, content))
            .and_then(|()| fs::set_permissions(&path, fs::Permissions::from_mode(mode)))
            .with_context(|| format!("write {}", path.display()))?;
    }
    Ok(())
}
