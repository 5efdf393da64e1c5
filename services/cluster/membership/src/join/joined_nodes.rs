//! Records which machine holds the certificates of each node name (docs/design/0052).
//!
//! A join with a token takes the name over and revokes its earlier certificates. Joins and renewals both write the record
//! with compare-and-swap, so a renewal that races with a join is either rejected or covered by the revocation.

use std::net::IpAddr;

use apiserver_auth::revocation::{Certificate, NODE_USER, Name, Revocation, Revocations};
use apiserver_storage::Store;
use forestay_operations::store_records;
use forestay_pki::server_chain::split_pem;
use process_runtime::tls::PeerCertificate;
use proto::forestay::cluster::v1::JoinedNode;
use serde::{Deserialize, Serialize};
use tonic::Status;

use crate::revocations::grpc_status;

const PREFIX: &str = "joined-nodes/";
const ATTEMPTS_MAX: usize = 8;
/// Reason of a revocation that is only a precaution: versions before 0.4 issued certificates without a record.
pub const FIRST_JOIN: &str = "issued before the node first joined";
const REPLACED: &str = "superseded by a join with a token";

#[derive(Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
struct Record {
    /// The most recent kubelet certificate, in PEM format.
    certificate: String,
    /// The latest dates among all certificates of this machine, as Unix time. Clocks and lifetimes can change.
    issued: i64,
    expires: i64,
    address: String,
    token_id: String,
}

/// How a machine authenticated its request for certificates.
pub(crate) enum Credential<'a> {
    Token { id: &'a str },
    Certificate(&'a PeerCertificate),
}

pub(crate) struct JoinedNodes<'a> {
    pub store: &'a dyn Store,
    pub revocations: &'a Revocations,
}

impl JoinedNodes<'_> {
    /// Records the new kubelet and proxy certificates of `node`. They must not be handed out if this fails.
    pub async fn register(
        &self,
        node: &str,
        source: IpAddr,
        credential: &Credential<'_>,
        issued_pem: [&str; 2],
    ) -> Result<(), Status> {
        let (kubelet, proxy) = (parse(issued_pem[0])?, parse(issued_pem[1])?);
        // The proxy's certificate is signed last.
        let validity =
            proxy.validity().ok_or_else(|| Status::internal("the new certificate has an invalid validity period"))?;
        let (key, name) = (format!("{PREFIX}{node}"), Name::of_node(node));
        let certificates = [&kubelet, &proxy].map(Certificate::of);
        let is_new_name = !self.revocations.may_concern(&format!("{NODE_USER}{node}"));
        for _ in 0..ATTEMPTS_MAX {
            let (previous, revision) = store_records::get::<Record>(self.store, &key).await?;
            let mut record = Record {
                certificate: issued_pem[0].to_owned(),
                issued: previous.issued.max(validity.issued.as_second()),
                expires: validity.ends.as_second(),
                address: source.to_string(),
                token_id: previous.token_id,
            };
            match credential {
                Credential::Token { id } => {
                    let reason = if revision == 0 && is_new_name { FIRST_JOIN } else { REPLACED };
                    let mut revocation = Revocation::new(record.issued, reason);
                    certificates.iter().for_each(|certificate| revocation.except(certificate));
                    self.revocations.create(&name, &revocation).await.map_err(grpc_status)?;
                    record.token_id = (*id).to_owned();
                }
                Credential::Certificate(_) => record.expires = record.expires.max(previous.expires),
            }
            let renewed = credential.certificate().map(Certificate::of);
            for certificate in &certificates {
                self.revocations.admit(certificate, renewed.as_ref()).await.map_err(grpc_status)?;
            }
            if store_records::replace(self.store, &key, revision, &record).await? {
                return Ok(());
            }
        }
        Err(Status::unavailable(format!("another machine is requesting certificates for node {node}: try again")))
    }

    /// Lists the machines whose certificates are neither expired nor revoked.
    pub async fn list(&self, trusted_pem: &str, now_seconds: i64) -> Result<Vec<JoinedNode>, Status> {
        let mut nodes = Vec::new();
        for (name, record) in store_records::list::<Record>(self.store, PREFIX).await? {
            let Record { certificate, expires, address, token_id, .. } = record;
            let certificate = parse(&certificate)?;
            let is_revoked = self.revocations.refusal(&Certificate::of(&certificate).by_user_only()).is_some();
            if expires >= now_seconds && !is_revoked {
                let has_untrusted_ca = !split_pem(trusted_pem).any(|ca| certificate.is_signed_by(ca));
                nodes.push(JoinedNode { name, address, token_id, expires, has_untrusted_ca });
            }
        }
        Ok(nodes)
    }
}

impl Credential<'_> {
    /// The certificate that is being renewed.
    pub fn certificate(&self) -> Option<&PeerCertificate> {
        match self {
            Self::Token { .. } => None,
            Self::Certificate(certificate) => Some(certificate),
        }
    }
}

fn parse(pem: &str) -> Result<PeerCertificate, Status> {
    PeerCertificate::from_pem(pem)
        .map_err(|error| Status::internal(format!("cannot parse a node certificate: {error}")))
}
