//! What `stay doctor` looks at beyond `stay status`: the machines, the network, and work that is left undone.

use std::time::Duration;

use api_client::{Client, Selection};
use proto::{
    Kind as _, Resource,
    forestay::node::v1::volume_directories_client::VolumeDirectoriesClient,
    k8s::{apps::v1::Deployment, core::v1::Pod, networking::v1::NetworkPolicy},
};
use tokio::time::{Instant, sleep, timeout};

use super::{
    Cluster, components, configuration, disks, keys,
    machines::{self, Inspection, Inspections, PATIENCE},
    pod_network::{self, LostProbe},
    reachability, resources,
};
use crate::{Source, inventory::Inventory};

/// A component without a leader is given this long for an election.
const ELECTION_WITHIN: Duration = Duration::from_secs(8);
const RETRY_AFTER: Duration = Duration::from_secs(1);
const READINESS_ATTEMPTS: usize = 3;

/// Empty unless [`Cluster::examine`] has filled it.
#[derive(Clone, Debug, Default)]
pub struct Examination {
    pub is_done: bool,
    pub masters: Inspections,
    pub nodes: Inspections,
    /// The name and disk of the master on this machine, if it does not answer.
    pub local_disk: Option<(String, proto::forestay::cluster::v1::Disk)>,
    pub upgrade: Option<proto::forestay::cluster::v1::Upgrade>,
    pub pods: Vec<Pod>,
    pub deployments: Vec<Deployment>,
    pub volumes: Inventory,
    pub lost_probes: Vec<LostProbe>,
    pub keys: keys::Keys,
    /// Whether a rotation has dropped the CA of the kubeconfig's certificate.
    pub is_ca_dropped: bool,
    pub configuration: configuration::Configuration,
    /// The checks of `/readyz` that fail.
    pub unready: Vec<String>,
    pub unreadable: resources::Unreadable,
    /// What could not be checked, and why.
    pub unchecked: Vec<(String, String)>,
}

impl Examination {
    /// A machine that is master and node appears twice, as master first.
    pub fn machines(&self) -> impl Iterator<Item = (&str, &Inspection)> {
        self.masters.iter().chain(&self.nodes).filter_map(|(name, found)| Some((name.as_str(), found.as_ref().ok()?)))
    }

    fn or_unchecked<T: Default>(&mut self, what: &str, found: Result<T, String>) -> T {
        found.map_err(|why| self.unchecked.push((what.to_owned(), why))).unwrap_or_default()
    }
}

impl Cluster {
    /// [`Cluster::observe`], and all that takes longer.
    pub async fn examine(source: &Source) -> Self {
        Self::examine_with(source, true).await
    }

    /// Without `reads_workloads`, omits the checks that list the objects of all namespaces.
    pub async fn examine_with(source: &Source, reads_workloads: bool) -> Self {
        let (mut cluster, config) = (Self::observe(source).await, &source.config);
        let began = Instant::now();
        let (masters, nodes) =
            tokio::join!(machines::of_masters(source, &cluster.servers), machines::of_nodes(source, &cluster.nodes));
        cluster.examined = Examination { is_done: true, masters, nodes, ..Examination::default() };
        #[cfg(target_os = "linux")]
        {
            let local = source.kubeconfig.as_deref().and_then(super::local_master::disk);
            cluster.examined.local_disk = local.filter(|(name, _)| !cluster.servers.contains_key(name));
        }
        if cluster.api.is_some() {
            cluster.examined.is_ca_dropped =
                cluster.servers.is_empty() && super::credentials::is_ca_dropped(config).await;
            return cluster;
        }
        if reads_workloads {
            Box::pin(cluster.examine_workloads(source)).await;
            Box::pin(cluster.examine_volumes(source)).await;
        } else {
            // Backups cannot be compared with claims that were not read.
            cluster.saved_volumes = Default::default();
        }
        cluster.examined.upgrade = super::upgrades::observe(source).await;
        cluster.examined.unready = unready(source).await;
        cluster.examined.unreadable = Box::pin(resources::observe(source, &cluster.servers)).await;
        let keys = keys::observe(source).await;
        cluster.examined.keys = cluster.examined.or_unchecked("key rotation", keys);
        let configuration = configuration::observe(config).await;
        cluster.examined.configuration = cluster.examined.or_unchecked("settings and manifests", configuration);
        while !components::leaderless(&cluster).is_empty() && !disks::is_any_full(&cluster) {
            sleep(RETRY_AFTER).await;
            cluster.examined.masters = machines::of_masters(source, &cluster.servers).await;
            if began.elapsed() > ELECTION_WITHIN {
                break;
            }
        }
        cluster
    }

    async fn examine_volumes(&mut self, source: &Source) {
        let found = &mut self.examined;
        // Other checks report the nodes that did not answer.
        let mut nodes = Vec::from_iter(&self.nodes);
        nodes.retain(|node| found.nodes.get(&node.meta().name).is_some_and(Result::is_ok));
        let service = VolumeDirectoriesClient::new(source.channel.clone());
        let inventory = Inventory::read(&source.client(), service, &nodes).await.map_err(|error| error.to_string());
        found.volumes = found.or_unchecked("volumes", inventory);
        for (node, listed) in &found.volumes.nodes {
            found.unchecked.extend(listed.as_ref().err().map(|why| (format!("the volumes on {node}"), why.clone())));
        }
    }

    async fn examine_workloads(&mut self, source: &Source) {
        let (client, network, found) = (source.client(), source.client().network(), &mut self.examined);
        let (pods, deployments, policies) =
            tokio::join!(list::<Pod>(&client), list::<Deployment>(&client), list::<NetworkPolicy>(&client));
        found.pods = found.or_unchecked("pods", pods);
        found.deployments = found.or_unchecked("Deployments", deployments);
        // Without the policies, a pod that one of them isolates would look broken.
        let peers = policies.map(|policies| reachability::peers(&self.nodes, &found.pods, &policies));
        let peers = found.or_unchecked("the network", peers);
        let (paths, probes) =
            tokio::join!(reachability::observe(&network, &peers), pod_network::observe(&client, &network, &peers));
        for (node, paths) in paths {
            self.paths.extend(found.or_unchecked(&format!("the network on {node}"), paths));
        }
        for (node, lost) in probes {
            let lost = found.or_unchecked(&format!("the pod network on {node}"), lost);
            found.lost_probes.extend(lost);
        }
    }
}

async fn list<K: Resource>(client: &Client) -> Result<Vec<K>, String> {
    match timeout(2 * PATIENCE, client.list::<K>("", Selection::default())).await {
        Ok(listed) => listed.map(|(objects, _)| objects).map_err(|error| error.to_string()),
        Err(_) => Err(format!("no response within {} s", 2 * PATIENCE.as_secs())),
    }
}

/// The checks that still fail at the last attempt. A server that does not answer at all is found by the other requests.
async fn unready(source: &Source) -> Vec<String> {
    let mut report = String::new();
    for _ in 0..READINESS_ATTEMPTS {
        let Ok(Err(error)) = timeout(PATIENCE, source.get("/readyz")).await else { return Vec::new() };
        report = error.to_string();
    }
    report.lines().filter_map(|line| Some(line.split_once("[-]")?.1.to_owned())).collect()
}
