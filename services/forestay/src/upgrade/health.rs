//! What "healthy" means during an upgrade, for the cluster and for a machine with the new build.

use std::{
    collections::{BTreeMap, BTreeSet},
    net::{Ipv4Addr, SocketAddr},
    time::Duration,
};

use anyhow::{Context, Result, ensure};
use api_client::{Client, Selection};
use jiff::Timestamp;
use objects::{condition, pod};
use proto::{
    Kind,
    k8s::{
        coordination::v1::Lease,
        core::v1::{Node, Pod},
    },
};
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::TcpStream,
    time::timeout,
};

use super::plan::{MASTER, NODE};
use crate::{role::ProcessContext, settings::Settings, status};

pub const TIMEOUT: Duration = Duration::from_secs(10);
/// A pod that has restarted more recently may do so again, whatever the build.
const STABLE_AFTER_SECONDS: i64 = 600;

/// The restart counts of pods, by uid.
pub type Restarts = BTreeMap<String, i64>;

/// Every member of the store answers and votes, the store has no alarm, and the nodes among `machines` are ready.
pub async fn of_cluster(context: &ProcessContext, client: &Client, machines: &[String]) -> Vec<String> {
    let problems = timeout(TIMEOUT, cluster_problems(context, client, machines)).await.context("no answer");
    problems.and_then(|found| found).unwrap_or_else(|error| vec![format!("cannot check the cluster: {error:#}")])
}

async fn cluster_problems(context: &ProcessContext, client: &Client, machines: &[String]) -> Result<Vec<String>> {
    let store = status::master_status(context).await?.store.unwrap_or_default();
    let mut problems: Vec<String> = store.errors.iter().map(|error| format!("the store reports: {error}")).collect();
    if let Some(witness) =
        store.witness.as_ref().filter(|witness| !witness.silence.is_empty() || !witness.disk_error.is_empty())
    {
        problems.push(format!("witness {} cannot vote: {}{}", witness.name, witness.silence, witness.disk_error));
    }
    for member in &store.members {
        if !member.silence.is_empty() {
            problems.push(format!("{MASTER}{} is not reachable: {}", member.name, member.silence));
        } else if !member.votes {
            problems.push(format!("{MASTER}{} is still joining", member.name));
        }
    }
    let (nodes, _) = client.list::<Node>("", Selection::default()).await?;
    let unready: BTreeSet<_> =
        nodes.iter().filter(|node| !is_ready(node)).map(|node| format!("{NODE}{}", node.meta().name)).collect();
    problems.extend(machines.iter().filter(|name| unready.contains(*name)).map(|name| format!("{name} is not ready")));
    Ok(problems)
}

fn is_ready(node: &Node) -> bool {
    node.status.as_ref().is_some_and(|status| condition::is_true(&status.conditions, condition::READY))
}

/// The kubelet has sent a heartbeat since `started`, its node is ready, and the pods of `before` run on.
///
/// # Errors
/// What is wrong.
pub async fn of_kubelet(client: &Client, node: &str, started: Timestamp, before: &Restarts) -> Result<()> {
    let renewed = client.get::<Lease>("kube-node-lease", node).await?.spec.and_then(|spec| spec.renew_time);
    ensure!(renewed.is_some_and(|time| time.seconds >= started.as_second()), "the kubelet sends no heartbeat");
    ensure!(is_ready(&client.get::<Node>("", node).await?), "the node is not ready");
    of_pods(&pods_on(client, node).await?, before)
}

fn of_pods(pods: &[Pod], before: &Restarts) -> Result<()> {
    for pod in pods.iter().filter(|pod| pod::is_live(pod)) {
        let (meta, Some(count)) = (pod.meta(), before.get(&pod.meta().uid)) else { continue };
        ensure!(restarts(pod) <= *count, "pod {}/{} has restarted", meta.namespace, meta.name);
        ensure!(pod::is_ready(pod), "pod {}/{} is no longer ready", meta.namespace, meta.name);
    }
    Ok(())
}

/// # Errors
/// Where the API does not answer.
pub async fn pods_on(client: &Client, node: &str) -> Result<Vec<Pod>> {
    let own = Selection { fields: format!("spec.nodeName={node}"), ..Selection::default() };
    Ok(client.list::<Pod>("", own).await?.0)
}

/// The pods that are ready, and have not restarted lately.
pub fn stable(pods: &[Pod], now: Timestamp) -> Restarts {
    let is_stable = |pod: &&Pod| {
        let ready = condition::find(&pod::status(pod).conditions, condition::READY);
        let since = ready.and_then(|ready| ready.last_transition_time.as_ref());
        let is_long_ready = since.is_some_and(|since| since.seconds < now.as_second() - STABLE_AFTER_SECONDS);
        pod::is_ready(pod) && (restarts(pod) == 0 || is_long_ready)
    };
    pods.iter().filter(is_stable).map(|pod| (pod.meta().uid.clone(), restarts(pod))).collect()
}

fn restarts(pod: &Pod) -> i64 {
    let status = pod::status(pod);
    status.container_statuses.iter().chain(&status.init_container_statuses).map(|it| i64::from(it.restart_count)).sum()
}

/// # Errors
/// Where the rules of Services are not in force.
pub async fn of_proxy(settings: &Settings) -> Result<()> {
    let (address, port) = (settings.bind_address, settings.ports.proxy_health_port);
    if port == 0 {
        return Ok(());
    }
    let address = SocketAddr::new(if address.is_unspecified() { Ipv4Addr::LOCALHOST.into() } else { address }, port);
    let mut stream = TcpStream::connect(address).await.context("ask the service proxy")?;
    stream.write_all(b"GET /livez HTTP/1.0\r\n\r\n").await?;
    let mut status = [0; "HTTP/1.0 200".len()];
    stream.read_exact(&mut status).await?;
    ensure!(status.ends_with(b"200"), "the rules of Services are not in force");
    Ok(())
}

#[cfg(test)]
mod tests {
    use proto::k8s::core::v1::{ContainerStatus, PodCondition, PodStatus};

    use super::*;

    fn pods(ready: &str, restart_count: i32) -> [Pod; 1] {
        let status = PodStatus {
            conditions: vec![PodCondition { r#type: "Ready".into(), status: ready.into(), ..PodCondition::default() }],
            container_statuses: vec![ContainerStatus { restart_count, ..ContainerStatus::default() }],
            ..PodStatus::default()
        };
        [Pod { status: Some(status), ..Pod::default() }]
    }

    #[test]
    fn only_pods_that_were_stable_count_against_a_build() {
        let passes = |before: &[Pod], after: &[Pod]| of_pods(after, &stable(before, Timestamp::UNIX_EPOCH)).is_ok();
        let sound = pods("True", 0);
        assert!(passes(&sound, &sound) && passes(&sound, &[]));
        assert!(!passes(&sound, &pods("True", 1)) && !passes(&sound, &pods("False", 0)));
        assert!(passes(&pods("True", 5), &pods("False", 6)) && passes(&pods("False", 0), &pods("False", 1)));
    }
}
