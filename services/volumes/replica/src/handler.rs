//! The script that the kernel asks whether the peer is fenced.
//!
//! It never waits, and refuses unless a promotion has left a permit. After a refusal the kernel stays frozen until the
//! volume's task resumes it, so the script needs no running Forestay.

use std::path::{Path, PathBuf};
use std::time::Duration;
use std::{fs, io};

use files::Durability;

use crate::availability::Unavailable;
use crate::command;
use crate::error::Error;

/// Status 4 means that the peer is outdated.
const SCRIPT: &str = r#"#!/bin/sh
[ "$1" = fence-peer ] || exit 0
[ -e "${0%/*}/$2.permit" ] && exit 4
exit 1
"#;
/// The size of the module's parameter, without the terminator.
const PATH_BYTES_MAX: usize = 79;

#[derive(Clone)]
pub struct Handler {
    directory: PathBuf,
}

impl Handler {
    pub async fn install(directory: &Path, limit: Duration) -> Result<Self, Unavailable> {
        let directory = std::path::absolute(directory).map_err(Error::io("find the fence handler's directory"))?;
        let script = directory.join("fence");
        let Some(path) = script.to_str().filter(|path| path.len() <= PATH_BYTES_MAX) else {
            return Err(Unavailable::HandlerPath(script));
        };
        // Not rewriting it lets a node with a full disk start.
        if !fs::read(&script).is_ok_and(|content| content == SCRIPT.as_bytes()) {
            fs::create_dir_all(&directory)
                .and_then(|()| files::write(&script, SCRIPT, 0o700, Durability::Unsynced))
                .map_err(Error::io("write the fence handler"))?;
        }
        // Finds a `noexec` mount now, instead of during a failover.
        command::run(path, &["check"], limit).await?;
        fs::write("/sys/module/drbd/parameters/usermode_helper", path).map_err(Error::io("set the fence handler"))?;
        Ok(Self { directory })
    }

    /// The resource must stay disconnected until [`Handler::revoke`] has succeeded.
    pub fn permit(&self, resource: &str) -> Result<(), Error> {
        fs::write(self.permit_path(resource), "").map_err(Error::io("write the promotion permit"))
    }

    pub fn revoke(&self, resource: &str) -> Result<(), Error> {
        match fs::remove_file(self.permit_path(resource)) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
            result => result.map_err(Error::io("remove the promotion permit")),
        }
    }

    fn permit_path(&self, resource: &str) -> PathBuf {
        self.directory.join(format!("{resource}.permit"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn script_agrees_only_while_the_resource_has_a_permit() {
        let directory = tempfile::tempdir().expect("temporary directory");
        let handler = Handler { directory: directory.path().to_owned() };
        let call = |event, resource| {
            let mut shell = std::process::Command::new("sh");
            shell.args(["-c", SCRIPT]).arg(directory.path().join("fence")).args([event, resource]);
            shell.status().expect("sh runs").code()
        };
        handler.permit("a").expect("permit");
        assert_eq!(call("fence-peer", "a"), Some(4));
        assert_eq!(call("fence-peer", "b"), Some(1));
        handler.revoke("a").expect("revoke");
        assert_eq!(call("fence-peer", "a"), Some(1));
        assert_eq!(call("before-resync-target", "minor-0"), Some(0));
    }
}
