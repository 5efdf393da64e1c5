//! CertificateSigningRequests: approves those of kubelets that may have their certificate, signs for the built-in signers
//! what is approved, and deletes old ones. Beside it: the API's trust bundle, and old requests of pods.

mod cleaner;
mod plan;
mod publisher;
mod signer;

use std::{collections::HashMap, sync::Arc, time::Duration};

use api_client::{Client, Error, Reflector};
use controller_runtime::{Action, Controller, Key, Watches};
use jiff::Timestamp;
use parking_lot::Mutex;
use process_runtime::tls::{self, Ca, CertificateRequest};
use proto::{
    Kind,
    k8s::{
        authorization::v1::{ExtraValue, ResourceAttributes, SubjectAccessReview, SubjectAccessReviewSpec},
        certificates::v1::{CertificateSigningRequest, CertificateSigningRequestSpec},
    },
};
use tracing::{info, warn};

pub use cleaner::PodCertificateCleaner;
use plan::{AutoApproval, Snapshot, Step, StepOutcome, next_step, plan, signing_delay};
pub use publisher::ServingBundle;

pub struct CertificateRequests {
    client: Client,
    authority: Option<Arc<Ca>>,
    /// How long certificates are valid at most.
    lifetime: Duration,
    /// By request, with its uid.
    answers: Mutex<HashMap<Key, (String, StepOutcome)>>,
}

impl CertificateRequests {
    /// Without an authority requests are approved and not signed.
    pub fn new(client: Client, authority: Option<Arc<Ca>>, lifetime: Duration) -> Self {
        if authority.is_none() {
            info!("certificate signing is disabled: this machine does not have the cluster CA key");
        }
        Self { client, authority, lifetime, answers: Mutex::default() }
    }

    /// The first of these permissions that the user has who made the request.
    async fn review(
        &self,
        spec: &CertificateSigningRequestSpec,
        approvals: Vec<AutoApproval>,
    ) -> Result<Option<StepOutcome>, Error> {
        for approval in approvals {
            let reviewed = self.client.create(&access_review(spec, approval)).await?;
            if reviewed.status.is_some_and(|status| status.allowed) {
                return Ok(Some(StepOutcome::Allowed(approval)));
            }
        }
        Ok(None)
    }

    async fn sign(&self, checked: &CertificateRequest, request: &CertificateSigningRequest) -> Option<StepOutcome> {
        let spec = request.spec.as_ref()?;
        if let Some(delay) = signing_delay(request, Timestamp::now()) {
            tokio::time::sleep(delay).await;
        }
        let wanted = spec.expiration_seconds.map(|seconds| Duration::from_secs(seconds.unsigned_abs().into()));
        let lifetime = wanted.map_or(self.lifetime, |wanted| wanted.min(self.lifetime));
        match self.authority.as_ref()?.sign(checked, &spec.usages, lifetime) {
            Ok(certificate) => Some(StepOutcome::Signed(certificate)),
            Err(error @ (tls::Error::Issue { .. } | tls::Error::Pem { .. })) => {
                Some(StepOutcome::Unsignable(error.to_string()))
            }
            Err(error) => {
                warn!(%error, "cannot sign a certificate");
                None
            }
        }
    }
}

fn access_review(spec: &CertificateSigningRequestSpec, approval: AutoApproval) -> SubjectAccessReview {
    let attributes = ResourceAttributes {
        verb: "create".to_owned(),
        group: "certificates.k8s.io".to_owned(),
        version: "*".to_owned(),
        resource: "certificatesigningrequests".to_owned(),
        subresource: approval.subresource.to_owned(),
        ..ResourceAttributes::default()
    };
    let extra = spec.extra.iter().map(|(key, values)| (key.clone(), ExtraValue { items: values.items.clone() }));
    let spec = SubjectAccessReviewSpec {
        resource_attributes: Some(attributes),
        user: spec.username.clone(),
        groups: spec.groups.clone(),
        uid: spec.uid.clone(),
        extra: extra.collect(),
        ..SubjectAccessReviewSpec::default()
    };
    SubjectAccessReview { spec: Some(spec), ..SubjectAccessReview::default() }
}

impl Controller for CertificateRequests {
    type Snapshot = Snapshot;
    const NAME: &'static str = "certificatesigningrequest";

    fn watches(&self, watches: Watches) -> Watches {
        watches.each::<CertificateSigningRequest>()
    }

    async fn fetch(&self, caches: &Reflector, key: &Key, _: Timestamp) {
        self.answers.lock().remove(key);
        let Some(request) = caches.cache::<CertificateSigningRequest>().get("", &key.name) else { return };
        let spec = request.spec.clone().unwrap_or_default();
        let answer = match next_step(&request) {
            Step::Approve(approvals) => self.review(&spec, approvals).await.unwrap_or_else(|error| {
                warn!(%error, "cannot check whether a certificate request may be approved");
                None
            }),
            Step::Sign(checked) => self.sign(&checked, &request).await,
            Step::Fail(_) | Step::None => None,
        };
        if let Some(answer) = answer {
            self.answers.lock().insert(key.clone(), (request.meta().uid.clone(), answer));
        }
    }

    fn observe(&self, caches: &Reflector, key: &Key, now: Timestamp) -> Option<Snapshot> {
        let request = caches.cache::<CertificateSigningRequest>().get("", &key.name)?;
        let answer = self.answers.lock().get(key).filter(|(uid, _)| *uid == request.meta().uid).cloned();
        Some(Snapshot { request, answer: answer.map(|(_, answer)| answer), now })
    }

    fn plan(snapshot: &Snapshot) -> Vec<Action> {
        plan(snapshot)
    }
}

#[cfg(test)]
mod tests;
