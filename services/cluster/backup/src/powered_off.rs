//! Makes the operator name the masters that a recovery or restore excludes. A master that does not respond may be serving on
//! the other side of a partition, and would lose its writes.

use std::{
    fs,
    io::{self, IsTerminal},
    path::Path,
};

use anyhow::{Result, ensure};
use forestay_data_dir::{master_state::KNOWN_NAMES, staging::OLD_MASTERS};
use forestay_machine::local_machine::LocalMachine;
use forestay_membership::members;
use process_runtime::tls::endpoints;
use raft_store::StoredMember;
use tracing::warn;

use crate::transfer::blocking;

pub(crate) struct Master {
    url: String,
    name: String,
}

impl Master {
    fn is_called(&self, given: &str) -> bool {
        given == self.name || given == host(&self.url)
    }
}

fn host(url: &str) -> String {
    endpoints(&[url.to_owned()]).unwrap_or_default().pop().map_or_else(|| url.to_owned(), |(host, _)| host)
}

/// Reads a file with a peer URL and a name on each line.
fn read(file: &Path) -> Vec<Master> {
    let text = fs::read_to_string(file).unwrap_or_default();
    let pairs = text.lines().filter_map(|line| line.split_once(' ')).filter(|(url, _)| url.starts_with("https://"));
    pairs.map(|(url, name)| Master { url: url.to_owned(), name: name.to_owned() }).collect()
}

/// The other masters of this one. A master whose name is unknown goes by its address.
pub(crate) fn peers(local: &LocalMachine, own: &StoredMember) -> Result<Vec<Master>> {
    let saved = read(&local.data_dir.join(KNOWN_NAMES));
    let named = |url: String| {
        let stored = own.members.iter().find(|(_, peer)| peer.peer_urls.contains(&url)).map(|(_, peer)| &peer.name);
        let name = saved.iter().find(|known| known.url == url).map(|known| &known.name).or(stored);
        Master { name: name.cloned().unwrap_or_else(|| host(&url)), url }
    };
    Ok(members::other_stores(local, own)?.1.into_iter().map(named).collect())
}

/// The masters on other machines that stop when they find the cluster in `staged` at this machine's address.
pub(crate) fn stopped_by_restore(local: &LocalMachine, staged: &Path) -> Result<Vec<Master>> {
    let (mut masters, own_url) = (read(&staged.join(OLD_MASTERS)), local.peer_url());
    if masters.iter().all(|master| master.url != own_url) {
        masters.clear();
    }
    if let Ok(own) = StoredMember::read(&local.directories().store()) {
        masters.extend(peers(local, &own)?);
    }
    masters.retain(|master| host(&master.url) != host(&own_url) && master.name != local.node_name());
    Ok(masters)
}

/// Returns an error unless all `masters` are named in `given` or at a prompt.
pub(crate) async fn confirm(masters: &[Master], given: &[String]) -> Result<()> {
    for name in given.iter().filter(|name| !masters.iter().any(|master| master.is_called(name))) {
        warn!(master = %name, "ignoring a name in --powered-off: this command excludes no such master");
    }
    if are_named(masters, given) {
        return Ok(());
    }
    let mut names: Vec<&str> = masters.iter().map(|master| master.name.as_str()).collect();
    names.sort_unstable();
    names.dedup();
    let names = names.join(",");
    let risk = format!(
        "the other masters ({names}) may still be serving, and this machine may be the isolated one; if so, this command \
         makes them stop, and the cluster loses their writes"
    );
    ensure!(
        given.is_empty() && io::stdin().is_terminal() && io::stderr().is_terminal(),
        "{risk}: make sure that they are powered off or stopped, then add --powered-off {names}"
    );
    eprint!("Warning: {risk}.\nType the names of the masters that are powered off or stopped: ");
    let answer = blocking(|| {
        let mut line = String::new();
        io::stdin().read_line(&mut line)?;
        Ok(line)
    })
    .await?;
    let typed: Vec<String> = answer.trim().split([',', ' ']).map(str::to_owned).collect();
    ensure!(are_named(masters, &typed), "nothing was changed: all other masters ({names}) must be off");
    Ok(())
}

fn are_named(masters: &[Master], given: &[String]) -> bool {
    masters.iter().all(|master| given.iter().any(|name| master.is_called(name)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn restore_at_a_masters_address_needs_all_other_names() {
        let directory = tempfile::tempdir().unwrap();
        let local = LocalMachine { node_name: Some("m1".into()), ..LocalMachine::on_loopback(directory.path()) };
        let is_confirmed = |first: &str, given: &str| {
            let text = format!("https://{first}:2380 m1\nhttps://10.0.0.2:2380 m2\nhttps://10.0.0.3:2380 m3\n");
            fs::write(directory.path().join(OLD_MASTERS), text).unwrap();
            let given: Vec<String> = given.split(',').map(str::to_owned).collect();
            are_named(&stopped_by_restore(&local, directory.path()).unwrap(), &given)
        };
        assert!(is_confirmed("10.0.0.1", ""));
        assert!(!is_confirmed("127.0.0.1", "m2"));
        assert!(is_confirmed("127.0.0.1", "m2,10.0.0.3"));
    }
}
