//! Whether this machine can hold copies.

use std::fs;
use std::path::PathBuf;

use volume_protocol::node::Timeouts;

use crate::error::Error;
use crate::{command, kernel, resource};

#[derive(Debug, thiserror::Error)]
pub enum Unavailable {
    #[error("{0} is not installed: install the package drbd-utils")]
    Program(&'static str),
    #[error(
        "the kernel module drbd is not available: install kmod and a kernel that has the module \
         (on Ubuntu, the package linux-modules-extra-$(uname -r)); nodes in containers cannot use it"
    )]
    Module,
    #[error("DRBD {0} is loaded, but only the kernel's own version 8.4 is supported: remove the package drbd-dkms")]
    Version(String),
    #[error("other software uses DRBD here ({0}), and its fence handler cannot be shared: use another machine")]
    InUse(String),
    #[error("the path of DRBD's fence handler, {0}, is longer than 79 bytes: use a shorter directory")]
    HandlerPath(PathBuf),
    #[error("cannot set up DRBD: {0}")]
    Setup(#[from] Error),
}

/// Checks the programs, the module and other uses of DRBD. It changes nothing, and does not load the module.
pub async fn check() -> Result<(), Unavailable> {
    let limit = Timeouts::default().command;
    if let Some(program) = ["drbdsetup", "drbdmeta"].into_iter().find(|program| command::find(program).is_none()) {
        return Err(Unavailable::Program(program));
    }
    let mut configuration = fs::read_dir("/etc/drbd.d").into_iter().flatten().flatten().map(|entry| entry.path());
    if let Some(file) = configuration.find(|file| file.extension().is_some_and(|extension| extension == "res")) {
        return Err(Unavailable::InUse(file.display().to_string()));
    }
    match kernel::version() {
        None => command::run("modprobe", &["-D", "drbd"], limit).await.map(drop).map_err(|_| Unavailable::Module),
        Some(version) if !version.starts_with("8.4.") => Err(Unavailable::Version(version)),
        Some(_) => match resource::list(limit).await?.foreign.first() {
            Some(name) => Err(Unavailable::InUse(format!("resource {name}"))),
            None => Ok(()),
        },
    }
}
