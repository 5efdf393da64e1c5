//! evict: deletes a pod if its disruption budget allows that. Pod and budget are written in one transaction, so that evictions
//! at the same time never exceed a budget.

use apiserver_admission::{
    disruption_budget,
    request::{Caller, RequestOptions},
};
use apiserver_kinds::{RegisteredResource, meta};
use apiserver_request::{
    Causes, GroupVersionKind, StoredObject, Target, WriteOptions, WriteResult,
    state::RequestState,
    status_error::{Result, StatusError},
    verbs::Verb,
};
use apiserver_storage::{Outcome, RelatedUpdate, Write, keys};
use bytes::Bytes;
use futures::future::BoxFuture;
use objects::disruption;
use prost::Message;
use proto::k8s::{
    core::v1::Pod,
    meta::v1::DeleteOptions,
    policy::v1::{Eviction, PodDisruptionBudget},
};

use super::{
    Api, cost,
    delete::{Deletion, check_options, check_preconditions, plan},
    stored::{decode_stored, to_storage, written_object},
};

/// Attempts, if others change the pod or its budget.
const ATTEMPTS: usize = 256;

impl Api {
    /// Creates an Eviction: deletes the pod with its grace period, and counts that on its budget.
    pub(super) fn create_eviction<'a>(
        &'a self,
        state: &'a RequestState,
        target: Target<'a>,
        raw: &'a [u8],
        options: &'a WriteOptions,
    ) -> BoxFuture<'a, Result<WriteResult>> {
        Box::pin(async move {
            // Whoever may create an Eviction need not be allowed to delete pods.
            self.authorize(state, Verb::Create, &target).await?;
            let mut sent = Eviction::decode(raw).map_err(|error| {
                StatusError::bad_request(format!("the object is not a policy/v1 Eviction: {error}"))
            })?;
            meta::set_namespace_and_name(sent.metadata.get_or_insert_default(), &target)?;
            let caller = Caller { state, target, options: RequestOptions::Write(options) };
            self.admission.dynamic.admit_unstored(caller, &mut sent).await?;
            let mut delete_options = sent.delete_options.clone().unwrap_or_default();
            if delete_options.ignore_store_read_error_with_cluster_breaking_potential == Some(true) {
                let (mut causes, field) = (Causes::default(), "ignoreStoreReadErrorWithClusterBreakingPotential");
                let detail = "can not be set for pod eviction, try after removing the option";
                causes.invalid_json(format!("deleteOptions.{field}"), true, detail);
                return Err(StatusError::invalid_kind("policy", "Eviction", target.name, causes.into_causes()));
            }
            if options.dry_run {
                delete_options.dry_run = vec!["All".to_owned()];
            }
            check_options(&delete_options, &state.notes)?;
            let revision = self.evict(state, &target, &delete_options).await?.revision;
            let gvk = self.kind_of(target.resource, "eviction").unwrap_or(GroupVersionKind::of(target.resource));
            let object = StoredObject::with_kind(target.resource, gvk, revision, Bytes::from(sent.encode_to_vec()));
            Ok(WriteResult { object, created: true, warnings: Vec::new() })
        })
    }

    async fn evict(&self, state: &RequestState, target: &Target<'_>, options: &DeleteOptions) -> Result<StoredObject> {
        let pods = &*self.registered(target)?;
        let is_dry_run = options.dry_run.iter().any(|stage| stage == "All");
        let _lock = self.admission.evictions.lock(target.namespace).await;
        let mut entry = self.entry(pods, target.namespace, target.name).await?;
        for _ in 0..ATTEMPTS {
            cost::reserve_now(state, pods.info.message, &entry.raw)?;
            let old = decode_stored(pods, &entry)?;
            check_preconditions(pods.info, old.meta(), &entry, options)?;
            let now = self.now();
            let mut evicted = old.duplicate();
            let pod: &mut Pod = evicted.as_kind_mut().ok_or_else(StatusError::unknown_resource)?;
            let related = self.charge_budget(pod).await?;
            disruption::mark_target(pod, "EvictionByEvictionAPI", "Eviction API: evicting", now);
            if let Some(status) = &mut pod.status {
                // As in Kubernetes, the API server observes no generation.
                let marks = status.conditions.iter_mut().filter(|mark| mark.r#type == disruption::DISRUPTION_TARGET);
                marks.for_each(|mark| mark.observed_generation = 0);
            }
            let (object, is_gone) = match plan(pods, &*evicted, options, self.options.garbage_collection, now) {
                Deletion::Unchanged => return written_object(pods.info, old.encode(), entry.revision),
                Deletion::Remove(object) => (object, true),
                Deletion::Terminating(object) => (object, false),
            };
            let raw = object.encode();
            if is_dry_run {
                return written_object(pods.info, raw, entry.revision);
            }
            let value = if is_gone { None } else { Some(to_storage(pods.info, &raw)?) };
            let last = crate::version::Version::of(&*old, &entry.raw);
            let write = Write {
                history: self.record_change(state, pods, (Some(last), None), value.as_ref())?,
                key: entry.key.clone(),
                expected_revision: entry.revision,
                value,
                related: related.into_iter().collect(),
                ..Write::default()
            };
            match self.commit_deletion(state, pods, &*old, &raw, write).await? {
                Outcome::Written { revision } => return written_object(pods.info, raw, revision),
                Outcome::Conflict(Some(newer)) => entry = newer,
                Outcome::Conflict(None) => return Err(StatusError::not_found(pods.info, target.name)),
                // The budget has changed: the next attempt reads it again.
                Outcome::RelatedConflict => {}
                Outcome::NamespaceMissing | Outcome::AlreadyAllocated(_) => {
                    return Err(StatusError::internal(
                        "unexpected allocation conflict or missing namespace during an eviction",
                    ));
                }
            }
        }
        let why = format!(
            "cannot evict pod {:?}: too many concurrent updates to its disruption budget; try again",
            target.name
        );
        Err(StatusError::too_many_requests(why, 1))
    }

    /// The update of the budget that has to be stored together with the pod's deletion, if there is one.
    ///
    /// # Errors
    /// 429 if the budget does not allow the eviction, 500 if the pod has several budgets.
    async fn charge_budget(&self, pod: &Pod) -> Result<Option<RelatedUpdate>> {
        if disruption::is_unprotected(pod) {
            return Ok(None);
        }
        let budgets =
            &*self.catalog.find("policy", "poddisruptionbudgets").ok_or_else(StatusError::unknown_resource)?;
        let found = self.budgets_of(budgets, pod).await?;
        let (key, revision, budget) = match found.as_slice() {
            [] => return Ok(None),
            [only] => only,
            _ => {
                let why =
                    "This pod has more than one PodDisruptionBudget, which the eviction subresource does not support.";
                return Err(StatusError::new(500, "", why));
            }
        };
        let Some(charged) = disruption_budget::charge(budget, pod, self.now())? else { return Ok(None) };
        let value = to_storage(budgets.info, &charged.encode_to_vec())?;
        Ok(Some(RelatedUpdate { key: key.clone(), expected_revision: *revision, expected_value: None, value }))
    }

    /// The budgets that cover a pod, with their keys and revisions.
    async fn budgets_of(
        &self,
        budgets: &RegisteredResource,
        pod: &Pod,
    ) -> Result<Vec<(String, i64, PodDisruptionBudget)>> {
        let namespace = pod.metadata.as_ref().map(|meta| meta.namespace.as_str()).unwrap_or_default();
        let page = self.objects.list(&keys::prefix(budgets.info, namespace), "", 0, 0).await?;
        let mut found = Vec::new();
        for entry in page.entries {
            let budget = PodDisruptionBudget::decode(entry.raw).map_err(StatusError::internal)?;
            if disruption::covers(&budget, pod) {
                found.push((entry.key, entry.revision, budget));
            }
        }
        Ok(found)
    }
}
