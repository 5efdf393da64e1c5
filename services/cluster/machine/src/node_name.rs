//! The name of a machine in its cluster. It is the host name at the first start, unless `--node-name` gives another,
//! and is kept in the data directory from then on: under a new name the machine would be another node, without pods.

use std::{cmp::Reverse, fs};

use anyhow::{Context, Result, ensure};
use files::Durability;
use objects::validate;
use process_runtime::ports_and_paths::Directories;
use tracing::info;

use crate::host;

const FILE: &str = "node-name";

/// The name of the machine with this data directory.
pub fn of(directories: &Directories) -> String {
    let (host, names) = (host::host_name(), used_names(directories));
    if names.contains(&host) { host } else { names.into_iter().next().unwrap_or(host) }
}

/// Fixes the name in `settings`, so that it does not follow the host name while the process runs.
///
/// # Errors
/// Where `--node-name` contradicts the data directory.
pub fn settle(directories: &Directories, given: &mut Option<String>) -> Result<()> {
    let name = given.clone().unwrap_or_else(|| of(directories));
    let used = used_names(directories);
    if let Some(known) = used.first() {
        // The first master of `up --masters` shares its directory with a node, and has another name.
        ensure!(
            used.contains(&name) || member_name(directories).as_ref() == Some(&name),
            "--node-name is {name}, but {} belongs to node {known}: start without the flag, or with --node-name {known}; to rename the machine, first remove it from its cluster with `forestay reset`",
            directories.root.display()
        );
    }
    if given.is_none() && name != host::host_name() {
        info!(
            node = name,
            host = host::host_name(),
            "this machine is keeping its existing node name, which differs from its host name"
        );
    }
    *given = Some(name);
    Ok(())
}

/// Rejects a name that a new machine's kubelet could never register, before the data directory is tied to it.
pub fn check_for_kubelet(directories: &Directories, name: &str) -> Result<()> {
    if !used_names(directories).is_empty() {
        return Ok(());
    }
    // The name is also the value of the hostname label.
    ensure!(
        validate::dns_subdomain(name).is_empty() && validate::label_value(name).is_empty(),
        "invalid node name {name:?}: set --node-name to a lowercase DNS name of at most 63 characters"
    );
    Ok(())
}

/// Saves the name, once the cluster has accepted it.
///
/// # Errors
/// Where the file cannot be written.
pub fn remember(directories: &Directories, name: &str) -> Result<()> {
    remember_with(directories, name, Durability::Durable)
}

/// Like [`remember`], for a caller that syncs the data directory later.
///
/// # Errors
/// Returns an error if the file cannot be written.
pub fn remember_with(directories: &Directories, name: &str, durability: Durability) -> Result<()> {
    if saved_name(directories).is_some() {
        return Ok(());
    }
    files::write(&directories.root.join(FILE), format!("{name}\n"), 0o600, durability)
        .context("cannot save the node name")
}

fn first_line(text: std::io::Result<String>) -> Option<String> {
    text.ok()?.lines().next().map(|line| line.trim().to_owned()).filter(|name| !name.is_empty())
}

pub fn saved_name(directories: &Directories) -> Option<String> {
    first_line(fs::read_to_string(directories.root.join(FILE)))
}

/// The name of a master among the members of the store.
fn member_name(directories: &Directories) -> Option<String> {
    first_line(fs::read_to_string(directories.known_stores()))
}

/// The names under which the directory was used, the last one first. Versions before 0.3 did not save the name, and
/// could be started under several.
fn used_names(directories: &Directories) -> Vec<String> {
    // The store of a master that has joined opens under one name only.
    let joined_as = || member_name(directories).filter(|_| directories.joined().exists());
    if let Some(name) = saved_name(directories).or_else(joined_as) {
        return vec![name];
    }
    // A master issues its own certificates before it has run: they say nothing if the cluster then refused its name.
    let is_master = directories.pki().join("ca.key").exists();
    let has_run = directories.store().join(raft_store::engine::IDENTITY).exists() || directories.kubelet().exists();
    if is_master && !has_run {
        return Vec::new();
    }
    let certificates = fs::read_dir(directories.pki()).into_iter().flatten().filter_map(|entry| {
        let entry = entry.ok()?;
        let name = entry.file_name().to_str()?.strip_prefix("node-")?.strip_suffix(".crt")?.to_owned();
        Some((Reverse(entry.metadata().ok()?.modified().ok()?), name))
    });
    let is_hollow = |name: &str| name.strip_prefix("hollow-").is_some_and(|number| number.parse::<usize>().is_ok());
    let mut own: Vec<_> =
        certificates.filter(|(_, name)| !is_hollow(name) && !directories.node(name).root.exists()).collect();
    own.sort();
    own.into_iter().map(|(_, name)| name).collect()
}

#[cfg(test)]
mod tests {
    use std::{
        path::Path,
        time::{Duration, SystemTime},
    };

    use super::*;

    /// Creates files, each a second newer than the one before.
    fn folder_with(files: &[(&str, &str)]) -> tempfile::TempDir {
        let folder = tempfile::tempdir().unwrap();
        for (second, (name, text)) in (0..).zip(files) {
            let path = folder.path().join(name);
            fs::create_dir_all(path.parent().unwrap()).unwrap();
            fs::write(&path, text).unwrap();
            fs::File::open(path).unwrap().set_modified(SystemTime::UNIX_EPOCH + Duration::from_secs(second)).unwrap();
        }
        folder
    }

    fn start(folder: &Path, given: Option<&str>) -> Result<String> {
        let (directories, mut name) = (Directories::below(folder), given.map(str::to_owned));
        settle(&directories, &mut name)?;
        let name = name.unwrap();
        remember(&directories, &name)?;
        Ok(name)
    }

    #[test]
    fn the_name_of_the_first_start_is_kept_and_another_one_is_refused() {
        let folder = folder_with(&[]);
        assert_eq!(start(folder.path(), Some("first")).unwrap(), "first");
        assert_eq!(start(folder.path(), None).unwrap(), "first");
        assert_eq!(start(folder.path(), Some("first")).unwrap(), "first");
        let error = start(folder.path(), Some("second")).unwrap_err().to_string();
        assert!(error.contains("--node-name is second") && error.contains("with --node-name first"), "{error}");
    }

    #[test]
    fn a_directory_of_an_earlier_version_gives_the_name_it_last_ran_under() {
        let name = |files: &[(&str, &str)]| start(folder_with(files).path(), None).unwrap();
        assert_eq!(name(&[("pki/ca.crt", ""), ("pki/node-joined.crt", "")]), "joined");
        let master = [("pki/ca.key", ""), ("store/IDENTITY", ""), ("pki/node-old.crt", ""), ("pki/node-last.crt", "")];
        let others = [("pki/node-hollow-0.crt", ""), ("pki/node-last-2.crt", ""), ("nodes/last-2/lock", "")];
        assert_eq!(name(&[&master[..], &others].concat()), "last");
        // A start under a new host name has failed, but left a certificate.
        assert_eq!(name(&[&master[..], &[("known-stores", "old\nhttps://a:2380\n"), ("joined", "")]].concat()), "old");
    }

    #[test]
    fn a_master_whose_name_was_refused_can_choose_another() {
        let folder = folder_with(&[("pki/ca.key", ""), ("pki/node-taken.crt", "")]);
        assert_eq!(start(folder.path(), Some("free")).unwrap(), "free");
    }

    #[test]
    fn names_that_cannot_be_registered_are_rejected() {
        let directory = tempfile::tempdir().unwrap();
        let is_valid = |name: String| check_for_kubelet(&Directories::below(directory.path()), &name).is_ok();
        assert_eq!(["n".repeat(63), "n".repeat(64), "Node1".to_owned()].map(is_valid), [true, false, false]);
    }
}
