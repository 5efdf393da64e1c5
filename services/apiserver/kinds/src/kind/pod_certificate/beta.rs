//! PodCertificateRequests in `v1beta1`. `v1` lacks its two deprecated fields, and has them as annotations, as in Kubernetes 1.37.

use base64::{Engine, engine::general_purpose::STANDARD};
use proto::{
    Kind,
    k8s::certificates::{
        v1::{PodCertificateRequest, PodCertificateRequestSpec, PodCertificateRequestStatus},
        v1beta1,
    },
};

use crate::conversion::ApiVersion;

const PUBLIC_KEY: &str = "certificates.k8s.io/initial-pkix-public-key";
const SIGNATURE: &str = "certificates.k8s.io/initial-proof-of-possession";

/// `pkixPublicKey` and `proofOfPossession`; empty where they are not set.
#[derive(PartialEq, Eq)]
pub(super) struct Proof {
    pub public_key: Vec<u8>,
    pub signature: Vec<u8>,
}

impl Proof {
    pub fn of(request: &PodCertificateRequest) -> Self {
        let annotations = &request.meta().annotations;
        let read = |key: &str| annotations.get(key).and_then(|text| STANDARD.decode(text).ok()).unwrap_or_default();
        Self { public_key: read(PUBLIC_KEY), signature: read(SIGNATURE) }
    }
}

impl ApiVersion for v1beta1::PodCertificateRequest {
    type Storage = PodCertificateRequest;
    const HAS_SAME_FIELDS: bool = true;

    fn from_storage(stored: &PodCertificateRequest) -> Self {
        let (proof, PodCertificateRequest { mut metadata, spec, status }) = (Proof::of(stored), stored.clone());
        if let Some(meta) = &mut metadata {
            meta.annotations.retain(|key, _| key != PUBLIC_KEY && key != SIGNATURE);
        }
        let if_set = |bytes: Vec<u8>| (!bytes.is_empty()).then_some(bytes);
        let spec = spec.map(|spec| v1beta1::PodCertificateRequestSpec {
            signer_name: spec.signer_name,
            pod_name: spec.pod_name,
            pod_uid: spec.pod_uid,
            service_account_name: spec.service_account_name,
            service_account_uid: spec.service_account_uid,
            node_name: spec.node_name,
            node_uid: spec.node_uid,
            max_expiration_seconds: spec.max_expiration_seconds,
            pkix_public_key: if_set(proof.public_key),
            proof_of_possession: if_set(proof.signature),
            stub_pkcs10_request: if_set(spec.stub_pkcs10_request),
            unverified_user_annotations: spec.unverified_user_annotations,
        });
        let status = status.map(|status| v1beta1::PodCertificateRequestStatus {
            conditions: status.conditions,
            certificate_chain: status.certificate_chain,
            not_before: status.not_before,
            begin_refresh_at: status.begin_refresh_at,
            not_after: status.not_after,
        });
        Self { metadata, spec, status }
    }

    fn update_storage(&self, stored: &mut PodCertificateRequest) {
        let spec = self.spec.clone().unwrap_or_default();
        let annotations = &mut stored.meta_mut().annotations;
        for (key, bytes) in [(PUBLIC_KEY, spec.pkix_public_key()), (SIGNATURE, spec.proof_of_possession())] {
            annotations.remove(key);
            annotations.extend((!bytes.is_empty()).then(|| (key.to_owned(), STANDARD.encode(bytes))));
        }
        stored.spec = Some(PodCertificateRequestSpec {
            signer_name: spec.signer_name,
            pod_name: spec.pod_name,
            pod_uid: spec.pod_uid,
            service_account_name: spec.service_account_name,
            service_account_uid: spec.service_account_uid,
            node_name: spec.node_name,
            node_uid: spec.node_uid,
            max_expiration_seconds: spec.max_expiration_seconds,
            stub_pkcs10_request: spec.stub_pkcs10_request.unwrap_or_default(),
            unverified_user_annotations: spec.unverified_user_annotations,
        });
        stored.status = self.status.clone().map(|status| PodCertificateRequestStatus {
            conditions: status.conditions,
            certificate_chain: status.certificate_chain,
            not_before: status.not_before,
            begin_refresh_at: status.begin_refresh_at,
            not_after: status.not_after,
        });
    }
}
