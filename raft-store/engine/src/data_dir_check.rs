//! Checks of a data directory before it is opened: does it belong to a member, and which state is current? Nothing is
//! written.
//!
//! Both checks have to work for copies of a data directory. Some tools skip symbolic links (`rsync -r`, `kubectl cp`,
//! object stores) or copy their target, and a directory with other data must never be taken for a new one.

use std::{
    fs, io,
    path::{Path, PathBuf},
};

use super::{Rocks, StateError, data_dir::CURRENT};

/// Names that the first start creates before the member has an identity. `IDENTITY.new` is from 0.3 and earlier.
const FIRST_START_NAMES: [&str; 7] =
    ["LOCK", "log", CURRENT, "CURRENT-STATE.new", ".IDENTITY.new", "IDENTITY.new", "CONDEMNED-STATE"];

/// Names in the root of a file system.
const FILE_SYSTEM_NAMES: [&str; 1] = ["lost+found"];

/// Maximum number of names in an error.
const NAMES_MAX: usize = 5;

/// A directory that is not empty and has no member's data.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub enum NotADataDir {
    #[error(
        "{0} contains etcd data (in {0}/member), which this store cannot open; nothing was changed. Start with a different --data-dir and, while etcd is still running, copy its keys with etcdctl make-mirror (docs/store/run.md)"
    )]
    Etcd(String),
    #[error(
        "{dir} is not empty ({names}) and contains no raft-store data; nothing was changed. Use an empty --data-dir or, if this was a member's data directory, restore the IDENTITY file from a backup"
    )]
    Other { dir: String, names: String },
}

/// Refuses a directory that neither belongs to a member nor is new.
///
/// # Errors
/// [`NotADataDir`], or the directory cannot be read.
pub fn check(dir: &Path) -> io::Result<()> {
    let mut names = match names(dir) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(()),
        names => names?,
    };
    names.sort();
    let refused = classify(&dir.display().to_string(), &names);
    refused.map_or(Ok(()), |foreign| Err(io::Error::new(io::ErrorKind::AlreadyExists, foreign)))
}

fn names(dir: &Path) -> io::Result<Vec<String>> {
    fs::read_dir(dir)?.map(|entry| Ok(entry?.file_name().to_string_lossy().into_owned())).collect()
}

fn classify(dir: &str, names: &[String]) -> Option<NotADataDir> {
    if names.iter().any(|name| name == super::IDENTITY) {
        return None;
    }
    if names.iter().any(|name| name == "member") {
        return Some(NotADataDir::Etcd(dir.to_owned()));
    }
    let is_known = |name: &str| {
        let numbered = name.split_once('-').is_some_and(|(kind, number)| {
            matches!(kind, "state" | "snapshot" | "arriving") && number.parse::<u64>().is_ok()
        });
        numbered || FIRST_START_NAMES.contains(&name) || FILE_SYSTEM_NAMES.contains(&name)
    };
    let others: Vec<&str> = names.iter().map(String::as_str).filter(|name| !is_known(name)).collect();
    if others.is_empty() {
        return None;
    }
    let more = if others.len() > NAMES_MAX { ", ..." } else { "" };
    let names = others[..others.len().min(NAMES_MAX)].join(", ") + more;
    Some(NotADataDir::Other { dir: dir.to_owned(), names })
}

/// The state that `CURRENT-STATE` points to; without the link, the newest intact state; none if there is no state.
///
/// # Errors
/// The link is missing, and no state can be read.
pub fn current_state(dir: &Path) -> io::Result<Option<PathBuf>> {
    let linked = linked_state(dir);
    if linked.is_some() {
        return Ok(linked);
    }
    let mut states = match names(dir) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
        names => names?.iter().filter_map(|name| Some((number(name)?, dir.join(name)))).collect::<Vec<_>>(),
    };
    // A copy that followed the link has the state here a second time.
    states.extend(Some((0, dir.join(CURRENT))).filter(|(_, copy)| copy.is_dir()));
    states.sort();
    // An empty state was just being created when the copy was made; it is used only if there is no other.
    let (mut empty, mut failures) = (None, Vec::new());
    for (_, state) in states.into_iter().rev() {
        match Rocks::has_rows(&state) {
            Ok(true) => return Ok(Some(state)),
            Ok(false) => empty = empty.or(Some(state)),
            Err(error) => failures.push(format!("{}: {error}", state.display())),
        }
    }
    if failures.is_empty() {
        return Ok(empty);
    }
    let reason = format!(
        "the {CURRENT} link is missing, and no state can be read ({}): copy the data directory again from a stopped member, preserving symbolic links, for example with cp -a or rsync -a",
        failures.join("; ")
    );
    Err(io::Error::new(io::ErrorKind::InvalidData, StateError { dir: dir.to_owned(), reason }))
}

/// The state that the link points to, if both exist.
pub fn linked_state(dir: &Path) -> Option<PathBuf> {
    fs::read_link(dir.join(CURRENT)).ok().map(|target| dir.join(target)).filter(|state| state.is_dir())
}

/// The number of a state directory.
fn number(name: &str) -> Option<u64> {
    name.strip_prefix("state-")?.parse().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn classified(names: &[&str]) -> Option<NotADataDir> {
        classify("/data", &names.iter().map(|name| (*name).to_owned()).collect::<Vec<_>>())
    }

    #[test]
    fn only_a_directory_without_anything_of_others_is_a_new_one() {
        assert_eq!(classified(&[]), None);
        assert_eq!(classified(&["lost+found"]), None);
        assert_eq!(classified(&["CURRENT-STATE", "LOCK", "log", "state-1"]), None, "a first start that was broken off");
        // Earlier builds accepted a directory that also has etcd's data.
        assert_eq!(classified(&["IDENTITY", "log", "member"]), None);
        assert_eq!(classified(&["member"]), Some(NotADataDir::Etcd("/data".to_owned())));
        let other = |names: &str| Some(NotADataDir::Other { dir: "/data".to_owned(), names: names.to_owned() });
        assert_eq!(classified(&["LOCK", "pg_wal", "state-of-mind"]), other("pg_wal, state-of-mind"));
        assert_eq!(classified(&["a", "b", "c", "d", "e", "f"]), other("a, b, c, d, e, ..."));
    }
}
