//! Dynamic admission: the policies and webhooks that the cluster's users have configured. Built-in rules run before them.
//!
//! Without any configuration a write pays for one look at a flag.

use std::{collections::BTreeSet, sync::Arc};

use apiserver_kinds::{AnyObject, RegisteredResource, conversion};
use apiserver_request::{
    CUSTOM_ARM, GroupVersionKind, Target,
    status_error::{Result, StatusError},
};
use apiserver_storage::Event;
use futures::future::BoxFuture;
use model::managed_fields::are_valid;
use prost::Message;
use proto::{
    Kind,
    codec::{ResourceInfo, value_to_proto},
    k8s::{
        authentication::v1::{SelfSubjectReview, TokenRequest, TokenReview},
        authorization::v1::{
            LocalSubjectAccessReview, SelfSubjectAccessReview, SelfSubjectRulesReview, SubjectAccessReview,
        },
        autoscaling::v1::Scale,
        core::v1::Binding,
        meta::v1::{ManagedFieldsEntry, ObjectMeta},
        policy::v1::Eviction,
    },
};
use serde_json::Value;

use crate::{
    cluster::Cluster,
    decode::decode_sent,
    policy::{MutatingPolicy, Policies},
    request::{AdmissionRequest, Caller, Operation, View},
    webhooks::{self, Hook, Phase, Webhooks},
};

/// What is written: an object of a resource, or of another kind at a subresource.
#[derive(Clone, Copy)]
pub struct Subject<'a> {
    pub caller: Caller<'a>,
    /// The kind of the objects.
    pub kind: GroupVersionKind,
    /// The rules of the resource; `None` for kinds that are not stored.
    pub registered: Option<&'a RegisteredResource>,
}

impl<'a> Subject<'a> {
    /// An object of a resource itself.
    pub fn of_resource(caller: Caller<'a>, registered: &'a RegisteredResource) -> Self {
        Self { caller, kind: GroupVersionKind::of(caller.target.resource), registered: Some(registered) }
    }
}

/// Mutating admission of one write. It runs again after others have changed the object, for those webhooks that asked for it.
pub struct Mutation<'a> {
    cluster: &'a Cluster,
    subject: Subject<'a>,
    /// They run before the webhooks.
    policies: Arc<Vec<MutatingPolicy>>,
    hooks: Arc<Vec<Hook>>,
    round: usize,
    reinvocation: Reinvocation,
    /// The object as the first round left it, if that has changed it.
    left: Vec<u8>,
    /// Who owned its fields before the first change.
    owners: Option<Vec<ManagedFieldsEntry>>,
}

/// Which policies and webhooks see the object again, by their places.
#[derive(Debug, Default, PartialEq)]
struct Reinvocation {
    /// They have seen the object, and want to see later changes.
    interested: BTreeSet<usize>,
    /// The object has changed since.
    outdated: BTreeSet<usize>,
}

impl Reinvocation {
    fn object_changed(&mut self) {
        self.outdated.append(&mut self.interested);
    }
}

/// The policies and webhooks of the cluster.
pub struct DynamicAdmission {
    cluster: Arc<Cluster>,
    policies: Policies,
    webhooks: Webhooks,
}

impl DynamicAdmission {
    pub(super) fn new(cluster: Arc<Cluster>) -> Self {
        Self { cluster, policies: Policies::default(), webhooks: Webhooks::default() }
    }

    /// Prepares all that the admission cache has.
    pub fn configure(&self) {
        self.webhooks.configure(&self.cluster.cache);
        self.policies.configure(&self.cluster.cache);
    }

    /// Applies a change that the admission cache has.
    pub(super) fn observe(&self, event: &Event) {
        self.webhooks.observe(event, &self.cluster.cache);
        self.policies.observe(event, &self.cluster.cache);
    }

    /// The mutating admission of a write; `None` if nothing is configured that could change it.
    pub fn mutation<'a>(&'a self, subject: Subject<'a>) -> Option<Mutation<'a>> {
        let requested = subject.caller.target.resource;
        if !self.applies_to(requested) {
            return None;
        }
        let (policies, hooks) = (self.policies.mutating(requested), self.webhooks.of(Phase::Mutating, requested));
        if policies.is_empty() && hooks.is_none() {
            return None;
        }
        Some(Mutation {
            cluster: &self.cluster,
            subject,
            policies,
            hooks: hooks.unwrap_or_default(),
            round: 0,
            reinvocation: Reinvocation::default(),
            left: Vec::new(),
            owners: None,
        })
    }

    /// Validating admission by policies and webhooks: the last word on an object, which has all its defaults.
    ///
    /// # Errors
    /// Their refusal.
    pub async fn validate(
        &self,
        subject: Subject<'_>,
        object: Option<&dyn AnyObject>,
        old_object: Option<&dyn AnyObject>,
    ) -> Result<()> {
        if !self.applies_to(subject.caller.target.resource) {
            return Ok(());
        }
        let request = AdmissionRequest::new(&self.cluster, subject.caller, subject.kind, object, old_object);
        self.validate_by_all(&request).await
    }

    /// Admission of an object that is not stored, such as a Binding.
    ///
    /// # Errors
    /// The refusal of a policy or webhook.
    pub async fn admit_unstored<K: Kind>(&self, caller: Caller<'_>, object: &mut K) -> Result<()> {
        if !self.applies_to(caller.target.resource) {
            return Ok(());
        }
        let admitted = self.admitted(caller, K::ARM, Box::new(object.clone())).await?;
        object.clone_from(
            admitted.as_kind().ok_or_else(|| StatusError::internal("admission control changed the object's kind"))?,
        );
        Ok(())
    }

    fn admitted<'a>(
        &'a self,
        caller: Caller<'a>,
        arm: u32,
        mut object: Box<dyn AnyObject>,
    ) -> BoxFuture<'a, Result<Box<dyn AnyObject>>> {
        Box::pin(async move {
            let kind = GroupVersionKind::by_field_number(arm).ok_or_else(StatusError::unknown_resource)?;
            let subject = Subject { caller, kind, registered: None };
            if let Some(mut mutation) = self.mutation(subject)
                && mutation.run(&mut object, None).await?
            {
                mutation.run(&mut object, None).await?;
            }
            self.validate(subject, Some(&*object), None).await?;
            Ok(object)
        })
    }

    /// Admission of a request that changes no object: it is deleted, or somebody connects to it.
    ///
    /// # Errors
    /// The refusal of a policy or webhook. 403 if one wants to change the options of a connection: they are those that the client
    /// has sent.
    pub fn admit_unchanged<'a>(&'a self, request: &'a AdmissionRequest<'a>) -> BoxFuture<'a, Result<()>> {
        Box::pin(async move {
            let target = &request.caller.target;
            let requested = target.resource;
            let unchangeable = |by: String| {
                let why = format!(
                    "{by} tried to change this connection's options, but it may only allow or reject the connection"
                );
                Err(StatusError::forbidden(requested, target.name, &why))
            };
            if request.operation == Operation::Connect {
                for policy in self.policies.mutating(requested).iter() {
                    if let Some((_, Some(_))) = policy.mutate(request, request).await? {
                        return unchangeable(format!("MutatingAdmissionPolicy {:?}", policy.name));
                    }
                }
            }
            if let Some(hooks) = self.webhooks.of(Phase::Mutating, requested) {
                for (index, hook) in hooks.iter().enumerate() {
                    if let Some((_, Some(_))) = hook.mutate(request, 0, index).await? {
                        return unchangeable(format!("admission webhook {:?}", hook.name));
                    }
                }
            }
            self.validate_by_all(request).await
        })
    }

    fn validate_by_all<'a>(&'a self, request: &'a AdmissionRequest<'a>) -> BoxFuture<'a, Result<()>> {
        Box::pin(async move {
            self.policies.validate(request).await?;
            match self.webhooks.of(Phase::Validating, request.caller.target.resource) {
                Some(hooks) => webhooks::validate(&hooks, request).await,
                None => Ok(()),
            }
        })
    }

    /// Whether anything is configured that may look at requests for this resource.
    pub fn applies_to(&self, resource: &ResourceInfo) -> bool {
        self.webhooks.exist(resource) || self.policies.exist(resource)
    }

    /// Like [`Self::applies_to`], but also compares the rules. Not for Events, which rules can name by either of two groups.
    pub fn may_match(&self, target: &Target<'_>) -> bool {
        self.applies_to(target.resource) && (self.webhooks.may_match(target) || self.policies.may_match(target))
    }
}

impl Mutation<'_> {
    /// Runs all that apply, or those that want to see the object again. Returns whether the object has changed; the caller then
    /// applies the defaults and the built-in rules, and runs this once more.
    ///
    /// # Errors
    /// The refusal of a policy or webhook.
    pub fn run<'a>(
        &'a mut self,
        object: &'a mut Box<dyn AnyObject>,
        old: Option<&'a dyn AnyObject>,
    ) -> BoxFuture<'a, Result<bool>> {
        Box::pin(async move {
            let is_again = self.round > 0;
            if is_again && object.encode() != self.left {
                self.reinvocation.object_changed();
            }
            let (policies, hooks) = (self.policies.clone(), self.hooks.clone());
            let (mut next, mut latest) = (0, None::<Box<dyn AnyObject>>);
            loop {
                let current = latest.as_ref().unwrap_or(&*object);
                let changed = self.next_change(&policies, &hooks, &mut next, &**object, &**current, old).await?;
                if changed.is_none() {
                    break;
                }
                latest = changed;
            }
            let is_changed = latest.is_some();
            if let Some(changed) = latest {
                let mut before = std::mem::replace(object, changed);
                self.owners.get_or_insert_with(|| std::mem::take(&mut before.meta_mut().managed_fields));
                self.left = object.encode();
            }
            self.round += 1;
            Ok(is_changed)
        })
    }

    /// Restores the owners of fields if a change has broken them: webhooks may write managedFields like all others.
    pub fn keep_owners(self, meta: &mut ObjectMeta) {
        let Some(before) = self.owners.filter(|before| meta.managed_fields != *before) else { return };
        if are_valid(&meta.managed_fields) {
            return;
        }
        meta.managed_fields = before;
        self.subject.caller.state.notes.warn(
            ".metadata.managedFields was in an invalid state after admission; this could be caused by an outdated mutating \
             admission controller; please fix your requests",
        );
    }

    /// Goes on with the policies and webhooks until one changes the object.
    async fn next_change(
        &mut self,
        policies: &[MutatingPolicy],
        hooks: &[Hook],
        next: &mut usize,
        original: &dyn AnyObject,
        object: &dyn AnyObject,
        old: Option<&dyn AnyObject>,
    ) -> Result<Option<Box<dyn AnyObject>>> {
        let Subject { caller, kind, .. } = self.subject;
        let request = AdmissionRequest::new(self.cluster, caller, kind, Some(object), old);
        let original = AdmissionRequest::new(self.cluster, caller, kind, Some(original), old);
        while *next < policies.len() + hooks.len() {
            let place = *next;
            *next += 1;
            // One that was not called before is not called now.
            if self.round > 0 && !self.reinvocation.outdated.contains(&place) {
                continue;
            }
            let (answer, is_reinvoked) = match policies.get(place) {
                Some(policy) => (policy.mutate(&original, &request).await?, policy.is_reinvoked),
                None => {
                    let index = place - policies.len();
                    let hook = &hooks[index];
                    (hook.mutate(&request, self.round, index).await?, hook.is_reinvoked)
                }
            };
            let Some((view, changed)) = answer else { continue };
            let changed = match changed {
                Some(value) => Some(self.decoded(&request, &view, &value).await?),
                None => None,
            };
            if changed.is_some() {
                self.reinvocation.object_changed();
            }
            if is_reinvoked {
                self.reinvocation.interested.insert(place);
                // Unlike a webhook, a policy is also reinvoked after its own change. See
                // https://github.com/kubernetes/kubernetes/blob/v1.36.0/staging/src/k8s.io/apiserver/pkg/admission/plugin/policy/mutating/dispatcher.go
                if place < policies.len() {
                    self.reinvocation.outdated.insert(place);
                }
            }
            if changed.is_some() {
                return Ok(changed);
            }
        }
        Ok(None)
    }

    /// The object that a webhook returned, in the version that is stored, with the defaults of its kind.
    async fn decoded(&self, request: &AdmissionRequest<'_>, view: &View, value: &Value) -> Result<Box<dyn AnyObject>> {
        let Some(kind) = view.object.as_ref().map(|object| object.kind) else {
            return Err(StatusError::internal("this operation has no object to change"));
        };
        for (name, expected) in [("apiVersion", kind.api_version), ("kind", kind.kind)] {
            if value[name] != expected {
                let found = &value[name];
                return Err(StatusError::internal(format!("a webhook changed {name} from {expected:?} to {found}")));
            }
        }
        let mut raw = value_to_proto(kind.message, value).map_err(StatusError::internal)?.bytes;
        let Some(registered) = self.subject.registered.filter(|_| request.is_whole()) else {
            return decode_unstored(kind, &raw);
        };
        if view.resource.arm == CUSTOM_ARM {
            raw = self.cluster.custom_in_version(raw, view.resource, request.caller.target.resource).await?;
        }
        let sent = decode_sent(view.resource, registered, &raw)?;
        let mut object = match conversion::of(view.resource) {
            None => sent,
            Some(conversion) => conversion.to_storage(&*sent, request.object).map_err(|causes| {
                StatusError::invalid(view.resource, request.caller.target.name, causes.into_causes())
            })?,
        };
        registered.strategy.set_defaults(&mut *object);
        Ok(object)
    }
}

/// Decodes an object of a kind that is not stored.
fn decode_unstored(kind: GroupVersionKind, raw: &[u8]) -> Result<Box<dyn AnyObject>> {
    macro_rules! one_of {
        ($($object:ty)+) => {
            match kind.arm {
                $(<$object>::ARM => Ok(Box::new(<$object>::decode(raw).map_err(StatusError::internal)?)),)+
                _ => Err(StatusError::internal(format!("a {} cannot be changed by webhooks", kind.kind))),
            }
        };
    }
    one_of!(
        Binding Eviction LocalSubjectAccessReview Scale SelfSubjectAccessReview SelfSubjectReview SelfSubjectRulesReview
        SubjectAccessReview TokenRequest TokenReview
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn webhooks_see_later_changes_again_once() {
        let mut reinvocation = Reinvocation::default();
        reinvocation.interested.extend([0, 2]);
        reinvocation.object_changed();
        reinvocation.interested.insert(3);
        assert_eq!(reinvocation, Reinvocation { interested: [3].into(), outdated: [0, 2].into() });
    }
}
