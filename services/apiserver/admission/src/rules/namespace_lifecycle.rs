//! NamespaceLifecycle admission: no object is created in a namespace that is missing or terminating.
//!
//! The transaction that stores the object checks again that the namespace exists, and has not changed since.

use apiserver_kinds::{AnyObject, Catalog};
use apiserver_request::{
    status_error::{Result, StatusError},
    verbs::is_resource,
};
use apiserver_storage::{Objects, Staged, keys};
use proto::{codec::ResourceInfo, k8s::meta::v1::StatusCause};

use crate::{
    cluster::Cluster,
    rule::{Attempt, shown_name},
};

/// Namespaces that cannot be deleted.
const PROTECTED_NAMESPACES: &[&str] = &["default", "kube-system", "kube-public"];

pub(super) fn applies(attempt: &Attempt<'_>, _: &dyn AnyObject) -> bool {
    !attempt.is_reinvoked
}

/// # Errors
/// 404 if the namespace is missing, 403 if it is terminating.
pub(super) async fn validate(attempt: &Attempt<'_>, object: &dyn AnyObject) -> Result<()> {
    let Cluster { cache, objects, catalog, .. } = attempt.cluster;
    let meta = object.meta();
    if meta.namespace.is_empty() {
        return Ok(());
    }
    let is_terminating = match cache.is_terminating(&meta.namespace) {
        Some(is_terminating) => Some(is_terminating),
        // The cache may be behind the store.
        None => read_is_terminating(objects, &attempt.state.staged, &meta.namespace)
            .await?
            .map(|(is_terminating, _)| is_terminating),
    };
    match is_terminating {
        Some(false) => Ok(()),
        Some(true) => Err(terminating(attempt.info, object)),
        None => Err(missing_namespace(catalog, &meta.namespace)),
    }
}

/// Checks an object's namespace in the store, and returns its revision; 0 if there is none.
///
/// # Errors
/// 403 if it is terminating.
pub async fn validate_stored(
    objects: &Objects,
    staged: &Staged,
    info: &ResourceInfo,
    object: &dyn AnyObject,
) -> Result<i64> {
    let (is_terminating, revision) =
        read_is_terminating(objects, staged, &object.meta().namespace).await?.unwrap_or_default();
    if is_terminating { Err(terminating(info, object)) } else { Ok(revision) }
}

fn terminating(info: &ResourceInfo, object: &dyn AnyObject) -> StatusError {
    let namespace = &object.meta().namespace;
    let why = format!("unable to create new content in namespace {namespace} because it is being terminated");
    let cause = StatusCause {
        reason: "NamespaceTerminating".to_owned(),
        message: format!("namespace {namespace} is being terminated"),
        field: "metadata.namespace".to_owned(),
    };
    StatusError::forbidden(info, shown_name(object.meta()), &why).with_causes(vec![cause])
}

/// With the namespace's revision.
async fn read_is_terminating(objects: &Objects, staged: &Staged, name: &str) -> Result<Option<(bool, i64)>> {
    let entry = objects.get_with_staged(staged, &format!("{}namespaces/{name}", keys::ROOT)).await?;
    let Some(entry) = entry else { return Ok(None) };
    let meta = proto::envelope::metadata(&entry.raw).map_err(StatusError::internal)?;
    Ok(Some((meta.deletion_timestamp.is_some(), entry.revision)))
}

/// 404 for the namespace.
pub fn missing_namespace(catalog: &Catalog, name: &str) -> StatusError {
    match catalog.find("", "namespaces") {
        Some(namespaces) => StatusError::not_found(namespaces.info, name),
        None => StatusError::unknown_resource(),
    }
}

/// # Errors
/// 403 for a namespace that the cluster needs.
pub fn validate_delete(info: &ResourceInfo, name: &str) -> Result<()> {
    if is_resource(info, "", "namespaces") && PROTECTED_NAMESPACES.contains(&name) {
        return Err(StatusError::forbidden(info, name, "this namespace may not be deleted"));
    }
    Ok(())
}
