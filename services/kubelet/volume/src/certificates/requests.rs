//! The life of one `podCertificate` source: asked for, issued, renewed, or refused for good. Pure. Follows `handleProjection`.

use jiff::{SignedDuration, Timestamp};
use objects::{
    certificates::{ISSUED, answer},
    condition, pem,
};
use process_runtime::clock::later;
use proto::{
    Kind,
    k8s::{
        certificates::v1::{PodCertificateRequest, PodCertificateRequestSpec},
        core::v1::{Node, Pod, PodCertificateProjection, ServiceAccount},
        meta::v1::{ObjectMeta, OwnerReference, Time},
    },
};

use super::{Error, key::PrivateKey};

/// A certificate that is not renewed this long after its time is reported.
const OVERDUE: SignedDuration = SignedDuration::from_mins(10);

/// Reason and message of an Event about the pod.
pub type Warning = (String, String);

#[derive(Default)]
pub struct Issuance {
    credential: Option<Credential>,
    step: Step,
}

pub struct Credential {
    pub key: PrivateKey,
    /// In PEM.
    pub chain: String,
    refresh_at: Timestamp,
    not_after: Timestamp,
    is_overdue: bool,
    is_expired: bool,
}

#[derive(Default)]
enum Step {
    #[default]
    Idle,
    /// The request was created at this revision.
    Waiting { name: String, revision: u64, key: PrivateKey },
    /// The signer is not asked again for this pod.
    Refused { outcome: &'static str, reason: String, message: String },
}

impl Issuance {
    /// The name of the request that has no answer yet.
    pub fn pending(&self) -> Option<&str> {
        match &self.step {
            Step::Waiting { name, .. } => Some(name),
            _ => None,
        }
    }

    pub fn needs_request(&self, now: Timestamp) -> bool {
        matches!(self.step, Step::Idle) && self.credential.as_ref().is_none_or(|held| held.refresh_at <= now)
    }

    /// When something is to be done next.
    pub fn due_at(&self) -> Timestamp {
        match (&self.step, &self.credential) {
            (Step::Refused { .. }, _) => Timestamp::MAX,
            (_, Some(held)) => held.refresh_at,
            (_, None) => Timestamp::MIN,
        }
    }

    pub fn requested(&mut self, created: &PodCertificateRequest, key: PrivateKey) {
        let meta = created.meta();
        let revision = meta.resource_version.parse().unwrap_or_default();
        self.step = Step::Waiting { name: meta.name.clone(), revision, key };
    }

    /// Takes the pending request as a cache has it that is at least at `cached_revision`. A renewal begins `jitter` after the
    /// time that the signer names.
    pub fn observe(
        &mut self,
        request: Option<&PodCertificateRequest>,
        cached_revision: u64,
        jitter: SignedDuration,
    ) -> Option<Warning> {
        let Step::Waiting { revision, .. } = &self.step else { return None };
        let Some(request) = request else {
            if cached_revision >= *revision {
                self.step = Step::Idle;
            }
            return None;
        };
        let (answer, status) = (answer(request)?, request.status.as_ref()?);
        if answer.r#type != ISSUED {
            let (reason, message) = (answer.reason.clone(), answer.message.clone());
            let outcome = if answer.r#type == condition::DENIED { "was denied" } else { "failed" };
            let ObjectMeta { namespace, name, .. } = request.meta();
            let text =
                format!("PodCertificateRequest {namespace}/{name} {outcome}, reason={reason:?}, message={message:?}");
            self.step = Step::Refused { outcome, reason, message };
            return Some((answer.r#type.clone(), text));
        }
        if let Step::Waiting { key, .. } = std::mem::take(&mut self.step) {
            let at = |time: Option<Time>| Timestamp::from_second(time.unwrap_or_default().seconds).unwrap_or_default();
            let blocks = pem::blocks(&status.certificate_chain);
            self.credential = Some(Credential {
                key,
                chain: blocks.iter().map(|block| pem::encode(pem::CERTIFICATE, &block.der)).collect(),
                refresh_at: later(at(status.begin_refresh_at), jitter),
                not_after: at(status.not_after),
                is_overdue: false,
                is_expired: false,
            });
        }
        None
    }

    /// That the certificate should have been renewed, and that it has expired: each once.
    pub fn lapses(&mut self, now: Timestamp) -> Vec<Warning> {
        let Some(held) = &mut self.credential else { return Vec::new() };
        let mut warnings = Vec::new();
        if now > later(held.refresh_at, OVERDUE) && !std::mem::replace(&mut held.is_overdue, true) {
            warnings.push(("CertificateOverdueForRefresh".to_owned(), "PodCertificate refresh overdue".to_owned()));
        }
        if now > held.not_after && !std::mem::replace(&mut held.is_expired, true) {
            warnings.push(("CertificateExpired".to_owned(), "PodCertificate expired".to_owned()));
        }
        warnings
    }

    /// The last certificate that was issued, with its key.
    ///
    /// # Errors
    /// There is none yet, or the signer has refused.
    pub fn credential(&self) -> Result<&Credential, Error> {
        match &self.step {
            Step::Refused { outcome, reason, message } => {
                Err(Error::Refused { outcome, reason: reason.clone(), message: message.clone() })
            }
            _ => self.credential.as_ref().ok_or(Error::NotIssued),
        }
    }
}

/// The request for a source. It goes with its pod.
pub fn request(
    source: &PodCertificateProjection,
    pod: &Pod,
    account: &ServiceAccount,
    node: &Node,
    stub_pkcs10_request: Vec<u8>,
) -> PodCertificateRequest {
    let ObjectMeta { namespace, name, uid, .. } = pod.meta();
    let owner = OwnerReference {
        api_version: Pod::API_VERSION.to_owned(),
        kind: Pod::KIND.to_owned(),
        name: name.clone(),
        uid: uid.clone(),
        ..Default::default()
    };
    let metadata = ObjectMeta {
        namespace: namespace.clone(),
        generate_name: "req-".to_owned(),
        owner_references: vec![owner],
        ..Default::default()
    };
    let spec = PodCertificateRequestSpec {
        signer_name: source.signer_name.clone(),
        pod_name: name.clone(),
        pod_uid: uid.clone(),
        service_account_name: account.meta().name.clone(),
        service_account_uid: account.meta().uid.clone(),
        node_name: node.meta().name.clone(),
        node_uid: node.meta().uid.clone(),
        max_expiration_seconds: source.max_expiration_seconds,
        stub_pkcs10_request,
        unverified_user_annotations: source.user_annotations.clone(),
    };
    PodCertificateRequest { metadata: Some(metadata), spec: Some(spec), status: None }
}
