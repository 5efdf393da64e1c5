//! ServiceCIDRs: says that they are ready, and keeps a deleted one until no Service needs its addresses.
//!
//! The apiserver allocates from a ServiceCIDR as long as it is not being deleted.

use std::{collections::BTreeMap, net::IpAddr, ops::Bound, sync::Arc};

use api_client::{Aggregate, ObjectName, Reflector};
use controller_runtime::{Action, Controller, Key, Watches};
use ipnet::IpNet;
use jiff::{SignedDuration, Timestamp};
use objects::{condition, finalizer, meta::is_deleting};
use process_runtime::clock::later;
use proto::{
    Kind,
    k8s::{core::v1::Service, meta::v1::Condition, networking::v1::ServiceCidr},
};

use crate::time::{api_time, instant};

/// After this time every apiserver knows of the deletion, and allocates nothing more.
const DELETION_GRACE: SignedDuration = SignedDuration::from_secs(10);

/// An index with one value, which lists the terminating ServiceCIDRs.
const TERMINATING: &str = "terminating";

pub struct ServiceCidrs;

/// The number of Services with each cluster IP. It exceeds one only in the middle of a re-list.
#[derive(Default)]
struct ClusterIps(BTreeMap<IpAddr, usize>);

impl Aggregate<Service> for ClusterIps {
    type Summary = Vec<IpAddr>;

    fn summarize(service: &Service) -> Option<Vec<IpAddr>> {
        Some(addresses(service).collect())
    }

    fn update(&mut self, _: &ObjectName, before: Option<Vec<IpAddr>>, after: Option<Vec<IpAddr>>) {
        for address in after.into_iter().flatten() {
            *self.0.entry(address).or_default() += 1;
        }
        for address in before.into_iter().flatten() {
            match self.0.get_mut(&address) {
                Some(count) if *count > 1 => *count -= 1,
                _ => drop(self.0.remove(&address)),
            }
        }
    }
}

impl ClusterIps {
    /// The first cluster IP in `cidr` that is in none of `others`.
    fn only_in(&self, cidr: IpNet, others: &[IpNet]) -> Option<IpAddr> {
        let mut from = Bound::Included(cidr.network());
        loop {
            let (address, _) = self.0.range((from, Bound::Unbounded)).next().filter(|(it, _)| cidr.contains(*it))?;
            from = match others.iter().find(|other| is_allocatable(**other, *address)) {
                Some(other) if other.broadcast() > *address => Bound::Included(other.broadcast()),
                None if is_allocatable(cidr, *address) => return Some(*address),
                _ => Bound::Excluded(*address),
            };
        }
    }
}

/// A range does not provide its network address or its IPv4 broadcast address.
fn is_allocatable(cidr: IpNet, address: IpAddr) -> bool {
    cidr.contains(&address) && address != cidr.network() && (address.is_ipv6() || address != cidr.broadcast())
}

#[derive(Clone, Debug)]
pub struct Snapshot {
    pub range: Arc<ServiceCidr>,
    /// A Service with an address that only this one has.
    pub user: Option<IpAddr>,
    pub now: Timestamp,
}

impl Controller for ServiceCidrs {
    type Snapshot = Snapshot;
    const NAME: &'static str = "servicecidr";

    fn watches(&self, watches: Watches) -> Watches {
        let watches = watches.aggregate::<Service, ClusterIps>().index::<ServiceCidr>(TERMINATING, |range| {
            is_deleting(range.meta()).then(String::new).into_iter().collect()
        });
        // Another range may take over the addresses of one that is being deleted.
        let watches = watches.map::<ServiceCidr>(|caches, range| {
            let mut keys = deleting(caches, |_| true);
            keys.push(Key::of(range));
            keys
        });
        watches.map_changes::<Service>(
            |before, after| addresses(before).eq(addresses(after)),
            |caches, service| deleting(caches, |range| addresses(service).any(|address| covers(range, address))),
        )
    }

    fn observe(&self, caches: &Reflector, key: &Key, now: Timestamp) -> Option<Snapshot> {
        let ranges = caches.cache::<ServiceCidr>();
        let range = ranges.get("", &key.name)?;
        let mut user = None;
        if is_deleting(range.meta()) {
            let mut others = ranges.list();
            others.retain(|other| other.meta().name != key.name);
            let others: Vec<IpNet> = others.iter().flat_map(|other| cidrs(other)).collect();
            user = caches.aggregate(|ips: &ClusterIps| cidrs(&range).find_map(|cidr| ips.only_in(cidr, &others)));
        }
        Some(Snapshot { range, user, now })
    }

    fn plan(snapshot: &Snapshot) -> Vec<Action> {
        plan(snapshot)
    }
}

fn deleting(caches: &Reflector, is_meant: impl Fn(&ServiceCidr) -> bool) -> Vec<Key> {
    let ranges = caches.cache::<ServiceCidr>().by_index(TERMINATING, "");
    let meant = ranges.iter().filter(|range| is_meant(range));
    meant.map(|range| Key::of(range.as_ref())).collect()
}

/// The cluster IPs of a Service.
fn addresses(service: &Service) -> impl Iterator<Item = IpAddr> {
    let spec = service.spec.iter();
    spec.flat_map(|spec| [&spec.cluster_ip].into_iter().chain(spec.cluster_ips.iter().skip(1)))
        .filter_map(|address| address.parse().ok())
}

fn cidrs(range: &ServiceCidr) -> impl Iterator<Item = IpNet> {
    range.spec.iter().flat_map(|spec| &spec.cidrs).filter_map(|cidr| cidr.parse().ok())
}

fn covers(range: &ServiceCidr, address: IpAddr) -> bool {
    cidrs(range).any(|cidr| cidr.contains(&address))
}

/// One step after the other: each write needs the revision of the one before.
pub fn plan(Snapshot { range, user, now }: &Snapshot) -> Vec<Action> {
    let is_protected = range.meta().finalizers.iter().any(|name| name == finalizer::SERVICE_CIDR);
    let Some(deleted) = &range.meta().deletion_timestamp else {
        if !is_protected {
            let mut protected = ServiceCidr::clone(range);
            protected.meta_mut().finalizers.push(finalizer::SERVICE_CIDR.to_owned());
            return vec![Action::update(&protected).remark("protected")];
        }
        return set_ready(range, condition::TRUE, "", "Kubernetes Service CIDR is ready", *now);
    };
    if !is_protected {
        return Vec::new();
    }
    if user.is_some() {
        let message =
            "There are still IPAddresses referencing the ServiceCIDR, please remove them or create a new ServiceCIDR";
        // literal: a reason
        return set_ready(range, condition::FALSE, "Terminating", message, *now);
    }
    let end = later(instant(deleted), DELETION_GRACE);
    if end > *now {
        return vec![Action::WakeAt(end)];
    }
    let mut unprotected = ServiceCidr::clone(range);
    unprotected.meta_mut().finalizers.retain(|name| name != finalizer::SERVICE_CIDR);
    vec![Action::update(&unprotected).remark("unprotected")]
}

fn set_ready(range: &ServiceCidr, status: &str, reason: &str, message: &str, now: Timestamp) -> Vec<Action> {
    let mut updated = range.clone();
    let conditions = &mut updated.status.get_or_insert_default().conditions;
    if condition::find(conditions, condition::READY).is_some_and(|ready| ready.status == status) {
        return Vec::new();
    }
    let ready = Condition {
        r#type: condition::READY.to_owned(),
        status: status.to_owned(),
        reason: reason.to_owned(),
        message: message.to_owned(),
        ..Condition::default()
    };
    condition::set(conditions, ready, api_time(now));
    let failed = ("KubernetesServiceCIDRError", "Failed to update the status of ServiceCIDR {name}: {error}");
    vec![Action::update_status(&updated).remark(format!("Ready={status}")).with_failure_event(range, failed)]
}

#[cfg(test)]
mod tests {
    use expect_test::expect;
    use proptest::prelude::*;
    use proto::k8s::networking::v1::ServiceCidrSpec;

    use super::*;
    use crate::testing::{FakeObjects, acting, ago, check, named, now, settles};

    fn range(deleted: Option<i64>, finalizers: &[&str]) -> ServiceCidr {
        let spec = ServiceCidrSpec { cidrs: vec!["10.97.0.0/24".into(), "fd00::/112".into()] };
        let mut range = ServiceCidr { spec: Some(spec), ..named("more") };
        range.meta_mut().deletion_timestamp = deleted.map(ago);
        range.meta_mut().finalizers = finalizers.iter().map(|&name| name.to_owned()).collect();
        range
    }

    fn planned(range: ServiceCidr, user: Option<IpAddr>) -> Vec<Action> {
        plan(&Snapshot { range: Arc::new(range), user, now: now() })
    }

    #[test]
    fn first_uncovered_address_equals_a_scan() {
        let [cidr, others @ ..] = ["10.0.0.0/28", "10.0.0.0/30", "10.0.0.8/29"].map(|it| it.parse::<IpNet>().unwrap());
        let mut ips = ClusterIps::default();
        crate::random_changes::for_each_change::<Service>(
            |random, service| service.spec.get_or_insert_default().cluster_ip = format!("10.0.0.{}", random.below(20)),
            |name, [before, after], all| {
                ips.update(name, before.and_then(ClusterIps::summarize), after.and_then(ClusterIps::summarize));
                let is_uncovered =
                    |ip: &IpAddr| (IpAddr::from([10, 0, 0, 3])..=IpAddr::from([10, 0, 0, 8])).contains(ip);
                assert_eq!(
                    ips.only_in(cidr, &others),
                    all.iter().flat_map(|it| addresses(it)).filter(is_uncovered).min()
                );
            },
        );
    }

    #[test]
    fn a_new_range_is_protected_and_then_ready() {
        check(planned(range(None, &[]), None), expect![["update servicecidr/more protected\n"]]);
        check(
            planned(range(None, &[finalizer::SERVICE_CIDR]), None),
            expect![["status servicecidr/more Ready=True\n"]],
        );
    }

    #[test]
    fn a_deleted_range_stays_while_its_addresses_are_used_and_for_ten_seconds() {
        let user = Some([10, 97, 0, 5].into());
        check(
            planned(range(Some(60), &[finalizer::SERVICE_CIDR]), user),
            expect![["status servicecidr/more Ready=False\n"]],
        );
        check(planned(range(Some(4), &[finalizer::SERVICE_CIDR]), None), expect![["wake at 1970-01-12T13:46:46Z\n"]]);
        check(
            planned(range(Some(10), &[finalizer::SERVICE_CIDR]), None),
            expect![["update servicecidr/more unprotected\n"]],
        );
        // Somebody else's finalizer is not ours to remove.
        check(planned(range(Some(60), &["example.com/other"]), None), expect![""]);
    }

    #[test]
    fn a_range_covers_its_addresses_in_both_families() {
        let is_covered = |address: &str| covers(&range(None, &[]), address.parse().unwrap());
        assert!(is_covered("10.97.0.255") && is_covered("fd00::ffff"));
        assert!(!is_covered("10.97.1.0") && !is_covered("fd00::1:0"));
    }

    proptest! {
        #[test]
        fn ranges_settle(deleted in prop::option::of(0..60_i64), is_protected: bool, is_used: bool) {
            let finalizers: &[&str] = if is_protected { &[finalizer::SERVICE_CIDR] } else { &[] };
            let mut fake_objects = FakeObjects::default().with([range(deleted, finalizers)]);
            let user = is_used.then_some([10, 97, 0, 5].into());
            let observed = |fake_objects: &FakeObjects| {
                fake_objects.get("more").map(|range| plan(&Snapshot { range, user, now: now() })).unwrap_or_default()
            };
            settles(&mut fake_objects, 2, observed, &[acting::<ServiceCidr>]);
        }
    }
}
