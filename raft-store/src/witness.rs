//! The witness as the other members see it, and its one file. Its voting is in [`crate::consensus::witness`].

use std::{fs, io, path::PathBuf};

use files::Durability;
use prost::Message;
use proto::forestay::raft::v1::{Joiner, LogId, Peer, WitnessState, change_members_request::Change};
use sha2::{Digest, Sha256};
use tonic::Status;

pub use crate::consensus::witness::{Witness, server_name};
use crate::{
    consensus::{
        Timing,
        witness::{URL_PREFIX, WitnessDisk, url_of},
    },
    member::{Member, membership_requests::request_members},
};

const FORMAT: u32 = 1;

/// The witness in the membership.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct WitnessMember {
    pub id: u64,
    pub name: String,
    /// Where this member reaches it.
    pub url: String,
    /// What the membership has.
    pub agreed_url: String,
    pub votes: bool,
}

impl Member {
    /// It is not among [`Member::members`], which clients get.
    pub fn witness(&self) -> Option<WitnessMember> {
        let (id, peer, is_learner) = self.raft_node().witness()?;
        let url = self.relocation()?.peers().witness_url(id, &peer)?;
        Some(WitnessMember { id, url, agreed_url: url_of(&peer)?.to_owned(), name: peer.name, votes: !is_learner })
    }

    /// Reaches the witness at `url` from now on, which needs no quorum. The caller has seen it there.
    pub fn witness_found_at(&self, id: u64, url: &str) {
        let agreed = self.raft_node().witness().filter(|(present, ..)| *present == id);
        if let Some((relocation, (_, agreed, _))) = self.relocation().zip(agreed) {
            relocation.peers().set_moved(id, &agreed, vec![url.to_owned()]);
        }
    }

    /// Puts the URL at which the witness was found into the membership.
    ///
    /// # Errors
    /// There is no quorum, or it has been removed.
    pub async fn commit_witness_url(&self, WitnessMember { id, url, .. }: &WitnessMember) -> Result<(), Status> {
        let peer = Peer { peer_urls: vec![format!("{URL_PREFIX}{url}")], ..Peer::default() };
        self.change_members(Change::Update(Joiner { member_id: *id, peer: Some(peer) })).await?;
        Ok(())
    }

    /// Whether a witness that requires this entry could vote for this member.
    pub fn has_log_up_to(&self, required: &LogId) -> bool {
        self.raft_node().has_log_up_to(required)
    }

    /// Adds a witness, which votes once the leader reaches it at `url`. Returns its id, which is always new: under an old one
    /// it would have forgotten its votes.
    ///
    /// # Errors
    /// There is a witness, or a member of this name; a witness would not help; a member is down or of an older build.
    pub async fn add_witness(&self, name: &str, url: &str) -> Result<u64, Status> {
        self.raft_node().read_barrier().await?;
        let (members, present) = (self.raft_node().members(), self.witness());
        check_admission(name, &members, present.as_ref())?;
        for (id, peer, _) in &members {
            if *id != self.member_id() {
                self.check_build(peer).await?;
            }
        }
        if let Some(unfinished) = present {
            self.change_members(Change::Remove(unfinished.id)).await?;
        }
        let (member_id, peer_urls) = (rand::random::<u64>().max(1), vec![format!("{URL_PREFIX}{url}")]);
        let peer = Peer { name: name.to_owned(), peer_urls, votes_once_ready: true, ..Peer::default() };
        self.change_members(Change::Add(Joiner { member_id, peer: Some(peer) })).await?;
        Ok(member_id)
    }

    async fn check_build(&self, Peer { name, peer_urls, .. }: &Peer) -> Result<(), Status> {
        let url = peer_urls.first().map(String::as_str).unwrap_or_default();
        match request_members(url, self.options().peering.as_ref(), None).await {
            Ok(answer) if answer.supports_witness => Ok(()),
            Ok(_) => Err(Status::unimplemented(format!(
                "member {name} is running a build that does not support witnesses: upgrade it first"
            ))),
            Err(status) => Err(Status::unavailable(format!("member {name} is not responding: {}", status.message()))),
        }
    }
}

fn check_admission(name: &str, members: &[(u64, Peer, bool)], present: Option<&WitnessMember>) -> Result<(), Status> {
    // A learner of the same name is left of a join that was interrupted.
    if let Some(present) = present.filter(|present| present.votes || present.name != name) {
        return Err(Status::already_exists(format!(
            "the cluster already has a witness ({} at {}), and only one is allowed: remove that member first",
            present.name, present.url
        )));
    }
    if members.iter().any(|(_, peer, _)| peer.name == name) {
        return Err(Status::already_exists(format!("a member named {name} already exists: use another name")));
    }
    let voters = members.iter().filter(|(.., is_learner)| !is_learner).count();
    if !voters.is_multiple_of(2) {
        return Err(Status::failed_precondition(format!(
            "a witness requires an even number of voting members, but the cluster has {voters}: add or remove a voting member first"
        )));
    }
    Ok(())
}

/// The state of a witness, after its SHA-256.
#[derive(Clone, Debug)]
pub struct WitnessFile(pub PathBuf);

impl WitnessFile {
    /// For a witness that has just been added.
    ///
    /// # Errors
    /// An I/O error.
    pub fn create(&self, cluster_id: u64, member_id: u64) -> io::Result<()> {
        self.write(&WitnessState { format: FORMAT, cluster_id, member_id, ..WitnessState::default() })
    }

    /// # Errors
    /// The file is missing, damaged, or of another format.
    pub fn open(self, timing: &Timing) -> io::Result<Witness> {
        let state = decode(&fs::read(&self.0)?)?;
        // A process may have been killed between rename and sync.
        files::sync_parent(&self.0)?;
        Ok(Witness::new(state, Box::new(self), timing))
    }

    fn write(&self, state: &WitnessState) -> io::Result<()> {
        let encoded = state.encode_to_vec();
        files::write(&self.0, [&Sha256::digest(&encoded)[..], &encoded[..]].concat(), 0o600, Durability::Durable)
    }
}

fn decode(stored: &[u8]) -> io::Result<WitnessState> {
    let intact = stored.split_first_chunk::<32>().filter(|(sum, encoded)| Sha256::digest(encoded)[..] == sum[..]);
    match intact.and_then(|(_, encoded)| WitnessState::decode(encoded).ok()) {
        Some(state) if state.format == FORMAT => Ok(state),
        Some(state) => Err(io::Error::other(format!(
            "the file has format {}, but this build supports format {FORMAT}",
            state.format
        ))),
        None => Err(io::Error::new(io::ErrorKind::InvalidData, "the file is corrupt")),
    }
}

#[tonic::async_trait]
impl WitnessDisk for WitnessFile {
    async fn save(&self, state: WitnessState) -> io::Result<()> {
        let file = self.clone();
        tokio::task::spawn_blocking(move || file.write(&state)).await?
    }
}

#[cfg(test)]
mod tests {
    use proto::forestay::raft::v1::{Route, Vote, WitnessRequest, witness_request::Kind};
    use tonic::Code;

    use super::*;

    #[tokio::test]
    async fn a_witness_grants_only_what_its_file_has() {
        let folder = tempfile::tempdir().unwrap();
        let file = WitnessFile(folder.path().join("vote"));
        file.create(7, 3).unwrap();
        let open = || file.clone().open(&Timing::default()).unwrap();
        let request = |to_member, index| WitnessRequest {
            route: Some(Route { cluster_id: 7, from_member: 1, to_member }),
            kind: Kind::Confirm as i32,
            vote: Some(Vote { term: 2, member: 1, committed: true }),
            log_id: Some(LogId { term: 2, index }),
            leadership_transfer: false,
        };
        assert!(open().answer(request(3, 9)).await.unwrap().granted);
        let witness = open();
        assert_eq!(witness.answer(request(4, 10)).await.unwrap_err().code(), Code::FailedPrecondition);
        fs::create_dir(files::draft_path(&file.0)).unwrap();
        assert!(witness.answer(request(3, 10)).await.is_err() && witness.check_disk().await.is_err());
        assert_eq!(witness.state().required, Some(LogId { term: 2, index: 9 }));

        let stored = fs::read(&file.0).unwrap();
        for at in 0..stored.len() {
            let mut damaged = stored.clone();
            damaged[at] ^= 1;
            assert!(decode(&damaged).is_err() && decode(&stored[..at]).is_err(), "byte {at}");
        }
    }

    #[test]
    fn one_witness_joins_an_even_number_of_voters() {
        let members = [1, 2, 3].map(|id| (id, Peer { name: format!("m{id}"), ..Peer::default() }, false));
        let refusal = |name: &str, count: usize, votes: Option<bool>| {
            let present =
                votes.map(|votes| WitnessMember { id: 9, name: "w".into(), votes, ..WitnessMember::default() });
            check_admission(name, &members[..count], present.as_ref()).err().map(|status| status.code())
        };
        assert_eq!([refusal("w", 2, None), refusal("w", 2, Some(false))], [None; 2]);
        assert_eq!([refusal("w", 1, None), refusal("w", 3, None)], [Some(Code::FailedPrecondition); 2]);
        for (name, votes) in [("m1", None), ("w", Some(true)), ("other", Some(false))] {
            assert_eq!(refusal(name, 2, votes), Some(Code::AlreadyExists));
        }
    }
}
