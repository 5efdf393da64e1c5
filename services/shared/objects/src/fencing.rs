//! Fencing tokens: a leader sends one with each write, which is then stored only if no later term has begun (design 0034).

use std::{fmt, str::FromStr};

use proto::{Kind, k8s::coordination::v1::Lease};

/// The header of a request, or key of gRPC metadata, with a [`Token`].
pub const HEADER: &str = "forestay-fencing-token";
/// The namespace of [`LEASES`].
pub const NAMESPACE: &str = "kube-system";
/// The Leases whose terms the API server records.
pub const LEASES: [&str; 2] = ["kube-controller-manager", "kube-scheduler"];

/// A term of leadership, written as `kube-scheduler=41`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Token {
    /// One of [`LEASES`].
    pub lease: &'static str,
    /// The revision at which the leader acquired it.
    pub revision: i64,
}

#[derive(Debug, PartialEq, Eq, thiserror::Error)]
#[error("invalid {HEADER} header {0:.80?}: expected LEASE=RESOURCE_VERSION, where LEASE is one of {LEASES:?}")]
pub struct InvalidToken(String);

impl FromStr for Token {
    type Err = InvalidToken;

    fn from_str(text: &str) -> Result<Self, InvalidToken> {
        let token = text.split_once('=').and_then(|(name, revision)| {
            let revision = revision.parse().ok().filter(|revision| (1..i64::MAX).contains(revision))?;
            Some(Self { lease: fenced_lease(NAMESPACE, name)?, revision })
        });
        token.ok_or_else(|| InvalidToken(text.to_owned()))
    }
}

impl fmt::Display for Token {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}={}", self.lease, self.revision)
    }
}

/// The name of a Lease, if it is one of [`LEASES`].
pub fn fenced_lease(namespace: &str, name: &str) -> Option<&'static str> {
    LEASES.into_iter().find(|lease| namespace == NAMESPACE && *lease == name)
}

/// The name of the Lease, if writing `new` begins a term of one of [`LEASES`]: it gets a holder, or its holder acquires it again.
pub fn begun_term(new: &Lease, old: Option<&Lease>) -> Option<&'static str> {
    let term = |lease: &Lease| {
        let spec = lease.spec.as_ref()?;
        Some((spec.holder_identity.clone().filter(|holder| !holder.is_empty())?, spec.acquire_time))
    };
    let name = fenced_lease(&new.meta().namespace, &new.meta().name)?;
    (Some(term(new)?) != old.and_then(term)).then_some(name)
}

#[cfg(test)]
mod tests {
    use proto::k8s::meta::v1::MicroTime;

    use super::*;

    fn lease(name: &str, holder: &str, acquired: i64) -> Lease {
        let mut lease = Lease::default();
        (lease.meta_mut().namespace, lease.meta_mut().name) = (NAMESPACE.to_owned(), name.to_owned());
        let spec = lease.spec.get_or_insert_default();
        spec.holder_identity = Some(holder.to_owned());
        spec.acquire_time = Some(MicroTime { seconds: acquired, nanos: 0 });
        lease
    }

    #[test]
    fn a_term_begins_with_each_acquisition_and_not_with_a_renewal_or_release() {
        let held = lease("kube-scheduler", "a", 1);
        let begins = |holder, acquired| begun_term(&lease("kube-scheduler", holder, acquired), Some(&held)).is_some();
        assert_eq!([begins("b", 1), begins("a", 2), begins("a", 1), begins("", 1)], [true, true, false, false]);
        assert_eq!(begun_term(&held, None), Some("kube-scheduler"));
        assert_eq!(begun_term(&lease("an-operator", "a", 1), None), None);
    }

    #[test]
    fn a_token_names_a_fenced_lease_and_a_revision() {
        let token = Token { lease: "kube-scheduler", revision: 41 };
        assert_eq!(token.to_string().parse(), Ok(token));
        for text in ["", "kube-scheduler", "other=1", "kube-scheduler=0", "kube-scheduler=9223372036854775807"] {
            assert_eq!(text.parse::<Token>(), Err(InvalidToken(text.to_owned())));
        }
    }
}
