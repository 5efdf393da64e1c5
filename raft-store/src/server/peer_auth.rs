//! Peer authentication: which member a connection on the peer port belongs to.
//!
//! A certificate of the right authority is not sufficient, since the authority often issues client certificates as
//! well, and no member may impersonate another. A certificate that is valid for a member's peer URL authenticates that
//! member; it needs one to be reachable anyway. See docs/design/0004.

use std::sync::atomic::{AtomicU64, Ordering};

use process_runtime::{grpc::ConnectInfo, tls::PeerCertificate};
use proto::forestay::raft::v1::Peer;
use tonic::{Request, Status};

/// The peer of a connection. Without a certificate it is a local process on plain HTTP.
pub struct PeerIdentity {
    certificate: Option<PeerCertificate>,
    /// The member it was authenticated as; 0 for none. Checked once per stream, not per message.
    verified_as: AtomicU64,
}

/// The result of checking a certificate for a member.
#[derive(Debug, PartialEq, Eq)]
enum Verdict {
    IsMember,
    /// The certificate belongs to no known member. It may be that of a member which is new or has moved, if this one
    /// lags.
    IsNew,
}

impl PeerIdentity {
    pub fn of<T>(request: &Request<T>) -> PeerIdentity {
        let info = request.extensions().get::<ConnectInfo>();
        PeerIdentity { certificate: info.and_then(|info| info.certificate.clone()), verified_as: AtomicU64::new(0) }
    }

    /// Checks that the peer can be a member at all.
    ///
    /// # Errors
    /// It has a client certificate.
    pub fn check_kind(&self) -> Result<(), Status> {
        match &self.certificate {
            Some(certificate) if !certificate.allows_server_auth() => Err(Status::permission_denied(
                "the certificate presented is only a client certificate; a member's certificate must also allow server authentication",
            )),
            _ => Ok(()),
        }
    }

    /// Checks that the peer may act as the member `claimed`.
    ///
    /// # Errors
    /// It has a client's or another member's certificate; with `knows_all`, also one of an unknown member.
    pub fn check(
        &self,
        claimed: u64,
        members: impl FnOnce() -> Vec<(u64, Peer, bool)>,
        knows_all: bool,
    ) -> Result<(), Status> {
        let Some(certificate) = &self.certificate else { return Ok(()) };
        if self.verified_as.load(Ordering::Relaxed) == claimed && claimed != 0 {
            return Ok(());
        }
        self.check_kind()?;
        let members = members();
        match verify(claimed, &members, |host| certificate.is_valid_for(host))? {
            Verdict::IsMember => self.verified_as.store(claimed, Ordering::Relaxed),
            Verdict::IsNew if knows_all => return Err(refused(claimed, &members, "not valid for any member")),
            Verdict::IsNew => {}
        }
        Ok(())
    }

    /// Checks that the peer's certificate is valid for `urls`, its future peer URLs.
    ///
    /// # Errors
    /// The certificate is for other hosts.
    pub fn check_urls(&self, urls: &[String]) -> Result<(), Status> {
        let Some(certificate) = &self.certificate else { return Ok(()) };
        match urls.iter().find(|url| !matches_url(url, &|host| certificate.is_valid_for(host))) {
            Some(url) => Err(Status::permission_denied(format!(
                "the certificate is not valid for the host of {url}, so other members would be unable to connect to this one"
            ))),
            None => Ok(()),
        }
    }
}

fn verify(claimed: u64, members: &[(u64, Peer, bool)], is_valid_for: impl Fn(&str) -> bool) -> Result<Verdict, Status> {
    let is_of = |peer: &Peer| peer.peer_urls.iter().any(|url| matches_url(url, &is_valid_for));
    match members.iter().find(|(id, ..)| *id == claimed) {
        // It may have replaced a known member on the same host.
        None => Ok(Verdict::IsNew),
        Some((_, peer, _)) if is_of(peer) => Ok(Verdict::IsMember),
        Some(_) => match members.iter().find(|(_, peer, _)| is_of(peer)) {
            Some((_, other, _)) => Err(refused(claimed, members, &format!("valid for {}", other.peer_urls.join(", ")))),
            None => Ok(Verdict::IsNew),
        },
    }
}

fn matches_url(url: &str, is_valid_for: &dyn Fn(&str) -> bool) -> bool {
    // URLs with plain HTTP have no certificate.
    let hosts = process_runtime::tls::endpoints(&[url.to_owned()]).unwrap_or_default();
    hosts.iter().any(|(host, _)| is_valid_for(host))
}

fn refused(claimed: u64, members: &[(u64, Peer, bool)], shown: &str) -> Status {
    let known = members.iter().find(|(id, ..)| *id == claimed);
    let at = known.map_or_else(|| "an unknown address".to_owned(), |(_, peer, _)| peer.peer_urls.join(", "));
    Status::permission_denied(format!(
        "the certificate is {shown}, but it was presented by member {claimed:x} at {at}: give each member a --peer-cert-file that is valid for its host"
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn members() -> Vec<(u64, Peer, bool)> {
        let member = |id, host: &str| {
            let peer_urls = vec![format!("https://{host}:2380")];
            (id, Peer { peer_urls, ..Peer::default() }, false)
        };
        vec![member(1, "n1.local"), member(2, "n2.local"), member(3, "[::1]")]
    }

    /// Checks a certificate for `hosts` that is used by a member.
    fn verdict(claimed: u64, hosts: &[&str]) -> Result<Verdict, String> {
        verify(claimed, &members(), |host| hosts.contains(&host)).map_err(|status| status.message().to_owned())
    }

    #[test]
    fn who_may_answer_at_a_members_address_may_speak_as_that_member_and_as_no_other() {
        assert_eq!(verdict(1, &["n1.local", "localhost"]), Ok(Verdict::IsMember));
        assert_eq!(verdict(3, &["::1"]), Ok(Verdict::IsMember));
        let refused = verdict(1, &["n2.local"]).unwrap_err();
        assert!(
            refused.contains("for https://n2.local:2380") && refused.contains("at https://n1.local:2380"),
            "{refused}"
        );
    }

    #[test]
    fn members_that_share_a_certificate_are_each_let_in() {
        for claimed in 1..=2 {
            assert_eq!(verdict(claimed, &["n1.local", "n2.local"]), Ok(Verdict::IsMember));
        }
    }

    #[test]
    fn one_that_is_new_or_has_moved_is_told_from_an_impostor() {
        assert_eq!(verdict(4, &["n4.local"]), Ok(Verdict::IsNew));
        assert_eq!(verdict(4, &["n2.local"]), Ok(Verdict::IsNew), "it may have taken the place of the second");
        assert_eq!(verdict(1, &["elsewhere.local"]), Ok(Verdict::IsNew));
    }
}
