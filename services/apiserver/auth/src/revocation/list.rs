//! Which client certificates are revoked. Pure.

use std::{collections::BTreeMap, fmt, str::FromStr};

use apiserver_request::user::NODE_USER;
use jiff::Timestamp;
use process_runtime::tls::PeerCertificate;
use serde::{Deserialize, Serialize};

/// Begins the group by which the certificate of a node's proxy names its node.
pub const NODE_GROUP: &str = "forestay:node:";
/// RFC 5280 allows 20 bytes, and some programs exceed that.
const SERIAL_DIGITS_MAX: usize = 64;
const USER_BYTES_MAX: usize = 512;
/// Exceptions of one revocation; more push out the oldest. Each master needs one, and each joined node two.
const EXCEPTIONS_MAX: usize = 64;

/// What is revoked.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Name {
    /// One certificate, by its serial number as [`PeerCertificate::serial_number`] gives it.
    Serial(String),
    /// All certificates with this common name that were issued until the revocation.
    User(String),
}

/// The text is no [`Name`].
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "{0:?} does not identify a certificate: use user:NAME, or serial:HEX with the number that `openssl x509 -serial` prints"
)]
pub struct InvalidName(String);

impl FromStr for Name {
    type Err = InvalidName;

    fn from_str(text: &str) -> Result<Self, InvalidName> {
        let name = match text.split_once(':') {
            Some(("user", user)) => {
                let is_valid = (1..=USER_BYTES_MAX).contains(&user.len()) && !user.contains(char::is_control);
                is_valid.then(|| Self::User(user.to_owned()))
            }
            Some(("serial", number)) => {
                let digits = number.replace(':', "").to_ascii_uppercase();
                let is_hex = digits.bytes().all(|digit| digit.is_ascii_hexdigit());
                let first = digits.find(|digit| digit != '0').unwrap_or(digits.len().saturating_sub(1));
                (is_hex && (1..=SERIAL_DIGITS_MAX).contains(&digits.len()))
                    .then(|| Self::Serial(digits[first..].to_owned()))
            }
            _ => None,
        };
        name.ok_or_else(|| InvalidName(text.to_owned()))
    }
}

impl fmt::Display for Name {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Serial(number) => write!(f, "serial:{number}"),
            Self::User(user) => write!(f, "user:{user}"),
        }
    }
}

impl Name {
    /// The certificates of a node's kubelet and proxy.
    pub fn of_node(node: &str) -> Self {
        Self::User(format!("{NODE_USER}{node}"))
    }
}

/// A revocation as the store has it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Revocation {
    /// Seconds since 1970.
    pub revoked: i64,
    #[serde(default)]
    pub reason: String,
    /// Serial numbers of certificates that were issued after the revocation although their dates say otherwise: within its
    /// second, or by another clock.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    exceptions: Vec<String>,
}

impl Revocation {
    pub fn new(revoked: i64, reason: impl Into<String>) -> Self {
        Self { revoked, reason: reason.into(), exceptions: Vec::new() }
    }

    /// A value that cannot be read revokes everything of its name.
    pub(super) fn read(value: &[u8]) -> Self {
        serde_json::from_slice(value).unwrap_or_else(|_| Self::new(i64::MAX, "the revocation record cannot be read"))
    }

    pub(super) fn to_value(&self) -> Vec<u8> {
        serde_json::to_vec(self).expect("numbers and texts can be written as JSON")
    }

    /// Whether this revocation of one of the certificate's names applies to it.
    pub(super) fn covers(&self, name: &Name, certificate: &Certificate) -> bool {
        matches!(name, Name::Serial(_))
            || (certificate.issued <= self.revoked && !self.exceptions.contains(&certificate.serial))
    }

    /// Exempts a certificate from this revocation, whatever its date.
    pub fn except(&mut self, certificate: &Certificate) {
        if self.exceptions.len() >= EXCEPTIONS_MAX {
            self.exceptions.remove(0);
        }
        self.exceptions.push(certificate.serial.clone());
    }

    /// For the holder of a revoked certificate.
    pub(super) fn refusal(&self, name: &Name) -> String {
        let at = Timestamp::from_second(self.revoked).map(|at| format!(" at {at}")).unwrap_or_default();
        let node = match name {
            Name::User(user) => user.strip_prefix(NODE_USER),
            Name::Serial(_) => None,
        };
        match node {
            Some(node) => format!(
                "node {node} was deleted or its certificates were revoked{at}: to rejoin the cluster, run `forestay \
                 token create --print-join-command` on a master, then run the printed command on the node"
            ),
            None => format!("the client certificate was revoked{at}: ask an administrator for a new one"),
        }
    }
}

/// What revocations look at in a certificate.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Certificate {
    serial: String,
    /// Seconds since 1970.
    issued: i64,
    /// The names by which it can be revoked.
    pub(super) names: Vec<Name>,
}

impl Certificate {
    pub fn of(certificate: &PeerCertificate) -> Self {
        let serial = certificate.serial_number().unwrap_or_default();
        let subject = certificate.subject().unwrap_or_default();
        let nodes = subject.organizations.iter().filter_map(|group| group.strip_prefix(NODE_GROUP)).map(Name::of_node);
        let names = nodes.chain([Name::User(subject.common_name.clone()), Name::Serial(serial.clone())]).collect();
        Self { serial, issued: certificate.validity().map_or(i64::MIN, |time| time.issued.as_second()), names }
    }

    /// Ignores revocations by serial number, which leave the holder's other certificates valid.
    #[must_use]
    pub fn by_user_only(mut self) -> Self {
        self.names.retain(|name| matches!(name, Name::User(_)));
        self
    }
}

/// All revocations, at a revision of the store.
#[derive(Clone, Debug, Default)]
pub struct List {
    pub(super) revision: i64,
    pub(super) revocations: BTreeMap<Name, Revocation>,
}

impl FromIterator<(Name, Revocation)> for List {
    fn from_iter<I: IntoIterator<Item = (Name, Revocation)>>(revocations: I) -> Self {
        Self { revision: 0, revocations: revocations.into_iter().collect() }
    }
}

impl List {
    /// Why the certificate is refused, if it is.
    pub fn refusal(&self, certificate: &Certificate) -> Option<String> {
        certificate.names.iter().find_map(|name| {
            let revocation = self.revocations.get(name).filter(|revocation| revocation.covers(name, certificate))?;
            Some(revocation.refusal(name))
        })
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use process_runtime::tls::{Ca, Subject};

    use super::*;

    fn issued(user: &str, groups: &[&str], second: i64) -> Certificate {
        let (subject, at) = (Subject::client(user, groups), Timestamp::from_second(second).unwrap());
        let identity = Ca::create("test").unwrap().issue_at(&subject, Duration::from_secs(60), at).unwrap();
        Certificate::of(&identity.certificate().unwrap())
    }

    fn list(name: &str, revocation: Revocation) -> List {
        List { revision: 1, revocations: [(name.parse().unwrap(), revocation)].into() }
    }

    #[test]
    fn names_are_read_as_openssl_prints_them() {
        let read = |text: &str| text.parse::<Name>().map(|name| name.to_string()).ok();
        assert_eq!(read("serial:00:0a:Ff").unwrap(), "serial:AFF");
        assert_eq!(read("serial:00").unwrap(), "serial:0");
        assert_eq!(read("user:system:node:w1").unwrap(), "user:system:node:w1");
        for invalid in ["", "ann", "user:", "user:a\nb", "serial:", "serial:xyz", "serial:0é", "group:shop"] {
            assert_eq!(read(invalid), None, "{invalid}");
        }
    }

    #[test]
    fn a_user_loses_the_certificates_until_the_revocation_and_keeps_later_ones() {
        let revoked = list("user:ann", Revocation::new(1000, ""));
        let is_revoked = |user, second| revoked.refusal(&issued(user, &[], second)).is_some();
        assert_eq!([999, 1000, 1001].map(|second| is_revoked("ann", second)), [true, true, false]);
        assert!(!is_revoked("bob", 999));
    }

    #[test]
    fn a_serial_number_revokes_one_certificate_whatever_its_date() {
        let (one, other) = (issued("ann", &[], 2000), issued("ann", &[], 2000));
        let revoked = list(&format!("serial:{}", one.serial), Revocation::new(1000, ""));
        assert!(revoked.refusal(&one).is_some() && revoked.refusal(&other).is_none());
    }

    #[test]
    fn a_proxy_is_revoked_with_its_node() {
        let revoked = list("user:system:node:w1", Revocation::new(1000, ""));
        let refusal = |group| revoked.refusal(&issued("system:kube-proxy", &[group], 999));
        assert!(refusal("forestay:node:w1").unwrap().contains("forestay token create"));
        assert_eq!(refusal("forestay:node:w2"), None);
    }

    #[test]
    fn a_damaged_revocation_still_revokes() {
        assert!(list("user:ann", Revocation::read(b"{")).refusal(&issued("ann", &[], 1000)).is_some());
    }
}
