//! Carries the entries with which a process has started through its restarts in place.
//!
//! Nobody watches such a restart, and most cannot be refused, as the way back from an upgrade. So an edit of the files, right
//! or wrong, waits for the next start of the service.

use std::{env, process::Command, sync::OnceLock};

use super::entries::Entry;

/// The arguments of the process and their entries, in JSON. Other builds read it too.
const VARIABLE: &str = "FORESTAY_STARTED_WITH";
/// Linux executes no program with a variable of 128 KiB. Longer entries are read from the files again.
const BYTES_MAX: usize = 120 << 10;

static OWN: OnceLock<Vec<Entry>> = OnceLock::new();

/// `None` at a first start, and in a child process with another command.
pub(super) fn inherited() -> Option<Vec<Entry>> {
    let (of, entries): (Vec<String>, _) = serde_json::from_str(&env::var(VARIABLE).ok()?).ok()?;
    (of == arguments()).then_some(entries)
}

pub(super) fn remember(entries: Vec<Entry>) {
    OWN.get_or_init(|| entries);
}

/// For a program that takes the place of this one.
pub fn pass_to(next: &mut Command) {
    let text = OWN.get().and_then(|entries| serde_json::to_string(&(arguments(), entries)).ok());
    next.envs(text.filter(|text| text.len() <= BYTES_MAX).map(|text| (VARIABLE, text)));
}

fn arguments() -> Vec<String> {
    env::args_os().map(|argument| argument.to_string_lossy().into_owned()).collect()
}
