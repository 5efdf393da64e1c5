//! Decides whether `forestay up` opens the store's peer port. It stays closed until another master joins
//! (docs/design/0099).

use std::{collections::BTreeSet, fs};

use anyhow::Result;
use forestay_data_dir::{master_state::HAS_PEERS, staging::OLD_MASTERS, unfinished::Operation};
use forestay_machine::local_machine::LocalMachine;
use forestay_operations::restart;
use process_runtime::{
    ports_and_paths::{self, Directories},
    tls::write_private,
};
use tonic::Status;

/// Whether this master has, had or expects other masters. Former masters use the port to learn of a recovery or restore.
pub fn is_needed(directories: &Directories) -> bool {
    let known = fs::read_to_string(directories.known_stores()).unwrap_or_default();
    let former = fs::read_to_string(directories.root.join(OLD_MASTERS)).unwrap_or_default();
    let former: BTreeSet<&str> = former.lines().filter_map(|line| line.split(' ').nth(1)).collect();
    is_recorded(directories)
        || directories.joined().exists()
        || Operation::Join.marker(&directories.root).exists()
        || known.lines().count() > 1
        || former.len() > 1
}

pub fn is_recorded(directories: &Directories) -> bool {
    directories.root.join(HAS_PEERS).exists()
}

/// Makes all later starts open the port.
///
/// # Errors
/// Returns an error if the data directory cannot be written.
pub fn record(directories: &Directories) -> Result<()> {
    if !is_recorded(directories) {
        write_private(&directories.root.join(HAS_PEERS), "")?;
    }
    Ok(())
}

/// Restarts this process in place with the port open. Returns the response for the joining master, which retries
/// only after `UNAVAILABLE`.
pub(crate) fn open(local: &LocalMachine, check_restart: impl FnOnce() -> Result<()>) -> Status {
    let (name, address) = (local.node_name(), local.listen(local.store_peer_port));
    let prepared = ports_and_paths::check_free(ports_and_paths::STORE_PEER, address.ip(), address.port())
        .map_err(anyhow::Error::from)
        .and_then(|()| check_restart())
        .and_then(|()| record(&local.directories()));
    if let Err(error) = prepared {
        return Status::unimplemented(format!("{name} cannot accept other masters: {error:#}"));
    }
    restart::request_in_turn("another master is joining");
    Status::unavailable(format!("{name} is restarting to open port {} for other masters", address.port()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn port_is_needed_only_with_present_or_former_peers() {
        for (file, text, expected) in [
            ("known-stores", "a\n", false),
            ("known-stores", "a\nhttps://b:2380\n", true),
            (OLD_MASTERS, "http://localhost:2380 a\nhttps://a:2380 a\n", false),
            (OLD_MASTERS, "https://a:2380 a\nhttps://b:2380 b\n", true),
            ("joined", "", true),
            ("unfinished-join", "", true),
            (HAS_PEERS, "", true),
        ] {
            let directory = tempfile::tempdir().unwrap();
            fs::write(directory.path().join(file), text).unwrap();
            assert_eq!(is_needed(&Directories::below(directory.path())), expected, "{file}: {text}");
        }
    }
}
