//! The authority of the front proxy, which all API servers of a cluster share through the store, and its rotation.

use std::time::Duration;

use apiserver_request::status_error::{Result, StatusError};
use apiserver_storage::{Objects, keys, store_error};
use bytes::Bytes;
use process_runtime::tls::{self, Ca, Identity, Subject};
use proto::etcdserverpb::{
    Compare, PutRequest, RangeRequest, RequestOp, TxnRequest,
    compare::{CompareResult, CompareTarget, TargetUnion},
    request_op::Request,
};
use serde::{Deserialize, Serialize};

const NAME: &str = "front-proxy-ca";
pub(super) const CLIENT_NAME: &str = "front-proxy-client";
/// Of a server's certificate, which is made anew at each start.
const LIFETIME: Duration = Duration::from_secs(10 * 365 * 24 * 3600);
/// So many earlier authorities still lead aggregated API servers to the present one.
const CROSS_SIGNED_MAX: usize = 3;

/// A step of the rotation of the front proxy's authority. All API servers take it before any takes the next. Only the first of
/// them changes the store, and one that is a step behind changes nothing.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FrontProxyStep {
    TrustNew,
    SignWithNew,
    DropOld,
}

/// As the store has them.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Authorities {
    /// Builds without rotation read only this one.
    #[serde(flatten)]
    signer: Authority,
    next: Option<Authority>,
    /// Its certificate.
    previous: Option<String>,
    /// Each authority has a name of its own, since verifiers find issuers by name.
    #[serde(default)]
    rotations: u64,
}

#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
struct Authority {
    certificate: String,
    private_key: String,
    /// This one signed by its predecessor, that one by its own, and so on.
    #[serde(default)]
    cross_signed: Vec<String>,
}

impl Authority {
    fn generate(name: &str) -> Result<Self> {
        let made = Ca::generate(name).map_err(StatusError::internal)?;
        Ok(Self { certificate: made.cert_pem, private_key: made.key_pem, cross_signed: Vec::new() })
    }

    fn open(&self) -> Result<Ca> {
        Ca::from_pem(&self.certificate, &self.private_key).map_err(damaged)
    }
}

/// The authority that signs, in PEM format, for a cluster that moves between Kubernetes and Forestay.
pub struct FrontProxyAuthority {
    pub certificate: String,
    pub private_key: String,
}

impl FrontProxyAuthority {
    /// # Errors
    /// If the value of [`keys::FRONT_PROXY`] is damaged.
    pub fn of_stored(value: &[u8]) -> Result<Self> {
        let Authority { certificate, private_key, .. } =
            serde_json::from_slice::<Authorities>(value).map_err(damaged)?.signer;
        Ok(Self { certificate, private_key })
    }

    pub fn to_stored(self) -> Vec<u8> {
        let signer =
            Authority { certificate: self.certificate, private_key: self.private_key, cross_signed: Vec::new() };
        serde_json::to_vec(&Authorities { signer, next: None, previous: None, rotations: 0 })
            .expect("texts can be written as JSON")
    }
}

impl Authorities {
    /// Reads them, and takes `step`. The first API server of a cluster makes the authority.
    ///
    /// # Errors
    /// If the store does not answer, or has a damaged authority.
    pub async fn load(objects: &Objects, step: Option<FrontProxyStep>) -> Result<Self> {
        let key = Bytes::from_static(keys::FRONT_PROXY.as_bytes());
        loop {
            let request = RangeRequest { key: key.clone(), ..RangeRequest::default() };
            let found = objects.store().range(request).await.map_err(store_error)?;
            let (wanted, revision) = match found.kvs.first() {
                Some(pair) => {
                    let stored: Self = serde_json::from_slice(&pair.value).map_err(damaged)?;
                    let wanted = stored.clone().after(step)?;
                    if wanted == stored {
                        return Ok(stored);
                    }
                    (wanted, pair.mod_revision)
                }
                None => (Self { signer: Authority::generate(NAME)?, next: None, previous: None, rotations: 0 }, 0),
            };
            let value = serde_json::to_vec(&wanted).map_err(StatusError::internal)?;
            let put = PutRequest { key: key.clone(), value: value.into(), ..PutRequest::default() };
            let is_unchanged = Compare {
                result: CompareResult::Equal.into(),
                target: CompareTarget::Mod.into(),
                key: key.clone(),
                target_union: Some(TargetUnion::ModRevision(revision)),
                range_end: Bytes::new(),
            };
            let success = vec![RequestOp { request: Some(Request::RequestPut(put)) }];
            let transaction = TxnRequest { compare: vec![is_unchanged], success, failure: Vec::new() };
            // Where another API server was faster, its authority is read.
            objects.store().txn(transaction).await.map_err(store_error)?;
        }
    }

    fn after(mut self, step: Option<FrontProxyStep>) -> Result<Self> {
        match step {
            Some(FrontProxyStep::TrustNew) if self.next.is_none() && self.previous.is_none() => {
                self.rotations = self.rotations.wrapping_add(1);
                let mut next = Authority::generate(&format!("{NAME}-{}", self.rotations))?;
                let link = self.signer.open()?.cross_sign(&next.open()?).map_err(damaged)?;
                let earlier = self.signer.cross_signed.iter().cloned();
                next.cross_signed = [link].into_iter().chain(earlier).take(CROSS_SIGNED_MAX).collect();
                self.next = Some(next);
            }
            Some(FrontProxyStep::SignWithNew) => {
                if let Some(next) = self.next.take() {
                    self.previous = Some(std::mem::replace(&mut self.signer, next).certificate);
                }
            }
            Some(FrontProxyStep::DropOld) => self.previous = None,
            Some(FrontProxyStep::TrustNew) | None => {}
        }
        Ok(self)
    }

    /// What aggregated API servers are told to trust.
    pub fn trusted_pem(&self) -> String {
        let next = self.next.as_ref().map(|next| next.certificate.as_str());
        [self.signer.certificate.as_str()].into_iter().chain(next).chain(self.previous.as_deref()).collect()
    }

    pub fn has_issued(&self, identity: &Identity) -> bool {
        tls::is_signed_by(&identity.cert_pem, &self.signer.certificate)
    }

    /// A certificate for this server.
    pub fn issue(&self) -> Result<Identity> {
        let mut identity = self.signer.open()?.issue(&Subject::client(CLIENT_NAME, &[]), LIFETIME).map_err(damaged)?;
        identity.cert_pem.push_str(&self.signer.cross_signed.concat());
        Ok(identity)
    }
}

fn damaged(error: impl std::fmt::Display) -> StatusError {
    StatusError::internal(format!("cannot read the stored CA for aggregated API servers: {error}"))
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use apiserver_storage::testing::MemoryStore;

    use super::{FrontProxyStep::*, *};

    #[tokio::test]
    async fn api_servers_agree_on_each_step_and_a_late_one_changes_nothing() {
        let objects = Objects::new(Arc::new(MemoryStore::new()));
        let (mut earlier, mut counts) = (None, Vec::new());
        for step in [None, Some(TrustNew), Some(SignWithNew), Some(DropOld), Some(TrustNew)] {
            let (one, other) = tokio::join!(Authorities::load(&objects, step), Authorities::load(&objects, step));
            let one = one.unwrap();
            assert!(one == other.unwrap() && one == Authorities::load(&objects, earlier).await.unwrap(), "{step:?}");
            counts.push(one.trusted_pem().matches("BEGIN").count());
            earlier = step;
        }
        assert_eq!(counts, [1, 2, 2, 1, 2]);
    }

    #[test]
    fn builds_with_and_without_rotation_read_each_others_authority() {
        let released = serde_json::json!({"certificate": "c", "privateKey": "k"});
        let read: Authorities = serde_json::from_value(released.clone()).unwrap();
        let written = serde_json::to_value(read).unwrap();
        assert!(["certificate", "privateKey"].iter().all(|key| written[key] == released[key]));
    }
}
