//! A set of file changes that can be undone.

use std::{
    fs::{self, DirBuilder, Permissions},
    io,
    os::unix::fs::{DirBuilderExt as _, PermissionsExt as _},
    path::{Path, PathBuf},
};

use anyhow::{Context, Result};
use files::Durability;
use forestay_config::service_flags::read_if_present;

/// The new text of each file. `None` removes the file.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct Changes(pub Vec<(PathBuf, Option<String>)>);

impl Changes {
    /// The changes that restore the present state of these files.
    pub fn undo(&self) -> Result<Self> {
        let present = self.0.iter().rev().map(|(path, _)| Ok((path.clone(), read_if_present(path)?)));
        present.collect::<Result<_>>().map(Self)
    }

    pub fn apply(&self) -> Result<()> {
        for (path, text) in &self.0 {
            if read_if_present(path)? != *text {
                replace(path, text.as_deref()).with_context(|| format!("cannot change {}", path.display()))?;
            }
        }
        Ok(())
    }
}

fn replace(path: &Path, text: Option<&str>) -> io::Result<()> {
    let is_drop_in = path.extension().is_some_and(|extension| extension == "conf");
    let Some(text) = text else {
        fs::remove_file(path)?;
        files::sync_parent(path)?;
        if let Some(directory) = path.parent().filter(|_| is_drop_in) {
            // Fails if the administrator has drop-ins too.
            let _ = fs::remove_dir(directory);
        }
        return Ok(());
    };
    create_parents(path)?;
    // Flags can contain secrets, but systemd warns about private drop-ins.
    files::write(path, text, 0o600, Durability::Durable)?;
    if is_drop_in { fs::set_permissions(path, Permissions::from_mode(0o644)) } else { Ok(()) }
}

/// Creates missing parents with the mode of system directories, regardless of the umask.
fn create_parents(path: &Path) -> io::Result<()> {
    let Some(parent) = path.parent().filter(|parent| !parent.as_os_str().is_empty() && !parent.exists()) else {
        return Ok(());
    };
    create_parents(parent)?;
    fs::create_dir(parent)?;
    fs::set_permissions(parent, Permissions::from_mode(0o755))?;
    files::sync_parent(parent)
}

pub fn create_private(directory: &Path) -> Result<()> {
    create_parents(directory)
        .and_then(|()| DirBuilder::new().recursive(true).mode(0o700).create(directory))
        .with_context(|| format!("cannot create {}", directory.display()))
}
