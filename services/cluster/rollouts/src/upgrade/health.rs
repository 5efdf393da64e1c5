//! What "healthy" means during an upgrade, for a machine with the new build.

use std::{
    collections::BTreeSet,
    net::{IpAddr, Ipv4Addr, SocketAddr},
    time::Duration,
};

use anyhow::{Context, Result, ensure};
use api_client::{Client, Selection};
use forestay_data_dir::builds::Restarts;
use jiff::Timestamp;
use objects::{condition, pod};
use proto::{
    Kind,
    k8s::{
        coordination::v1::Lease,
        core::v1::{Node, Pod},
        meta::v1::Time,
    },
};
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::TcpStream,
};

use crate::master::health::is_ready;

pub const TIMEOUT: Duration = Duration::from_secs(10);
/// A pod that restarted or became unready more recently may do so again, whatever the build.
const STABLE_AFTER_SECONDS: i64 = 600;

/// The kubelet has sent a heartbeat since `started`, and its node is ready.
///
/// # Errors
/// What is wrong.
pub async fn of_kubelet(client: &Client, node: &str, started: Timestamp) -> Result<()> {
    let renewed = client.get::<Lease>("kube-node-lease", node).await?.spec.and_then(|spec| spec.renew_time);
    ensure!(renewed.is_some_and(|time| time.seconds >= started.as_second()), "the kubelet is not sending heartbeats");
    ensure!(is_ready(&client.get::<Node>("", node).await?), "the node is not ready");
    Ok(())
}

/// Checks that the pods in `before` have not restarted, and that those in `long_ready` are still ready. Version 0.3 does not
/// record `long_ready`, so the age of a pod when the new build `started` decides instead.
///
/// # Errors
/// Names the first pod that fails.
pub fn of_pods(
    pods: &[Pod],
    before: &Restarts,
    long_ready: Option<&BTreeSet<String>>,
    started: Timestamp,
) -> Result<()> {
    const HINT: &str = "if the build is not the cause, upgrade with --ignore-pods";
    for pod in pods.iter().filter(|pod| pod::is_live(pod)) {
        let (meta, Some(count)) = (pod.meta(), before.get(&pod.meta().uid)) else { continue };
        ensure!(restarts(pod) <= *count, "pod {}/{} has restarted ({HINT})", meta.namespace, meta.name);
        let must_be_ready = match long_ready {
            Some(uids) => uids.contains(&meta.uid),
            None => is_long_ago(pod::status(pod).start_time.as_ref(), started),
        };
        ensure!(
            !must_be_ready || pod::is_ready(pod),
            "pod {}/{} is no longer ready ({HINT})",
            meta.namespace,
            meta.name
        );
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
    let is_stable = |pod: &&Pod| (pod::is_ready(pod) && restarts(pod) == 0) || is_long_ready(pod, now);
    pods.iter().filter(is_stable).map(|pod| (pod.meta().uid.clone(), restarts(pod))).collect()
}

/// The uids of the pods that have been ready for long enough to rule out a flapping probe.
pub fn long_ready(pods: &[Pod], now: Timestamp) -> BTreeSet<String> {
    pods.iter().filter(|pod| is_long_ready(pod, now)).map(|pod| pod.meta().uid.clone()).collect()
}

fn is_long_ready(pod: &Pod, now: Timestamp) -> bool {
    let ready = condition::find(&pod::status(pod).conditions, condition::READY);
    pod::is_ready(pod) && is_long_ago(ready.and_then(|ready| ready.last_transition_time.as_ref()), now)
}

fn is_long_ago(time: Option<&Time>, now: Timestamp) -> bool {
    time.is_some_and(|time| time.seconds < now.as_second() - STABLE_AFTER_SECONDS)
}

fn restarts(pod: &Pod) -> i64 {
    let status = pod::status(pod);
    status.container_statuses.iter().chain(&status.init_container_statuses).map(|it| i64::from(it.restart_count)).sum()
}

/// # Errors
/// Where the rules of Services are not in force.
pub async fn of_proxy(address: IpAddr, port: u16) -> Result<()> {
    if port == 0 {
        return Ok(());
    }
    let address = SocketAddr::new(if address.is_unspecified() { Ipv4Addr::LOCALHOST.into() } else { address }, port);
    let mut stream = TcpStream::connect(address).await.context("cannot query the service proxy")?;
    stream.write_all(b"GET /forestay/rules HTTP/1.0\r\n\r\n").await?;
    let mut status = [0; "HTTP/1.0 200".len()];
    stream.read_exact(&mut status).await?;
    ensure!(status.ends_with(b"200"), "the Service rules have not been applied");
    Ok(())
}

#[cfg(test)]
mod tests {
    use proto::k8s::core::v1::{ContainerStatus, PodCondition, PodStatus};

    use super::*;

    fn pods(ready: &str, restart_count: i32) -> [Pod; 1] {
        let status = PodStatus {
            conditions: vec![PodCondition {
                r#type: "Ready".into(),
                status: ready.into(),
                last_transition_time: Some(Time::default()),
                ..PodCondition::default()
            }],
            container_statuses: vec![ContainerStatus { restart_count, ..ContainerStatus::default() }],
            start_time: Some(Time::default()),
            ..PodStatus::default()
        };
        [Pod { status: Some(status), ..Pod::default() }]
    }

    fn passes(ready_seconds: i64, before: &[Pod], after: &[Pod]) -> bool {
        let now = Timestamp::from_second(ready_seconds).unwrap();
        of_pods(after, &stable(before, now), Some(&long_ready(before, now)), now).is_ok()
    }

    #[test]
    fn only_pods_that_were_stable_count_against_a_build() {
        let sound = pods("True", 0);
        assert!(passes(0, &sound, &sound) && passes(0, &sound, &[]));
        assert!(!passes(0, &sound, &pods("True", 1)) && !passes(601, &sound, &pods("False", 0)));
        assert!(passes(0, &pods("True", 5), &pods("False", 6)) && passes(601, &pods("False", 0), &pods("False", 1)));
    }

    #[test]
    fn flapping_readiness_does_not_roll_back_an_upgrade() {
        let (ready, unready) = (pods("True", 0), pods("False", 0));
        assert!(passes(9, &ready, &unready));
        let passes_from_0_3 = |age_seconds| {
            let now = Timestamp::from_second(age_seconds).unwrap();
            of_pods(&unready, &stable(&ready, now), None, now).is_ok()
        };
        assert!(passes_from_0_3(9) && !passes_from_0_3(601));
    }
}
