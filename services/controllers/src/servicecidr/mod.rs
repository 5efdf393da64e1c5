//! ServiceCIDRs: says that they are ready, and keeps a deleted one until no Service needs its addresses.
//!
//! The apiserver allocates from a ServiceCIDR as long as it is not being deleted.

use std::{net::IpAddr, sync::Arc};

use api_client::Reflector;
use controller_runtime::{Action, Controller, Key, Watches};
use ipnet::IpNet;
use jiff::{SignedDuration, Timestamp};
use objects::{condition, meta::is_deleting};
use process_runtime::clock::later;
use proto::{
    Kind,
    k8s::{core::v1::Service, meta::v1::Condition, networking::v1::ServiceCidr},
};

use crate::time::{api_time, instant};

const FINALIZER: &str = "networking.k8s.io/service-cidr-finalizer";
const READY: &str = "Ready";
/// After this time every apiserver knows of the deletion, and allocates nothing more.
const DELETION_GRACE: SignedDuration = SignedDuration::from_secs(10);

pub struct ServiceCidrs;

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
            let services = caches.cache::<Service>().list();
            user = services
                .iter()
                .flat_map(|service| addresses(service))
                .find(|address| covers(&range, *address) && !others.iter().any(|other| covers(other, *address)));
        }
        Some(Snapshot { range, user, now })
    }

    fn plan(snapshot: &Snapshot) -> Vec<Action> {
        plan(snapshot)
    }
}

fn deleting(caches: &Reflector, is_meant: impl Fn(&ServiceCidr) -> bool) -> Vec<Key> {
    let ranges = caches.cache::<ServiceCidr>().list();
    let meant = ranges.iter().filter(|range| is_deleting(range.meta()) && is_meant(range));
    meant.map(|range| Key::of(range.as_ref())).collect()
}

/// The cluster IPs of a Service.
fn addresses(service: &Service) -> impl Iterator<Item = IpAddr> {
    let spec = service.spec.iter();
    spec.flat_map(|spec| [&spec.cluster_ip].into_iter().chain(spec.cluster_ips.iter().skip(1)))
        .filter_map(|address| address.parse().ok())
}

fn covers(range: &ServiceCidr, address: IpAddr) -> bool {
    let cidrs = range.spec.iter().flat_map(|spec| &spec.cidrs);
    cidrs.filter_map(|cidr| cidr.parse::<IpNet>().ok()).any(|cidr| cidr.contains(&address))
}

/// One step after the other: each write needs the revision of the one before.
pub fn plan(Snapshot { range, user, now }: &Snapshot) -> Vec<Action> {
    let is_protected = range.meta().finalizers.iter().any(|name| name == FINALIZER);
    let Some(deleted) = &range.meta().deletion_timestamp else {
        if !is_protected {
            let mut protected = ServiceCidr::clone(range);
            protected.meta_mut().finalizers.push(FINALIZER.to_owned());
            return vec![Action::update(&protected).remark("protected")];
        }
        return set_ready(range, "True", "", "Kubernetes Service CIDR is ready", *now);
    };
    if !is_protected {
        return Vec::new();
    }
    if user.is_some() {
        let message =
            "There are still IPAddresses referencing the ServiceCIDR, please remove them or create a new ServiceCIDR";
        return set_ready(range, "False", "Terminating", message, *now);
    }
    let end = later(instant(deleted), DELETION_GRACE);
    if end > *now {
        return vec![Action::WakeAt(end)];
    }
    let mut unprotected = ServiceCidr::clone(range);
    unprotected.meta_mut().finalizers.retain(|name| name != FINALIZER);
    vec![Action::update(&unprotected).remark("unprotected")]
}

fn set_ready(range: &ServiceCidr, status: &str, reason: &str, message: &str, now: Timestamp) -> Vec<Action> {
    let mut updated = range.clone();
    let conditions = &mut updated.status.get_or_insert_default().conditions;
    if condition::find(conditions, READY).is_some_and(|ready| ready.status == status) {
        return Vec::new();
    }
    let ready = Condition {
        r#type: READY.to_owned(),
        status: status.to_owned(),
        reason: reason.to_owned(),
        message: message.to_owned(),
        ..Condition::default()
    };
    condition::set(conditions, ready, api_time(now));
    vec![Action::update_status(&updated).remark(format!("Ready={status}"))]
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
    fn a_new_range_is_protected_and_then_ready() {
        check(planned(range(None, &[]), None), expect![["update servicecidr/more protected\n"]]);
        check(planned(range(None, &[FINALIZER]), None), expect![["status servicecidr/more Ready=True\n"]]);
    }

    #[test]
    fn a_deleted_range_stays_while_its_addresses_are_used_and_for_ten_seconds() {
        let user = Some([10, 97, 0, 5].into());
        check(planned(range(Some(60), &[FINALIZER]), user), expect![["status servicecidr/more Ready=False\n"]]);
        check(planned(range(Some(4), &[FINALIZER]), None), expect![["wake at 1970-01-12T13:46:46Z\n"]]);
        check(planned(range(Some(10), &[FINALIZER]), None), expect![["update servicecidr/more unprotected\n"]]);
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
            let finalizers: &[&str] = if is_protected { &[FINALIZER] } else { &[] };
            let mut fake_objects = FakeObjects::default().with([range(deleted, finalizers)]);
            let user = is_used.then_some([10, 97, 0, 5].into());
            let observed = |fake_objects: &FakeObjects| {
                fake_objects.get("more").map(|range| plan(&Snapshot { range, user, now: now() })).unwrap_or_default()
            };
            settles(&mut fake_objects, 2, observed, &[acting::<ServiceCidr>]);
        }
    }
}
