//! Join tokens: who may join, as what, and until when. Pure.
//!
//! An administrator copies a token from a master to the new machine. It authenticates the machine, and contains the
//! CA's fingerprint, so that the machine authenticates the master before it sends the secret. The cluster stores only
//! a hash of the secret, in a Secret of `kube-system`.

use std::{collections::BTreeMap, fmt, str::FromStr};

use clap::ValueEnum;
use hex::FromHex;
use jiff::{Timestamp, Unit};
use process_runtime::tls::Fingerprint;
use proto::k8s::{core::v1::Secret, meta::v1::ObjectMeta};
use sha2::{Digest, Sha256};

pub const NAMESPACE: &str = "kube-system";
/// The type of the Secrets that hold tokens.
pub const TYPE: &str = "forestay.dev/join-token";
const PREFIX: &str = "join-token-";

const ID_LENGTH: usize = 6;
/// 36^16 possibilities: too many to guess while the token is valid.
const SECRET_LENGTH: usize = 16;
const LETTERS: &[u8; 36] = b"abcdefghijklmnopqrstuvwxyz0123456789";

/// What a machine is in the cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum MachineKind {
    /// Runs pods
    Node,
    /// Runs the store and the control plane; receives the cluster's CA keys
    Master,
    /// Adds a third vote to two masters; receives neither data nor keys
    Witness,
}

impl fmt::Display for MachineKind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Node => "node",
            Self::Master => "master",
            Self::Witness => "witness",
        })
    }
}

/// A token as it is copied: `id.secret.fingerprint`.
#[derive(Clone, PartialEq, Eq)]
pub struct Token {
    pub id: String,
    pub secret: String,
    /// The fingerprint of the cluster CA's certificate.
    pub authority: Fingerprint,
}

impl Token {
    pub fn create(authority: Fingerprint) -> Self {
        let letters = |count| (0..count).map(|_| char::from(LETTERS[rand::random_range(0..LETTERS.len())])).collect();
        Self { id: letters(ID_LENGTH), secret: letters(SECRET_LENGTH), authority }
    }
}

/// Keeps the secret out of logs.
impl fmt::Debug for Token {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Token").field("id", &self.id).finish_non_exhaustive()
    }
}

impl fmt::Display for Token {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}.{}.{}", self.id, self.secret, hex::encode(self.authority))
    }
}

/// The text is no complete token.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("a token has the form id.secret.fingerprint: copy the whole line that `forestay token create` prints")]
pub struct MalformedToken;

impl FromStr for Token {
    type Err = MalformedToken;

    fn from_str(text: &str) -> Result<Self, MalformedToken> {
        let parts: Vec<&str> = text.trim().split('.').collect();
        let [id, secret, authority] = parts[..] else { return Err(MalformedToken) };
        let is_of = |text: &str, length| text.len() == length && text.bytes().all(|letter| LETTERS.contains(&letter));
        if !is_of(id, ID_LENGTH) || !is_of(secret, SECRET_LENGTH) {
            return Err(MalformedToken);
        }
        Ok(Self {
            id: id.to_owned(),
            secret: secret.to_owned(),
            authority: Fingerprint::from_hex(authority).map_err(|_| MalformedToken)?,
        })
    }
}

/// A token as the cluster stores it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TokenRecord {
    pub id: String,
    pub secret_hash: String,
    pub kind: MachineKind,
    /// `None`: never expires.
    pub expires: Option<Timestamp>,
    pub description: String,
    /// The token is valid only while this CA is trusted. Versions before 0.4 did not store it.
    pub ca: Option<Fingerprint>,
}

/// Why a token was rejected.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum TokenError {
    #[error("this cluster has no such token (it may have been deleted): create one with `forestay token create{}` on a master", flag(.0))]
    Unknown(MachineKind),
    #[error("the token {id} expired at {at}: create a new one with `forestay token create{}` on a master", flag(.kind))]
    Expired { id: String, at: Timestamp, kind: MachineKind },
    #[error("the token {id} is for a {expected}, but this machine is joining as a {kind}: create a matching token with `forestay token create{}` on a master", flag(.kind))]
    WrongKind { id: String, expected: MachineKind, kind: MachineKind },
    #[error(
        "the token {0} was modified, or was not created by a master running version 0.3 or later with the current CA: create a new one with `forestay token create --for {1}` on such a master"
    )]
    Unsealed(String, MachineKind),
    #[error(
        "the token {0} was created before a CA rotation: create a new one with `forestay token create --for {1}` on a master"
    )]
    RotatedCa(String, MachineKind),
}

fn flag(kind: &MachineKind) -> String {
    if *kind == MachineKind::Node { String::new() } else { format!(" --for {kind}") }
}

impl TokenRecord {
    pub fn of(token: &Token, kind: MachineKind, expires: Option<Timestamp>, description: String) -> Self {
        Self {
            id: token.id.clone(),
            secret_hash: hash(&token.secret),
            kind,
            expires,
            description,
            ca: Some(token.authority),
        }
    }

    /// Checks the secret, the kind of machine and the expiry.
    ///
    /// # Errors
    /// Says what to do. Without the right secret the error reveals nothing about the token.
    pub fn validate(&self, secret: &str, kind: MachineKind, now: Timestamp) -> Result<(), TokenError> {
        let id = self.id.clone();
        if hash(secret) != self.secret_hash {
            return Err(TokenError::Unknown(kind));
        }
        if self.kind != kind {
            return Err(TokenError::WrongKind { id, expected: self.kind, kind });
        }
        match self.expires {
            Some(at) if at <= now => Err(TokenError::Expired { id, at, kind }),
            _ => Ok(()),
        }
    }

    pub fn is_expired(&self, now: Timestamp) -> bool {
        self.expires.is_some_and(|at| at <= now)
    }

    pub fn to_secret(&self) -> Secret {
        let mut data = BTreeMap::from([
            ("token-id", self.id.clone()),
            ("secret-sha256", self.secret_hash.clone()),
            ("for", self.kind.to_string()),
            ("description", self.description.clone()),
        ]);
        if let Some(expires) = self.expires {
            data.insert("expiration", expires.round(Unit::Second).unwrap_or(expires).to_string());
        }
        data.extend(self.ca.map(|ca| ("ca-sha256", hex::encode(ca))));
        let metadata =
            ObjectMeta { name: object_name(&self.id), namespace: NAMESPACE.to_owned(), ..ObjectMeta::default() };
        Secret {
            metadata: Some(metadata),
            r#type: TYPE.to_owned(),
            data: data.into_iter().map(|(key, text)| (key.to_owned(), text.into_bytes())).collect(),
            ..Secret::default()
        }
    }

    /// `None` where the object is no valid token.
    pub fn read(secret: &Secret) -> Option<Self> {
        let text = |key: &str| secret.data.get(key).and_then(|bytes| String::from_utf8(bytes.clone()).ok());
        let expires = match text("expiration") {
            Some(time) => Some(time.parse().ok()?),
            None => None,
        };
        // A finalizer must not keep a deleted token alive.
        let is_deleted = secret.metadata.as_ref().is_some_and(|meta| meta.deletion_timestamp.is_some());
        (secret.r#type == TYPE && !is_deleted).then_some(())?;
        Some(Self {
            id: text("token-id")?,
            secret_hash: text("secret-sha256")?,
            kind: MachineKind::from_str(&text("for")?, false).ok()?,
            expires,
            description: text("description").unwrap_or_default(),
            ca: text("ca-sha256").map(Fingerprint::from_hex).transpose().ok()?,
        })
    }
}

/// The name of the Secret that holds a token.
pub fn object_name(id: &str) -> String {
    format!("{PREFIX}{id}")
}

fn hash(secret: &str) -> String {
    hex::encode(Sha256::digest(secret))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(second: i64) -> Timestamp {
        Timestamp::from_second(second).unwrap()
    }

    #[test]
    fn a_token_survives_being_copied_and_half_of_one_does_not() {
        let token = Token::create([7; 32]);
        assert_eq!(format!(" {token}\n").parse::<Token>(), Ok(token.clone()));
        let text = token.to_string();
        for cut in [&text[..text.len() - 1], &text[1..], "", "a.b.c", &text.replace('.', ":"), &format!("{text}.")] {
            assert_eq!(cut.parse::<Token>(), Err(MalformedToken), "{cut}");
        }
        assert!(!format!("{token:?}").contains(&token.secret));
    }

    #[test]
    fn damaged_tokens_and_records_are_read_or_refused() {
        let token = Token { id: "abcdef".into(), secret: "0123456789abcdef".into(), authority: [7; 32] };
        fuzzing::fuzz(&[token.to_string()], &[".", "\u{e9}", "+", "\n"], |bytes| {
            let Ok(read) = String::from_utf8_lossy(bytes).parse::<Token>() else { return false };
            assert_eq!(read.to_string().parse::<Token>(), Ok(read));
            true
        });
        let stored = TokenRecord::of(&token, MachineKind::Node, None, String::new()).to_secret();
        fuzzing::fuzz(&["2026-12-22T21:31:07Z"], &["+25:00", "[UTC]", "-009999"], |bytes| {
            let mut stored = stored.clone();
            stored.data.insert("expiration".to_owned(), bytes.to_vec());
            let Some(record) = TokenRecord::read(&stored) else { return false };
            assert!(record.validate("guessed", MachineKind::Node, at(0)).is_err());
            true
        });
    }

    #[test]
    fn a_token_lets_in_who_knows_it_for_its_part_and_in_its_time() {
        let token = Token::create([0; 32]);
        let record = TokenRecord::of(&token, MachineKind::Node, Some(at(100)), "for w1".to_owned());
        let kept = record.to_secret();
        assert!(kept.data.values().all(|value| value.as_slice() != token.secret.as_bytes()));
        let record = TokenRecord::read(&kept).unwrap();
        assert_eq!(record.validate(&token.secret, MachineKind::Node, at(99)), Ok(()));
        let error = |secret: &str, kind, now| record.validate(secret, kind, at(now)).unwrap_err().to_string();
        assert!(error(&token.secret, MachineKind::Node, 100).contains("expired at 1970-01-01T00:01:40Z"));
        assert!(error("guessed", MachineKind::Node, 99).contains("no such token"));
        assert!(error(&token.secret, MachineKind::Master, 99).contains("is for a node"));
        assert!(error(&token.secret, MachineKind::Master, 99).contains("create --for master"));
        let forever = TokenRecord::of(&token, MachineKind::Master, None, String::new());
        assert_eq!(TokenRecord::read(&forever.to_secret()), Some(forever));
    }
}
