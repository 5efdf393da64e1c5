//! WireGuard between nodes, instead of the [route controller](super::route_controller): keeps the peers in line with the Node
//! objects, and this node's public key on its own.

mod device;
mod interface;
mod peers;
pub mod replication;

use std::{sync::Arc, time::Duration};

use anyhow::Context as _;
use api_client::{Cache, Client, PatchKind, Reflector};
use base64::{Engine, prelude::BASE64_STANDARD};
use kubelet_host::retry::Retry;
use objects::{
    annotation,
    ip_family::{Cidrs, Family},
};
use parking_lot::Mutex;
use process_runtime::{shutdown::Shutdown, tick};
use proto::k8s::core::v1::Node;
use rtnetlink::Handle;
use tokio::time::Instant;
use tracing::{info, warn};

use super::{
    Config, Error, Network,
    firewall::PacketFilter,
    ipam::AddressPools,
    kernel_routes::{self, KernelRoutes, RouteConfig},
    netlink::{connect, io_error},
    route_controller::changed_nodes,
    routes::{interface_mtu, pod_cidrs},
};
use device::Device;
pub use interface::INTERFACE;
pub use peers::LocalNode;
use peers::{Nodes, Peers, PublicKey};

/// Bytes that WireGuard adds to a packet over IPv6, by which a peer may be reached at any time.
const OVERHEAD: u32 = 80;
/// How often the interface is looked at, which other programs may change.
const CHECK_INTERVAL: Duration = Duration::from_secs(10);
const RETRY: Duration = Duration::from_secs(1);
const API_TIMEOUT: Duration = Duration::from_secs(10);

/// Changes nothing.
///
/// # Errors
/// The kernel has no WireGuard.
pub async fn check_kernel() -> Result<(), Error> {
    Device::open().await.map(drop)
}

/// Removes the interface, and with it the node's key.
///
/// # Errors
/// The kernel refuses.
pub async fn clean_up() -> Result<(), Error> {
    interface::remove(&connect()?).await
}

pub struct WireguardController {
    local: LocalNode,
    pod_cidr: Cidrs,
    mtu: u32,
    handle: Handle,
    addresses: Arc<Mutex<AddressPools>>,
    nodes: Nodes,
    /// None if the kernel's state is unknown.
    installed: Option<Installed>,
}

struct Installed {
    device: Device,
    index: u32,
    key: PublicKey,
    /// Peers that were found in the kernel, with unknown settings.
    found: Vec<PublicKey>,
    peers: Peers,
}

impl WireguardController {
    /// Replaces the unencrypted routes by the interface. Key and peers of an earlier kubelet stay. None on hollow nodes.
    ///
    /// # Errors
    /// The kernel has no WireGuard or refuses, the port is in use, or the node's address is one for pods.
    pub async fn install(
        network: &Network,
        local: LocalNode,
        pod_cidr: Cidrs,
        config: &Config,
    ) -> Result<Option<Self>, Error> {
        let Some(kernel) = &network.kernel else { return Ok(None) };
        if let Some(address) = local.addresses.iter().find(|address| local.cluster_cidr.contains(**address)) {
            return Err(Error::Refused(format!(
                "this node's address {address} is in --pod-cidr {}, which --wireguard routes through the tunnel: give the node a different address",
                local.cluster_cidr
            )));
        }
        let (handle, mtu) = (connect()?, uplink_mtu(&local).await?.saturating_sub(OVERHEAD));
        // WireGuard fragments its own packets if they exceed the uplink's MTU.
        let mtu = interface_mtu(mtu, local.cluster_cidr.of(Family::IPv6).is_some());
        for family in local.cluster_cidr.families() {
            kernel_routes::clean_up(&handle, family).await?;
        }
        for firewall in kernel.firewalls.lock().await.iter_mut() {
            // Applied together with the host ports of the running pods.
            firewall.rules.is_encrypted = true;
            if !matches!(firewall.filter, PacketFilter::Nftables) {
                warn!(
                    "without nftables, a route added by another program can cause pod traffic to bypass WireGuard: install nft"
                );
            }
        }
        if config.mtu.is_none() {
            kernel.veths.set_mtu(Family::of_network(pod_cidr.first()), mtu);
        }
        let mut controller = Self {
            local,
            pod_cidr,
            mtu,
            handle,
            addresses: network.addresses.clone(),
            nodes: Nodes::default(),
            installed: None,
        };
        controller.installed = Some(controller.set_up().await?);
        Ok(Some(controller))
    }

    async fn set_up(&self) -> Result<Installed, Error> {
        let device = Device::open().await?;
        let index = interface::create(&self.handle, self.pod_cidr).await?;
        let (key, found) =
            device.configure().await.map_err(io_error(format!("cannot set the key and port of {INTERFACE}")))?;
        interface::bring_up(&self.handle, index, self.mtu, self.pod_cidr, self.local.cluster_cidr).await?;
        info!(public_key = BASE64_STANDARD.encode(key), mtu = self.mtu, "WireGuard is set up");
        Ok(Installed { device, index, key, found, peers: Peers::new() })
    }

    /// Follows the nodes of `reflector` until `shutdown`. The interface stays for the pods that run on.
    pub async fn run(mut self, client: Client, reflector: Reflector, shutdown: Shutdown) {
        let (mut changes, nodes) = (reflector.changes(), reflector.cache::<Node>());
        let following = async {
            reflector.synced().await;
            self.update_nodes(&nodes, nodes.names().into_iter().map(|(_, name)| name));
            let (mut retry, mut due) = (Retry::new(RETRY, CHECK_INTERVAL), tick::deadline(CHECK_INTERVAL));
            loop {
                match self.reconcile(&client, &nodes).await.map_err(|error| format!("{error:#}")) {
                    Ok(()) => _ = retry.reset(),
                    Err(error) => {
                        if retry.should_log(&error) {
                            warn!(error, "cannot update WireGuard, retrying");
                        }
                        due = due.min(Instant::now() + retry.wait());
                    }
                }
                tokio::select! {
                    names = changed_nodes(&mut changes) => match names {
                        Some(names) => self.update_nodes(&nodes, names),
                        None => return,
                    },
                    () = tokio::time::sleep_until(due) => {
                        due = tick::deadline(CHECK_INTERVAL);
                        self.check_interface().await;
                    }
                }
            }
        };
        tokio::select! {
            () = shutdown.triggered() => {}
            () = following => {}
        }
    }

    fn update_nodes(&mut self, cache: &Cache<Node>, names: impl IntoIterator<Item = String>) {
        for name in names {
            let node = cache.get("", &name);
            self.nodes.set(name, node.as_deref());
        }
    }

    async fn check_interface(&mut self) {
        if let Some(installed) = &self.installed
            && !interface::has_routes(&self.handle, installed.index, self.local.cluster_cidr).await
        {
            self.installed = None;
        }
    }

    async fn reconcile(&mut self, client: &Client, nodes: &Cache<Node>) -> anyhow::Result<()> {
        let own = nodes.get("", &self.local.name);
        if let Some(now) = own.as_deref().and_then(pod_cidrs).filter(|now| *now != self.pod_cidr) {
            info!(was = %self.pod_cidr, %now, "the node's pod CIDR changed; new pods get addresses from the new range");
            for network in now.iter().filter(|new| !self.pod_cidr.iter().any(|old| old == *new)) {
                self.addresses.lock().replace(network);
            }
            (self.pod_cidr, self.installed) = (now, None);
        }
        let mut installed = if let Some(installed) = self.installed.take() {
            installed
        } else {
            self.nodes.mark_all();
            self.set_up().await?
        };
        let (keys, wanted) = self.nodes.take_changes(&self.local);
        installed.set_peers(keys, wanted).await.context("cannot set the WireGuard peers")?;
        let key = self.installed.insert(installed).key;
        if own.is_some_and(|own| peers::public_key(&own) != Some(key)) {
            publish(client, &self.local.name, annotation::WIREGUARD_KEY, key)
                .await
                .context("cannot write the public key to the Node object")?;
        }
        Ok(())
    }
}

impl Installed {
    /// Replaces the peers with these keys. The first call must have all peers.
    async fn set_peers(&mut self, keys: Vec<PublicKey>, wanted: Peers) -> std::io::Result<()> {
        let mut surplus = std::mem::take(&mut self.found);
        surplus.extend(keys.into_iter().filter(|key| self.peers.contains_key(key)));
        surplus.retain(|key| !wanted.contains_key(key));
        for key in surplus {
            self.device.remove_peer(key).await?;
            self.peers.remove(&key);
            info!(public_key = BASE64_STANDARD.encode(key), "WireGuard peer removed");
        }
        for (key, peer) in &wanted {
            if self.peers.get(key) != Some(peer) {
                self.device.set_peer(*key, peer).await?;
                info!(public_key = BASE64_STANDARD.encode(key), allowed_ips = ?peer.allowed_ips, endpoint = ?peer.endpoint, "WireGuard peer configured");
            }
        }
        self.peers.extend(wanted);
        Ok(())
    }
}

async fn publish(client: &Client, node: &str, name: &str, key: PublicKey) -> anyhow::Result<()> {
    let annotations = serde_json::json!({name: BASE64_STANDARD.encode(key)});
    let patch = serde_json::json!({"metadata": {"annotations": annotations}}).to_string();
    tokio::time::timeout(API_TIMEOUT, client.patch::<Node>("", node, "", PatchKind::Merge, patch.as_bytes())).await??;
    Ok(())
}

async fn uplink_mtu(local: &LocalNode) -> Result<u32, Error> {
    let node_ip = *local.addresses.first().ok_or_else(|| Error::Refused("the node has no address".to_owned()))?;
    let (node_name, cluster_cidr) = (local.name.clone(), local.cluster_cidr.first());
    let routes =
        KernelRoutes::open(RouteConfig { node_name, node_ip, cluster_cidr, pod_cidr: None, always_tunnel: false })?;
    Ok(routes.local_network().await?.mtu)
}
