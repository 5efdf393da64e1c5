//! Trust bundles and certificates of pods. What is shown has the same field numbers in v1 and v1beta1.

use objects::certificates::answer;
use prost::Message;
use proto::{
    Kind,
    k8s::certificates::v1::{ClusterTrustBundle, PodCertificateRequest},
};

use super::{Column, NAME, Printer, Row, or, selector, text};

pub static TRUST_BUNDLES: Printer = printer!(
    &[NAME, Column::text("SignerName", "The signer that these trust anchors belong to.")],
    ClusterTrustBundle,
    |bundle: &ClusterTrustBundle, _now| {
        let signer = bundle.spec.as_ref().map_or("", |spec| spec.signer_name.as_str());
        Row::of([text(&bundle.meta().name), text(or(signer, "<none>"))])
    }
);

pub static POD_REQUESTS: Printer = printer!(
    &[
        NAME,
        Column::text("PodName", "The pod that the certificate is issued to."),
        Column::text("ServiceAccountName", "The service account that the pod runs as."),
        Column::text("NodeName", "The node that runs the pod."),
        Column::text("SignerName", "The requested signer."),
        Column::text("State", "The request status: Pending, Issued, Denied or Failed."),
        Column::text("UnverifiedUserAnnotations", "Annotations that the pod passes to the signer."),
    ],
    PodCertificateRequest,
    |request: &PodCertificateRequest, _now| {
        let spec = request.spec.clone().unwrap_or_default();
        Row::of([
            text(&request.meta().name),
            text(&spec.pod_name),
            text(&spec.service_account_name),
            text(&spec.node_name),
            text(&spec.signer_name),
            // literal: only shown
            text(answer(request).map_or("Pending", |condition| condition.r#type.as_str())),
            selector(&spec.unverified_user_annotations).into(),
        ])
    }
);
