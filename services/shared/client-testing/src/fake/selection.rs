//! Which objects a list or a watch of the fake selects.

use api_client::{Selection, Target};
use objects::selector::{Fields, Labels};
use proto::{
    Kind,
    k8s::{
        certificates::v1::{ClusterTrustBundle, PodCertificateRequest},
        core::v1 as core,
        meta::v1::Status,
        resource::v1::ResourceSlice,
    },
};

use super::{errors, store::Stored};

/// A parsed selection over one resource.
#[derive(Clone)]
pub(super) struct Filter {
    pub(super) resource: (String, String),
    namespace: String,
    name: String,
    labels: Labels,
    fields: Fields,
}

impl Filter {
    pub(super) fn new(target: &Target, selection: Option<&Selection>) -> Result<Self, Status> {
        let selection = selection.cloned().unwrap_or_default();
        let labels = Labels::parse(&selection.labels).map_err(|error| errors::bad_request(error.to_string()))?;
        let fields = Fields::parse(&selection.fields).map_err(|error| errors::bad_request(error.to_string()))?;
        Ok(Self {
            resource: (target.group.clone(), target.resource.clone()),
            namespace: target.namespace.clone(),
            name: target.name.clone(),
            labels,
            fields,
        })
    }

    pub(super) fn matches(&self, stored: &Stored) -> bool {
        let meta = &stored.meta;
        (self.namespace.is_empty() || self.namespace == meta.namespace)
            && (self.name.is_empty() || self.name == meta.name)
            && self.labels.matches(&meta.labels)
            && self.fields.matches(|path| field(stored, path))
    }
}

fn field(stored: &Stored, path: &str) -> String {
    match path {
        "metadata.name" => return stored.meta.name.clone(),
        "metadata.namespace" => return stored.meta.namespace.clone(),
        _ => {}
    }
    match stored.object.arm {
        core::Pod::ARM => stored.object.decode_as().map(|pod| pod_field(&pod, path)),
        core::Event::ARM => stored.object.decode_as().map(|event| event_field(&event, path)),
        core::Secret::ARM => stored.object.decode_as().map(|secret: core::Secret| secret.r#type),
        core::Node::ARM => {
            stored.object.decode_as().map(|node: core::Node| node.spec.unwrap_or_default().unschedulable.to_string())
        }
        ResourceSlice::ARM => stored.object.decode_as().map(|slice| slice_field(slice, path)),
        ClusterTrustBundle::ARM => {
            stored.object.decode_as().map(|bundle: ClusterTrustBundle| bundle.spec.unwrap_or_default().signer_name)
        }
        PodCertificateRequest::ARM => stored.object.decode_as().map(|request| request_field(request, path)),
        _ => Ok(String::new()),
    }
    .unwrap_or_default()
}

fn request_field(request: PodCertificateRequest, path: &str) -> String {
    let spec = request.spec.unwrap_or_default();
    match path {
        "spec.nodeName" => spec.node_name,
        "spec.podName" => spec.pod_name,
        "spec.signerName" => spec.signer_name,
        _ => String::new(),
    }
}

fn slice_field(slice: ResourceSlice, path: &str) -> String {
    let spec = slice.spec.unwrap_or_default();
    match path {
        "spec.driver" => spec.driver,
        "spec.nodeName" => spec.node_name.unwrap_or_default(),
        _ => String::new(),
    }
}

fn pod_field(pod: &core::Pod, path: &str) -> String {
    let (spec, status) = (objects::pod::spec(pod), objects::pod::status(pod));
    match path {
        "spec.nodeName" => spec.node_name.clone(),
        "spec.restartPolicy" => spec.restart_policy.clone(),
        "spec.schedulerName" => spec.scheduler_name.clone(),
        "spec.serviceAccountName" => spec.service_account_name.clone(),
        "status.phase" => status.phase.clone(),
        "status.podIP" => status.pod_ip.clone(),
        _ => String::new(),
    }
}

fn event_field(event: &core::Event, path: &str) -> String {
    let object = event.involved_object.clone().unwrap_or_default();
    match path {
        "involvedObject.kind" => object.kind,
        "involvedObject.namespace" => object.namespace,
        "involvedObject.name" => object.name,
        "involvedObject.uid" => object.uid,
        "involvedObject.apiVersion" => object.api_version,
        "reason" => event.reason.clone(),
        "type" => event.r#type.clone(),
        _ => String::new(),
    }
}
