//! Validation of requests, limits and resource claims, of containers and of whole pods.

use std::collections::BTreeSet;

use apiserver_request::Causes;
use objects::{
    pod::is_sidecar,
    resources::{Amount, Quantities, Resources},
    validate,
};
use proto::{
    k8s::{
        core::v1::{Container, PodSpec, ResourceClaim, ResourceRequirements},
        resource::Quantity,
    },
    quantity,
};

use super::os;
use crate::{
    field_path::LazyPath,
    kind::quota::{is_extended, is_native, is_standard},
};

const HUGE_PAGES: &str = "hugepages-";
/// The resources that decide the QoS class.
pub(super) const COMPUTE: [&str; 2] = ["cpu", "memory"];
/// Claims of a pod that an error lists.
const CLAIMS_SHOWN_MAX: usize = 32;

/// Whose requests and limits these are.
#[derive(Clone, Copy)]
enum Level {
    Container,
    Pod,
}

/// Requests and limits like those of a container, without a pod around them.
pub(in crate::kind) fn validate_resources(own: &ResourceRequirements, field: impl LazyPath, causes: &mut Causes) {
    validate_of_container(own, &BTreeSet::new(), field, causes);
}

/// `claims` are the names in the pod's `resourceClaims`. Follows `ValidateContainerResourceRequirements`.
pub(super) fn validate_of_container(
    own: &ResourceRequirements,
    claims: &BTreeSet<&str>,
    field: impl LazyPath,
    causes: &mut Causes,
) {
    validate_amounts(own, Level::Container, field, causes);
    validate_claim_uses(&own.claims, claims, field, causes);
}

pub(super) fn validate_overhead(spec: &PodSpec, field: impl LazyPath, causes: &mut Causes) {
    validate_resources(&ResourceRequirements { limits: spec.overhead.clone(), ..Default::default() }, field, causes);
}

/// Follows `validatePodResources` (KEP-2837).
pub(super) fn validate_pod_level(spec: &PodSpec, field: impl LazyPath, causes: &mut Causes) {
    let Some(whole) = &spec.resources else { return };
    if os::is_windows(spec) {
        return causes.forbidden(field, "may not be set for a windows pod");
    }
    if !whole.claims.is_empty() {
        causes.forbidden(format!("{field}.claims"), "claims may not be set for Resources at pod-level");
        let claims = spec.resource_claims.iter().map(|claim| claim.name.as_str()).collect();
        validate_claim_uses(&whole.claims, &claims, field, causes);
    }
    validate_amounts(whole, Level::Pod, field, causes);
    // Other limits of containers may add up to more than the pod's.
    let mut huge_pages = aggregate(spec, |own| &own.limits);
    huge_pages.0.retain(|name, _| name.starts_with(HUGE_PAGES));
    let requests = aggregate(spec, |own| &own.requests);
    for (list, needed, given) in [("requests", requests, &whole.requests), ("limits", huge_pages, &whole.limits)] {
        let given = Resources::of(given);
        for name in needed.above(&given) {
            let detail = format!("must be greater than or equal to aggregate container {list} of {}", needed.get(name));
            causes.harmless(|causes| {
                causes.invalid(format!("{field}.{list}[{name}]"), &given.get(name).to_string(), detail)
            });
        }
    }
    let of_pod = Resources::of(&whole.limits);
    for (index, container) in spec.containers.iter().enumerate() {
        let limits = container.resources.as_ref().map(|own| Resources::of(&own.limits)).unwrap_or_default();
        for name in limits.above(&of_pod) {
            let detail = format!("must be less than or equal to pod limits of {}", of_pod.get(name));
            let field = format!("{field}.containers[{index}][{name}].limits");
            causes.harmless(|causes| causes.invalid(field, &limits.get(name).to_string(), detail));
        }
    }
}

/// The most that the containers have at one time. Unlike a pod's effective requests, it takes no limit for a request.
fn aggregate(spec: &PodSpec, list: fn(&ResourceRequirements) -> &Quantities) -> Resources {
    let of =
        |container: &Container| container.resources.as_ref().map(|own| Resources::of(list(own))).unwrap_or_default();
    let (mut running, mut peak) = (Resources::default(), Resources::default());
    for container in &spec.init_containers {
        let own = of(container);
        for (name, amount) in &own.0 {
            let mut together: Amount = running.get(name);
            together += *amount;
            peak.set(name, together.max(peak.get(name)));
        }
        if is_sidecar(container) {
            running.add(&own);
        }
    }
    spec.containers.iter().for_each(|container| running.add(&of(container)));
    running.raise_to(&peak);
    running
}

/// Follows `validateResourceRequirements`.
fn validate_amounts(own: &ResourceRequirements, level: Level, field: impl LazyPath, causes: &mut Causes) {
    for (list, amounts) in [("limits", &own.limits), ("requests", &own.requests)] {
        for (name, amount) in amounts {
            let field = format_args!("{field}.{list}[{name}]");
            validate_name(name, level, field, causes);
            validate_amount(name, amount, field, causes);
        }
    }
    for (name, request) in &own.requests {
        let is_exact = !is_native(name) || name.starts_with(HUGE_PAGES);
        let detail = match own.limits.get(name) {
            Some(limit) if is_exact && request.amount() != limit.amount() => {
                format!("must be equal to {name} limit of {limit}")
            }
            Some(limit) if request.amount() > limit.amount() => {
                format!("must be less than or equal to {name} limit of {limit}")
            }
            None if is_exact => {
                causes.required(format!("{field}.limits"), "Limit must be set for non overcommitable resources");
                continue;
            }
            _ => continue,
        };
        let report = |causes: &mut Causes| causes.invalid(format!("{field}.requests"), &request.string, detail);
        if is_exact || matches!(level, Level::Pod) { causes.harmless(report) } else { report(causes) }
    }
    let names = || own.limits.keys().chain(own.requests.keys());
    if names().any(|name| name.starts_with(HUGE_PAGES)) && !names().any(|name| COMPUTE.contains(&name.as_str())) {
        causes.harmless(|causes| causes.forbidden(field, "HugePages require cpu or memory"));
    }
}

fn validate_name(name: &str, level: Level, field: impl LazyPath, causes: &mut Causes) {
    let is_of_pods = COMPUTE.contains(&name) || name.starts_with(HUGE_PAGES);
    let is_of_containers = is_of_pods || name == "ephemeral-storage";
    let mut problems = validate::qualified_name(name);
    if problems.is_empty() && !name.contains('/') && !is_standard(name) && name != "storage" {
        problems.push("must be a standard resource type or fully qualified".to_owned());
    }
    match level {
        Level::Pod if problems.is_empty() && !is_of_pods => {
            causes.harmless(|causes| causes.not_supported(field, name, &["cpu", HUGE_PAGES, "memory"]));
        }
        Level::Container if !name.contains('/') && !is_of_containers => {
            problems.push("must be a standard resource for containers".to_owned());
        }
        Level::Container if !is_native(name) && !is_extended(name) => {
            causes.invalid_each(field, name, problems);
            return causes
                .harmless(|causes| causes.invalid(field, name, "doesn't follow extended resource name standard"));
        }
        Level::Pod | Level::Container => {}
    }
    causes.invalid_each(field, name, problems);
}

fn validate_amount(name: &str, text: &Quantity, field: impl LazyPath, causes: &mut Causes) {
    let amount = match quantity::parse(&text.string) {
        Ok(amount) => amount,
        Err(error) => return causes.invalid(field, &text.string, error),
    };
    if amount.is_negative() {
        causes.invalid(field, &text.string, "must be greater than or equal to 0");
    }
    if is_fraction(text) && is_extended(name) {
        causes.harmless(|causes| causes.invalid(field, &text.string, "must be an integer"));
    }
    if let Some(size) = name.strip_prefix(HUGE_PAGES) {
        let size = Quantity { string: size.to_owned() };
        if size.value() <= 0 || is_fraction(&size) || amount.value() % size.value() != 0 {
            causes.harmless(|causes| {
                causes.invalid(field, &text.string, format!("{text} is not positive integer multiple of {name}"))
            });
        }
    }
}

pub(super) fn is_fraction(quantity: &Quantity) -> bool {
    let (units, millis) = (quantity.value(), quantity.milli());
    units.checked_mul(1000).is_some_and(|whole| whole != millis)
}

/// The claims that a container uses: each once, whole or by its requests. Follows `validateResourceClaimNames`.
fn validate_claim_uses(uses: &[ResourceClaim], of_pod: &BTreeSet<&str>, field: impl LazyPath, causes: &mut Causes) {
    let (mut used, mut names) = (BTreeSet::new(), BTreeSet::new());
    for (index, ResourceClaim { name, request }) in uses.iter().enumerate() {
        let field = format!("{field}.claims[{index}]");
        if name.is_empty() {
            causes.required(field, "");
            continue;
        }
        let is_named_before = !names.insert(name);
        if used.contains(&(name, "")) || (request.is_empty() && is_named_before) {
            causes.duplicate(&field, name);
        } else if !request.is_empty() {
            causes.invalid_each(format_args!("{field}.request"), request, validate::dns_label(request));
            if used.contains(&(name, request.as_str())) {
                causes.duplicate(&field, &format!("{name}/{request}"));
            }
        }
        used.insert((name, request.as_str()));
        if !of_pod.contains(name.as_str()) {
            let known: Vec<&str> = of_pod.iter().copied().take(CLAIMS_SHOWN_MAX).collect();
            let known = if known.is_empty() { " which is empty".to_owned() } else { format!(": {}", known.join(", ")) };
            causes.extend([proto::k8s::meta::v1::StatusCause {
                reason: "FieldValueNotFound".to_owned(),
                message: format!("Not found: {name:?}: must be one of the names in pod.spec.resourceClaims{known}"),
                field,
            }]);
        }
    }
}

/// `resourceClaims` of the spec at `field`. Follows `validatePodResourceClaims`.
pub(super) fn validate_pod_claims(spec: &PodSpec, field: &str, causes: &mut Causes) {
    let mut names = BTreeSet::new();
    for (index, claim) in spec.resource_claims.iter().enumerate() {
        let field = format!("{field}.resourceClaims[{index}]");
        if claim.name.is_empty() {
            causes.required(format!("{field}.name"), "");
        } else if names.insert(&claim.name) {
            causes.invalid_each(format_args!("{field}.name"), &claim.name, validate::dns_label(&claim.name));
        } else {
            causes.duplicate(format!("{field}.name"), &claim.name);
        }
        let (direct, template) = (&claim.resource_claim_name, &claim.resource_claim_template_name);
        if direct.is_some() && template.is_some() {
            let detail = "at most one of `resourceClaimName` or `resourceClaimTemplateName` may be specified";
            causes.inconsistent(&field, detail);
        } else if direct.is_none() && template.is_none() {
            causes.inconsistent(&field, "must specify one of: `resourceClaimName`, `resourceClaimTemplateName`");
        }
        for (source, name) in [("resourceClaimName", direct), ("resourceClaimTemplateName", template)] {
            if let Some(name) = name {
                causes.invalid_each(format_args!("{field}.{source}"), name, validate::dns_subdomain(name));
            }
        }
    }
}
