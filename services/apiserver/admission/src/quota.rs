//! ResourceQuota admission: updates `status.used` of all matching quotas in the transaction that stores the object.
//!
//! The transaction compares the quotas' revisions, or within a batch their values. So concurrent creates cannot exceed a quota,
//! and a failed create changes none. The quota controller subtracts deleted objects.
//!
//! One transaction may write several quotas, which then share a revision. A gRPC watch delivers them in one message. A
//! REST watch that loses its connection between two of them misses the second until it changes again.

use std::{collections::BTreeSet, future::poll_fn, pin::Pin, sync::Arc};

use apiserver_kinds::{AnyObject, Catalog};
use apiserver_request::{
    GroupVersionKind,
    status_error::{DeniedBy, Result, StatusError},
};
use apiserver_storage::{Objects, RelatedUpdate, Staged, keys, staging};
use bytes::Bytes;
use futures::future::{BoxFuture, Either, Ready, ready};
use objects::{
    meta::controller_of,
    quota::{covers, covers_all, covers_claim, usage},
    resource_claim::{extended_claim_owner, is_extended_claim_of},
    resources::{Amount, Resources},
};
use prost::Message;
use proto::{
    codec::{ResourceInfo, schema},
    k8s::{
        core::v1::{PersistentVolumeClaim, Pod, ResourceQuota, ResourceQuotaStatus, Service},
        resource::v1::{DeviceClass, ResourceClaim},
    },
};
use tokio::sync::OwnedMutexGuard;

use crate::{
    cache::{AdmissionCache, Quota},
    quota_batch::{Batch, Batches, ChargedQuota, Member},
    rules::pod_resize::is_resized,
};

/// Checks objects against the quotas of their namespace.
pub struct QuotaAdmission {
    objects: Objects,
    catalog: Arc<Catalog>,
    cache: Arc<AdmissionCache>,
    batches: Batches,
}

/// The quota updates that must be stored together with an object.
#[derive(Default)]
pub struct QuotaCharge {
    namespace: String,
    updated: Vec<QuotaUpdate>,
    /// Held until the transaction is sent, or else until the charge is dropped.
    batch: Option<OwnedMutexGuard<Batch>>,
    member: Option<Member>,
}

struct QuotaUpdate {
    name: String,
    expected_revision: i64,
    expected_value: Option<Bytes>,
    charged: ChargedQuota,
}

/// The object that is charged.
struct Request<'a> {
    staged: &'a Staged,
    info: &'a ResourceInfo,
    new: &'a dyn AnyObject,
    old: Option<&'a dyn AnyObject>,
    whole: Resources,
    /// For an update, the increase in usage.
    growth: Option<Resources>,
    now: i64,
}

impl QuotaAdmission {
    pub fn new(objects: Objects, catalog: Arc<Catalog>, cache: Arc<AdmissionCache>) -> Self {
        Self { objects, catalog, cache, batches: Batches::default() }
    }

    /// Counts a new object on the quotas of its namespace. For an update, counts what `new` uses more than `old`. `now` is in
    /// seconds since 1970.
    ///
    /// # Errors
    /// 403 if a quota would be exceeded.
    pub fn charge<'a>(
        &'a self,
        staged: &'a Staged,
        info: &'a ResourceInfo,
        new: &'a dyn AnyObject,
        old: Option<&'a dyn AnyObject>,
        now: i64,
    ) -> Either<Ready<Result<QuotaCharge>>, BoxFuture<'a, Result<QuotaCharge>>> {
        let free = || Either::Left(ready(Ok(QuotaCharge::default())));
        let namespace = &new.meta().namespace;
        if namespace.is_empty() || !usage::is_countable(&info.resource.group, &info.resource.plural) {
            return free();
        }
        let quotas = self.quotas(staged, namespace);
        if quotas.is_empty() {
            return free();
        }
        let whole = used(info, new, now);
        let growth = old.map(|old| increase(whole.clone(), &used(info, old, now)));
        let request = Request { staged, info, new, old, whole, growth, now };
        if request.new_claim().is_none() && request.matching(quotas).is_ok_and(|matching| matching.is_empty()) {
            return free();
        }
        Either::Right(Box::pin(self.charge_in_turn(request)))
    }

    async fn charge_in_turn(&self, request: Request<'_>) -> Result<QuotaCharge> {
        let namespace = request.new.meta().namespace.clone();
        let mut batch = self.batches.lock(&namespace).await;
        let updated = if let Some(updated) = self.charge_batch(&request, &batch) {
            updated
        } else {
            batch.finish().await;
            self.charge_stored(request).await?
        };
        Ok(QuotaCharge { namespace, updated, batch: Some(batch), member: None })
    }

    /// Charges a create on top of those in flight. Returns `None` if it has to wait for them. That includes every rejection,
    /// because they may still fail.
    fn charge_batch(&self, request: &Request<'_>, batch: &Batch) -> Option<Vec<QuotaUpdate>> {
        let is_plain_create = request.old.is_none() && !request.staged.is_active() && request.new_claim().is_none();
        // The store cannot compare encrypted values.
        if !is_plain_create || !batch.is_open() || self.objects.store().encrypts("", "resourcequotas") {
            return None;
        }
        let meta = request.new.meta();
        let update = |(name, _, delta): (String, Quota, Resources)| {
            let previous = batch.quota(&name)?;
            let charged = charged(add_usage(request.info, &meta.name, &name, &previous.object, &delta).ok()?);
            Some(QuotaUpdate { name, expected_revision: 0, expected_value: Some(previous.value.clone()), charged })
        };
        request.matching(self.cache.quotas(&meta.namespace)).ok()?.into_iter().map(update).collect()
    }

    /// Charges an object while this server has no other charge of the namespace in flight.
    async fn charge_stored(&self, mut request: Request<'_>) -> Result<Vec<QuotaUpdate>> {
        let Request { staged, info, new, now, .. } = request;
        let namespace = &new.meta().namespace;
        if let Some(claim) = request.new_claim()
            && self.quotas(staged, namespace).iter().any(|(_, quota)| limits_claimed_resources(&quota.object))
        {
            let others = if extended_claim_owner(claim).is_some() { self.claims(namespace).await? } else { Vec::new() };
            // It comes after all others, also those of this second.
            let mut newest = claim.clone();
            proto::Kind::meta_mut(&mut newest).creation_timestamp = None;
            request.whole.add(&self.extended_resources(staged, &newest, &others, now).await?);
        }
        let mut updated = Vec::new();
        for (name, quota, delta) in request.matching(self.quotas(staged, namespace))? {
            let Quota { revision, object } = self.with_usage(staged, namespace, &name, quota, now).await?;
            let charged = charged(add_usage(info, &new.meta().name, &name, &object, &delta)?);
            updated.push(QuotaUpdate { name, expected_revision: revision, expected_value: None, charged });
        }
        Ok(updated)
    }

    /// Those of a namespace, as the earlier writes of the same transaction leave them.
    fn quotas(&self, staged: &Staged, namespace: &str) -> Vec<(String, Quota)> {
        let mut quotas = self.cache.quotas(namespace);
        if !staged.is_active() {
            return quotas;
        }
        let prefix = key(namespace, "");
        for (key, entry) in staging::below(staged, &prefix) {
            let name = &key[prefix.len()..];
            quotas.retain(|(known, _)| known != name);
            let quota = entry.and_then(|entry| Some((entry.revision, ResourceQuota::decode(entry.raw).ok()?)));
            quotas.extend(quota.map(|(revision, object)| (name.to_owned(), Quota { revision, object: object.into() })));
        }
        quotas
    }

    /// Call this after the object and its charge have been stored, at `revision`; 0 if they are only staged.
    pub fn stored(&self, charge: QuotaCharge, revision: i64) {
        for QuotaUpdate { name, charged, .. } in charge.updated.into_iter().filter(|_| revision > 0) {
            self.cache.insert_quota(&charge.namespace, &name, revision, charged.object);
        }
        if let Some(mut member) = charge.member {
            member.is_stored = true;
        }
    }

    /// Call this after a conflict on one of the quotas: reads them again for the next attempt.
    ///
    /// # Errors
    /// If the store does not answer.
    pub async fn refresh(&self, charge: &QuotaCharge) -> Result<()> {
        for QuotaUpdate { name, .. } in &charge.updated {
            self.read(&charge.namespace, name).await?;
        }
        Ok(())
    }

    /// Reads a quota from the store into the cache; `None` if it does not exist.
    async fn read(&self, namespace: &str, name: &str) -> Result<Option<Quota>> {
        let Some(entry) = self.objects.get(&key(namespace, name)).await? else {
            self.cache.remove_quota(namespace, name);
            return Ok(None);
        };
        self.cache.set_quota(namespace, name, entry.revision, &entry.raw);
        let object = ResourceQuota::decode(entry.raw).map_err(StatusError::internal)?;
        Ok(Some(Quota { revision: entry.revision, object: Arc::new(object) }))
    }

    /// The quota with a complete `status.used`. A new quota has none yet: its usage is counted from the stored objects.
    async fn with_usage(&self, staged: &Staged, namespace: &str, name: &str, quota: Quota, now: i64) -> Result<Quota> {
        let mut hard = hard(&quota.object);
        // The status does not name limits that count nothing.
        hard.0.retain(|name, _| {
            usage::counted_resource(name).is_some_and(|(group, plural)| self.catalog.find(group, plural).is_some())
        });
        let known = quota.object.status.as_ref().map(|status| Resources::of(&status.used)).unwrap_or_default();
        if hard.0.keys().all(|resource| known.0.contains_key(resource)) {
            return Ok(quota);
        }
        let is_staged = staging::get(staged, &key(namespace, name)).is_some();
        let stored = if is_staged { Some(quota.clone()) } else { self.read(namespace, name).await? };
        let Some(stored) = stored else { return Ok(quota) };
        let mut total = Resources(hard.0.keys().map(|resource| (resource.clone(), Amount::default())).collect());
        for registered in self.catalog.all().iter().filter(|registered| registered.info.resource.namespaced) {
            if !is_counted(registered.info, &hard) {
                continue;
            }
            let page = self.objects.list(&keys::prefix(registered.info, namespace), "", 0, 0).await?;
            for entry in page.entries {
                let object = registered.strategy.decode(&entry.raw).map_err(StatusError::internal)?;
                if counts(&stored.object, &*object) {
                    total.add(&limited_by(&stored.object, &used(registered.info, &*object, now)));
                }
            }
        }
        if limits_claimed_resources(&stored.object) {
            let claims = self.claims(namespace).await?;
            for claim in &claims {
                total.add(&limited_by(&stored.object, &self.extended_resources(staged, claim, &claims, now).await?));
            }
        }
        let mut object = (*stored.object).clone();
        let status = object.status.get_or_insert_default();
        status.used = total.quantities();
        Ok(Quota { revision: stored.revision, object: Arc::new(object) })
    }

    /// The extended resources that a claim uses and no pod is counted for. `claims` are those of its namespace.
    async fn extended_resources(
        &self,
        staged: &Staged,
        claim: &ResourceClaim,
        claims: &[ResourceClaim],
        now: i64,
    ) -> Result<Resources> {
        let meta = proto::Kind::meta(claim);
        let pod = match controller_of(meta).filter(|_| extended_claim_owner(claim).is_some()) {
            Some(owner) => self.cache.find::<Pod>(&self.objects, staged, &meta.namespace, &owner.name).await?,
            None => None,
        };
        let pod = pod.filter(|pod| is_extended_claim_of(claim, pod, claims));
        let counted = pod.map(|pod| usage::of_pod(&pod, now)).unwrap_or_default();
        Ok(usage::of_claimed_extended_resources(claim, |name| self.cache.get::<DeviceClass>("", name), &counted))
    }

    async fn claims(&self, namespace: &str) -> Result<Vec<ResourceClaim>> {
        let (group, plural) = usage::RESOURCE_CLAIMS;
        let info = schema().resource(group, plural).ok_or_else(StatusError::unknown_resource)?;
        let page = self.objects.list(&keys::prefix(info, namespace), "", 0, 0).await?;
        page.entries.into_iter().map(|entry| ResourceClaim::decode(entry.raw).map_err(StatusError::internal)).collect()
    }
}

impl<'a> Request<'a> {
    /// The usage of a new ResourceClaim depends on the stored ones. Its requests never change afterwards.
    fn new_claim(&self) -> Option<&'a ResourceClaim> {
        self.new.as_kind::<ResourceClaim>().filter(|_| self.old.is_none())
    }

    fn is_resize(&self) -> bool {
        let old = self.old.and_then(|old| old.as_kind::<Pod>());
        self.new.as_kind::<Pod>().zip(old).is_some_and(|(new, old)| is_resized(new, old))
    }

    /// The quotas that the request adds to, with the amounts.
    fn matching(&self, quotas: Vec<(String, Quota)>) -> Result<Vec<(String, Quota, Resources)>> {
        let mut matching = Vec::new();
        for (name, quota) in quotas {
            // Creating a quota that exists fails because of its name; it must not be written twice.
            let is_itself = is_quota(self.info) && name == self.new.meta().name;
            if is_itself || !counts(&quota.object, self.new) {
                continue;
            }
            // An update may bring the object into the quota's scopes.
            let was_counted = self.old.is_some_and(|old| counts(&quota.object, old));
            let mut delta =
                limited_by(&quota.object, self.growth.as_ref().filter(|_| was_counted).unwrap_or(&self.whole));
            // An amount of zero is allowed even if the quota is already exceeded.
            delta.0.retain(|_, amount| !amount.is_zero());
            if !was_counted || self.is_resize() {
                check_required_resources(self.info, &name, &quota.object, self.new)?;
            }
            if !delta.0.is_empty() {
                matching.push((name, quota, delta));
            }
        }
        Ok(matching)
    }
}

impl QuotaCharge {
    /// The writes that go into the object's transaction.
    pub fn writes(&self) -> Vec<RelatedUpdate> {
        let write = |update: &QuotaUpdate| RelatedUpdate {
            key: key(&self.namespace, &update.name),
            expected_revision: update.expected_revision,
            expected_value: update.expected_value.clone(),
            value: update.charged.value.clone(),
        };
        self.updated.iter().map(write).collect()
    }

    /// Awaits the object's transaction. The next create may proceed after the first poll, which queues it in the store.
    pub async fn submit<F: Future>(&mut self, mut commit: Pin<&mut F>) -> F::Output {
        poll_fn(|context| {
            let result = commit.as_mut().poll(context);
            if let Some(mut batch) = self.batch.take() {
                let quotas = self.updated.iter().map(|update| (update.name.clone(), update.charged.clone()));
                self.member = Some(batch.join(quotas));
            }
            result
        })
        .await
    }
}

fn is_quota(info: &ResourceInfo) -> bool {
    info.resource.group.is_empty() && info.resource.plural == "resourcequotas"
}

fn key(namespace: &str, name: &str) -> String {
    format!("{}resourcequotas/{namespace}/{name}", keys::ROOT)
}

/// Adds the stored form: an envelope around the message, without the resourceVersion that cached objects have.
fn charged(mut quota: ResourceQuota) -> ChargedQuota {
    let gvk = GroupVersionKind::by_field_number(<ResourceQuota as proto::Kind>::ARM)
        .expect("Object has a field for ResourceQuota");
    if let Some(meta) = &mut quota.metadata {
        meta.resource_version.clear();
    }
    let value = proto::envelope::wrap(gvk.api_version, gvk.kind, &quota.encode_to_vec()).into();
    ChargedQuota { object: Arc::new(quota), value }
}

/// Whether objects of this resource count against any of these limits.
fn is_counted(info: &ResourceInfo, hard: &Resources) -> bool {
    let resource = (info.resource.group.as_str(), info.resource.plural.as_str());
    hard.0.keys().any(|name| usage::counted_resource(name) == Some(resource))
}

/// Whether ResourceClaims may count against the quota as extended resources.
fn limits_claimed_resources(quota: &ResourceQuota) -> bool {
    covers_all(quota) && quota.spec.iter().flat_map(|spec| spec.hard.keys()).any(|name| usage::is_extended_limit(name))
}

fn hard(quota: &ResourceQuota) -> Resources {
    quota.spec.as_ref().map(|spec| Resources::of(&spec.hard)).unwrap_or_default()
}

/// What an object uses, under every name that a quota may have for it.
fn used(info: &ResourceInfo, object: &dyn AnyObject, now: i64) -> Resources {
    if let Some(pod) = object.as_kind::<Pod>() {
        usage::of_pod(pod, now)
    } else if let Some(claim) = object.as_kind::<PersistentVolumeClaim>() {
        usage::of_claim(claim)
    } else if let Some(service) = object.as_kind::<Service>() {
        usage::of_service(service)
    } else if let Some(claim) = object.as_kind::<ResourceClaim>() {
        usage::of_resource_claim(claim)
    } else {
        usage::of_objects(&info.resource.group, &info.resource.plural, 1)
    }
}

/// By how much usage grew. The quota controller subtracts what shrank.
fn increase(mut used: Resources, old: &Resources) -> Resources {
    used.subtract(old);
    used.0.retain(|_, amount| *amount > Amount::default());
    used
}

/// The part of a usage that the quota limits.
fn limited_by(quota: &ResourceQuota, used: &Resources) -> Resources {
    let limits = quota.spec.iter().flat_map(|spec| spec.hard.keys());
    Resources(limits.filter_map(|name| Some((name.clone(), *used.0.get(name)?))).collect())
}

/// Whether the quota's scopes cover the object.
fn counts(quota: &ResourceQuota, object: &dyn AnyObject) -> bool {
    if let Some(pod) = object.as_kind::<Pod>() {
        covers(quota, pod)
    } else if let Some(claim) = object.as_kind::<PersistentVolumeClaim>() {
        covers_claim(quota, claim)
    } else {
        covers_all(quota)
    }
}

/// A quota on cpu or memory requires that every container declares that resource, unless the pod does as a whole.
fn check_required_resources(
    info: &ResourceInfo,
    name: &str,
    quota: &ResourceQuota,
    object: &dyn AnyObject,
) -> Result<()> {
    let Some(pod) = object.as_kind::<Pod>() else { return Ok(()) };
    let of_pod = objects::pod::spec(pod).resources.as_ref();
    if of_pod.is_some_and(|whole| !whole.requests.is_empty() || !whole.limits.is_empty()) {
        return Ok(());
    }
    let mut missing = Vec::new();
    for resource in hard(quota).0.keys() {
        let (is_limit, plain) = match resource.split_once('.') {
            Some(("limits", plain)) => (true, plain),
            Some(("requests", plain)) => (false, plain),
            _ => (false, resource.as_str()),
        };
        if !matches!(plain, "cpu" | "memory") {
            continue;
        }
        let undeclared: BTreeSet<&str> = objects::pod::containers(pod)
            .filter(|container| {
                let declared = container.resources.clone().unwrap_or_default();
                !(declared.limits.contains_key(plain) || (!is_limit && declared.requests.contains_key(plain)))
            })
            .map(|container| container.name.as_str())
            .collect();
        if !undeclared.is_empty() {
            let names: Vec<&str> = undeclared.into_iter().collect();
            missing.push(format!("{resource} for: {}", names.join(",")));
        }
    }
    if missing.is_empty() {
        return Ok(());
    }
    let why = format!("failed quota: {name}: must specify {}", missing.join("; "));
    Err(StatusError::forbidden(info, &object.meta().name, &why).denied_by(DeniedBy::Quota(name)))
}

/// The quota with `delta` added to its usage.
///
/// # Errors
/// 403 if that exceeds a limit.
fn add_usage(
    info: &ResourceInfo,
    object: &str,
    name: &str,
    quota: &ResourceQuota,
    delta: &Resources,
) -> Result<ResourceQuota> {
    let hard = hard(quota);
    let used = quota.status.as_ref().map(|status| Resources::of(&status.used)).unwrap_or_default();
    let mut total = used.clone();
    total.add(delta);
    let exceeded: Vec<&str> = total.above(&hard).filter(|resource| delta.0.contains_key(*resource)).collect();
    if !exceeded.is_empty() {
        let list = |amounts: &Resources| -> String {
            let each =
                exceeded.iter().map(|resource| format!("{resource}={}", amounts.get(resource).quantity().string));
            each.collect::<Vec<_>>().join(",")
        };
        let why = format!(
            "exceeded quota: {name}, requested: {}, used: {}, limited: {}",
            list(delta),
            list(&used),
            list(&hard)
        );
        return Err(StatusError::forbidden(info, object, &why).denied_by(DeniedBy::Quota(name)));
    }
    let mut updated = quota.clone();
    let status = updated.status.get_or_insert_with(ResourceQuotaStatus::default);
    status.hard = quota.spec.as_ref().map(|spec| spec.hard.clone()).unwrap_or_default();
    let limited = total.0.into_iter().filter(|(resource, _)| hard.0.contains_key(resource)).collect();
    status.used = Resources(limited).quantities();
    Ok(updated)
}
