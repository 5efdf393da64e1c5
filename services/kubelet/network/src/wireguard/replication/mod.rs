//! The WireGuard link between the copies of replicated volumes (design 0116). It is independent of the pod network.

mod filter;

use std::net::IpAddr;

use anyhow::{Context, Result, ensure};
use api_client::{Cache, Client};
use objects::{annotation::REPLICATION_KEY, ip_family::Cidrs};
use process_runtime::ports_and_paths::REPLICATION;
use proto::k8s::core::v1::Node;
use rtnetlink::{Handle, LinkUnspec, LinkWireguard};
use tracing::info;

use super::{
    Installed, OVERHEAD,
    device::Device,
    interface::has_routes,
    peers::{KEEPALIVE_SECONDS, LocalNode, Peer, Peers, endpoint, key_in},
    publish, uplink_mtu,
};
use crate::{
    kernel_routes::delete_link,
    netlink::{assign_address, connect, link, route_to},
};
use filter::INTERFACE;
pub use filter::Pair;

const ETHERNET_MTU: u32 = 1500;

/// Dropping it leaves the link running.
pub struct ReplicationLink {
    local: LocalNode,
    client: Client,
    nodes: Cache<Node>,
    /// None if the kernel's state is unknown.
    installed: Option<(Installed, Vec<Pair>)>,
}

impl ReplicationLink {
    /// Changes nothing.
    pub fn new(local: LocalNode, client: Client, nodes: Cache<Node>) -> Self {
        Self { local, client, nodes, installed: None }
    }

    /// Connects exactly these pairs, and publishes this node's key. The interface is created for the first pair.
    pub async fn update(&mut self, pairs: Vec<Pair>) -> Result<()> {
        let mut installed = match self.installed.take() {
            Some((installed, known)) if known == pairs => installed,
            None if pairs.is_empty() => return Ok(()),
            _ => self.set_up(&pairs).await?,
        };
        let known = installed.peers.keys().copied().collect();
        installed.set_peers(known, self.peers(&pairs)).await.context("cannot set the WireGuard peers")?;
        let key = installed.key;
        self.installed = Some((installed, pairs));
        if self.nodes.get("", &self.local.name).is_some_and(|own| key_in(&own, REPLICATION_KEY) != Some(key)) {
            let published = publish(&self.client, &self.local.name, REPLICATION_KEY, key).await;
            published.context("cannot write the public key to the Node object")?;
        }
        Ok(())
    }

    /// The local and the remote address. Fails if the partner cannot be reached.
    pub fn addresses(&self, pair: &Pair) -> Result<[IpAddr; 2]> {
        let name = &pair.partner;
        let node = self.nodes.get("", name).filter(|node| key_in(node, REPLICATION_KEY).is_some());
        let node = node.with_context(|| format!("node {name} has not published its key yet"))?;
        ensure!(
            !self.local.is_behind_nat || endpoint(&node, &self.local).is_some(),
            "this node and {name} are both behind NAT: exclude one with the StorageClass's allowedTopologies"
        );
        Ok(pair.addresses(&self.local.name))
    }

    /// Makes the next update restore what another program has removed.
    pub async fn check(&mut self) -> Result<()> {
        let Some((installed, _)) = &self.installed else { return Ok(()) };
        let (handle, network) = (connect()?, Cidrs::from(filter::network()));
        if !has_routes(&handle, installed.index, network).await || !filter::is_present().await {
            self.installed = None;
        }
        filter::pass_host_firewall().await
    }

    fn peers(&self, pairs: &[Pair]) -> Peers {
        let mut peers = Peers::new();
        for pair in pairs {
            let Some(node) = self.nodes.get("", &pair.partner) else { continue };
            let Some(key) = key_in(&node, REPLICATION_KEY) else { continue };
            let peer = peers.entry(key).or_insert_with(|| Peer {
                endpoint: endpoint(&node, &self.local).map(|endpoint| (endpoint.ip(), REPLICATION).into()),
                allowed_ips: Vec::new(),
                keepalive_seconds: if self.local.is_behind_nat { KEEPALIVE_SECONDS } else { 0 },
            });
            peer.allowed_ips.push(pair.addresses(&self.local.name)[1].into());
        }
        peers
    }

    /// Keeps the key and the sessions of an existing interface.
    async fn set_up(&self, pairs: &[Pair]) -> Result<Installed> {
        filter::apply(&self.local.name, pairs).await?;
        let handle = connect()?;
        let index = create(&handle).await?;
        let device = Device::open().await?.for_interface(INTERFACE, REPLICATION);
        let (key, found) = device.configure().await.context("cannot set the WireGuard key and port")?;
        let mtu = uplink_mtu(&self.local).await.unwrap_or(ETHERNET_MTU).min(ETHERNET_MTU).saturating_sub(OVERHEAD);
        let up = handle.link().set(LinkUnspec::new_with_ifindex(index).mtu(mtu).up().build()).execute().await;
        up.with_context(|| format!("cannot bring {INTERFACE} up (it needs UDP port {REPLICATION})"))?;
        for pair in pairs {
            let [local, remote] = pair.addresses(&self.local.name);
            assign_address(&handle, index, local).await.with_context(|| format!("cannot assign {local}"))?;
            // With an earlier partner, this node may have had the other address.
            let _ = handle.address().del_ip(index, remote, 32).execute().await;
        }
        let route = route_to(filter::network()).output_interface(index).build();
        handle.route().replace(route).execute().await.context("cannot add the link's route")?;
        info!(?pairs, mtu, "the replication link is set up");
        Ok(Installed { device, index, key, found, peers: Peers::new() })
    }
}

async fn create(handle: &Handle) -> Result<u32> {
    if link(handle, INTERFACE).await?.is_none() {
        let added = handle.link().add(LinkWireguard::new(INTERFACE).build()).execute().await;
        added.with_context(|| format!("cannot create {INTERFACE} (it needs the kernel module wireguard)"))?;
    }
    Ok(link(handle, INTERFACE).await?.with_context(|| format!("{INTERFACE} disappeared"))?.header.index)
}

/// Removes the interface, its key and its rules.
pub async fn clean_up() -> Result<()> {
    let handle = connect()?;
    if let Some(found) = link(&handle, INTERFACE).await? {
        delete_link(&handle, &found).await?;
    }
    filter::remove().await
}
