//! Finds the Services that have to be planned together.
//!
//! A Service has a tag for its name, and one for each address, port or sharing key that it has or requests. Services that
//! no chain of tags connects cannot influence each other, except through [`UsedAddresses`].

use std::{
    collections::{BTreeMap, BTreeSet},
    net::IpAddr,
    sync::Arc,
};

use api_client::{Aggregate, ObjectName, Reflector};
use objects::{
    load_balancer::{self, ALLOCATED, ON_NODES, find_condition},
    meta::key,
};
use proto::{Kind, k8s::core::v1::Service};

use super::{
    Family, is_concerned,
    on_nodes::{granted, port_name, ports},
    plan::{FULLY_ALLOCATED, is_of_another, sharing_key, wished_address},
};
use crate::address_set::AddressSet;

/// The index of Services by their tags, and by [`ALL`].
pub const BY_TAG: &str = "load balancer tag";
/// Selects all Services that have tags, but does not connect them.
pub const ALL: &str = "all";
/// The tag of Services that lack an address from the pool.
pub const WAITING: &str = "waiting";

/// Where addresses come from.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Mode {
    Off,
    Pool,
    Nodes,
}

impl Mode {
    pub fn tags(self, service: &Service) -> BTreeSet<String> {
        if !is_concerned(service) {
            return BTreeSet::new();
        }
        let mut tags = BTreeSet::from([name_tag(service)]);
        let is_own = load_balancer::is_own(service) && !is_of_another(service);
        let has_external_ips = service.spec.as_ref().is_some_and(|spec| !spec.external_ips.is_empty());
        match self {
            Self::Pool => {
                let requested = Family::ALL.into_iter().filter_map(|it| wished_address(service, it).ok().flatten());
                tags.extend(held_addresses(service).into_iter().chain(requested).map(|it| it.to_string()));
                tags.extend(sharing_key(service).map(|key| format!("shared {key}")));
                if is_own && find_condition(service, ALLOCATED).is_none_or(|it| it.reason != FULLY_ALLOCATED) {
                    tags.insert(WAITING.to_owned());
                }
            }
            Self::Nodes if is_own || has_external_ips || find_condition(service, ON_NODES).is_some() => {
                tags.extend(ports(service).iter().map(|port| port_name(port.port, &port.protocol)));
                tags.extend(granted(load_balancer::ingress(service)));
            }
            Self::Nodes | Self::Off => {}
        }
        tags
    }

    /// The tags that a change of a Service affects.
    pub fn changed_tags(self, before: Option<&Service>, after: Option<&Service>) -> Vec<String> {
        let mut tags: Vec<String> = before.into_iter().chain(after).flat_map(|service| self.tags(service)).collect();
        let [old, new] = [before, after].map(|service| service.map(held_addresses).unwrap_or_default());
        if self == Self::Pool && !old.is_subset(&new) {
            tags.push(WAITING.to_owned());
        }
        tags
    }

    /// The Services with these tags and all that are connected to them, ordered by namespace and name.
    pub fn competitors(self, caches: &Reflector, tags: &BTreeSet<String>) -> Vec<Arc<Service>> {
        let cache = caches.cache::<Service>();
        if tags.contains(ALL) {
            return cache.by_index(BY_TAG, ALL);
        }
        let (mut found, mut seen) = (BTreeMap::new(), tags.clone());
        let mut open: Vec<String> = tags.iter().cloned().collect();
        while let Some(tag) = open.pop() {
            for handle in cache.handles_by_index(BY_TAG, &tag) {
                found.entry(handle.name().clone()).or_insert_with(|| {
                    let service = handle.load();
                    open.extend(self.tags(&service).into_iter().filter(|tag| seen.insert(tag.clone())));
                    service
                });
            }
        }
        found.into_values().collect()
    }
}

pub fn name_tag(service: &Service) -> String {
    format!("service {}", key(service.meta()))
}

fn held_addresses(service: &Service) -> BTreeSet<IpAddr> {
    let external = service.spec.iter().flat_map(|spec| &spec.external_ips).filter_map(|ip| ip.parse::<IpAddr>().ok());
    load_balancer::addresses(service).chain(external).collect()
}

/// The load balancer addresses and external IPs of all Services.
#[derive(Default)]
pub struct UsedAddresses(pub AddressSet);

impl Aggregate<Service> for UsedAddresses {
    type Summary = BTreeSet<IpAddr>;

    fn summarize(service: &Service) -> Option<Self::Summary> {
        Some(held_addresses(service))
    }

    fn update(&mut self, _: &ObjectName, before: Option<Self::Summary>, after: Option<Self::Summary>) {
        for (addresses, count) in [(before, -1), (after, 1)] {
            for address in addresses.into_iter().flatten() {
                self.0.add(address.into(), count);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use client_testing::FakeApi;
    use controller_runtime::{Action, Controller, Key, Manager};
    use process_runtime::shutdown::{Shutdown, Tasks};
    use proto::k8s::core::v1::{Node, NodeAddress, ServicePort};

    use super::*;
    use crate::{
        loadbalancer::{AddressRange, LoadBalancers, Snapshot, plan::plan},
        random_changes::Random,
        recount,
        testing::{labels, named, now},
    };

    fn change(fake: &FakeApi, random: &mut Random) {
        let (name, address) = (format!("s{}", random.below(10)), format!("10.0.0.{}", random.below(8)));
        let mut service: Service = fake.get("default", &name).unwrap_or_else(|| named(&name));
        let spec = service.spec.get_or_insert_default();
        (spec.r#type, spec.ip_families) = ("LoadBalancer".into(), vec!["IPv4".into()]);
        let port = random.pick(&[1, 2, 3, 4]);
        spec.ports = vec![ServicePort { port, protocol: "TCP".into(), ..ServicePort::default() }];
        match random.below(10) {
            0 => spec.load_balancer_ip = address,
            1 => spec.external_ips = vec![address],
            2 => spec.r#type = "ClusterIP".into(),
            3 => service.meta_mut().annotations = labels(&[("metallb.io/allow-shared-ip", "key")]),
            4 | 5 => {
                fake.remove::<Service>("default", &name);
                return;
            }
            6 | 7 => {
                let mut node: Node = named("n1");
                let holder = random.pick(&["", "sshd"]);
                let report = serde_json::json!({"1/TCP": "", "2/TCP": "", "3/TCP": "", "4/TCP": holder});
                node.meta_mut().annotations.insert(load_balancer::PORTS_ANNOTATION.into(), report.to_string());
                let address = random.pick(&["10.0.0.1", "10.0.0.9"]).to_owned();
                node.status.get_or_insert_default().addresses =
                    vec![NodeAddress { r#type: "InternalIP".into(), address }];
                fake.put(&node);
                return;
            }
            _ => {}
        }
        fake.put(&service);
    }

    #[tokio::test]
    async fn plans_equal_a_recount() {
        for pool in ["10.0.0.1-10.0.0.6", ""] {
            let controller = LoadBalancers {
                pool: pool.split_whitespace().map(|range| range.parse::<AddressRange>().unwrap()).collect(),
                retained: Default::default(),
                control_plane: Vec::new(),
                uses_nodes: pool.is_empty(),
                node_ports: 30000..=32767,
                changed: Arc::default(),
            };
            let (client, fake) = FakeApi::start().await;
            fake.put(&named::<Node>("n1"));
            let (tasks, shutdown) = (Tasks::new(), Shutdown::new());
            let manager = Manager::new(client, process_runtime::clock::system()).with(controller.clone());
            let caches = manager.start_paused("test", &tasks, shutdown.clone()).caches().clone();
            let mut random = Random::seeded();
            for step in 0..900 {
                if random.below(3) == 0 {
                    change(&fake, &mut random);
                }
                caches.reached(fake.revision()).await;
                let (services, mut used) = (recount::list::<Service>(&fake), AddressSet::default());
                for address in services.iter().flat_map(|service| held_addresses(service)) {
                    used.add(address.into(), 1);
                }
                let complete = controller.observe_services(&caches, services, now()).map(|it| Snapshot { used, ..it });
                let incremental = controller.observe(&caches, &Key::default(), now());
                let actions = incremental.as_ref().map(LoadBalancers::plan).unwrap_or_default();
                let expected = complete.as_ref().map(plan).unwrap_or_default();
                assert_eq!(actions, expected, "pool {pool:?}, step {step}");
                for action in actions.iter().filter(|_| random.below(5) > 0) {
                    if let Action::UpdateStatus(write) = action {
                        fake.put(&write.object.decode_as::<Service>().unwrap());
                    }
                }
            }
            shutdown.trigger();
            tasks.join(std::time::Duration::from_secs(10)).await;
        }
    }
}
