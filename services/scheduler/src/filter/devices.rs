//! Devices: the claims of a pod have theirs where the node can use them, or get some there.
//!
//! For extended resources that a device class stands for, and no device plugin offers on the node, the pod has one more claim.

use std::{borrow::Cow, sync::Arc};

use objects::meta::{controller_of, is_deleting};
use proto::{
    Kind,
    k8s::resource::v1::{AllocationResult, ResourceClaim, ResourceClaimConsumerReference},
};

use super::Reason;
use crate::{
    cache::{ClusterCache, DeviceBinding, DeviceCache, NodeInfo, allocation_of, claim_key},
    cycle_state::CycleState,
    devices::{
        CostBudget,
        extended::ExtendedClaim,
        readiness::Readiness,
        request::{ClaimRequests, preference},
        result::allocation,
        search::{AllocationFailure, search},
    },
    plugin::Plugin,
    requirements::{PodInfo, PodRequirements, ResourceClaimUse},
    schedule::FitError,
};

/// What a pod's ResourceClaims require of its node.
#[derive(Clone, Debug, Default)]
pub enum DeviceState<'a> {
    /// The pod has no claims.
    #[default]
    None,
    /// Why no node fits.
    Refused(String),
    Claims(Arc<Claims<'a>>),
}

/// The claims of a pod.
#[derive(Debug)]
pub struct Claims<'a> {
    cache: &'a DeviceCache,
    /// Those that have devices.
    allocated: Vec<&'a Arc<ResourceClaim>>,
    /// Those that get some together with the pod's node.
    open: Vec<ClaimRequests>,
    /// The pod and a name for its claim, if classes stand for some of its extended resources.
    extended: Option<(PodRequirements, String)>,
    budget: CostBudget,
}

/// What a pod gets on one node.
#[derive(Default)]
struct Allocations {
    /// For the open claims in their order, then for `extended`.
    results: Vec<AllocationResult>,
    extended: Option<ExtendedClaim>,
}

impl<'a> DeviceState<'a> {
    pub fn of(cache: &'a ClusterCache, pod: &PodRequirements) -> Self {
        let devices = &cache.devices;
        let extended = devices.has_class_for(pod).then(|| (pod.clone(), devices.extended_claim_name(pod)));
        let has_claims = !pod.resource_claims.is_empty() || extended.is_some();
        if !has_claims || !pod.profile.filters.contains(Plugin::DynamicResources) {
            return Self::None;
        }
        let mut claims =
            Claims { cache: devices, allocated: Vec::new(), open: Vec::new(), extended, budget: CostBudget::default() };
        match pod.resource_claims.iter().try_for_each(|used| claims.add(pod, used)) {
            Ok(()) => Self::Claims(Arc::new(claims)),
            Err(refusal) => Self::Refused(refusal),
        }
    }

    /// Why no node fits, for a reason that does not depend on the node.
    pub fn refusal(&self) -> Option<&str> {
        if let Self::Refused(refusal) = self { Some(refusal) } else { None }
    }

    pub fn claims(&self) -> Option<&Claims<'a>> {
        if let Self::Claims(claims) = self { Some(claims) } else { None }
    }
}

impl<'a> Claims<'a> {
    fn add(&mut self, pod: &PodInfo, used: &ResourceClaimUse) -> Result<(), String> {
        let cache = self.cache;
        let Some(name) = &used.claim else {
            return Err(format!("pod {:?}: ResourceClaim not created yet", pod.key.to_string()));
        };
        let key = claim_key(&pod.key.namespace, name);
        let claim = cache.claim(&key).ok_or_else(|| format!("resourceclaim {name:?} not found"))?;
        if is_deleting(claim.meta()) {
            return Err(format!("resourceclaim {name:?} is being deleted"));
        }
        let is_own = || controller_of(claim.meta()).is_some_and(|owner| owner.uid == pod.uid);
        if used.is_own && !is_own() {
            return Err(format!("ResourceClaim {key} was not created for Pod {} (Pod is not owner)", pod.key));
        }
        if cache.is_being_allocated(&key) {
            return Err(format!("resource claim {key} is in the process of being allocated"));
        }
        if allocation_of(claim).is_some() {
            self.allocated.push(claim);
        } else {
            self.open.push(ClaimRequests::of(claim, &cache.selectors, |name| cache.class(name).cloned())?);
        }
        Ok(())
    }

    /// Devices on this node for the claims that have none.
    fn allocate(&self, node: &NodeInfo) -> Result<Allocations, Reason<'static>> {
        let cache = self.cache;
        let extended = self.extended.as_ref().and_then(|(pod, name)| {
            ExtendedClaim::of(pod, name, |resource| Some(cache.class_on(node, pod, resource)?.meta().name.as_str()))
        });
        let mut open = Cow::Borrowed(self.open.as_slice());
        if let Some(extended) = &extended {
            let claim = Arc::new(extended.claim.clone());
            let requests = ClaimRequests::of(&claim, &cache.selectors, |name| cache.class(name).cloned());
            // Of this node alone: a device plugin may have more devices than a claim can.
            open.to_mut().push(requests.map_err(Reason::ResourceClaim)?);
        }
        if open.is_empty() {
            return Ok(Allocations::default());
        }
        let offer = cache.offer(node);
        let chosen = search(&open, &offer, &self.budget).map_err(|refusal| match refusal {
            AllocationFailure::NotEnough => Reason::NotEnoughDevices,
            AllocationFailure::InvalidPools => Reason::InvalidPools,
            AllocationFailure::Fault(why) => Reason::DeviceFault(why),
        })?;
        let results = open.iter().enumerate().map(|(at, claim)| allocation(claim, at, &chosen, &node.name)).collect();
        Ok(Allocations { results, extended })
    }

    /// What to write to the pod's claims before it is bound to this node.
    pub fn bindings(&self, node: &NodeInfo) -> Result<Vec<DeviceBinding>, Reason<'static>> {
        let binding = |claim: &ResourceClaim, allocation: Option<AllocationResult>| DeviceBinding {
            claim: claim_key(&claim.meta().namespace, &claim.meta().name),
            uid: claim.meta().uid.clone(),
            extended: None,
            allocation: allocation.map(Arc::new),
            written: None,
        };
        let Allocations { results, extended } = self.allocate(node)?;
        let mut results = results.into_iter();
        let open = self.open.iter().map(|open| binding(&open.claim, results.next()));
        let mut bindings: Vec<DeviceBinding> = open.collect();
        bindings.extend(self.allocated.iter().map(|claim| binding(claim, None)));
        if let Some(extended) = extended {
            let made = binding(&extended.claim, results.next());
            bindings.push(DeviceBinding { extended: Some(Arc::new(extended)), ..made });
        }
        Ok(bindings)
    }

    /// How much the pod prefers what it gets on this node to other alternatives of its requests.
    pub fn preference(&self, node: &NodeInfo) -> i64 {
        let names = |allocation: &AllocationResult| -> Vec<String> {
            let results = allocation.devices.iter().flat_map(|devices| &devices.results);
            results.map(|result| result.request.clone()).collect()
        };
        let of_allocated =
            self.allocated.iter().filter_map(|claim| Some(preference(claim, &names(allocation_of(claim)?))));
        let allocations = self.allocate(node).unwrap_or_default().results;
        let of_open = self.open.iter().zip(&allocations).map(|(open, found)| preference(&open.claim, &names(found)));
        of_allocated.chain(of_open).sum()
    }

    /// Whether some claim has a request with alternatives.
    pub fn has_alternatives(&self) -> bool {
        self.open.iter().any(|claim| claim.requests.iter().any(|alternatives| alternatives.len() > 1))
    }
}

/// Whether the node can use the devices of a claim, and none of them has failed.
fn is_usable(claim: &ResourceClaim, node: &NodeInfo) -> bool {
    let selector = allocation_of(claim).and_then(|allocation| allocation.node_selector.as_ref());
    selector.is_none_or(|selector| objects::node::matches(selector, &node.name, &node.labels))
        && !matches!(Readiness::of(claim), Readiness::Failed(_))
}

pub fn check<'a>(state: &CycleState<'a>, node: &'a NodeInfo, reasons: &mut Vec<Reason<'a>>) {
    let claims = match &state.devices {
        DeviceState::None => return,
        DeviceState::Refused(refusal) => {
            reasons.push(Reason::ResourceClaim(refusal.clone()));
            return;
        }
        DeviceState::Claims(claims) => claims,
    };
    if !claims.allocated.iter().all(|claim| is_usable(claim, node)) {
        reasons.push(Reason::DevicesElsewhere);
    } else if let Err(reason) = claims.allocate(node) {
        reasons.push(reason);
    }
}

pub fn applies(state: &CycleState) -> bool {
    !matches!(state.devices, DeviceState::None)
}

/// Selects devices on the node for the pod's claims, and assumes that they have them.
///
/// # Errors
/// If the node has none for them: then the pod must not be bound.
pub fn assume(
    cache: &mut ClusterCache,
    pod: &PodRequirements,
    node: &str,
) -> Result<Vec<DeviceBinding>, Reason<'static>> {
    let bindings = {
        let state = DeviceState::of(cache, pod);
        let Some(claims) = state.claims() else { return Ok(Vec::new()) };
        claims.bindings(cache.node(node).ok_or(Reason::NotEnoughDevices)?)?
    };
    cache.devices.assume(&bindings);
    Ok(bindings)
}

/// A claim that keeps the pod from a node where it would fit, and that nobody else uses: without its devices it can get
/// others.
pub fn unused_claim(cache: &ClusterCache, pod: &PodRequirements, error: &FitError) -> Option<DeviceBinding> {
    if !error.reasons.contains_key(&Reason::DevicesElsewhere.into()) {
        return None;
    }
    let state = DeviceState::of(cache, pod);
    let is_in_the_way = |claim: &&&Arc<ResourceClaim>| {
        is_unused(claim, &pod.uid) && cache.nodes().iter().any(|node| !is_usable(claim, node))
    };
    let claim = state.claims()?.allocated.iter().find(is_in_the_way)?;
    let key = claim_key(&claim.meta().namespace, &claim.meta().name);
    Some(DeviceBinding { claim: key, uid: claim.meta().uid.clone(), extended: None, allocation: None, written: None })
}

/// Whether no other pod than this one has reserved the claim.
pub fn is_unused(claim: &ResourceClaim, pod: &str) -> bool {
    let consumers = claim.status.iter().flat_map(|status| &status.reserved_for);
    consumers.into_iter().all(|consumer: &ResourceClaimConsumerReference| consumer.uid == pod)
}
