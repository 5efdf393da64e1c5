//! Updates of templates that 0.1 or 0.2 stored with the defaults of Pods. The same manifest leaves such a template as it is, and a
//! default goes once what it was derived from changes.
//!
//! See `docs/design/0019-old-templates-keep-their-pods.md`.

use std::collections::{HashMap, HashSet};

use objects::{
    pod::defaults::{self, legacy},
    resources::Amount,
};
use proto::k8s::{
    core::v1::{Container, PodSpec, PodTemplateSpec, ResourceRequirements},
    meta::v1::ObjectMeta,
};

use super::origin::{Field, Origin, Origins};

/// A template, and the metadata of the object that has it.
#[derive(Clone, Copy)]
pub(super) struct Version<'a> {
    pub meta: &'a ObjectMeta,
    pub template: &'a PodTemplateSpec,
}

/// A field of the stored template that may be a default, and whose limit or network the update changes.
struct Stale {
    field: Field,
    /// Below the template's spec.
    path: String,
    value: String,
    /// Whether it still has the value that it would be given as a default.
    is_as_derived: bool,
    /// Whether the new template has it, with this value.
    is_kept: bool,
    /// Whether the new template would be invalid with it.
    blocks: bool,
}

/// What is known about a [`Stale`] field.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Verdict {
    Derived,
    Doubtful,
}

/// The template to store in place of the new one, if that is another. `path` is where objects of this kind have it.
pub(super) fn updated(new: Version<'_>, old: Version<'_>, path: &str) -> Option<PodTemplateSpec> {
    if !legacy::may_be_legacy(old.template) || new.template == old.template {
        return None;
    }
    if is_same_manifest(new, old, path) {
        return Some(old.template.clone());
    }
    let goes = |(stale, verdict): &(Stale, Verdict)| stale.is_kept && (*verdict == Verdict::Derived || stale.blocks);
    let removed: HashSet<Field> = judged(new, old, path).into_iter().filter(goes).map(|(it, _)| it.field).collect();
    (!removed.is_empty()).then(|| without(new.template.clone(), &removed))
}

/// Names the fields that may be defaults or the user's, where that matters now.
pub(super) fn warnings(new: Version<'_>, old: Version<'_>, path: &str) -> Vec<String> {
    if !legacy::may_be_legacy(old.template) {
        return Vec::new();
    }
    let warning = |(stale, verdict): (Stale, Verdict)| {
        let Stale { path: field, value, .. } = stale;
        let what = match (verdict, stale.is_kept, stale.blocks) {
            (Verdict::Doubtful, true, _) => "was kept; remove it unless you set it deliberately",
            (Verdict::Doubtful, false, true) => {
                "was removed because it no longer applies; if you set it deliberately, set a new value"
            }
            _ => return None,
        };
        Some(format!("{path}.spec.{field}: {value} may be a default set by Forestay 0.2 and {what}"))
    };
    judged(new, old, path).into_iter().filter_map(warning).collect()
}

/// Whether 0.2 would have stored the old template for the new one, and no field of the user's goes.
fn is_same_manifest(new: Version<'_>, old: Version<'_>, path: &str) -> bool {
    let (Some(new_spec), Some(old_spec)) = (&new.template.spec, &old.template.spec) else { return false };
    let mut sent = new.template.clone();
    let mut policies = Vec::new();
    for (new, old) in sent.spec.iter_mut().flat_map(containers_mut).zip(containers(old_spec)) {
        let policies_by_default = (defaults::pull_policy(&new.image), legacy::pull_policy(&new.image));
        if new.image_pull_policy != old.image_pull_policy
            && (new.image_pull_policy.as_str(), old.image_pull_policy.as_str()) == policies_by_default
        {
            new.image_pull_policy.clone_from(&old.image_pull_policy);
            policies.push(Field::PullPolicy { container: new.name.clone() });
        }
    }
    if !legacy::has_all_defaults(old_spec) || !legacy::make_same_pods(&sent, old.template) {
        return false;
    }
    let (before, after) = (Origins::of(old.meta, path), Origins::of(new.meta, path));
    let (old_fields, new_fields) = (derivable(old_spec), derivable(new_spec));
    !policies.iter().any(|field| after.is_declared(field))
        && old_fields.difference(&new_fields).chain(&policies).all(|field| before.origin(field) != Origin::User)
}

/// The fields of a spec that 0.2 set where they were absent.
fn derivable(spec: &PodSpec) -> HashSet<Field> {
    let mut fields = HashSet::from_iter(spec.enable_service_links.map(|_| Field::ServiceLinks));
    for container in containers(spec) {
        let requests = container.resources.iter().flat_map(|resources| resources.requests.keys());
        fields.extend(requests.map(|resource| request(&container.name, resource)));
        let ports = container.ports.iter().filter(|port| port.host_port != 0);
        fields.extend(ports.map(|port| host_port(&container.name, port.container_port)));
    }
    fields
}

/// The stale fields, without those that are the user's.
fn judged(new: Version<'_>, old: Version<'_>, path: &str) -> Vec<(Stale, Verdict)> {
    let (Some(new_spec), Some(old_spec)) = (&new.template.spec, &old.template.spec) else { return Vec::new() };
    let stale = stale_fields(new_spec, old_spec);
    if stale.is_empty() {
        return Vec::new();
    }
    let (before, after) = (Origins::of(old.meta, path), Origins::of(new.meta, path));
    // A client that sends no managedFields sends a manifest of its own, which may have the field on purpose.
    let is_replaced = new.meta.managed_fields.is_empty();
    let judge = |stale: Stale| {
        let verdict = match (before.origin(&stale.field), stale.is_as_derived) {
            _ if after.is_declared(&stale.field) => return None,
            (Origin::User, _) | (Origin::Unknown, false) => return None,
            (Origin::Default, _) | (Origin::Unowned, true) if !is_replaced || !stale.is_kept => Verdict::Derived,
            _ => Verdict::Doubtful,
        };
        Some((stale, verdict))
    };
    stale.into_iter().filter_map(judge).collect()
}

fn stale_fields(new: &PodSpec, old: &PodSpec) -> Vec<Stale> {
    let before: HashMap<&str, &Container> = containers(old).map(|one| (one.name.as_str(), one)).collect();
    let mut stale = Vec::new();
    for (list, containers) in [("initContainers", &new.init_containers), ("containers", &new.containers)] {
        for (index, container) in containers.iter().enumerate() {
            let Some(before) = before.get(container.name.as_str()) else { continue };
            let path = format!("{list}[{index}]");
            stale.extend(stale_requests(container, before, &path));
            if old.host_network {
                stale.extend(stale_host_ports(container, before, new.host_network, &path));
            }
        }
    }
    stale
}

fn stale_requests(new: &Container, old: &Container, path: &str) -> Vec<Stale> {
    let none = ResourceRequirements::default();
    let (after, before) = (new.resources.as_ref().unwrap_or(&none), old.resources.as_ref().unwrap_or(&none));
    let mut stale = Vec::new();
    for (resource, old_request) in &before.requests {
        let Some(old_limit) = before.limits.get(resource).and_then(Amount::of) else { continue };
        let (amount, limit) = (Amount::of(old_request), after.limits.get(resource).and_then(Amount::of));
        let new_request = after.requests.get(resource).and_then(Amount::of);
        if limit == Some(old_limit) || (new_request.is_some() && new_request != amount) {
            continue;
        }
        // Only these may be requested below their limit. Follows `IsOvercommitAllowed`.
        let is_native = !resource.contains('/') || resource.contains("kubernetes.io/");
        let may_be_lower = is_native && !resource.starts_with("hugepages-");
        stale.push(Stale {
            field: request(&new.name, resource),
            path: format!("{path}.resources.requests[{resource}]"),
            value: old_request.string.clone(),
            is_as_derived: amount == Some(old_limit),
            is_kept: new_request.is_some(),
            blocks: if may_be_lower { limit.is_some() && limit < amount } else { limit != amount },
        });
    }
    stale
}

/// For a container that was on its node's network.
fn stale_host_ports(new: &Container, old: &Container, is_host_network: bool, path: &str) -> Vec<Stale> {
    let before: HashSet<i32> = old.ports.iter().map(|port| port.host_port).filter(|port| *port != 0).collect();
    let ports = new.ports.iter().enumerate().filter(|(_, port)| before.contains(&port.host_port));
    ports
        .filter(|(_, port)| !is_host_network || port.host_port != port.container_port)
        // On another network, a host port that leads to another number is a choice.
        .filter(|(_, port)| is_host_network || port.host_port == port.container_port)
        .map(|(index, port)| Stale {
            field: host_port(&new.name, port.host_port),
            path: format!("{path}.ports[{index}].hostPort"),
            value: port.host_port.to_string(),
            is_as_derived: true,
            is_kept: true,
            blocks: is_host_network,
        })
        .collect()
}

fn without(mut template: PodTemplateSpec, fields: &HashSet<Field>) -> PodTemplateSpec {
    for container in template.spec.iter_mut().flat_map(containers_mut) {
        let name = &container.name;
        if let Some(resources) = &mut container.resources {
            resources.requests.retain(|resource, _| !fields.contains(&request(name, resource)));
        }
        for port in container.ports.iter_mut().filter(|port| fields.contains(&host_port(name, port.host_port))) {
            port.host_port = 0;
        }
    }
    template
}

fn request(container: &str, resource: &str) -> Field {
    Field::Request { container: container.to_owned(), resource: resource.to_owned() }
}

fn host_port(container: &str, container_port: i32) -> Field {
    Field::HostPort { container: container.to_owned(), container_port: container_port.into() }
}

fn containers(spec: &PodSpec) -> impl Iterator<Item = &Container> {
    spec.init_containers.iter().chain(&spec.containers)
}

fn containers_mut(spec: &mut PodSpec) -> impl Iterator<Item = &mut Container> {
    spec.init_containers.iter_mut().chain(&mut spec.containers)
}
