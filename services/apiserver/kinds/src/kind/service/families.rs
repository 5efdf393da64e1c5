//! The IP families of Services: which `ipFamilyPolicy`, `ipFamilies` and `clusterIPs` go together, what follows from one
//! for the others, and how a Service changes between one family and two. Pure.
//!
//! A Service has a cluster IP of each of its families, in their order. Only its policy decides whether it gets a second
//! one: nothing changes by itself when the cluster gets a second family.

use std::{collections::BTreeSet, net::IpAddr};

use apiserver_request::Causes;
use objects::{ip_family::Family, validate};
use proto::k8s::core::v1::ServiceSpec;
use serde_json::json;

use super::{HEADLESS, has_address};

const FAMILIES: &[&str] = &["IPv4", "IPv6"];
const POLICIES: &[&str] = &[PREFER, REQUIRE, SINGLE];
const SINGLE: &str = "SingleStack";
const PREFER: &str = "PreferDualStack";
const REQUIRE: &str = "RequireDualStack";
const POLICY: &str = "spec.ipFamilyPolicy";

/// Brings `clusterIP` and `clusterIPs` in line: a client may know the first only, or leave out what the Service has already.
/// Follows `patchAllocatedValues` and `normalizeClusterIPs`.
pub(crate) fn match_cluster_ips(new: &mut ServiceSpec, old: Option<&ServiceSpec>) {
    if let Some(old) = old {
        let keeps_addresses = has_address(old) && has_address(new);
        if keeps_addresses && new.cluster_ip.is_empty() {
            new.cluster_ip.clone_from(&old.cluster_ip);
        }
        if new.cluster_ips.is_empty() && new.cluster_ip == old.cluster_ip {
            new.cluster_ips.clone_from(&old.cluster_ips);
        }
        if new.cluster_ip != old.cluster_ip && new.cluster_ips == old.cluster_ips {
            new.cluster_ips.clear();
        }
    }
    if !new.cluster_ip.is_empty() && new.cluster_ips.is_empty() {
        new.cluster_ips = vec![new.cluster_ip.clone()];
    }
}

/// Decides the policy and the families that a Service leaves open. `cluster` has the families of the cluster, the default
/// one first. Follows `initIPFamilyFields`.
///
/// # Errors
/// What does not go together, or is not configured on this cluster. The Service has not changed then.
pub(crate) fn decide(spec: &mut ServiceSpec, old: Option<&ServiceSpec>, cluster: &[Family]) -> Result<(), Causes> {
    if !has_address(spec) || old.is_some_and(|old| prefers_as_before(spec, old)) {
        return Ok(());
    }
    let mut decided = spec.clone();
    // Nobody knows which addresses the user will write into its endpoints.
    let is_open = decided.cluster_ip == HEADLESS && decided.selector.is_empty();
    let policy = decided.ip_family_policy.clone().or_else(|| old.and_then(|old| old.ip_family_policy.clone()));
    let policy = policy.unwrap_or_else(|| if is_open { REQUIRE } else { SINGLE }.to_owned());
    decided.ip_family_policy = Some(policy.clone());

    let mut causes = Causes::default();
    validate_fields(&decided, &mut causes);
    finish(&mut causes)?;
    match old {
        // The policy alone says that the second family goes.
        Some(old) if policy == SINGLE => {
            if decided.cluster_ips == old.cluster_ips {
                decided.cluster_ips.truncate(1);
            }
            if decided.ip_families == old.ip_families {
                decided.ip_families.truncate(1);
            }
        }
        Some(old) => {
            let is_reduced = |new: usize, old: usize| 0 < new && new < old;
            if is_reduced(decided.cluster_ips.len(), old.cluster_ips.len()) {
                causes.invalid(POLICY, &policy, "must be 'SingleStack' to release the secondary cluster IP");
            }
            if is_reduced(decided.ip_families.len(), old.ip_families.len()) {
                causes.invalid(POLICY, &policy, "must be 'SingleStack' to release the secondary IP family");
            }
        }
        None => {}
    }
    if policy == SINGLE {
        for (count, what) in [(decided.cluster_ips.len(), "cluster IPs"), (decided.ip_families.len(), "IP families")] {
            if count == 2 {
                let detail =
                    format!("must be 'RequireDualStack' or 'PreferDualStack' when multiple {what} are specified");
                causes.invalid(POLICY, &policy, detail);
            }
        }
    }
    let requested = decided.cluster_ips.iter().enumerate().skip(decided.ip_families.len());
    let requested = requested.filter_map(|(index, ip)| Some((index, Family::of(ip.parse().ok()?))));
    for (index, family) in requested.collect::<Vec<_>>() {
        if cluster.contains(&family) {
            decided.ip_families.push(family.name().to_owned());
        } else {
            let detail = format!("{family} is not configured on this cluster");
            causes.invalid_json(format!("spec.clusterIPs[{index}]"), json!(decided.cluster_ips), detail);
        }
    }
    finish(&mut causes)?;
    if !is_open {
        if policy == REQUIRE && cluster.len() < 2 {
            causes.invalid(POLICY, &policy, "this cluster is not configured for dual-stack services");
        }
        for (index, name) in decided.ip_families.iter().enumerate() {
            if !cluster.iter().any(|family| family.name() == name) {
                causes.invalid(format!("spec.ipFamilies[{index}]"), name, "not configured on this cluster");
            }
        }
        finish(&mut causes)?;
    }
    if decided.ip_families.is_empty() {
        decided.ip_families.extend(cluster.first().map(|family| family.name().to_owned()));
    }
    if policy != SINGLE && (is_open || cluster.len() == 2) {
        let present = decided.ip_families.clone();
        if let [only] = present.as_slice() {
            let other = Family::ALL.into_iter().find(|family| family.name() != only);
            decided.ip_families.extend(other.map(|family| family.name().to_owned()));
        }
    }
    *spec = decided;
    Ok(())
}

fn finish(causes: &mut Causes) -> Result<(), Causes> {
    if causes.is_empty() { Ok(()) } else { Err(std::mem::take(causes)) }
}

/// Whether a Service still prefers two families and has what it had. It then gets no address, and loses none, because the
/// cluster has other families than before.
fn prefers_as_before(new: &ServiceSpec, old: &ServiceSpec) -> bool {
    let prefers = |spec: &ServiceSpec| spec.ip_family_policy.as_deref() == Some(PREFER);
    prefers(new)
        && (prefers(old) || old.ip_family_policy.is_none())
        && new.r#type == old.r#type
        && new.cluster_ips == old.cluster_ips
        && new.ip_families == old.ip_families
}

/// Validates the fields by themselves and with each other. What the cluster has does not matter here. Follows
/// `ValidateServiceClusterIPsRelatedFields`.
fn validate_fields(spec: &ServiceSpec, causes: &mut Causes) {
    const CLUSTER_IPS: &str = "spec.clusterIPs";
    let ips = &spec.cluster_ips;
    match (spec.cluster_ip.is_empty(), ips.first()) {
        (false, None) => causes.required(CLUSTER_IPS, ""),
        (false, Some(first)) if *first != spec.cluster_ip => {
            causes.invalid_json(CLUSTER_IPS, json!(ips), "first value must match `clusterIP`");
        }
        (true, Some(_)) => {
            causes.invalid_json(CLUSTER_IPS, json!(ips), "must be empty when `clusterIP` is not specified")
        }
        _ => {}
    }
    let mut seen = BTreeSet::new();
    for (index, family) in spec.ip_families.iter().enumerate() {
        let field = format!("spec.ipFamilies[{index}]");
        causes.supported(&field, family, FAMILIES);
        if !seen.insert(family) {
            causes.duplicate(field, family);
        }
    }
    if let Some(policy) = spec.ip_family_policy.as_deref().filter(|policy| !POLICIES.contains(policy)) {
        causes.not_supported(POLICY, policy, POLICIES);
    }
    let mut addresses = Vec::new();
    for (index, ip) in ips.iter().enumerate() {
        if index == 0 && ip == HEADLESS {
            if ips.len() > 1 {
                causes.invalid_json(CLUSTER_IPS, json!(ips), "'None' must be the first and only value");
            }
            continue;
        }
        let problems = validate::ip(ip);
        addresses.extend(ip.parse::<IpAddr>().ok().filter(|_| problems.is_empty()).map(Family::of));
        causes.invalid_each(format!("{CLUSTER_IPS}[{index}]"), ip, problems);
    }
    if ips.len() > 2 {
        causes.invalid_json(CLUSTER_IPS, json!(ips), "may only hold up to 2 values");
    }
    if addresses.len() == ips.len() {
        if addresses.len() > 1 && addresses.iter().all(|family| *family == addresses[0]) {
            causes.invalid_json(CLUSTER_IPS, json!(ips), "may specify no more than one IP for each IP family");
        }
        let pairs = ips.iter().zip(addresses).zip(&spec.ip_families).enumerate();
        for (index, ((ip, family), wanted)) in pairs {
            if FAMILIES.contains(&wanted.as_str()) && family.name() != wanted {
                let detail = format!("expected an {wanted} value as indicated by `ipFamilies[{index}]`");
                causes.invalid(format!("{CLUSTER_IPS}[{index}]"), ip, detail);
            }
        }
    }
}

/// Validates an update: the first address and family stay, and a second one may come and go.
pub(crate) fn validate_change(new: &ServiceSpec, old: &ServiceSpec, causes: &mut Causes) {
    if !has_address(new) || !has_address(old) {
        return;
    }
    let (is_headless, was_headless) = (new.cluster_ip == HEADLESS, old.cluster_ip == HEADLESS);
    if is_headless && was_headless {
        return;
    }
    for (index, (ip, former)) in new.cluster_ips.iter().zip(&old.cluster_ips).enumerate() {
        if ip != former {
            causes.invalid_json(format!("spec.clusterIPs[{index}]"), json!(new.cluster_ips), "may not change once set");
        }
    }
    let mut families = new.ip_families.iter().zip(&old.ip_families);
    if is_headless == was_headless && families.any(|(family, former)| family != former) {
        causes.invalid_json("spec.ipFamilies[0]", json!(new.ip_families), "may not change once set");
    }
}

#[cfg(test)]
#[path = "families_tests.rs"]
mod tests;
