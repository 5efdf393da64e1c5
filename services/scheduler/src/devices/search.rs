//! Finds devices for all claims of a pod on one node.
//!
//! Devices are tried in their order, and the first solution counts. When one is missing, the last choice is taken back and
//! the next one tried, so that a solution is found wherever there is one.

use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet};

use super::{
    CostBudget, DEVICES_MAX,
    capacity::{self, Amounts},
    matching::are_enough,
    pool::{Counters, Pool, PoolDevice, Problem, TaintRules},
    request::{Alternative, ClaimRequests},
    usage::DeviceUsage,
};
use crate::cache::NodeInfo;

/// What trying a device costs, in units of the [`CostBudget`].
const STEP_COST: u64 = 5;

/// The devices that a node can use.
#[derive(Debug)]
pub struct Offer<'a> {
    pools: Vec<&'a Pool>,
    devices: Vec<Offered<'a>>,
    usage: &'a DeviceUsage,
    taint_rules: &'a TaintRules,
}

#[derive(Clone, Copy, Debug)]
struct Offered<'a> {
    device: &'a PoolDevice,
    /// Index of its pool.
    pool: usize,
}

impl<'a> Offer<'a> {
    /// From pools in their order. Those that the node cannot use are left out.
    pub fn of(
        pools: impl Iterator<Item = &'a Pool>,
        node: &'a NodeInfo,
        usage: &'a DeviceUsage,
        taint_rules: &'a TaintRules,
    ) -> Self {
        let (mut offer, mut later) = (Self { pools: Vec::new(), devices: Vec::new(), usage, taint_rules }, Vec::new());
        for pool in pools {
            // Devices for which pods have to wait come last.
            if pool.has_binding_conditions { later.push(pool) } else { offer.add(pool, node) }
        }
        later.into_iter().for_each(|pool| offer.add(pool, node));
        offer
    }

    /// The number of such devices, and of those of them that claims have.
    pub fn count(&self, is_counted: impl Fn(&PoolDevice) -> bool) -> (i64, i64) {
        let devices = self.devices.iter().map(|offered| offered.device).filter(|device| is_counted(device));
        devices.fold((0, 0), |(all, used), device| (all + 1, used + i64::from(self.usage.is_used(&device.id))))
    }

    fn add(&mut self, pool: &'a Pool, node: &'a NodeInfo) {
        let (before, at) = (self.devices.len(), self.pools.len());
        self.devices.extend(pool.devices_on(node).map(|device| Offered { device, pool: at }));
        if self.devices.len() > before {
            self.pools.push(pool);
        }
    }
}

/// Why the claims get no devices.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum AllocationFailure {
    /// There are too few that fit.
    NotEnough,
    /// There may be some in pools that their drivers have published wrongly.
    InvalidPools,
    /// Something is wrong with a claim, class or device. Other nodes are not tried, so that it is noticed.
    Fault(String),
}

/// A device for a request.
#[derive(Clone, Debug)]
pub struct Choice<'a> {
    pub claim: usize,
    pub request: usize,
    pub alternative: usize,
    /// Its place among the devices of the request.
    nth: usize,
    /// Index of the device in the offer.
    index: usize,
    pub device: &'a PoolDevice,
    /// What it takes of a device that several claims share.
    pub consumed: Option<Amounts>,
}

/// Where a device is needed next.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
struct DeviceIndices {
    claim: usize,
    request: usize,
    alternative: usize,
    nth: usize,
}

/// Finds devices for the claims.
///
/// # Errors
/// If there are none, or it cannot be told.
pub fn search<'a>(
    claims: &[ClaimRequests],
    offer: &'a Offer<'a>,
    budget: &CostBudget,
) -> Result<Vec<Choice<'a>>, AllocationFailure> {
    let mut search = DeviceAllocator {
        claims,
        offer,
        budget,
        chosen: Vec::new(),
        selected: HashMap::new(),
        all: HashMap::new(),
        free: HashMap::new(),
        failed: HashSet::new(),
        is_possible: false,
    };
    match search.run() {
        Ok(true) => Ok(search.chosen),
        Ok(false) if offer.pools.iter().any(|pool| pool.problem == Some(Problem::Invalid)) => {
            Err(AllocationFailure::InvalidPools)
        }
        Ok(false) => Err(AllocationFailure::NotEnough),
        Err(why) => Err(AllocationFailure::Fault(why)),
    }
}

/// What the rest of the search depends on: the next request, how many devices its claim has already, and what is taken.
type State = (DeviceIndices, usize, Vec<(usize, Option<DeviceIndices>)>);

struct DeviceAllocator<'s, 'a> {
    claims: &'s [ClaimRequests],
    offer: &'a Offer<'a>,
    budget: &'s CostBudget,
    chosen: Vec<Choice<'a>>,
    /// Whether an alternative selects a device.
    selected: HashMap<(DeviceIndices, usize), bool>,
    /// The devices of alternatives that want all.
    all: HashMap<DeviceIndices, Vec<usize>>,
    /// What is left of shared amounts, by pool.
    free: HashMap<usize, Counters>,
    /// States from which there is no solution. Without them, equal requests would be tried in every order.
    failed: HashSet<State>,
    /// Whether there are enough devices was asked at the first dead end.
    is_possible: bool,
}

impl<'a> DeviceAllocator<'_, 'a> {
    fn run(&mut self) -> Result<bool, String> {
        let (mut place, mut first) = (DeviceIndices::default(), 0);
        loop {
            while self.claims.get(place.claim).is_some_and(|claim| place.request == claim.requests.len()) {
                place = DeviceIndices { claim: place.claim + 1, ..DeviceIndices::default() };
            }
            if place.claim == self.claims.len() {
                return Ok(true);
            }
            let is_new = place.nth == 0 && place.alternative == 0 && first == 0;
            let choice = if is_new && self.failed.contains(&self.state(place)) {
                None
            } else if let Some(choice) = self.next(place, first)? {
                Some(choice)
            } else if place.nth == 0 && place.alternative + 1 < self.alternatives(place).len() {
                (place.alternative, first) = (place.alternative + 1, 0);
                continue;
            } else {
                if place.nth == 0 {
                    let state = self.state(place);
                    self.failed.insert(state);
                }
                None
            };
            if let Some(choice) = choice {
                let count = self.count(place)?;
                let index = choice.index;
                self.chosen.push(choice);
                if place.nth + 1 < count {
                    // The order within a request does not matter: only later devices are tried.
                    (place.nth, first) = (place.nth + 1, index + 1);
                } else {
                    (place, first) = (DeviceIndices { request: place.request + 1, alternative: 0, nth: 0, ..place }, 0);
                }
                continue;
            }
            if !self.is_possible && self.lacks_devices()? {
                return Ok(false);
            }
            self.is_possible = true;
            let Some(last) = self.chosen.pop() else { return Ok(false) };
            let Choice { claim, request, alternative, nth, index, .. } = last;
            (place, first) = (DeviceIndices { claim, request, alternative, nth }, index + 1);
        }
    }

    /// Whether there are too few devices whatever is chosen, constraints aside.
    fn lacks_devices(&mut self) -> Result<bool, String> {
        let (claims, offer) = (self.claims, self.offer);
        let mut needed: Vec<BTreeSet<usize>> = Vec::new();
        for (claim, requests) in claims.iter().enumerate() {
            for (request, alternatives) in requests.requests.iter().enumerate() {
                let (mut usable, mut count) = (BTreeSet::new(), usize::MAX);
                for (at, alternative) in alternatives.iter().enumerate() {
                    let place = DeviceIndices { claim, request, alternative: at, nth: 0 };
                    for (index, Offered { device, pool }) in offer.devices.iter().enumerate() {
                        let is_free = alternative.is_admin() || !offer.usage.is_owned(&device.id);
                        if is_free && offer.pools[*pool].problem.is_none() && self.is_selected(place, index)? {
                            usable.insert(index);
                        }
                    }
                    count = count.min(alternative.count().unwrap_or(1));
                }
                let is_shared = usable.iter().any(|index| offer.devices[*index].device.is_shareable());
                if !is_shared && !alternatives.iter().any(Alternative::is_admin) {
                    needed.extend(std::iter::repeat_n(usable, count.min(DEVICES_MAX)));
                }
            }
        }
        Ok(!are_enough(&needed))
    }

    fn alternatives(&self, place: DeviceIndices) -> &[Alternative] {
        &self.claims[place.claim].requests[place.request]
    }

    fn state(&self, place: DeviceIndices) -> State {
        let place = DeviceIndices { alternative: 0, nth: 0, ..place };
        let has_constraints = !self.claims[place.claim].constraints.is_empty();
        let taken = self.chosen.iter().filter_map(|choice| {
            let is_same_claim = choice.claim == place.claim;
            let is_admin = self.is_admin(choice);
            let of =
                DeviceIndices { claim: choice.claim, request: choice.request, alternative: choice.alternative, nth: 0 };
            let matters = choice.consumed.is_some() || is_admin || (is_same_claim && has_constraints);
            (is_same_claim || !is_admin).then(|| (choice.index, matters.then_some(of)))
        });
        let mut taken: Vec<_> = taken.collect();
        taken.sort_by_key(|(index, of)| (*index, of.map(|of| (of.claim, of.request, of.alternative))));
        (place, self.devices_of(place.claim), taken)
    }

    fn is_admin(&self, choice: &Choice) -> bool {
        self.claims[choice.claim].requests[choice.request][choice.alternative].is_admin()
    }

    fn devices_of(&self, claim: usize) -> usize {
        self.chosen.iter().rev().take_while(|choice| choice.claim == claim).count()
    }

    /// How many devices the alternative wants.
    fn count(&mut self, place: DeviceIndices) -> Result<usize, String> {
        match self.alternatives(place)[place.alternative].count() {
            Some(count) => Ok(count),
            None => Ok(self.all(place)?.len()),
        }
    }

    /// The next device for a place, at this index or later.
    fn next(&mut self, place: DeviceIndices, first: usize) -> Result<Option<Choice<'a>>, String> {
        let wants_all = self.alternatives(place)[place.alternative].count().is_none();
        let missing = self.count(place)?.saturating_sub(place.nth);
        if missing == 0 || self.devices_of(place.claim).saturating_add(missing) > DEVICES_MAX {
            return Ok(None);
        }
        if wants_all {
            // Each of them is needed, in their order.
            let index = self.all(place)?[place.nth];
            return if index < first { Ok(None) } else { self.choose(place, index) };
        }
        for index in first..self.offer.devices.len() {
            if self.offer.pools[self.offer.devices[index].pool].problem.is_some() {
                continue;
            }
            if let Some(choice) = self.choose(place, index)? {
                return Ok(Some(choice));
            }
        }
        Ok(None)
    }

    /// All devices that an alternative selects and that have enough capacity left, in use or not.
    fn all(&mut self, place: DeviceIndices) -> Result<&[usize], String> {
        let place = DeviceIndices { nth: 0, ..place };
        if !self.all.contains_key(&place) {
            let claims = self.claims;
            let alternative = &claims[place.claim].requests[place.request][place.alternative];
            if let Some(pool) = self.offer.pools.iter().find(|pool| pool.problem.is_some()) {
                let state = if pool.problem == Some(Problem::Invalid) { "invalid" } else { "being updated" };
                return Err(format!(
                    "request {}: asks for all devices, but resource pool {}/{} is currently {state}",
                    alternative.name, pool.id.driver, pool.id.pool
                ));
            }
            let mut found = Vec::new();
            for index in 0..self.offer.devices.len() {
                let has_capacity = self.consumption(alternative, index, &[]).is_some();
                if has_capacity && self.is_selected(place, index)? {
                    found.push(index);
                }
            }
            self.all.insert(place, found);
        }
        Ok(&self.all[&place])
    }

    fn is_selected(&mut self, place: DeviceIndices, index: usize) -> Result<bool, String> {
        let place = DeviceIndices { nth: 0, ..place };
        if let Some(known) = self.selected.get(&(place, index)) {
            return Ok(*known);
        }
        let alternative = &self.alternatives(place)[place.alternative];
        let is_selected = alternative.selects(self.offer.devices[index].device, self.budget)?;
        self.selected.insert((place, index), is_selected);
        Ok(is_selected)
    }

    /// A device for a place, if it is free and fits.
    fn choose(&mut self, place: DeviceIndices, index: usize) -> Result<Option<Choice<'a>>, String> {
        self.budget.charge(STEP_COST)?;
        let (claims, device) = (self.claims, self.offer.devices[index].device);
        let claim = &claims[place.claim];
        let alternative = &claim.requests[place.request][place.alternative];
        // Cheap rules first; selectors cost most.
        if self.is_taken(place.claim, alternative, index) || !self.is_selected(place, index)? {
            return Ok(None);
        }
        let Some(consumed) = self.consumption(alternative, index, &self.chosen) else { return Ok(None) };
        if device.is_repelling(&alternative.wish.tolerations, self.offer.taint_rules)
            || !(alternative.is_admin() || self.has_counters(index))
            || !self.meets_constraints(claim, place.claim, alternative, device)
        {
            return Ok(None);
        }
        let DeviceIndices { claim, request, alternative, nth } = place;
        let consumed = device.is_shareable().then_some(consumed);
        Ok(Some(Choice { claim, request, alternative, nth, index, device, consumed }))
    }

    /// Whether another request or claim has the device for itself. Administrative access goes beside others.
    fn is_taken(&self, claim: usize, alternative: &Alternative, index: usize) -> bool {
        let device = self.offer.devices[index].device;
        let is_admin = alternative.is_admin();
        let mut same = self.chosen.iter().filter(|choice| choice.index == index);
        (!is_admin && self.offer.usage.is_owned(&device.id))
            || (!device.is_shareable()
                && same.any(|choice| choice.claim == claim || !(is_admin || self.is_admin(choice))))
    }

    /// What the alternative takes of the device's capacities; `None` if too little is left.
    fn consumption(&self, alternative: &Alternative, index: usize, chosen: &[Choice]) -> Option<Amounts> {
        let device = self.offer.devices[index].device;
        let wanted = capacity::consumption(&device.spec, &alternative.capacity)?;
        let is_left = |(name, amount): (&String, &proto::quantity::Amount)| {
            let mut sum = *amount;
            if !alternative.is_admin() {
                sum += self.offer.usage.taken(&device.id, name);
                let same = chosen.iter().filter(|choice| choice.index == index && !self.is_admin(choice));
                sum += same.filter_map(|choice| choice.consumed.as_ref()?.get(name)).copied().sum();
            }
            sum <= capacity::total(&device.spec, name)
        };
        wanted.iter().all(is_left).then_some(wanted)
    }

    /// Whether enough is left of the amounts that the device shares with others of its pool.
    fn has_counters(&mut self, index: usize) -> bool {
        let Offered { device, pool } = self.offer.devices[index];
        let is_present = self.chosen.iter().any(|choice| choice.index == index && !self.is_admin(choice));
        // Who shares a device that is in use takes nothing more.
        if device.consumes.is_empty() || is_present || self.offer.usage.is_used(&device.id) {
            return true;
        }
        let offer = self.offer;
        let free = self.free.entry(pool).or_insert_with(|| offer.pools[pool].free_counters(offer.usage));
        let claims = self.claims;
        let is_admin = |choice: &&Choice| claims[choice.claim].requests[choice.request][choice.alternative].is_admin();
        // Each device once, however many share it.
        let others = self.chosen.iter().filter(|choice| offer.devices[choice.index].pool == pool && !is_admin(choice));
        let others: BTreeMap<usize, &PoolDevice> = others.map(|choice| (choice.index, choice.device)).collect();
        device.consumes.iter().all(|(counter, amount)| {
            let taken: proto::quantity::Amount =
                others.values().filter_map(|other| other.consumes.get(counter)).copied().sum();
            free.get(counter).is_some_and(|free| taken + *amount <= *free)
        })
    }

    fn meets_constraints(
        &self,
        claim: &ClaimRequests,
        at: usize,
        alternative: &Alternative,
        device: &PoolDevice,
    ) -> bool {
        claim.constraints.iter().filter(|constraint| constraint.concerns(&alternative.name)).all(|constraint| {
            let others = self.chosen.iter().filter(|choice| {
                choice.claim == at && constraint.concerns(&claim.requests[choice.request][choice.alternative].name)
            });
            constraint.allows(device, others.map(|choice| choice.device))
        })
    }
}
