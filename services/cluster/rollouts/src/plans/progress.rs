//! The ConfigMap in which masters agree on the next keyring, and report the one that they have. It holds no secret. Pure.

use forestay_pki::keyring::{Keyring, Stage};
use proto::{Kind, k8s::core::v1::ConfigMap};
use serde::{Deserialize, Serialize, de::DeserializeOwned};
use serde_json::json;
use sha2::{Digest, Sha256};

pub const NAMESPACE: &str = "kube-system";
pub const NAME: &str = "key-rotation";
const PROPOSAL: &str = "proposal";
/// For `stay doctor`: the command that finishes the rotation, and the stage.
const UNFINISHED: &str = "unfinished";
const STAGE: &str = "stage";
/// For `stay doctor`: when the last CA was dropped, as Unix time. Earlier backups would restore it.
const CA_DROPPED: &str = "ca-dropped";

/// A [`digest`]. On the namespace `kube-system`, which every node may watch: what nodes should have. On a Node: what it has.
pub const AUTHORITIES: &str = "forestay.dev/authorities";

#[derive(Clone)]
pub struct Progress(pub ConfigMap);

/// The keyring that one master has made as the next one.
#[derive(Serialize, Deserialize)]
pub struct Proposal {
    pub generation: u64,
    pub master: String,
    proof: String,
}

/// The keyring that a master has on its disk and in use.
#[derive(PartialEq, Eq, Serialize, Deserialize)]
pub struct Report {
    pub generation: u64,
    /// The URL at which other masters fetch it.
    pub server: String,
    proof: String,
}

impl Proposal {
    pub fn is_of(&self, keyring: &Keyring) -> bool {
        self.proof == keyring.proof("")
    }
}

impl Report {
    pub fn new(keyring: &Keyring, master: &str, server: String) -> Self {
        Self { generation: keyring.generation, server, proof: keyring.proof(master) }
    }

    pub fn key(master: &str) -> String {
        format!("master.{master}")
    }
}

impl Progress {
    pub fn empty() -> Self {
        let mut map = ConfigMap::default();
        let meta = map.meta_mut();
        (meta.namespace, meta.name) = (NAMESPACE.to_owned(), NAME.to_owned());
        Self(map)
    }

    /// The proposal, unless `present` has reached it.
    pub fn proposal_after(&self, present: &Keyring) -> Option<Proposal> {
        self.read::<Proposal>(PROPOSAL).filter(|proposal| proposal.generation > present.generation)
    }

    pub fn report(&self, master: &str) -> Option<Report> {
        self.read(&Report::key(master))
    }

    pub fn has_reported(&self, master: &str, keyring: &Keyring) -> bool {
        self.report(master).is_some_and(|report| report.proof == keyring.proof(master))
    }

    pub fn with_proposal(mut self, master: &str, next: &Keyring) -> Self {
        let proposal = Proposal { generation: next.generation, master: master.to_owned(), proof: next.proof("") };
        let data = &mut self.0.data;
        data.insert(PROPOSAL.to_owned(), json!(proposal).to_string());
        data.insert(STAGE.to_owned(), next.stage.describe().to_owned());
        if next.stage == Stage::OldDropped {
            data.insert(CA_DROPPED.to_owned(), next.since.to_string());
        }
        data.remove(UNFINISHED);
        data.extend(next.stage.rotation().map(|rotation| (UNFINISHED.to_owned(), rotation.command().to_owned())));
        self
    }

    fn read<T: DeserializeOwned>(&self, key: &str) -> Option<T> {
        serde_json::from_str(self.0.data.get(key)?).ok()
    }
}

/// Stands for the trusted authorities, and by their order for the one that signs.
pub fn digest(ca_pem: &str) -> String {
    hex::encode(&Sha256::digest(ca_pem.trim())[..8])
}

/// Sets [`AUTHORITIES`].
pub fn annotation_patch(digest: &str) -> String {
    json!({"metadata": {"annotations": {AUTHORITIES: digest}}}).to_string()
}
