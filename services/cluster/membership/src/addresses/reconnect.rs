//! `forestay reconnect`: tells a machine where the masters have gone, through a file that a running process reads too.
//!
//! The addresses are only tried. Who is a master is decided by certificates, so a wrong one does no harm.

use std::{fs, path::Path};

use anyhow::{Result, ensure};
use clap::Args;
use forestay_data_dir::witness_files::Files;
use forestay_machine::{calls::master_url, local_machine::LocalMachine};
use process_runtime::tls::{authority, endpoints, write_private};
use raft_store::Member;
use tracing::warn;

use super::follow;
use crate::{address_flags::alternative_name, master_list::Master};

/// File with the URLs of API servers, one per line.
const MOVED_MASTERS: &str = "moved-masters";

/// The flags of `forestay reconnect`.
#[derive(Clone, Debug, Args)]
pub struct ReconnectFlags {
    /// The masters' new addresses, in the same format as --join
    #[arg(value_name = "ADDRESS", required = true, value_delimiter = ',')]
    pub masters: Vec<String>,
}

/// Saves the addresses for the master, the node and the witness of this machine.
///
/// # Errors
/// Where one is no address, or the machine belongs to no cluster.
pub fn run(local: &LocalMachine, ReconnectFlags { masters }: &ReconnectFlags) -> Result<String> {
    let masters: Vec<Master> = masters.iter().map(|text| parse(text, local.api_port)).collect::<Result<_>>()?;
    let mut folders = vec![local.directories(), local.directories().node_beside_master()];
    folders.retain(|folder| folder.pki().exists());
    let witness = Some(Files::in_data_dir(&local.data_dir)).filter(Files::has_joined);
    let folders: Vec<&Path> =
        folders.iter().map(|folder| folder.root.as_path()).chain(witness.as_ref().map(Files::folder)).collect();
    ensure!(
        !folders.is_empty(),
        "{} contains no master, node or witness data, or is not readable: run this command as root with the correct --data-dir",
        local.data_dir.display()
    );
    for folder in folders {
        save(folder, &masters)?;
    }
    let listed: Vec<String> = masters.iter().map(|(host, port)| authority(host, *port)).collect();
    Ok(format!(
        "This machine will look for masters at {} within seconds, or at its next start if it is stopped. Run `stay status` to check the result.\n",
        listed.join(", ")
    ))
}

fn parse(text: &str, port: u16) -> Result<Master> {
    let url = master_url(text, port);
    let master = endpoints(std::slice::from_ref(&url)).ok().and_then(|mut masters| masters.pop());
    let master = master.filter(|(host, port)| url == url_of(host, *port) && !host.contains('*'));
    let master = master.and_then(|(host, port)| Some((alternative_name(&host).ok()?, port)));
    master.ok_or_else(|| {
        anyhow::anyhow!("invalid address {text:?}: expected a master address such as 10.0.0.1 or 10.0.0.1:6443")
    })
}

fn url_of(host: &str, port: u16) -> String {
    format!("https://{}", authority(host, port))
}

fn save(data_dir: &Path, masters: &[Master]) -> Result<()> {
    let text: String = masters.iter().map(|(host, port)| url_of(host, *port) + "\n").collect();
    Ok(write_private(&data_dir.join(MOVED_MASTERS), &text)?)
}

fn masters_in(file: &Path) -> Vec<Master> {
    let text = fs::read_to_string(file).unwrap_or_default();
    text.lines().flat_map(|line| endpoints(&[line.to_owned()]).unwrap_or_default()).collect()
}

/// The addresses that this machine was last given.
pub(crate) fn saved(data_dir: &Path) -> Vec<Master> {
    masters_in(&data_dir.join(MOVED_MASTERS))
}

/// For a node or witness to which the cluster has listed all of them.
pub(crate) fn forget(data_dir: &Path) {
    // If the file stays, the machine merely knows these masters twice.
    let _ = fs::remove_file(data_dir.join(MOVED_MASTERS));
}

/// For a node at a new address: a master that had its old one is on this machine, and has moved along.
pub fn follow_master_beside(local: &LocalMachine) {
    let own = local.advertise_address();
    let Some(before) = follow::recorded(local).filter(|before| *before != own) else { return };
    let (mut masters, before) = (saved(&local.data_dir), before.to_string());
    let known = [masters_in(&local.directories().known_masters()), masters.clone()].concat();
    let Some((_, port)) = known.into_iter().find(|(host, _)| *host == before) else { return };
    masters.push((own.to_string(), port));
    if let Err(error) = save(&local.data_dir, &masters) {
        warn!(error = format!("{error:#}"), "cannot save the new address of this machine's master");
    }
}

/// Where a master looks for the others' stores: at the given hosts and its own, with the ports that members have.
pub fn peer_urls(local: &LocalMachine, store: &Member) -> Vec<String> {
    let urls: Vec<String> =
        store.members().unwrap_or_default().into_iter().flat_map(|member| member.peer_ur_ls).collect();
    let members = endpoints(&urls).unwrap_or_default();
    let hosts = saved(&local.data_dir).into_iter().map(|(host, _)| host);
    let hosts = hosts.chain([local.advertise_address().to_string()]);
    hosts.flat_map(|host| members.iter().map(move |(_, port)| url_of(&host, *port))).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_bad_address_or_folder_changes_nothing() {
        let folder = tempfile::tempdir().unwrap();
        let local = LocalMachine::on_loopback(folder.path());
        let tell = |second: &str| run(&local, &ReconnectFlags { masters: vec!["10.0.0.1".into(), second.into()] });
        assert!(tell("m2").unwrap_err().to_string().contains("contains no master, node or witness"));
        let node = local.directories().node_beside_master();
        fs::create_dir_all(node.pki()).unwrap();
        for bad in ["", "10.0.0.256", "http://a", "a:port", "a:1/b", "10.0.0.0/24"] {
            assert!(tell(bad).is_err() && saved(&node.root).is_empty(), "{bad}");
        }
        tell("[fd00::2]:7443").unwrap();
        assert_eq!(saved(&node.root), [("10.0.0.1".to_owned(), 6443), ("fd00::2".to_owned(), 7443)]);
    }

    #[test]
    fn fuzz_an_accepted_address_is_read_back_from_its_line() {
        let samples = ["10.0.0.1", "m2.example:7443", "[fd00::2]:7443"];
        fuzzing::fuzz(&samples, &["https://", "@", "\n", ":65536", "[", "]", "/"], |bytes| {
            let Ok((host, port)) = parse(&String::from_utf8_lossy(bytes), 6443) else { return false };
            assert_eq!(endpoints(&[url_of(&host, port)]).unwrap(), [(host, port)]);
            true
        });
    }
}
