//! What others build on, held to what the releases had: a program, a script or a manifest that was written against one
//! goes on working (`docs/reference/compatibility.md`).
//!
//! A folder named after the commit of a release holds what it added to those before: the commands with their flags
//! ([`commands`]), the protobuf packages ([`messages`]), the public paths of the crates (`tests/`), and resources and
//! routes (`tests/cluster/tests/released.rs`). Additions are free. Whatever else differs is a break, and the test that finds it
//! says for whom. `docs/dev/releasing.md` explains how to record a release.
#![cfg_attr(test, allow(clippy::unwrap_used))]

pub mod commands;
pub mod messages;

use std::path::PathBuf;

/// Fails for what is `broken`. Where a folder is named, it also writes down what is `added` since the last release.
///
/// # Panics
/// Where something broke; says what, and for whom.
fn hold(name: &str, added: &str, broken: &[String]) {
    if let Some(folder) = std::env::var_os("COMPATIBILITY_WRITE") {
        let path = PathBuf::from(folder).join(name);
        std::fs::write(&path, added).unwrap_or_else(|error| panic!("write {}: {error}", path.display()));
    }
    assert!(
        broken.is_empty(),
        "what was written against a release breaks; keep the old beside the new:\n{}",
        broken.join("\n")
    );
}
