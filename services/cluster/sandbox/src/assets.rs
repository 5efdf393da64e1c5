//! `forestay envtest`: links to this program under the names that envtest looks for.

use std::{
    env, fs,
    os::unix::fs::symlink,
    path::{Path, PathBuf},
};

use anyhow::{Context, Result, ensure};
use clap::Args;
use tracing::warn;

pub const ETCD: &str = "etcd";
pub const KUBE_APISERVER: &str = "kube-apiserver";
const KUBECTL: &str = "kubectl";

#[derive(Args)]
pub struct EnvtestFlags {
    /// Directory for the etcd, kube-apiserver and kubectl links. It is created if missing, and its path is printed
    #[arg(long, value_name = "FOLDER")]
    to: PathBuf,
}

/// Returns the folder's absolute path. Replaces links, and no other files.
pub fn write(flags: &EnvtestFlags) -> Result<PathBuf> {
    let made = fs::create_dir_all(&flags.to).and_then(|()| flags.to.canonicalize());
    let folder = made.with_context(|| format!("cannot create the --to directory {}", flags.to.display()))?;
    let program = env::current_exe().context("cannot find the forestay binary")?;
    let is_file = |name: &str| fs::symlink_metadata(folder.join(name)).is_ok_and(|found| !found.is_symlink());
    for name in [ETCD, KUBE_APISERVER] {
        ensure!(
            !is_file(name),
            "--to {} already contains {name}, which is not a symbolic link: choose another directory",
            folder.display()
        );
    }
    [ETCD, KUBE_APISERVER].iter().try_for_each(|name| link(&program, &folder.join(name)))?;
    match kubectl() {
        _ if is_file(KUBECTL) => {}
        Some(kubectl) => link(&kubectl, &folder.join(KUBECTL))?,
        None => warn!("kubectl was not found in PATH: if your tests need it, install it and run this command again"),
    }
    Ok(folder)
}

fn kubectl() -> Option<PathBuf> {
    let folders = env::var_os("PATH")?;
    env::split_paths(&folders).find_map(|folder| folder.join(KUBECTL).canonicalize().ok())
}

/// In one step: other tests may be starting from this folder.
fn link(target: &Path, place: &Path) -> Result<()> {
    let draft = place.with_extension(format!("{:x}", rand::random::<u64>()));
    symlink(target, &draft)
        .and_then(|()| fs::rename(&draft, place))
        .with_context(|| format!("cannot create {}", place.display()))
}
