//! The keyring of a master: the authorities of cluster and store, the keys that encrypt Secrets, and the stage of their
//! rotation (docs/design/0028). Masters whose keyrings are one generation apart work together.

mod files;

use apiserver_storage::SecretsKeys;
use jiff::Timestamp;
use process_runtime::tls::{Ca, Imported, is_signed_by};
use ring::hmac;
use serde::{Deserialize, Serialize};

pub use self::files::{FILE, lock};
use crate::error::{Error, Result, require};

/// So many earlier authorities still lead clients to the present one.
const CROSS_SIGNED_MAX: usize = 3;
const CREDENTIAL_PURPOSE: &[u8] = b"forestay keyring 1";

#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Keyring {
    /// 0: the cluster has only the two authorities that it made at first, and no keyring file.
    pub generation: u64,
    pub stage: Stage,
    /// When the stage began, in seconds since 1970.
    pub since: i64,
    pub cluster: Authorities,
    pub store: Authorities,
    /// Oldest first. None is ever removed: the store's history and late writes stay readable.
    pub secrets_keys: Vec<SecretsKey>,
}

/// Each stage begins once all masters have reached the one before.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Stage {
    Idle,
    /// The newest key only decrypts.
    KeyAdded,
    KeyEncrypts,
    Rewriting,
    /// The new authorities are trusted, and the old ones sign.
    BothTrusted,
    NewSigns,
    OldDropped,
}

/// What is rotated.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Rotation {
    Encryption,
    Authorities,
}

#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Authorities {
    pub signer: Authority,
    /// During a rotation: the next one, then the previous one.
    pub other: Option<Authority>,
    /// That of an imported cluster's clients, if it had one of their own. It signs no more, and the next rotation drops it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub clients: Option<Authority>,
    /// The certificates of those that were dropped.
    pub dropped: Vec<String>,
}

/// All in PEM format.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Authority {
    pub certificate: String,
    pub key: String,
    /// Leads to an operator's root.
    chain: String,
    /// This one signed by its predecessor, that one by its own, and so on.
    cross_signed: Vec<String>,
}

#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct SecretsKey {
    pub name: String,
    /// In seconds since 1970.
    pub created: i64,
    secret: [u8; 32],
}

impl Stage {
    pub fn rotation(self) -> Option<Rotation> {
        match self {
            Self::Idle => None,
            Self::KeyAdded | Self::KeyEncrypts | Self::Rewriting => Some(Rotation::Encryption),
            Self::BothTrusted | Self::NewSigns | Self::OldDropped => Some(Rotation::Authorities),
        }
    }

    pub fn describe(self) -> &'static str {
        match self {
            Self::Idle => "no rotation is in progress",
            Self::KeyAdded => "1/3: distributing the new key to all masters",
            Self::KeyEncrypts => "2/3: encrypting with the new key",
            Self::Rewriting => "3/3: rewriting all Secrets",
            Self::BothTrusted => "1/3: trusting both the old and the new CAs",
            Self::NewSigns => "2/3: replacing all certificates",
            Self::OldDropped => "3/3: removing the old CAs",
        }
    }
}

impl Rotation {
    pub fn command(self) -> &'static str {
        match self {
            Self::Encryption => "forestay keys rotate-encryption",
            Self::Authorities => "forestay keys rotate-authorities",
        }
    }
}

impl SecretsKey {
    pub fn generate(now: Timestamp) -> Self {
        let name = format!("forestay-{:08x}", rand::random::<u32>());
        Self { name, created: now.as_second(), secret: rand::random() }
    }
}

impl From<Imported> for Authority {
    fn from(imported: Imported) -> Self {
        Self { chain: imported.chain_pem, ..Self::new(&imported.cert_pem, &imported.key_pem) }
    }
}

impl Authority {
    fn new(certificate: &str, key: &str) -> Self {
        // Masters that joined have the same texts, but for the ends of lines.
        let text = |pem: &str| pem.trim_end().replace("\r\n", "\n") + "\n";
        Self { certificate: text(certificate), key: text(key), chain: String::new(), cross_signed: Vec::new() }
    }

    pub fn generate(common_name: &str) -> Result<Self> {
        let made = Ca::generate(common_name)?;
        Ok(Self::new(&made.cert_pem, &made.key_pem))
    }

    pub fn open(&self) -> Result<Ca> {
        Ok(Ca::from_pem(&self.certificate, &self.key)?)
    }

    /// What is sent after a certificate of this authority. OpenSSL follows only the first way to a root that it finds there.
    pub fn intermediates(&self) -> String {
        self.cross_signed.concat() + &self.chain
    }

    fn hmac_key(&self) -> hmac::Key {
        hmac::Key::new(hmac::HMAC_SHA256, self.key.as_bytes())
    }
}

impl Authorities {
    fn of(signer: Authority) -> Self {
        Self { signer, other: None, clients: None, dropped: Vec::new() }
    }

    /// The signer first.
    pub fn trusted(&self) -> impl Iterator<Item = &Authority> {
        [&self.signer].into_iter().chain(&self.other).chain(&self.clients)
    }

    pub fn trusted_pem(&self) -> String {
        self.trusted().map(|authority| authority.certificate.as_str()).collect()
    }

    fn with_successor(&self, mut successor: Authority) -> Result<Self> {
        let (old, new) = (self.signer.open()?, successor.open()?);
        let name = new.name();
        // Clients find issuers by name.
        require(name != old.name(), Error::SameSubject(name.to_string()))?;
        // Its key has cross-signed its successor, which would be trusted again.
        require(
            !self.dropped.iter().any(|dropped| is_signed_by(dropped, &successor.certificate)),
            Error::RetiredKey(name),
        )?;
        let earlier = self.signer.cross_signed.iter().cloned();
        successor.cross_signed = [old.cross_sign(&new)?].into_iter().chain(earlier).take(CROSS_SIGNED_MAX).collect();
        Ok(Self { other: Some(successor), ..self.clone() })
    }

    fn switch(&mut self) {
        if let Some(other) = &mut self.other {
            std::mem::swap(&mut self.signer, other);
        }
    }

    fn drop_other(&mut self) {
        self.dropped.extend(self.other.take().into_iter().chain(self.clients.take()).map(|old| old.certificate));
    }
}

impl Keyring {
    fn first(cluster: Authority, store: Authority) -> Self {
        let (cluster, store) = (Authorities::of(cluster), Authorities::of(store));
        Self { generation: 0, stage: Stage::Idle, since: 0, cluster, store, secrets_keys: Vec::new() }
    }

    /// Of a new cluster.
    pub fn create(cluster: Authority, store: Authority, key: Option<SecretsKey>) -> Result<Self> {
        Self { generation: 1, secrets_keys: key.into_iter().collect(), ..Self::first(cluster, store) }.checked()
    }

    /// Trusts the certificates of `clients` too. It vouches for the cluster's authority, since kubelets trust no other.
    pub fn with_client_authority(mut self, clients: Option<Authority>) -> Result<Self> {
        let Some(clients) = clients.filter(|clients| clients.key != self.cluster.signer.key) else { return Ok(self) };
        let voucher = clients.open()?;
        require(voucher.may_cross_sign(), Error::CannotCrossSign(voucher.name()))?;
        self.cluster.signer.cross_signed = vec![voucher.cross_sign(&self.cluster.signer.open()?)?];
        self.cluster.clients = Some(clients);
        self.checked()
    }

    /// Begins a rotation of the key for Secrets.
    pub fn with_key(&self, key: SecretsKey, now: Timestamp) -> Self {
        let mut next = self.at(Stage::KeyAdded, now);
        next.secrets_keys.push(key);
        next
    }

    /// Begins a rotation of the authorities.
    pub fn with_authorities(&self, cluster: Authority, store: Authority, now: Timestamp) -> Result<Self> {
        let (cluster, store) = (self.cluster.with_successor(cluster)?, self.store.with_successor(store)?);
        Self { cluster, store, ..self.at(Stage::BothTrusted, now) }.checked()
    }

    /// The next stage of the rotation that is under way.
    pub fn advanced(&self, now: Timestamp) -> Self {
        let changed = |stage, change: fn(&mut Authorities)| {
            let mut next = self.at(stage, now);
            change(&mut next.cluster);
            change(&mut next.store);
            next
        };
        match self.stage {
            Stage::KeyAdded => self.at(Stage::KeyEncrypts, now),
            Stage::KeyEncrypts => self.at(Stage::Rewriting, now),
            Stage::BothTrusted => changed(Stage::NewSigns, Authorities::switch),
            Stage::NewSigns => changed(Stage::OldDropped, Authorities::drop_other),
            Stage::Idle | Stage::Rewriting | Stage::OldDropped => self.at(Stage::Idle, now),
        }
    }

    fn at(&self, stage: Stage, now: Timestamp) -> Self {
        Self { generation: self.generation + 1, stage, since: now.as_second(), ..self.clone() }
    }

    /// With one key for both, every node's certificate would open the store.
    fn checked(self) -> Result<Self> {
        let all: Vec<Ca> =
            self.cluster.trusted().chain(self.store.trusted()).map(Authority::open).collect::<Result<_>>()?;
        for (index, one) in all.iter().enumerate() {
            require(!all[..index].iter().any(|other| other.has_key_of(one)), Error::SharedKey(one.name()))?;
        }
        for given in self.cluster.trusted().filter(|given| !given.chain.is_empty()) {
            let mut links = given.chain.split_inclusive("-----END CERTIFICATE-----\n");
            let is_of_store = |link: &str| self.store.trusted().any(|store| is_signed_by(link, &store.certificate));
            require(!links.any(is_of_store), Error::StoreCaIsIssuer)?;
        }
        Ok(self)
    }

    /// The key that encrypts.
    pub fn active_key(&self) -> Option<&SecretsKey> {
        self.secrets_keys.iter().nth_back(usize::from(self.stage == Stage::KeyAdded))
    }

    pub fn storage_keys(&self) -> SecretsKeys {
        SecretsKeys {
            keys: self.secrets_keys.iter().map(|key| (key.name.clone(), key.secret)).collect(),
            active: self.active_key().map(|key| key.name.clone()),
        }
    }

    /// The old authority, while it is trusted and cannot vouch for the new one: the API keeps a certificate of it so long.
    pub fn old_api_authority(&self) -> Option<&Authority> {
        let old = self.cluster.other.as_ref().filter(|_| self.stage == Stage::NewSigns);
        old.filter(|old| old.open().is_ok_and(|old| !old.may_cross_sign()))
    }

    /// The issuer of the API's certificate.
    pub fn api_authority(&self) -> &Authority {
        self.old_api_authority().unwrap_or(&self.cluster.signer)
    }

    /// Shows that `master` has this keyring, and reveals nothing of it. Nobody without the keyring can compute it.
    pub fn proof(&self, master: &str) -> String {
        hex::encode(hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, self.to_json().as_bytes()), master.as_bytes()))
    }

    /// The secret with which a master asks another for its keyring.
    pub fn credential(&self) -> String {
        hex::encode(hmac::sign(&self.store.signer.hmac_key(), CREDENTIAL_PURPOSE))
    }

    /// Whether it comes from the key of an authority that the store trusts.
    pub fn accepts(&self, credential: &str) -> bool {
        let tag = hex::decode(credential).unwrap_or_default();
        self.store.trusted().any(|authority| hmac::verify(&authority.hmac_key(), CREDENTIAL_PURPOSE, &tag).is_ok())
    }

    /// One line.
    pub fn to_json(&self) -> String {
        serde_json::to_string(self).expect("a keyring has only texts, numbers and lists") + "\n"
    }

    pub fn from_json(text: &str) -> Result<Self> {
        // The error of serde could quote a key.
        serde_json::from_str(text).map_err(|_| Error::CorruptKeyring)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const NOW: Timestamp = Timestamp::UNIX_EPOCH;

    fn authority(name: &str) -> Authority {
        Authority::generate(name).unwrap()
    }

    fn until_idle(before: &Keyring, begun: Keyring) -> Vec<Keyring> {
        let later = std::iter::successors(Some(begun), |last| last.stage.rotation().map(|_| last.advanced(NOW)));
        [before.clone()].into_iter().chain(later).collect()
    }

    #[test]
    fn the_authority_of_imported_clients_is_trusted_until_a_rotation_drops_the_old_ones() {
        let (clients, plain) = (authority("clients"), Keyring::create(authority("a"), authority("b"), None).unwrap());
        assert!(!plain.to_json().contains("\"clients\""), "masters of earlier builds prove the same text");
        let first = plain.with_client_authority(Some(clients.clone())).unwrap();
        let stages = until_idle(&first, first.with_authorities(authority("c"), authority("d"), NOW).unwrap());
        let is_trusted = |keyring: &Keyring| keyring.cluster.trusted().any(|trusted| *trusted == clients);
        assert_eq!(stages.iter().map(is_trusted).collect::<Vec<_>>(), [true, true, true, false, false]);
        assert!(is_signed_by(&first.cluster.signer.intermediates(), &clients.certificate));
    }

    #[test]
    fn masters_one_generation_apart_read_and_trust_each_other() {
        let first = Keyring::create(authority("a"), authority("b"), Some(SecretsKey::generate(NOW))).unwrap();
        let keys = until_idle(&first, first.with_key(SecretsKey::generate(NOW), NOW));
        let authorities = until_idle(&first, first.with_authorities(authority("c"), authority("d"), NOW).unwrap());
        for pair in keys.windows(2).chain(authorities.windows(2)) {
            for (one, other) in [(&pair[0], &pair[1]), (&pair[1], &pair[0])] {
                assert!(other.secrets_keys.contains(one.active_key().unwrap()), "{:?}", one.stage);
                assert!(other.cluster.trusted().any(|trusted| *trusted == one.cluster.signer), "{:?}", one.stage);
                assert!(other.accepts(&one.credential()) && one.proof("m1") != other.proof("m1"), "{:?}", one.stage);
            }
        }
        assert!(keys[4].active_key() != first.active_key());
        assert!(!authorities[4].accepts(&first.credential()) && !first.accepts(""));
        assert!(authorities[4].with_authorities(first.cluster.signer, authority("e"), NOW).is_err());
    }

    #[test]
    fn files_that_a_crash_has_left_behind_are_made_from_the_keyring() {
        let folder = tempfile::tempdir().unwrap();
        let first = Keyring::create(authority("a"), authority("b"), None).unwrap();
        first.save(folder.path()).unwrap();
        let next = first.with_authorities(authority("c"), authority("d"), NOW).unwrap().advanced(NOW);
        std::fs::write(folder.path().join(FILE), next.to_json()).unwrap();
        assert!(Keyring::load_or_create(folder.path()).unwrap() == next);
        for (name, text) in next.files() {
            assert_eq!(std::fs::read_to_string(folder.path().join(name)).unwrap(), text);
        }
    }
}
