//! Restarts a service and waits until it is ready, showing what it is waiting for.

use std::time::Duration;

use anyhow::{Context, Result, anyhow, ensure};
use forestay_config::service_flags::Root;
use forestay_pki::certificates::Holder;
use jiff::Timestamp;
use objects::condition;
use proto::k8s::{coordination::v1::Lease, core::v1::Node};
use tokio::time::{Instant, timeout};

use crate::{plan::Resolved, request::Request, systemd::ServiceManager};

const POLL_INTERVAL: Duration = Duration::from_millis(250);
const REPORT_INTERVAL: Duration = Duration::from_secs(5);
const REQUEST_TIMEOUT: Duration = Duration::from_secs(10);

pub enum Outcome {
    Ready,
    /// The service is still running. Contains what it is waiting for.
    TimedOut(String),
    Failed(String),
}

pub async fn restart(
    root: &Root,
    manager: &impl ServiceManager,
    resolved: &Resolved,
    request: &Request,
) -> Result<Outcome> {
    let (service, began, since) = (resolved.saved.service, Instant::now(), Timestamp::now());
    let old = manager.state(service)?;
    manager.restart(service)?;
    let (mut reported, mut reported_at, mut old_seen_at) = (String::new(), began, since);
    loop {
        let (polled, now, state) = (Instant::now(), Timestamp::now(), manager.state(service)?);
        let is_late = began.elapsed() >= request.timeout || request.interrupt.is_triggered();
        // A slow machine does not reach the limit of restarts in time.
        if state.has_failed() || (is_late && state.restarts() > 0 && !state.is_ready()) {
            let log = manager.log(service, since);
            eprint!("{log}");
            return Ok(Outcome::Failed(most_relevant(&log)));
        }
        let mut node_problem = None;
        if state.invocation() == old.invocation() {
            old_seen_at = now;
        } else if state.is_ready() {
            let checked = timeout(REQUEST_TIMEOUT, check_node(root, resolved, old_seen_at)).await;
            match checked.unwrap_or_else(|_| Err(anyhow!("the API server is not responding"))) {
                Ok(()) => return Ok(Outcome::Ready),
                Err(error) => node_problem = Some(format!("{error:#}")),
            }
        }
        if is_late || reported_at.elapsed() >= REPORT_INTERVAL {
            let reason = node_problem.unwrap_or_else(|| most_relevant(&manager.log(service, since)));
            if is_late {
                return Ok(Outcome::TimedOut(reason));
            }
            if reason != reported {
                println!("==> Waiting: {reason}");
            }
            (reported, reported_at) = (reason, Instant::now());
        }
        // Polling must leave a slow machine's CPU to the service.
        let pause = (polled.elapsed() * 4).clamp(POLL_INTERVAL, REPORT_INTERVAL);
        let _ = timeout(pause, request.interrupt.triggered()).await;
    }
}

/// The last warning or error, or else the last line.
fn most_relevant(log: &str) -> String {
    let problem = log.lines().rfind(|line| ["WARN", "ERROR", "error", "Error"].iter().any(|word| line.contains(*word)));
    problem.or(log.lines().next_back()).unwrap_or("the service has logged nothing").to_owned()
}

/// A node that lacks only its network add-on passes, because the add-on is installed afterward.
async fn check_node(root: &Root, resolved: &Resolved, since: Timestamp) -> Result<()> {
    if !resolved.has_unreported_node() {
        return Ok(());
    }
    let settings = resolved.settings(root)?;
    let (client, name) = (settings.local().client_as(&Holder::Admin)?, settings.node_name());
    let not_started = || format!("the kubelet of node {name} has not started");
    // The Node may still have the status that the previous process wrote.
    let lease = client.get::<Lease>("kube-node-lease", &name).await.with_context(not_started)?;
    let renewed = lease.spec.and_then(|spec| spec.renew_time);
    renewed.filter(|time| time.seconds >= since.as_second()).with_context(not_started)?;
    let node = client.get::<Node>("", &name).await.with_context(not_started)?;
    let mut conditions = node.status.into_iter().flat_map(|status| status.conditions);
    let ready = conditions.find(|found| found.r#type == condition::READY).with_context(not_started)?;
    ensure!(
        ready.status == condition::TRUE || ready.message.contains(condition::NETWORK_NOT_READY),
        "node {name} is not Ready: {}",
        ready.message
    );
    Ok(())
}
