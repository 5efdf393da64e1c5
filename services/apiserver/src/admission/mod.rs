//! Admission control: rules of the cluster for objects that are created or changed, in addition to those of their kind.
//!
//! The modules are named after Kubernetes' admission plugins. A rule is a pure function: [`Admission`] looks up the other
//! objects that it needs.

mod cache;
mod caller;
pub(crate) mod deadline;
pub(crate) mod disruption_budget;
pub(crate) mod dynamic;
mod inherited_mistakes;
mod matching;
mod namespace_locks;
mod pod_security;
pub(crate) mod policy;
mod quota;
pub(crate) mod request;
pub(crate) mod rules;
mod webhooks;

pub(crate) use cache::AdmissionCache;
pub(crate) use namespace_locks::NamespaceLocks;
pub(crate) use policy::Policies;
pub(crate) use quota::{QuotaAdmission, QuotaCharge};
pub(crate) use webhooks::Webhooks;

use std::sync::Arc;

use prost::Message;
use proto::{
    Resource,
    codec::{ResourceInfo, schema},
    k8s::{
        core::v1::{LimitRange, Namespace, Node, PersistentVolume, PersistentVolumeClaim, Pod, ServiceAccount},
        meta::v1::{ObjectMeta, StatusCause},
        networking::v1::{Ingress, IngressClass},
        node::v1::RuntimeClass,
        scheduling::v1::PriorityClass,
        storage::v1::StorageClass,
    },
};

use self::rules::{
    default_ingress_class, device_access, limit_ranger, node_taint, pod_resize, priority, runtime_class,
    service_account, storage, topology,
};
use crate::{
    api::notes,
    registry::{AnyObject, meta},
    status_error::{Result, StatusError},
    storage::{Objects, keys},
};

/// A pod that a kubelet shows in the API for a manifest of its own.
pub(crate) const MIRROR_POD: &str = "kubernetes.io/config.mirror";

/// The admission rules, with what they look up.
pub(crate) struct Admission<'a> {
    pub cache: &'a AdmissionCache,
    pub objects: &'a Objects,
}

impl Admission<'_> {
    /// Mutating admission of a new object. Runs after the defaults of its kind, and before validation.
    ///
    /// # Errors
    /// 403 if a rule forbids the object.
    pub async fn mutate(&self, info: &ResourceInfo, object: &mut dyn AnyObject) -> Result<()> {
        let meta = object.meta();
        let (namespace, name) = (meta.namespace.clone(), shown_name(meta).to_owned());
        if let Some(pod) = object.as_kind_mut::<Pod>() {
            self.mutate_pod(info, &namespace, &name, pod).await?;
        }
        if let Some(node) = object.as_kind_mut::<Node>() {
            node_taint::mutate(node);
        }
        if let Some(volume) = object.as_kind_mut::<PersistentVolume>() {
            storage::protect_volume(volume);
        }
        if let Some(claim) = object.as_kind_mut::<PersistentVolumeClaim>() {
            storage::protect_claim(claim);
            storage::set_default_class(claim, &self.cache.list::<StorageClass>(""));
        }
        if let Some(ingress) = object.as_kind_mut::<Ingress>() {
            default_ingress_class::set(ingress, &self.cache.list::<IngressClass>(""));
        }
        Ok(())
    }

    async fn mutate_pod(&self, info: &ResourceInfo, namespace: &str, name: &str, pod: &mut Pod) -> Result<()> {
        let forbid = |why: String| StatusError::forbidden(info, name, &why);
        if let Some(labels) = self.topology(&model::pod::spec(pod).node_name) {
            topology::set(&labels, &mut pod.metadata.get_or_insert_default().labels);
        }
        for range in self.cache.list::<LimitRange>(namespace) {
            limit_ranger::set_defaults(&range, pod);
        }
        if pod.metadata.as_ref().is_some_and(|meta| meta.annotations.contains_key(MIRROR_POD)) {
            service_account::check_mirror(pod).map_err(forbid)?;
        } else {
            let account = service_account::set_default(pod);
            let found = if account == service_account::DEFAULT {
                // It may be missing for good: no reason to read the store for each pod.
                self.cache.get::<ServiceAccount>(namespace, &account)
            } else {
                self.cache.find::<ServiceAccount>(self.objects, namespace, &account).await?
            };
            service_account::mutate(pod, namespace, found.as_deref()).map_err(forbid)?;
            if self.cache.allows_token(&model::pod::spec(pod).node_name) {
                service_account::mount_token(pod, found.as_deref(), &meta::generate_name(""));
            }
        }
        let class = match model::pod::spec(pod).priority_class_name.clone() {
            class if class.is_empty() => priority::default_class(&self.cache.list::<PriorityClass>("")),
            class => {
                let found = self.cache.find::<PriorityClass>(self.objects, "", &class).await?;
                Some(found.ok_or_else(|| forbid(format!("no PriorityClass with name {class} was found")))?)
            }
        };
        priority::mutate(pod, class.as_deref()).map_err(forbid)?;
        let class = match model::pod::spec(pod).runtime_class_name.clone() {
            Some(class) => {
                let found = self.cache.find::<RuntimeClass>(self.objects, "", &class).await?;
                Some(found.ok_or_else(|| forbid(format!("pod rejected: RuntimeClass {class:?} not found")))?)
            }
            None => None,
        };
        runtime_class::mutate(pod, class.as_deref()).map_err(forbid)
    }

    /// ServiceAccount: checks ephemeral containers that a pod gets.
    ///
    /// # Errors
    /// 403 if they use a Secret that the pod's account does not allow.
    pub async fn check_ephemeral_containers(
        &self,
        info: &ResourceInfo,
        new: &dyn AnyObject,
        old: &dyn AnyObject,
    ) -> Result<()> {
        let (Some(new), Some(old)) = (new.as_kind::<Pod>(), old.as_kind::<Pod>()) else { return Ok(()) };
        let spec = model::pod::spec(new);
        if spec.ephemeral_containers == model::pod::spec(old).ephemeral_containers {
            return Ok(());
        }
        let meta = proto::Kind::meta(new);
        let account =
            self.cache.find::<ServiceAccount>(self.objects, &meta.namespace, &spec.service_account_name).await?;
        let checked = service_account::check_ephemeral(new, account.as_deref());
        checked.map_err(|why| StatusError::forbidden(info, &meta.name, &why))
    }

    /// PodResizeValidator: checks new resources of a pod against its node.
    ///
    /// # Errors
    /// 403 if the node is gone, or can never give them.
    pub async fn check_resize(&self, info: &ResourceInfo, new: &dyn AnyObject, old: &dyn AnyObject) -> Result<()> {
        let (Some(pod), Some(old)) = (new.as_kind::<Pod>(), old.as_kind::<Pod>()) else { return Ok(()) };
        let name = &model::pod::spec(pod).node_name;
        if name.is_empty() || model::resources::pod_requests(pod) == model::resources::pod_requests(old) {
            return Ok(());
        }
        let forbid = |why: &str| StatusError::forbidden(info, &new.meta().name, why);
        let nodes = schema().resource(Node::GROUP, Node::PLURAL).ok_or_else(StatusError::unknown_resource)?;
        let entry = self.objects.get(&keys::object(nodes, "", name)).await?;
        let entry = entry.ok_or_else(|| forbid(&format!("node {name:?} not found")))?;
        let node = Node::decode(entry.raw).map_err(StatusError::internal)?;
        pod_resize::validate(pod, &node).map_err(|refusal| {
            let cause = StatusCause { reason: refusal.reason.to_owned(), ..StatusCause::default() };
            forbid(&refusal.message).with_causes(vec![cause])
        })
    }

    /// Validating admission of an object that is new, or changed (`old`), and valid by the rules of its kind.
    ///
    /// # Errors
    /// 403 with everything that the rules forbid.
    pub fn validate(&self, info: &ResourceInfo, new: &dyn AnyObject, old: Option<&dyn AnyObject>) -> Result<()> {
        if old.is_some_and(|old| old.meta().deletion_timestamp.is_some()) {
            return Ok(());
        }
        let ranges = || self.cache.list::<LimitRange>(&new.meta().namespace);
        let violations = if let Some(claim) = new.as_kind::<PersistentVolumeClaim>() {
            let class = self.cache.get::<StorageClass>("", model::volume::claim_class(claim));
            let old = old.and_then(|old| old.as_kind::<PersistentVolumeClaim>());
            let growth = old.and_then(|old| storage::forbidden_growth(claim, old, class.as_deref()));
            let mut violations = limit_ranger::violations_of_claim(&ranges(), claim);
            violations.extend(growth.map(str::to_owned));
            violations
        } else if let Some(pod) = new.as_kind::<Pod>() {
            // Later changes of its resources are those of the subresource resize.
            let old = old.and_then(|old| old.as_kind::<Pod>());
            if let Some(why) = runtime_class::violation(pod).filter(|_| old.is_none()) {
                return Err(StatusError::forbidden(info, shown_name(new.meta()), why));
            }
            let is_checked = old.is_none_or(|old| limit_ranger::is_resized(pod, old));
            if is_checked { limit_ranger::violations_of_pod(&ranges(), pod) } else { Vec::new() }
        } else if let Some(class) = new.as_kind::<PriorityClass>() {
            priority::violation(class, &self.cache.list::<PriorityClass>("")).into_iter().collect()
        } else {
            Vec::new()
        };
        match violations.as_slice() {
            [] => Ok(()),
            [only] => Err(StatusError::forbidden(info, shown_name(new.meta()), only)),
            all => Err(StatusError::forbidden(info, shown_name(new.meta()), &format!("[{}]", all.join(", ")))),
        }
    }
}

impl Admission<'_> {
    /// ServiceAccount: takes the token from a pod that was just bound, if its kubelet would refuse it.
    pub fn adapt_to_node(&self, pod: &mut Pod) {
        if !self.cache.allows_token(&model::pod::spec(pod).node_name) {
            service_account::unmount_token(pod);
        }
    }

    /// The labels that pods of a node get.
    pub fn topology(&self, node: &str) -> Option<Arc<topology::Labels>> {
        if node.is_empty() { None } else { self.cache.topology(node) }
    }

    /// PodSecurity: checks pods, the templates of workloads, and changed labels of namespaces.
    ///
    /// # Errors
    /// 403 for a pod that breaks the standard of its namespace, 422 for a wrong label.
    pub async fn check_pod_security(
        &self,
        info: &ResourceInfo,
        new: &dyn AnyObject,
        old: Option<&dyn AnyObject>,
    ) -> Result<()> {
        if let Some(namespace) = new.as_kind::<Namespace>() {
            return self.check_namespace(info, namespace, old.and_then(|old| old.as_kind())).await;
        }
        let (pod, template) = (new.as_kind::<Pod>(), pod_security::template(new));
        if pod.is_none() && template.is_none() {
            return Ok(());
        }
        let policy = match self.cache.pod_security(&new.meta().namespace) {
            Some(policy) => policy,
            None => {
                let namespace = self.namespace(&new.meta().namespace).await?;
                pod_security::Policy::of(&proto::Kind::meta(&*namespace).labels).0
            }
        };
        if policy.allows_everything() {
            return Ok(());
        }
        if let Some(template) = template {
            pod_security::check_template(&policy, template);
        }
        let Some(pod) = pod else { return Ok(()) };
        if old.and_then(|old| old.as_kind()).is_some_and(|old| !pod_security::is_significant(pod, old)) {
            return Ok(());
        }
        let refused = pod_security::check_pod(&policy, pod);
        refused.map_err(|why| StatusError::forbidden(info, shown_name(new.meta()), &why))
    }

    /// Checks new ResourceClaims and their templates.
    ///
    /// # Errors
    /// 403 if one asks for administrative access to devices in a namespace that is not for that.
    pub async fn check_device_access(&self, info: &ResourceInfo, new: &dyn AnyObject) -> Result<()> {
        let Some(index) = device_access::first_request(new) else { return Ok(()) };
        let namespace = self.namespace(&new.meta().namespace).await?;
        let checked = device_access::check(&proto::Kind::meta(&*namespace).labels);
        checked.map_err(|why| {
            let mut causes = crate::registry::Causes::default();
            causes.forbidden(format!("spec.devices.requests[{index}].adminAccess"), why);
            StatusError::invalid(info, &new.meta().name, causes.into_causes())
        })
    }

    async fn check_namespace(&self, info: &ResourceInfo, new: &Namespace, old: Option<&Namespace>) -> Result<()> {
        let name = &proto::Kind::meta(new).name;
        let stricter = pod_security::stricter_standard(new, old);
        let stricter = stricter.map_err(|causes| StatusError::invalid(info, name, causes.into_causes()))?;
        let Some(standard) = stricter else { return Ok(()) };
        let pods = schema().resource(Pod::GROUP, Pod::PLURAL).ok_or_else(StatusError::unknown_resource)?;
        // One more tells that not all are checked.
        let limit = i64::try_from(pod_security::PODS_MAX).unwrap_or(i64::MAX).saturating_add(1);
        let page = self.objects.list(&keys::prefix(pods, name), "", limit, 0).await?;
        let total = page.entries.len() + usize::try_from(page.remaining).unwrap_or(0);
        let pods: Vec<Pod> = page.entries.into_iter().filter_map(|entry| Pod::decode(entry.raw).ok()).collect();
        pod_security::warnings_of_pods(name, standard, &pods, total).into_iter().for_each(notes::warn);
        Ok(())
    }

    /// A namespace.
    ///
    /// # Errors
    /// 404.
    pub async fn namespace(&self, name: &str) -> Result<Arc<Namespace>> {
        if let Some(found) = self.cache.namespace(name) {
            return Ok(found);
        }
        // The cache may be behind the store.
        let info = schema().resource(Namespace::GROUP, Namespace::PLURAL).ok_or_else(StatusError::unknown_resource)?;
        let entry = self.objects.get(&keys::object(info, "", name)).await?;
        let entry = entry.ok_or_else(|| StatusError::not_found(info, name))?;
        Namespace::decode(entry.raw).map(Arc::new).map_err(StatusError::internal)
    }
}

/// The name of an object in messages, before one is generated.
fn shown_name(meta: &ObjectMeta) -> &str {
    if meta.name.is_empty() { &meta.generate_name } else { &meta.name }
}
