//! The Node object: registration, status, conditions, lease and resource usage.

mod conditions;
pub mod lease;
pub mod missing_features;
pub mod remembered;
pub mod status;
pub mod system_oom;
pub mod usage;
pub mod volume_support;

use std::{collections::BTreeMap, path::PathBuf};

use api_client::{Client, Selection};
use jiff::Timestamp;
use kubelet_host::{cgroup::Limits, machine_info::MachineInfo};
use kubelet_network::node_ips::NodeIps;
use objects::{annotation, ip_family::Cidrs, label, resources::Amount, volume::local};
use proto::{
    Kind, codec,
    k8s::{
        core::v1::{
            ContainerImage, DaemonEndpoint, Node, NodeAddress, NodeDaemonEndpoints, NodeFeatures, NodeRuntimeHandler,
            NodeRuntimeHandlerFeatures, NodeSpec, NodeStatus, NodeSwapStatus, NodeSystemInfo,
        },
        resource::Quantity,
    },
};
use tracing::warn;

use crate::{
    Options,
    devices::ledger::{DeviceCount, DeviceCounts},
    events::Events,
    eviction::threshold::{Signal, Threshold},
    node_registration::Registration,
    pod::resources::node_limits,
    runtime::{Handler, Image, Version},
};
pub use conditions::Health;
use conditions::conditions;

/// The kubelet version that the Node reports.
pub const KUBELET_VERSION: &str = concat!("v1.36.0+forestay.", env!("CARGO_PKG_VERSION"));

/// Schedulers and autoscalers built on Kubernetes' framework use these features only on nodes that declare them. Sorted.
const DECLARED_FEATURES: [&str; 3] = [
    "InPlacePodLevelResourcesVerticalScaling",
    "InPlacePodVerticalScalingInitContainers",
    "RestartAllContainersOnContainerExits",
];

/// Tells storage tools that a controller attaches this node's volumes.
const CONTROLLER_ATTACHES: &str = "volumes.kubernetes.io/controller-managed-attach-detach";

/// Static properties of the node, from which its Node object is built.
#[derive(Clone, Debug)]
pub struct Profile {
    pub name: String,
    pub labels: BTreeMap<String, String>,
    pub registration: Registration,
    pub has_wireguard: bool,
    pub machine: MachineInfo,
    pub ips: NodeIps,
    pub version: Version,
    pub port: u16,
    pub pods_max: u32,
    /// Where the folders of local volumes are.
    pub volume_folders: PathBuf,
    /// What volume images must leave free. None if the node mounts no volumes.
    pub volume_headroom_bytes: Option<u64>,
    pub capacity: BTreeMap<String, Quantity>,
    /// What is left for pods: the capacity without reserved resources, and without what hard eviction thresholds keep
    /// free.
    pub allocatable: BTreeMap<String, Quantity>,
    /// What all pods may use together.
    pub pod_limits: Limits,
}

impl Profile {
    /// What the hard ones of `thresholds` keep free is not allocatable.
    pub fn new(options: &Options, thresholds: &[Threshold], machine: MachineInfo, version: Version, port: u16) -> Self {
        let quantity = |string: String| Quantity { string };
        let mut capacity: BTreeMap<String, Quantity> = [
            ("cpu".to_owned(), quantity(machine.cpus.to_string())),
            ("memory".to_owned(), quantity(format!("{}Ki", machine.memory_bytes / 1024))),
            ("ephemeral-storage".to_owned(), quantity(format!("{}Ki", machine.disk_bytes / 1024))),
            ("pods".to_owned(), quantity(options.pods_max.to_string())),
        ]
        .into();
        let huge_pages =
            |(size, bytes): (&String, &u64)| (format!("hugepages-{size}"), Amount::bytes(*bytes).quantity());
        capacity.extend(machine.huge_pages.iter().map(huge_pages));
        capacity.extend(options.capacity.iter().map(|(name, value)| (name.clone(), quantity(value.clone()))));
        let mut allocatable = capacity.clone();
        let mut reserve = |name: &str, reserved: &Quantity| {
            if let Some(whole) = allocatable.get_mut(name) {
                *whole = match name {
                    "cpu" => quantity(format!("{}m", (whole.milli() - reserved.milli()).max(0))),
                    "memory" => Amount::bytes((whole.value() - reserved.value()).max(0).unsigned_abs()).quantity(),
                    _ => quantity(format!("{}", (whole.value() - reserved.value()).max(0))),
                };
            }
        };
        for (name, reserved) in &options.reserved {
            reserve(name, &quantity(reserved.clone()));
        }
        for (name, signal, whole) in [
            ("memory", Signal::MemoryAvailable, machine.memory_bytes),
            ("ephemeral-storage", Signal::NodeFsAvailable, machine.disk_bytes),
        ] {
            reserve(name, &quantity(kept_free(thresholds, signal, whole).to_string()));
        }
        // Huge pages are taken from the memory at boot, whether they are used or not.
        reserve("memory", &quantity(machine.huge_pages.values().sum::<u64>().to_string()));
        let mut labels = options.labels.clone();
        labels.extend(options.behind_nat.then(|| (label::BEHIND_NAT.to_owned(), "true".to_owned())));
        Self {
            name: options.node_name.clone(),
            labels,
            registration: options.registration.clone(),
            has_wireguard: options.wireguard,
            ips: NodeIps::new(machine.ips.clone(), options.node_ip_changes.clone()),
            machine,
            version,
            port,
            pods_max: options.pods_max,
            volume_folders: options.volume_folders(),
            volume_headroom_bytes: None,
            pod_limits: node_limits(&capacity, &options.reserved),
            capacity,
            allocatable,
        }
    }

    fn labels(&self) -> BTreeMap<String, String> {
        let mut labels = self.labels.clone();
        let own = [
            (label::HOSTNAME, self.name.as_str()),
            (label::OS, "linux"),
            (label::ARCH, self.machine.architecture),
            (label::BETA_OS, "linux"),
            (label::BETA_ARCH, self.machine.architecture),
        ];
        labels.extend(own.into_iter().map(|(key, value)| (key.to_owned(), value.to_owned())));
        labels
    }

    /// The Node object for the first registration.
    pub fn node(&self, health: &Health, now: Timestamp) -> Node {
        let mut node = Node {
            spec: Some(NodeSpec::default()),
            status: Some(self.status(&NodeStatus::default(), health, &[], &DeviceCounts::new(), now)),
            ..Default::default()
        };
        node.meta_mut().name = self.name.clone();
        node.meta_mut().labels = self.labels();
        node.meta_mut().annotations = self.annotations();
        self.registration.apply_to_new(&mut node);
        self.annotate_ips(&mut node);
        node
    }

    /// Tells a cloud controller manager which addresses the node uses. True if that has changed the Node.
    fn annotate_ips(&self, node: &mut Node) -> bool {
        let annotations = &mut node.meta_mut().annotations;
        if !self.registration.has_cloud_provider {
            return annotations.remove(annotation::PROVIDED_NODE_IP).is_some();
        }
        let ips = self.ips.get().iter().map(ToString::to_string).collect::<Vec<_>>().join(",");
        annotations.insert(annotation::PROVIDED_NODE_IP.to_owned(), ips.clone()) != Some(ips)
    }

    /// The annotation that tells the provisioner which volumes fit here, if the Node's is outdated.
    fn new_volume_support(&self, node: &Node) -> Option<(String, String)> {
        volume_support::update(node, volume_support::measure(&self.volume_folders, self.volume_headroom_bytes?))
    }

    fn annotations(&self) -> BTreeMap<String, String> {
        [
            (local::FOLDERS.to_owned(), self.volume_folders.display().to_string()),
            (CONTROLLER_ATTACHES.to_owned(), "true".to_owned()),
        ]
        .into()
    }

    /// The OS and architecture labels that were removed from the Node or changed. Flags may override them.
    fn lost_labels(&self, node: &Node) -> Vec<(String, String)> {
        let is_lost = |(key, value): &(&str, &str)| {
            !self.registration.labels.contains_key(*key)
                && node.meta().labels.get(*key).map(String::as_str) != Some(*value)
        };
        let own = [(label::OS, "linux"), (label::ARCH, self.machine.architecture)];
        own.into_iter().filter(is_lost).map(|(key, value)| (key.to_owned(), value.to_owned())).collect()
    }

    /// The complete status, based on the one in the API.
    pub fn status(
        &self,
        known: &NodeStatus,
        health: &Health,
        images: &[Image],
        devices: &DeviceCounts,
        now: Timestamp,
    ) -> NodeStatus {
        let with_devices = |own: &BTreeMap<String, Quantity>, count: fn(&DeviceCount) -> usize| {
            let devices = devices.iter().map(|(name, of)| (name.clone(), Quantity { string: count(of).to_string() }));
            own.clone().into_iter().chain(devices).collect::<BTreeMap<_, _>>()
        };
        let address = |kind: &str, address: String| NodeAddress { r#type: kind.to_owned(), address };
        let mut addresses: Vec<NodeAddress> =
            self.ips.get().iter().map(|ip| address("InternalIP", ip.to_string())).collect();
        addresses.push(address("Hostname", self.name.clone()));
        if self.registration.has_cloud_provider && !known.addresses.is_empty() {
            addresses.clone_from(&known.addresses);
        }
        let inherited = inherited_capacity(known, &self.machine.machine_id);
        NodeStatus {
            capacity: with_extended(&inherited, &with_devices(&self.capacity, |of| of.capacity)),
            allocatable: with_extended(&inherited, &with_devices(&self.allocatable, |of| of.allocatable)),
            conditions: conditions(&known.conditions, health, now),
            addresses,
            daemon_endpoints: Some(NodeDaemonEndpoints {
                kubelet_endpoint: Some(DaemonEndpoint { port: i32::from(self.port) }),
            }),
            node_info: Some(self.node_info()),
            images: reported_images(images),
            declared_features: DECLARED_FEATURES.map(str::to_owned).into(),
            runtime_handlers: reported_handlers(&self.version.handlers),
            features: self.version.has_strict_groups.map(|has| NodeFeatures { supplemental_groups_policy: Some(has) }),
            ..known.clone()
        }
    }

    fn node_info(&self) -> NodeSystemInfo {
        NodeSystemInfo {
            machine_id: self.machine.machine_id.clone(),
            system_uuid: self.machine.system_uuid.clone(),
            boot_id: self.machine.boot_id.clone(),
            kernel_version: self.machine.kernel.clone(),
            os_image: self.machine.os_image.clone(),
            container_runtime_version: format!("{}://{}", self.version.name, self.version.version),
            kubelet_version: KUBELET_VERSION.to_owned(),
            kube_proxy_version: String::new(),
            operating_system: "linux".to_owned(),
            architecture: self.machine.architecture.to_owned(),
            swap: (self.machine.swap_bytes > 0)
                .then(|| NodeSwapStatus { capacity: i64::try_from(self.machine.swap_bytes).ok() }),
        }
    }

    /// Creates the Node object, or updates the existing one.
    ///
    /// # Errors
    /// The API refuses.
    pub async fn register(
        &self,
        client: &Client,
        events: &Events,
        health: &Health,
        spec: NodeSpec,
    ) -> Result<Node, api_client::Error> {
        let mut node = self.node(health, Timestamp::now());
        let support = self.new_volume_support(&node);
        node.meta_mut().annotations.extend(support);
        let NodeSpec { taints, provider_id, .. } = node.spec.take().unwrap_or_default();
        node.spec = Some(NodeSpec { taints, provider_id, ..spec });
        match client.create(&node).await {
            Ok(created) if created.status.iter().zip(&node.status).any(|(kept, sent)| is_equivalent(kept, sent)) => {
                return Ok(created);
            }
            Ok(_) => {}
            Err(error) if error.is_already_exists() => self.update_metadata(client).await?,
            Err(error) => return Err(error),
        }
        self.update_status(client, events, health, &[], &DeviceCounts::new(), StatusWrite::Always).await
    }

    /// Registers the node again after its Node object was deleted. It keeps its pod CIDR for the pods that still run,
    /// unless another node has got it since.
    async fn register_again(
        &self,
        client: &Client,
        events: &Events,
        health: &Health,
        pod_cidrs: &[String],
    ) -> Result<Node, api_client::Error> {
        let (nodes, _) = client.list::<Node>("", Selection::default()).await?;
        let mut spec = NodeSpec::default();
        let own = Cidrs::of_texts(pod_cidrs);
        let mut taken = nodes.iter().filter_map(crate::network::routes::pod_cidrs);
        if !taken.any(|other| own.is_some_and(|own| own.overlaps(&other))) {
            spec.pod_cidr = pod_cidrs.first().cloned().unwrap_or_default();
            spec.pod_cidrs = pod_cidrs.to_vec();
        }
        self.register(client, events, health, spec).await
    }

    /// Adds the node's own labels and annotations to those in the API, and removes those of flags that it no longer has.
    async fn update_metadata(&self, client: &Client) -> Result<(), api_client::Error> {
        let mut known = client.get::<Node>("", &self.name).await?;
        let before = known.meta().clone();
        let labels = &mut known.meta_mut().labels;
        if labels.remove(label::BEHIND_NAT).is_some() && !self.labels.contains_key(label::BEHIND_NAT) {
            // NodeRestriction requires this: leaving NAT must not make the node a relay.
            labels.entry(label::WIREGUARD_RELAY.to_owned()).or_insert_with(|| false.to_string());
        }
        if !self.has_wireguard {
            known.meta_mut().annotations.remove(annotation::WIREGUARD_KEY);
        }
        known.meta_mut().labels.extend(self.labels());
        known.meta_mut().annotations.extend(self.annotations());
        let ignored = self.registration.apply_to_existing(&mut known);
        if !ignored.is_empty() {
            let flags = ignored.join(" ");
            warn!(
                flags,
                "these flags apply only when a Node is first registered: update the existing Node with `stay label`, `stay taint` or `stay edit`"
            );
        }
        if *known.meta() == before {
            return Ok(());
        }
        client.update(&known).await.map(drop)
    }

    /// Updates the node's status. With [`StatusWrite::IfChanged`] only if it differs from the one in the API in more
    /// than heartbeat times: the node controller may have marked the node as unreachable.
    ///
    /// # Errors
    /// The API refuses.
    pub async fn update_status(
        &self,
        client: &Client,
        events: &Events,
        health: &Health,
        images: &[Image],
        devices: &DeviceCounts,
        write: StatusWrite,
    ) -> Result<Node, api_client::Error> {
        let mut known = client.get::<Node>("", &self.name).await?;
        let before = known.status.take().unwrap_or_default();
        let now = self.status(&before, health, images, devices, Timestamp::now());
        let has_moved = self.annotate_ips(&mut known);
        let support = self.new_volume_support(&known);
        let lost = self.lost_labels(&known);
        let is_unchanged = write == StatusWrite::IfChanged
            && !has_moved
            && support.is_none()
            && lost.is_empty()
            && is_equivalent(&before, &now);
        known.meta_mut().labels.extend(lost);
        known.meta_mut().annotations.extend(support);
        known.status = Some(now);
        let node = if is_unchanged { known } else { client.update_status(&known).await? };
        let boot_id = &self.machine.boot_id;
        if before.node_info.is_some_and(|info| !info.boot_id.is_empty() && info.boot_id != *boot_id) {
            events.node_warning(
                &node,
                "Rebooted",
                &format!("Node {} has been rebooted, boot id: {boot_id}", self.name),
            );
        }
        Ok(node)
    }
}

/// Has an existing Node say why its kubelet cannot start.
///
/// # Errors
/// The API refuses, or has no such Node.
pub async fn report_failed_start(client: &Client, name: &str, why: &str) -> Result<(), api_client::Error> {
    let mut node = client.get::<Node>("", name).await?;
    conditions::set_not_ready(&mut node.status.get_or_insert_default().conditions, why, Timestamp::now());
    client.update_status(&node).await.map(drop)
}

/// The capacity in the API, with zero amounts if another machine reported it: this one may lack its devices.
fn inherited_capacity(known: &NodeStatus, machine_id: &str) -> BTreeMap<String, Quantity> {
    let previous = known.node_info.as_ref().map_or("", |info| info.machine_id.as_str());
    if previous.is_empty() || machine_id.is_empty() || previous == machine_id {
        return known.capacity.clone();
    }
    known.capacity.keys().map(|name| (name.clone(), Quantity { string: "0".to_owned() })).collect()
}

/// What a hard threshold keeps free of a resource.
fn kept_free(thresholds: &[Threshold], signal: Signal, whole: u64) -> u64 {
    let threshold = thresholds.iter().find(|threshold| threshold.signal == signal && threshold.is_hard());
    threshold.map_or(0, |threshold| threshold.level.of(whole))
}

/// Whether an unchanged status is written.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum StatusWrite {
    Always,
    IfChanged,
}

/// The node's own resources, and the extended ones that others have added to its capacity, such as
/// `example.com/dongle`.
fn with_extended(known: &BTreeMap<String, Quantity>, own: &BTreeMap<String, Quantity>) -> BTreeMap<String, Quantity> {
    let extended = known.iter().filter(|(name, _)| name.contains('/'));
    let mut all: BTreeMap<_, _> = extended.map(|(name, quantity)| (name.clone(), quantity.clone())).collect();
    all.extend(own.clone());
    all
}

/// Whether two statuses differ only in heartbeat times, and in what the API spells otherwise: it answers "1k" for "1000", and
/// leaves out empty messages. Pure.
fn is_equivalent(one: &NodeStatus, other: &NodeStatus) -> bool {
    let as_stored = |status: &NodeStatus| {
        let mut status = status.clone();
        objects::node::clear_heartbeat_times(&mut status);
        let encoded = prost::Message::encode_to_vec(&status);
        let message = codec::schema().message("k8s.api.core.v1.NodeStatus");
        message.and_then(|message| codec::canonical(message, &encoded).ok()).unwrap_or(encoded)
    };
    as_stored(one) == as_stored(other)
}

/// By name: runtimes list them in any order.
fn reported_handlers(handlers: &[Handler]) -> Vec<NodeRuntimeHandler> {
    let reported = |handler: &Handler| NodeRuntimeHandler {
        name: handler.name.clone(),
        features: Some(NodeRuntimeHandlerFeatures {
            recursive_read_only_mounts: Some(handler.has_recursive_read_only),
            user_namespaces: Some(handler.has_user_namespaces),
        }),
    };
    let mut reported: Vec<_> = handlers.iter().map(reported).collect();
    reported.sort_by(|one, other| one.name.cmp(&other.name));
    reported
}

/// The largest images that have a name: with all of them the Node object could outgrow its limit.
fn reported_images(images: &[Image]) -> Vec<ContainerImage> {
    const IMAGES_MAX: usize = 50;
    const NAMES_MAX: usize = 5;
    let reported = |image: &Image| ContainerImage {
        names: image.digests.iter().chain(&image.names).take(NAMES_MAX).cloned().collect(),
        size_bytes: image.size_bytes,
    };
    let mut reported: Vec<ContainerImage> =
        images.iter().map(reported).filter(|image| !image.names.is_empty()).collect();
    reported.sort_by_key(|image| std::cmp::Reverse(image.size_bytes));
    reported.truncate(IMAGES_MAX);
    reported
}

#[cfg(test)]
mod tests {
    use proto::k8s::core::v1::NodeCondition;

    use super::*;

    #[test]
    fn a_changed_condition_differs_and_a_heartbeat_does_not() {
        let well = Health::default();
        let at = |seconds| Timestamp::from_second(seconds).unwrap();
        let status = |known: &[NodeCondition], seconds| NodeStatus {
            conditions: conditions(known, &well, at(seconds)),
            ..NodeStatus::default()
        };
        let reported = status(&[], 10);
        assert!(is_equivalent(&reported, &status(&reported.conditions, 20)));
        let mut overwritten = reported.clone();
        overwritten.conditions.iter_mut().for_each(|condition| condition.status = "Unknown".into());
        assert!(!is_equivalent(&overwritten, &status(&overwritten.conditions, 20)));
    }

    #[test]
    fn pods_may_use_what_is_neither_reserved_nor_kept_free() {
        let options = Options {
            capacity: [("cpu".to_owned(), "4".to_owned()), ("memory".to_owned(), "4Gi".to_owned())].into(),
            reserved: [("cpu".to_owned(), "500m".to_owned()), ("memory".to_owned(), "1Gi".to_owned())].into(),
            ..Options::default()
        };
        let allocatable = |thresholds: &[Threshold]| {
            let profile = Profile::new(&options, thresholds, MachineInfo::default(), Version::default(), 0);
            (profile.allocatable["cpu"].milli(), profile.allocatable["memory"].value() >> 20, profile.pod_limits)
        };
        let limits = Limits { cpu_shares: 3584, memory_bytes: 3 << 30, ..Limits::default() };
        assert_eq!(allocatable(&options.eviction.thresholds), (3500, 3072 - 100, limits));
        assert_eq!(allocatable(&[]).1, 3072);
    }

    /// Nodes wrote their status every ten seconds.
    #[test]
    fn a_status_does_not_differ_from_the_way_in_which_the_api_spells_it() {
        let status = |pods: &str, daemon_endpoints| NodeStatus {
            capacity: [("pods".to_owned(), Quantity { string: pods.to_owned() })].into(),
            daemon_endpoints,
            ..NodeStatus::default()
        };
        let own = status("1000", Some(NodeDaemonEndpoints { kubelet_endpoint: Some(DaemonEndpoint { port: 0 }) }));
        assert!(is_equivalent(&own, &status("1k", None)));
        assert!(!is_equivalent(&own, &status("110", None)));
    }

    #[test]
    fn the_largest_images_are_reported() {
        let image = |size: i64| Image { names: vec![format!("i:{size}")], size_bytes: size, ..Default::default() };
        let mut images: Vec<Image> = (0..99).map(image).collect();
        images.push(Image { id: "nameless".into(), size_bytes: 1000, ..Default::default() });
        let reported = reported_images(&images);
        assert_eq!((reported.len(), reported[0].names[0].as_str()), (50, "i:98"));
    }

    /// The next heartbeat took them away, and pods that wanted them waited for ever.
    #[test]
    fn extended_resources_that_others_added_stay() {
        let quantities = |pairs: &[(&str, &str)]| -> BTreeMap<String, Quantity> {
            pairs.iter().map(|(name, text)| ((*name).to_owned(), Quantity { string: (*text).to_owned() })).collect()
        };
        let known = quantities(&[("cpu", "2"), ("example.com/dongle", "5"), ("example.com/own", "1")]);
        let own = quantities(&[("cpu", "4"), ("example.com/own", "3")]);
        let expected = quantities(&[("cpu", "4"), ("example.com/dongle", "5"), ("example.com/own", "3")]);
        assert_eq!(with_extended(&known, &own), expected);
    }

    #[test]
    fn node_describes_its_machine() {
        let huge_pages = [("2Mi".to_owned(), 1 << 30)].into();
        let machine = MachineInfo { memory_bytes: 4 << 30, swap_bytes: 4096, huge_pages, ..Default::default() };
        let profile = Profile::new(&Options::default(), &[], machine, Version::default(), 0);
        assert_eq!(["memory", "hugepages-2Mi"].map(|name| profile.allocatable[name].string.as_str()), ["3Gi", "1Gi"]);
        assert_eq!(profile.node_info().swap.unwrap().capacity, Some(4096));
        assert_eq!(profile.node_info().kube_proxy_version, "");
        let mut node = profile.node(&Health::default(), Timestamp::UNIX_EPOCH);
        assert_eq!(node.meta().annotations[CONTROLLER_ATTACHES], "true");
        node.meta_mut().labels.remove(label::OS);
        assert_eq!(profile.lost_labels(&node), [(label::OS.to_owned(), "linux".to_owned())]);
    }

    #[test]
    fn image_digests_precede_tags() {
        let image = Image { names: vec!["web:1".into()], digests: vec!["web@sha256:1".into()], ..Default::default() };
        assert_eq!(reported_images(&[image])[0].names, ["web@sha256:1", "web:1"]);
    }

    #[test]
    fn replacement_machine_inherits_no_extended_resources() {
        for (previous, current, expected) in [("a", "a", "4"), ("a", "b", "0"), ("", "b", "4"), ("a", "", "4")] {
            let known = NodeStatus {
                capacity: [("example.com/gpu".to_owned(), Quantity { string: "4".to_owned() })].into(),
                node_info: Some(NodeSystemInfo { machine_id: previous.to_owned(), ..Default::default() }),
                ..Default::default()
            };
            assert_eq!(inherited_capacity(&known, current)["example.com/gpu"].string, expected);
        }
    }
}
