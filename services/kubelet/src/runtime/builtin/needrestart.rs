//! Tells needrestart not to restart the monitors of containers after a library upgrade. See docs/design/0060.

use std::{fs, io, os::unix::fs::PermissionsExt, path::Path};

use tracing::warn;

use crate::state_file;

const PATH: &str = "/etc/needrestart/conf.d/forestay.conf";

/// Does nothing if needrestart is not installed.
pub fn exempt_monitors() {
    let path = Path::new(PATH);
    if !path.parent().is_some_and(Path::is_dir) {
        return;
    }
    // needrestart also runs as other users, whom the kubelet's umask would lock out.
    let written = state_file::replace(path, include_bytes!("needrestart.conf"), 0o644)
        .and_then(|()| fs::set_permissions(path, PermissionsExt::from_mode(0o644)));
    if let Err(error) = written {
        warn!(path = PATH, %error, "cannot exempt containers from needrestart");
    }
}

pub fn remove_exemption() -> io::Result<()> {
    if Path::new(PATH).exists() { fs::remove_file(PATH) } else { Ok(()) }
}
