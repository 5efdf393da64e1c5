//! Describes reads of the history as the direct reads of the same objects, for audit and fairness.

use std::collections::BTreeSet;

use apiserver_request::verbs::Verb;
use apiserver_verbs::{Api, history::ObjectKey};
use proto::forestay::api::v1::{Change, Target, UndoPlan};

use crate::{audit_hints::Disclosed, request_info::RequestInfo};

/// The `get` or `list` of a scope; `None` if the scope names no resource.
pub(crate) fn of_scope(api: &Api, scope: &ObjectKey) -> Option<RequestInfo> {
    let ObjectKey { mut namespace, group, plural, name } = Some(scope).filter(|it| !it.plural.is_empty())?.clone();
    // The resource may no longer be served.
    let served = api.resource(&group, "", &plural).map(|info| &info.resource);
    if served.is_some_and(|resource| !resource.namespaced) {
        namespace.clear();
    }
    let version = served.map(|resource| resource.version.clone()).unwrap_or_default();
    let verb = if name.is_empty() { Verb::List } else { Verb::Get };
    Some(RequestInfo::of_target(
        verb,
        Target { group, version, resource: plural, namespace, name, ..Target::default() },
    ))
}

/// A `list` for each resource and namespace in a page of changes, unless [`of_scope`] covers the page.
pub(crate) fn of_changes(api: &Api, scope: &ObjectKey, changes: &[Change]) -> Disclosed {
    let targets = changes.iter().filter(|_| scope.plural.is_empty()).filter_map(|change| change.target.as_ref());
    distinct(api, targets.map(|target| ObjectKey::new(&target.namespace, &target.group, &target.resource, "")))
}

/// A `get` for each object in a plan.
pub(crate) fn of_plan(api: &Api, plan: &UndoPlan) -> Disclosed {
    let targets = plan.steps.iter().filter_map(|step| step.change.as_ref()?.target.as_ref());
    distinct(
        api,
        targets.map(|target| ObjectKey::new(&target.namespace, &target.group, &target.resource, &target.name)),
    )
}

fn distinct(api: &Api, scopes: impl Iterator<Item = ObjectKey>) -> Disclosed {
    Disclosed(scopes.collect::<BTreeSet<_>>().iter().filter_map(|scope| of_scope(api, scope)).collect())
}
