//! Automatic certificates: what the routes request, and the Secrets in which the certificate controller responds.

use std::{
    collections::{BTreeMap, BTreeSet, VecDeque},
    net::SocketAddr,
};

use ring::digest::{SHA256, digest};

/// The namespace of the Secrets.
pub const NAMESPACE: &str = "kube-system";
/// The type of the Secrets.
pub const SECRET_TYPE: &str = "forestay.dev/gateway-certificate";
/// The namespace of the ConfigMap with the local CA's certificate.
pub const LOCAL_CA_NAMESPACE: &str = "kube-public";
/// The name of that ConfigMap, and of the Secret in [`NAMESPACE`] with the CA's key.
pub const LOCAL_CA_NAME: &str = "forestay-local-ca";
/// The key of the certificate in that ConfigMap.
pub const LOCAL_CA_KEY: &str = "ca.crt";
/// The [`Record::issuer`] of the local CA.
pub const LOCAL_ISSUER: &str = "local";
/// A reader that is further behind compares all hosts.
const CHANGES_KEPT: usize = 1024;

/// The certificates that the shared Gateway needs.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Wanted {
    /// Host names, exact or wildcard, each with the namespace that owns it.
    pub hosts: BTreeMap<String, String>,
    /// The Gateway's plain HTTP addresses. No order is placed without an address.
    pub addresses: BTreeSet<SocketAddr>,
    /// The number of changes made by [`Wanted::set`]. A published value must change its hosts only through that method.
    pub version: usize,
    /// The hosts of the latest changes, newest first.
    pub recent: VecDeque<String>,
}

impl Wanted {
    /// Sets the namespace of a host, or removes the host.
    pub fn set(&mut self, host: &str, namespace: Option<&String>) {
        if self.hosts.get(host) != namespace {
            self.hosts.remove(host);
            self.hosts.extend(namespace.map(|namespace| (host.to_owned(), namespace.clone())));
            self.recent.truncate(CHANGES_KEPT - 1);
            self.recent.push_front(host.to_owned());
            self.version += 1;
        }
    }

    /// The hosts that may differ from `known`, a copy made at `version`. For version 0, these are all hosts.
    #[must_use]
    pub fn changed_since(&self, version: usize, known: &BTreeMap<String, String>) -> BTreeSet<String> {
        match self.version.checked_sub(version) {
            Some(count) if version > 0 && count <= self.recent.len() => self.recent.range(..count).cloned().collect(),
            _ => known.keys().chain(self.hosts.keys()).cloned().collect(),
        }
    }
}

/// The name of the Secret for `host`.
#[must_use]
pub fn secret_name(host: &str) -> String {
    let readable: String = host.chars().take(40).map(|c| if c.is_ascii_alphanumeric() { c } else { '-' }).collect();
    format!("gateway-{readable}-{}", hex::encode(&digest(&SHA256, host.as_bytes()).as_ref()[..16]))
}

/// The contents of a host's Secret. Missing values are empty or 0, and times are Unix seconds.
#[derive(Clone, Default, PartialEq, Eq)]
pub struct Record {
    pub host: String,
    pub chain_pem: String,
    pub key_pem: String,
    /// [`LOCAL_ISSUER`], or the URL of the ACME directory.
    pub issuer: String,
    pub issued: i64,
    pub expires: i64,
    /// When the CA suggests renewing the certificate.
    pub suggested_renewal: i64,
    /// When to ask the CA for its suggestion again.
    pub next_check: i64,
    /// Why the certificate was not issued or renewed. An earlier one may still be valid.
    pub error: String,
    /// Consecutive orders that were started without success.
    pub attempts: i64,
    pub next_attempt: i64,
    /// The ACME directory to which `attempts` and `next_attempt` apply.
    pub attempted_issuer: String,
    /// The key authorization of a pending HTTP-01 challenge: `TOKEN.THUMBPRINT`.
    pub key_authorization: String,
}

impl Record {
    /// Reads the data of a Secret, given a lookup by key.
    pub fn read<'a>(data: impl Fn(&str) -> Option<&'a [u8]>) -> Self {
        let text = |key| String::from_utf8_lossy(data(key).unwrap_or_default()).into_owned();
        let number = |key| text(key).parse::<u32>().map_or(0, i64::from);
        Self {
            host: text("host"),
            chain_pem: text("tls.crt"),
            key_pem: text("tls.key"),
            issuer: text("issuer"),
            issued: number("issued"),
            expires: number("expires"),
            suggested_renewal: number("suggested-renewal"),
            next_check: number("next-check"),
            error: text("error"),
            attempts: number("attempts"),
            next_attempt: number("next-attempt"),
            attempted_issuer: text("attempted-issuer"),
            key_authorization: text("key-authorization"),
        }
    }

    /// The data of the Secret.
    pub fn into_data(self) -> impl Iterator<Item = (&'static str, String)> {
        let number = |value: i64| if value == 0 { String::new() } else { value.to_string() };
        let entries = [
            ("host", self.host),
            ("tls.crt", self.chain_pem),
            ("tls.key", self.key_pem),
            ("issuer", self.issuer),
            ("issued", number(self.issued)),
            ("expires", number(self.expires)),
            ("suggested-renewal", number(self.suggested_renewal)),
            ("next-check", number(self.next_check)),
            ("error", self.error),
            ("attempts", number(self.attempts)),
            ("next-attempt", number(self.next_attempt)),
            ("attempted-issuer", self.attempted_issuer),
            ("key-authorization", self.key_authorization),
        ];
        entries.into_iter().filter(|(_, value)| !value.is_empty())
    }

    /// The entry for the table's `challenges`, while one is pending.
    #[must_use]
    pub fn challenge(&self) -> Option<(String, String)> {
        let (token, _) = self.key_authorization.split_once('.')?;
        Some((format!("{}/{token}", self.host), self.key_authorization.clone()))
    }
}
