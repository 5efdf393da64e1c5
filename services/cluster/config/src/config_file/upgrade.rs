//! Stops an upgrade before the first restart if this build rejects the configuration files or reads them differently.
//!
//! An upgraded process inherits its parsed configuration, so either problem would otherwise appear at the next reboot.

use std::{
    env,
    ffi::{OsStr, OsString},
    fs,
    io::{self, Write as _},
    os::unix::{ffi::OsStrExt as _, process::parent_id},
    path::{Path, PathBuf},
    process,
};

use anyhow::{Result, ensure};
use clap::Command;

use super::{entries::Entry, entries_for};

/// The version that is being replaced. The installer sets it for `forestay check`.
const UPGRADE_FROM: &str = "FORESTAY_UPGRADE_FROM";

/// Checks the files of the parent process, which is probing this build for `stay upgrade`.
///
/// Released versions pass neither their arguments nor their version to the probe, so both are read from `/proc`.
///
/// # Errors
/// Returns an error if this build rejects the files, or reads a value differently than the parent does.
pub fn check_parent(grammar: fn() -> Command) -> Result<()> {
    let parent = PathBuf::from(format!("/proc/{}", parent_id()));
    let line = fs::read(parent.join("cmdline")).unwrap_or_default();
    let words = line.strip_suffix(b"\0").unwrap_or(&line).split(|byte| *byte == 0);
    let arguments: Vec<OsString> = words.map(|word| OsStr::from_bytes(word).to_owned()).collect();
    let entries = entries_for(&grammar(), &arguments)?;
    if entries.iter().all(|entry| entry.change.is_none()) {
        return Ok(());
    }
    let previous = env::var(UPGRADE_FROM).ok().or_else(|| version_of(&parent.join("exe")));
    check(&entries, &previous.unwrap_or_default())
}

fn version_of(binary: &Path) -> Option<String> {
    let output = process::Command::new(binary).arg("--version").output().ok()?;
    String::from_utf8(output.stdout).ok()?.split_whitespace().nth(1).map(str::to_owned)
}

/// Covers upgrades that only replace the binary. Logging is not set up yet.
pub(super) fn report(entries: &[Entry], command: &str) -> Result<()> {
    match (command, env::var(UPGRADE_FROM)) {
        ("check", Ok(previous)) if !previous.is_empty() => return check(entries, &previous),
        ("check" | "config" | "up" | "master" | "node" | "witness", _) => {
            for change in changes_since(entries, "") {
                let _ = writeln!(io::stderr(), "Warning: {change}");
            }
        }
        _ => {}
    }
    Ok(())
}

pub(super) fn check(entries: &[Entry], previous: &str) -> Result<()> {
    let changes = changes_since(entries, previous);
    ensure!(changes.is_empty(), "the configuration would change its meaning: {}", changes.join("; "));
    Ok(())
}

/// An unknown version counts as the oldest.
fn changes_since(entries: &[Entry], previous: &str) -> Vec<String> {
    let mut numbers = previous.split('.').map_while(|number| number.parse::<u32>().ok());
    let previous = numbers.next().zip(numbers.next()).unwrap_or_default();
    let describe = |entry: &Entry| {
        let change = entry.change.filter(|change| previous < change.version)?;
        let (major, minor) = change.version;
        Some(format!("{}: {}: since version {major}.{minor}, {}", entry.place, entry.key, change.description))
    };
    entries.iter().filter_map(describe).collect()
}
