//! PodSecurity admission: holds pods, the templates of workloads and changed namespaces against the Pod Security Standards.

use apiserver_kinds::AnyObject;
use apiserver_request::status_error::{DeniedBy, Result, StatusError};
use apiserver_storage::keys;
use prost::Message;
use proto::{
    Resource,
    codec::schema,
    k8s::core::v1::{Namespace, Pod},
};

use crate::{
    pod_security::{
        PODS_MAX, Policy, check_pod, check_template, is_significant, stricter_standard, template, warnings_of_pods,
    },
    rule::Attempt,
};

pub(super) fn applies(_: &Attempt<'_>, object: &dyn AnyObject) -> bool {
    object.as_kind::<Pod>().is_some() || template(object).is_some()
}

/// Refuses a pod that breaks the standard of its namespace. A template only gets warnings.
pub(super) async fn validate(attempt: &Attempt<'_>, object: &dyn AnyObject) -> Result<()> {
    let (namespace, notes) = (&object.meta().namespace, &attempt.state.notes);
    let policy = match attempt.cluster.cache.pod_security(namespace) {
        Some(policy) => policy,
        None => Policy::of(&attempt.cluster.namespace(&attempt.state.staged, namespace).await?.meta().labels).0,
    };
    if policy.allows_everything() {
        return Ok(());
    }
    if let Some(template) = template(object) {
        check_template(&policy, template, notes);
    }
    let Some(pod) = object.as_kind::<Pod>() else { return Ok(()) };
    if attempt.old_as().is_some_and(|old| !is_significant(pod, old)) {
        return Ok(());
    }
    check_pod(&policy, pod, notes).map_err(|why| attempt.forbid(pod, &why).denied_by(DeniedBy::PodSecurity))
}

/// Refuses wrong labels, and warns of the pods that break a stricter standard.
pub(super) async fn validate_namespace(attempt: &Attempt<'_>, object: &dyn AnyObject) -> Result<()> {
    let Some(namespace) = object.as_kind::<Namespace>() else { return Ok(()) };
    let name = &namespace.meta().name;
    let stricter = stricter_standard(namespace, attempt.old_as());
    let stricter = stricter.map_err(|causes| StatusError::invalid(attempt.info, name, causes.into_causes()))?;
    let Some(standard) = stricter else { return Ok(()) };
    let pods = schema().resource(Pod::GROUP, Pod::PLURAL).ok_or_else(StatusError::unknown_resource)?;
    // One more tells that not all are checked.
    let limit = i64::try_from(PODS_MAX).unwrap_or(i64::MAX).saturating_add(1);
    let page = attempt.cluster.objects.list(&keys::prefix(pods, name), "", limit, 0).await?;
    let total = page.entries.len() + usize::try_from(page.remaining).unwrap_or(0);
    let pods: Vec<Pod> = page.entries.into_iter().filter_map(|entry| Pod::decode(entry.raw).ok()).collect();
    attempt.state.notes.warn_all(warnings_of_pods(name, standard, &pods, total));
    Ok(())
}
