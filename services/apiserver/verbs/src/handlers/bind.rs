//! bind: creating a Binding assigns a pod to a node.

use apiserver_admission::{
    request::{Caller, RequestOptions},
    rules::{service_account, topology},
};
use apiserver_kinds::{Draft, meta, validate_pod_annotations};
use apiserver_request::{
    Causes, GroupVersionKind, PodBinding, StoredObject, Target, WriteOptions, WriteResult,
    state::RequestState,
    status_error::{Result, StatusError},
    verbs::Verb,
};
use futures::{StreamExt, future::BoxFuture};
use objects::condition;
use proto::{
    Kind,
    k8s::{
        core::v1::{Binding, ObjectReference, Pod, PodCondition},
        meta::v1::{ObjectMeta, Time},
    },
};

use super::{
    Api,
    guaranteed_update::{Source, UpdateRequest, UpdateScope},
    ownership::Ownership,
    pod_part::PodPart,
};

/// Bindings of one call that are written concurrently: the store batches them into one append and fsync.
const CONCURRENT_BINDINGS: usize = 64;

impl Api {
    /// Binds pods to nodes. One result per binding, in the same order; a failure does not affect the others.
    pub async fn bind(&self, state: &RequestState, bindings: Vec<PodBinding>) -> Vec<Result<()>> {
        let Some(pods) = self.catalog.find("", "pods").map(|pods| pods.info) else { return Vec::new() };
        let results = futures::stream::iter(bindings).map(|binding| async move {
            let target =
                Target { resource: pods, namespace: &binding.namespace, name: &binding.name, subresource: "binding" };
            self.authorize(state, Verb::Create, &target).await?;
            let meta = ObjectMeta {
                namespace: binding.namespace.clone(),
                name: binding.name.clone(),
                uid: binding.uid.clone(),
                ..ObjectMeta::default()
            };
            let node = ObjectReference { kind: "Node".to_owned(), name: binding.node.clone(), ..Default::default() };
            let mut sent = Binding { metadata: Some(meta), target: Some(node) };
            self.bind_pod(state, &target, &target, &mut sent, &WriteOptions::default()).await.map(drop)
        });
        results.buffered(CONCURRENT_BINDINGS).collect().await
    }

    /// Creates a Binding, at `pods/NAME/binding` or in the collection `bindings`.
    pub(super) async fn create_binding(
        &self,
        state: &RequestState,
        target: Target<'_>,
        raw: &[u8],
        options: &WriteOptions,
    ) -> Result<WriteResult> {
        self.authorize_unboxed(state, Verb::Create, &target).await?;
        let pods = &*self.catalog.find("", "pods").ok_or_else(StatusError::unknown_resource)?;
        let mut sent = Binding::decode_slice(raw)
            .map_err(|error| StatusError::bad_request(format!("the object is not a v1 Binding: {error}")))?;
        meta::set_namespace_and_name(sent.metadata.get_or_insert_default(), &target)?;
        target_node(&sent)?;
        let name = sent.meta().name.clone();
        let pod = Target { resource: pods.info, name: &name, subresource: "binding", ..target };
        let bound = self.bind_pod(state, &Target { name: &name, ..target }, &pod, &mut sent, options).await?;
        let gvk = GroupVersionKind::by_field_number(Binding::ARM).ok_or_else(StatusError::unknown_resource)?;
        let object = StoredObject::with_kind(target.resource, gvk, bound.revision, sent.encode_bytes());
        Ok(WriteResult { object, created: true, warnings: Vec::new() })
    }

    /// Admission sees the `requested` resource. `target` is the pod.
    fn bind_pod<'a>(
        &'a self,
        state: &'a RequestState,
        requested: &'a Target<'a>,
        target: &'a Target<'a>,
        binding: &'a mut Binding,
        options: &'a WriteOptions,
    ) -> BoxFuture<'a, Result<StoredObject>> {
        Box::pin(async move {
            let registered = &*self.registered(target)?;
            let node = binding.target.as_ref().map_or("", |node| &node.name);
            if target.name.is_empty() || node.is_empty() {
                return Err(StatusError::bad_request("a binding requires a pod name and a node name"));
            }
            topology::set(&self.admission.cluster, node, binding.metadata.get_or_insert_default());
            let caller = Caller { state, target: *requested, options: RequestOptions::Write(options) };
            self.admission.dynamic.admit_unstored(caller, binding).await?;
            let node = target_node(binding)?;
            let now = self.now();
            let request = UpdateRequest::of(registered, target, UpdateScope::Internal, options.dry_run);
            let meta = binding.meta();
            let keeps_token = service_account::accepts_token(&self.admission.cluster, node);
            let part = (keeps_token && !self.admission.dynamic.may_match(target)).then(|| PodPart::for_binding(meta));
            self.guaranteed_update_by(Source::Server(state), Ownership::Kept, request, part, &mut |old, _| {
                let mut new = old.duplicate();
                if let Some(pod) = new.as_kind_mut::<Pod>() {
                    assign_node(pod, node, meta, now)
                        .map_err(|why| StatusError::conflict_on("", "pods/binding", target.name, &why))?;
                    if !keeps_token {
                        service_account::unmount_token(pod);
                    }
                }
                let mut causes = Causes::default();
                validate_pod_annotations(&new.meta().annotations, &old.meta().annotations, &mut causes);
                if !causes.is_empty() {
                    return Err(StatusError::invalid(target.resource, target.name, causes.into_causes()));
                }
                new.meta_mut().uid.clone_from(&meta.uid);
                new.meta_mut().resource_version.clone_from(&meta.resource_version);
                Ok(Draft::new(new))
            })
            .await
        })
    }
}

/// The node that a Binding names.
///
/// # Errors
/// 422 if it names no node.
fn target_node(binding: &Binding) -> Result<&str> {
    let (kind, node) = binding.target.as_ref().map_or(("", ""), |target| (target.kind.as_str(), target.name.as_str()));
    let mut causes = Causes::default();
    if !matches!(kind, "" | "Node") {
        causes.not_supported("target.kind", kind, &["Node", "<empty>"]);
    }
    if node.is_empty() {
        causes.required("target.name", "");
    }
    if causes.is_empty() {
        return Ok(node);
    }
    let name = binding.metadata.as_ref().map(|meta| meta.name.as_str()).unwrap_or_default();
    Err(StatusError::invalid_kind("", "Binding", name, causes.into_causes()))
}

/// Sets the pod's node, and gives it the labels and annotations of the Binding.
///
/// # Errors
/// If the pod has a node already, is being deleted, or has scheduling gates.
fn assign_node(pod: &mut Pod, node: &str, binding: &ObjectMeta, now: Time) -> Result<(), String> {
    let name = pod.metadata.as_ref().map_or("", |meta| &meta.name);
    if objects::pod::is_deleting(pod) {
        return Err(format!("pod {name} is being deleted, cannot be assigned to a host"));
    }
    let spec = pod.spec.get_or_insert_default();
    if !spec.node_name.is_empty() {
        return Err(format!("pod {name} is already assigned to node {:?}", spec.node_name));
    }
    if !spec.scheduling_gates.is_empty() {
        return Err(format!("pod {name} has non-empty .spec.schedulingGates"));
    }
    node.clone_into(&mut spec.node_name);
    let scheduled = PodCondition {
        r#type: condition::POD_SCHEDULED.to_owned(),
        status: condition::TRUE.to_owned(),
        last_transition_time: Some(now),
        ..PodCondition::default()
    };
    let status = pod.status.get_or_insert_default();
    condition::set(&mut status.conditions, scheduled, now);
    // The pod waits for no node any more.
    status.nominated_node_name.clear();
    pod.meta_mut().labels.extend(binding.labels.clone());
    pod.meta_mut().annotations.extend(binding.annotations.clone());
    Ok(())
}
