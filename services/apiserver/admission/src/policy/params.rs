//! The parameters of a policy: objects that its bindings name.

use apiserver_kinds::RegisteredResource;
use apiserver_storage::{Entry, keys};
use objects::selector::Labels;
use proto::{
    codec::{ResourceInfo, proto_to_value, schema},
    k8s::admissionregistration::v1::{ParamKind, ParamRef},
};
use serde_json::Value;

use crate::{cluster::Cluster, request::AdmissionRequest};

/// Parameters that one selector may select.
const PARAMS_MAX: usize = 1000;

/// The parameters for a request. `None` is one of them, if the policy or the binding has none.
///
/// # Errors
/// If they cannot be read, or there are none and the binding refuses that.
pub(super) async fn collect(
    request: &AdmissionRequest<'_>,
    kind: Option<&ParamKind>,
    reference: Option<&ParamRef>,
) -> Result<Vec<Option<Value>>, String> {
    let (Some(kind), Some(reference)) = (kind, reference) else { return Ok(vec![None]) };
    let cluster = request.cluster;
    let unknown = || format!("paramKind kind `{}, Kind={}` not known", kind.api_version, kind.kind);
    let resource = resource(cluster, kind).ok_or_else(unknown)?;
    let registered = cluster.catalog.of(resource).ok_or_else(unknown)?;
    let namespace = namespace(request, resource, reference)?;

    let entries = if reference.name.is_empty() {
        let selector = Labels::of(reference.selector.as_ref()).map_err(|error| error.to_string())?;
        selected(cluster, &keys::prefix(registered.stored, namespace), &selector).await?
    } else {
        let key = keys::object(registered.stored, namespace, &reference.name);
        let found = cluster.objects.get(&key).await.map_err(|error| error.message().to_owned())?;
        found.into_iter().collect()
    };
    let params: Result<Vec<_>, _> = entries.iter().map(|entry| read(&registered, entry).map(Some)).collect();
    let params = params?;
    if params.is_empty() && reference.parameter_not_found_action.as_deref() == Some("Deny") {
        return Err("no params found for policy binding with `Deny` parameterNotFoundAction".to_owned());
    }
    Ok(params)
}

/// The selected objects among all that have this prefix.
async fn selected(cluster: &Cluster, prefix: &str, selector: &Labels) -> Result<Vec<Entry>, String> {
    let mut selected = Vec::new();
    let select = |entry: &Entry| {
        let labels = proto::envelope::metadata(&entry.raw).map(|meta| meta.labels).unwrap_or_default();
        if selected.len() <= PARAMS_MAX && selector.matches(&labels) {
            selected.push(entry.clone());
        }
    };
    cluster.objects.for_each(prefix, 0, select).await.map_err(|error| error.message().to_owned())?;
    if selected.len() > PARAMS_MAX {
        return Err(format!("paramRef.selector selects more than {PARAMS_MAX} objects"));
    }
    Ok(selected)
}

pub(crate) fn resource(cluster: &Cluster, kind: &ParamKind) -> Option<&'static ResourceInfo> {
    let is_meant = |info: &&ResourceInfo| info.resource.kind == kind.kind && info.api_version() == kind.api_version;
    let built_in = schema().resources().iter().find(is_meant);
    built_in.or_else(|| cluster.catalog.custom().by_kind(&kind.api_version, &kind.kind))
}

fn namespace<'a>(
    request: &AdmissionRequest<'a>,
    resource: &ResourceInfo,
    reference: &'a ParamRef,
) -> Result<&'a str, String> {
    let own = request.caller.namespace();
    match (resource.resource.namespaced, reference.namespace.as_str()) {
        (false, "") => Ok(""),
        (false, _) => Err("paramRef.namespace must not be provided for a cluster-scoped `paramKind`".to_owned()),
        (true, "") if own.is_empty() => {
            Err("cannot use namespaced paramRef in policy binding that matches cluster-scoped resources".to_owned())
        }
        (true, "") => Ok(own),
        (true, named) => Ok(named),
    }
}

fn read(registered: &RegisteredResource, entry: &Entry) -> Result<Value, String> {
    let stored = entry.object(registered.info).map_err(|error| error.message().to_owned())?;
    let gvk = stored.gvk;
    proto_to_value(gvk.message, &stored.raw, Some((gvk.api_version, gvk.kind))).map_err(|error| error.to_string())
}
