//! Bindings and status updates decode only a part of the stored pod. They pass the usual steps of an update with that part, and the
//! result is spliced into the stored bytes (design 0078).
//!
//! A rule that reads a field outside the part sees an empty value. To detect that, debug builds repeat the steps with the whole
//! stored pod, and fail the request if the result differs.

use std::sync::atomic::{AtomicBool, Ordering::Relaxed};

use apiserver_admission::decode::check_limits;
use apiserver_kinds::{AnyObject, RegisteredResource};
use apiserver_request::{
    RequestContext,
    protobuf_field::{
        self,
        Mask::{self, Except, Nothing, Part, Whole},
    },
    status_error::{Result, StatusError},
    user::node_of,
};
use apiserver_storage::Entry;
use proto::{
    Kind,
    k8s::{core::v1::Pod, meta::v1::ObjectMeta},
};
use serde_json::Value;

use super::field_numbers::{
    container, container_status, meta,
    pod::{METADATA, SPEC, STATUS},
    pod_spec, pod_status,
};

const WITHOUT_MANAGED_FIELDS: Mask = Except(&[(meta::MANAGED_FIELDS, Nothing)]);
const CONTAINER: Mask =
    Part(&[(container::NAME, Whole), (container::RESTART_POLICY, Whole), (container::RESTART_POLICY_RULES, Whole)]);
/// What the validation of a status and of annotations reads.
const SPEC_FOR_STATUS: Mask = Part(&[
    (pod_spec::CONTAINERS, CONTAINER),
    (pod_spec::RESTART_POLICY, Whole),
    (pod_spec::NODE_NAME, Whole),
    (pod_spec::INIT_CONTAINERS, CONTAINER),
    (pod_spec::EPHEMERAL_CONTAINERS, Whole),
    (pod_spec::OS, Whole),
    (pod_spec::RESOURCE_CLAIMS, Whole),
]);
/// Also has the containers' resources, for validating [`DEVICE_STATUSES`].
const SPEC_FOR_DEVICES: Mask = Except(&[
    (pod_spec::VOLUMES, Nothing),
    (pod_spec::CONTAINERS, CONTAINER_FOR_DEVICES),
    (pod_spec::INIT_CONTAINERS, CONTAINER_FOR_DEVICES),
]);
const CONTAINER_FOR_DEVICES: Mask = Part(&[
    (container::NAME, Whole),
    (container::RESOURCES, Whole),
    (container::RESTART_POLICY, Whole),
    (container::RESTART_POLICY_RULES, Whole),
]);
const ANNOTATIONS: &[u32] = &[METADATA, meta::ANNOTATIONS];
const CHECKED_AGAINST_SPEC: [&[u32]; 5] = [
    &[STATUS, pod_status::CONTAINER_STATUSES],
    &[STATUS, pod_status::INIT_CONTAINER_STATUSES],
    &[STATUS, pod_status::EPHEMERAL_CONTAINER_STATUSES],
    &[STATUS, pod_status::NOMINATED_NODE_NAME],
    &[STATUS, pod_status::RESOURCE_CLAIM_STATUSES],
];
/// Validating these needs the containers' resources.
const DEVICE_STATUSES: [&[u32]; 3] = [
    &[STATUS, pod_status::CONTAINER_STATUSES, container_status::ALLOCATED_RESOURCES_STATUS],
    &[STATUS, pod_status::INIT_CONTAINER_STATUSES, container_status::ALLOCATED_RESOURCES_STATUS],
    &[STATUS, pod_status::EXTENDED_RESOURCE_CLAIM_STATUS],
];

static IS_VERIFYING: AtomicBool = AtomicBool::new(true);

/// Makes a debug build process bindings and statuses only once, as a release build does. For tests that count their cost.
pub fn disable_splice_verification() {
    IS_VERIFYING.store(false, Relaxed);
}

/// Whether to repeat an update with the whole pod. The results may rightly differ for a pod that another version has encoded,
/// because only a splice preserves unknown fields.
pub(super) fn needs_verification(stored: &[u8]) -> bool {
    cfg!(debug_assertions)
        && IS_VERIFYING.load(Relaxed)
        && Pod::decode_slice(stored).is_ok_and(|pod| pod.encode_vec() == stored)
}

/// The fields of a pod that an update reads, and those that it may change.
#[derive(Clone, Copy)]
pub(super) struct PodPart {
    read: Mask,
    written: Mask,
}

impl PodPart {
    pub const WHOLE: Self = Self { read: Whole, written: Whole };

    /// The part for a Binding with this metadata, whose labels and annotations the pod gets.
    pub fn for_binding(binding: &ObjectMeta) -> Self {
        const PLACEMENT: Mask = Part(&[(pod_spec::NODE_NAME, Whole), (pod_spec::SCHEDULING_GATES, Whole)]);
        const SCHEDULING: Mask = Part(&[(pod_status::CONDITIONS, Whole), (pod_status::NOMINATED_NODE_NAME, Whole)]);
        const SYSTEM_FIELDS: Mask = Except(&[
            (meta::LABELS, Nothing),
            (meta::ANNOTATIONS, Nothing),
            (meta::OWNER_REFERENCES, Nothing),
            (meta::MANAGED_FIELDS, Nothing),
        ]);
        let fields = if binding.labels.is_empty() && binding.annotations.is_empty() {
            Except(&[(METADATA, SYSTEM_FIELDS), (SPEC, PLACEMENT), (STATUS, SCHEDULING)])
        } else {
            Except(&[(METADATA, WITHOUT_MANAGED_FIELDS), (SPEC, PLACEMENT), (STATUS, SCHEDULING)])
        };
        Self { read: fields, written: fields }
    }

    /// The part for an update of the status, if `sent` is a pod and does not need the whole stored one.
    pub fn for_status(registered: &RegisteredResource, user: &RequestContext, sent: &[u8]) -> Option<Self> {
        let is_enough = registered.info.arm == Pod::ARM
            && protobuf_field::is_intact(sent)
            && !registered.strategy.has_gated_fields(sent)
            && !DEVICE_STATUSES.iter().any(|path| protobuf_field::is_present(sent, path));
        let has = |path: &[u32]| protobuf_field::is_present(sent, path);
        // The status that a node reports is not validated.
        let needs_spec = has(ANNOTATIONS) || (node_of(user).is_none() && CHECKED_AGAINST_SPEC.into_iter().any(has));
        let read = if needs_spec { Except(&[(SPEC, SPEC_FOR_STATUS)]) } else { Except(&[(SPEC, Nothing)]) };
        is_enough.then_some(Self { read, written: Except(&[(SPEC, Nothing)]) })
    }

    /// The part for a merge patch or strategic merge patch of the status, if it is for a pod and cannot affect the spec.
    pub fn for_status_patch(registered: &RegisteredResource, user: &RequestContext, patch: &Value) -> Option<Self> {
        let is_enough = registered.info.arm == Pod::ARM
            && patch.as_object()?.keys().all(|key| key == "metadata" || key == "status");
        let read = if node_of(user).is_some() {
            Except(&[(SPEC, SPEC_FOR_STATUS)])
        } else {
            Except(&[(SPEC, SPEC_FOR_DEVICES)])
        };
        is_enough.then_some(Self { read, written: Except(&[(SPEC, Nothing)]) })
    }

    /// This part of a stored pod, decoded and encoded.
    pub fn decode_stored(self, entry: &Entry) -> Result<(Box<dyn AnyObject>, Vec<u8>)> {
        let selected = protobuf_field::select(&entry.raw, self.read);
        match Pod::decode_partial(&selected) {
            Ok(pod) if protobuf_field::is_intact(&entry.raw) => Ok((Box::new(pod), selected)),
            _ => Err(StatusError::internal(format!("cannot read the stored object {}: malformed protobuf", entry.key))),
        }
    }

    /// The whole pod after a change of this part.
    pub fn splice(self, stored: &[u8], changed: &[u8]) -> Vec<u8> {
        protobuf_field::splice(stored, changed, self.written)
    }
}

/// Decodes a sent pod without its spec and `managedFields`, which a status update ignores.
pub(super) fn decode_sent_status(pods: &RegisteredResource, sent: &[u8]) -> Result<Box<dyn AnyObject>> {
    check_limits(pods.info, sent)?;
    let selected = protobuf_field::select(sent, Except(&[(METADATA, WITHOUT_MANAGED_FIELDS), (SPEC, Nothing)]));
    match Pod::decode_partial(&selected) {
        Ok(pod) => Ok(Box::new(pod)),
        Err(error) => Err(StatusError::bad_request(format!("the object is not a Pod: {error}"))),
    }
}

#[cfg(all(test, debug_assertions))]
mod tests {
    use apiserver_kinds::Draft;
    use apiserver_request::testing::pod;

    use super::*;
    use crate::handlers::{
        guaranteed_update::{Source, UpdateRequest, UpdateScope},
        ownership::Ownership,
    };

    #[tokio::test]
    async fn update_that_reads_outside_its_part_fails() {
        let cluster = crate::tests::cluster().await;
        cluster.create(&pod("web")).await.unwrap();
        let (api, state, target) = (cluster.api(), cluster.request(), cluster.target::<Pod>("default", "web"));
        let registered = &*api.registered(&target).unwrap();
        for (read, failure) in [(Except(&[(SPEC, Nothing)]), Some(500)), (Except(&[(SPEC, SPEC_FOR_STATUS)]), None)] {
            let part = Some(PodPart { read, written: Except(&[(SPEC, Nothing)]) });
            let request = UpdateRequest::of(registered, &target, UpdateScope::Internal, false);
            let written = api
                .guaranteed_update_by(Source::Server(&state), Ownership::Kept, request, part, &mut |old, _| {
                    let mut new = old.as_kind::<Pod>().unwrap().clone();
                    let containers = objects::pod::spec(&new).containers.len();
                    new.status.get_or_insert_default().message = containers.to_string();
                    Ok(Draft::new(Box::new(new)))
                })
                .await;
            assert_eq!(written.err().map(|error| error.code()), failure);
        }
    }
}
