//! What a soak test asks of its cluster: writes, requests to a Service, rollouts, and checks of its state.

use std::{cell::RefCell, collections::BTreeSet, net::SocketAddr, time::Duration};

use anyhow::{Context as _, ensure};
use serde_json::{Value, json};
use tokio::io::{AsyncReadExt, AsyncWriteExt};

use super::{retry, within};
use crate::{
    Machine,
    cluster::{Admin, Cluster, is_true},
    machine::CurrentAgent,
};

/// As in `web.yaml`.
const REPLICAS: usize = 3;
const WRITE_TIMEOUT: Duration = Duration::from_secs(20);
const REQUEST_TIMEOUT: Duration = Duration::from_secs(10);

pub struct Workload {
    admin: Admin,
    service: SocketAddr,
    agents: Vec<(String, CurrentAgent)>,
    /// Machines that have not recovered from a cut. They send no requests while there are others.
    pub recovering: RefCell<Vec<String>>,
}

impl Workload {
    /// Creates the Deployment and its Service, and waits until they respond.
    pub async fn deploy(cluster: &Cluster) -> anyhow::Result<Self> {
        let admin = &cluster.admin;
        let apply = ["apply", "-f", "-"];
        retry(|| admin.stay(&apply, include_str!("web.yaml"))).await?;
        let service = retry(|| admin.get("service web")).await?;
        let service = address(&service["spec"]["clusterIP"], 80)?;
        let machines = cluster.testbed().machines();
        let agents = machines.map(|machine| (machine.spec().name.clone(), machine.current_agent())).collect();
        let workload = Self { admin: admin.clone(), service, agents, recovering: RefCell::default() };
        retry(|| workload.check_recovered()).await?;
        Ok(workload)
    }

    /// Creates a ConfigMap through any API server.
    pub async fn write(&self, number: u64) -> anyhow::Result<()> {
        let object = json!({
            "apiVersion": "v1",
            "kind": "ConfigMap",
            "metadata": { "name": format!("write-{number}") },
            "data": { "value": value(number) },
        });
        within(WRITE_TIMEOUT, self.admin.stay(&["create", "-f", "-"], &object.to_string())).await.map(drop)
    }

    /// Sends one request to the Service, from each machine in turn.
    pub async fn request(&self, number: u64) -> anyhow::Result<()> {
        let mut clients: Vec<&(String, CurrentAgent)> =
            self.agents.iter().filter(|(name, _)| !self.recovering.borrow().contains(name)).collect();
        if clients.is_empty() {
            clients.extend(self.agents.iter());
        }
        let (name, agent) = clients[usize::try_from(number)? % clients.len()];
        get_page(agent, self.service).await.with_context(|| format!("from {name}"))
    }

    /// Replaces all pods of the Deployment, and waits for that.
    pub async fn roll_out(&self, number: u64) -> anyhow::Result<()> {
        let metadata = json!({ "annotations": { "rollout": number.to_string() } });
        let patch = json!({ "spec": { "template": { "metadata": metadata } } }).to_string();
        let words = ["patch", "deployment", "web", "-p", patch.as_str()];
        retry(|| self.admin.stay(&words, "")).await?;
        retry(|| self.check_rolled_out()).await
    }

    /// The Deployment has its pods in the newest version, and no others.
    pub async fn check_rolled_out(&self) -> anyhow::Result<()> {
        let deployment = self.admin.get("deployment web").await?;
        let status = &deployment["status"];
        let is_current = status["observedGeneration"] == deployment["metadata"]["generation"];
        let is_complete =
            ["replicas", "updatedReplicas", "availableReplicas"].iter().all(|key| status[*key] == REPLICAS);
        ensure!(is_current && is_complete, "the rollout is not complete: {status}");
        let pods = self.admin.get("pods -l app=web").await?;
        ensure!(items(&pods).count() == REPLICAS, "old pods are left");
        Ok(())
    }

    /// All nodes are ready, and each runs both units, and reaches the Service and enough pods.
    pub async fn check_recovered(&self) -> anyhow::Result<()> {
        let nodes = self.admin.get("nodes").await?;
        let ready_nodes = items(&nodes).filter(|node| is_true(node, "Ready")).count();
        ensure!(ready_nodes == self.agents.len(), "{ready_nodes} nodes are ready");
        let pods = self.admin.get("pods -l app=web").await?;
        let ready: Vec<&Value> = items(&pods)
            .filter(|pod| is_true(pod, "Ready") && pod["metadata"]["deletionTimestamp"].is_null())
            .collect();
        ensure!(ready.len() >= REPLICAS, "{} pods are ready", ready.len());
        // Every status may be from before the cut.
        for (name, agent) in &self.agents {
            for pod in &ready {
                let pod = address(&pod["status"]["podIP"], 8080)?;
                get_page(agent, pod).await.with_context(|| format!("reach {pod} from {name}"))?;
            }
            get_page(agent, self.service).await.with_context(|| format!("reach the Service from {name}"))?;
            let is_active = "systemctl is-active forestay-master && systemctl is-active forestay-node";
            agent.get().context("the machine is off")?.shell(is_active).await.with_context(|| format!("on {name}"))?;
        }
        Ok(())
    }
}

/// The numbers of the writes that a machine returns intact.
pub async fn read_back(machine: &Machine) -> anyhow::Result<BTreeSet<u64>> {
    let list: Value = serde_json::from_str(&machine.shell("stay get configmaps -o json").await?)?;
    Ok(items(&list).filter_map(intact_number).collect())
}

fn intact_number(config_map: &Value) -> Option<u64> {
    let number: u64 = config_map["metadata"]["name"].as_str()?.strip_prefix("write-")?.parse().ok()?;
    (config_map["data"]["value"] == value(number)).then_some(number)
}

fn value(number: u64) -> String {
    format!("{number:07},").repeat(32)
}

fn items(list: &Value) -> impl Iterator<Item = &Value> {
    list["items"].as_array().into_iter().flatten()
}

fn address(ip: &Value, port: u16) -> anyhow::Result<SocketAddr> {
    Ok(SocketAddr::new(ip.as_str().context("no IP address")?.parse()?, port))
}

async fn get_page(client: &CurrentAgent, server: SocketAddr) -> anyhow::Result<()> {
    within(REQUEST_TIMEOUT, async {
        let mut stream = client.get().context("the machine is off")?.connect(server).await?;
        stream.write_all(b"GET /cgi-bin/who HTTP/1.0\r\n\r\n").await?;
        let mut response: Vec<u8> = Vec::new();
        // The page is the name of the pod.
        while !String::from_utf8_lossy(&response).contains("\nweb-") {
            let count = stream.read_buf(&mut response).await?;
            ensure!(count > 0, "unexpected response {:?}", String::from_utf8_lossy(&response));
        }
        anyhow::Ok(())
    })
    .await
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_write_with_another_value_does_not_count_as_found() {
        let stored = |number: u64| json!({ "metadata": { "name": "write-7" }, "data": { "value": value(number) } });
        assert_eq!((intact_number(&stored(7)), intact_number(&stored(8))), (Some(7), None));
    }
}
