//! Node heartbeat: renews the node's Lease.

use std::time::Duration;

use api_client::Client;
use jiff::Timestamp;
use kubelet_host::retry::Retry;
use objects::annotation::MEASURED_USE;
use process_runtime::shutdown::Shutdown;
use proto::{
    Kind,
    k8s::{
        coordination::v1::{Lease, LeaseSpec},
        core::v1::Node,
        meta::v1::{MicroTime, OwnerReference},
    },
};
use tracing::{debug, warn};

use super::usage::Meter;

const NAMESPACE: &str = "kube-node-lease";
/// Delay before a failed renewal is retried; much shorter than the lease's duration.
const RETRY: Duration = Duration::from_millis(1000);

/// Settings of the node's Lease.
pub struct LeaseConfig {
    pub node: String,
    pub interval: Duration,
    pub duration: Duration,
}

/// Renews the node's Lease until shutdown. What `meter` measures is added as an annotation.
pub async fn renew(config: LeaseConfig, mut meter: Option<Meter>, client: Client, shutdown: Shutdown) {
    let mut last: Option<Lease> = None;
    let mut retry = Retry::new(RETRY.min(config.interval), config.interval);
    loop {
        let outcome = renew_once(&config, &client, meter.as_mut(), last.take()).await;
        let pause = match outcome {
            Ok(lease) => {
                last = Some(lease);
                retry.reset();
                until_renewal(config.interval, Timestamp::now())
            }
            Err(error) if error.is_conflict() => retry.wait(),
            Err(error) if error.is_not_found() => {
                debug!(%error, "namespace kube-node-lease does not exist yet");
                retry.wait()
            }
            Err(error) => {
                if retry.should_log(&error) {
                    warn!(node = config.node, %error, "cannot renew the node's lease, retrying");
                }
                retry.wait()
            }
        };
        tokio::select! {
            () = shutdown.triggered() => return,
            () = tokio::time::sleep(pause) => {}
        }
    }
}

/// The interval, shortened to end at a whole hundredth of it by the clock. So the renewals of many nodes arrive in groups, which
/// cost the API server less than each by itself.
fn until_renewal(interval: Duration, now: Timestamp) -> Duration {
    let step = (interval / 100).as_nanos().max(1);
    let past_step = now.as_nanosecond().unsigned_abs() % step;
    interval.saturating_sub(Duration::from_nanos(past_step.try_into().unwrap_or_default()))
}

/// Writes the Lease once: updates the last one, or else the one in the API, or creates it.
async fn renew_once(
    config: &LeaseConfig,
    client: &Client,
    meter: Option<&mut Meter>,
    last: Option<Lease>,
) -> Result<Lease, api_client::Error> {
    let mut lease = match last {
        Some(lease) => lease,
        None => match client.get::<Lease>(NAMESPACE, &config.node).await {
            Ok(lease) => lease,
            Err(error) if error.is_not_found() => {
                let lease = renewed(Lease::default(), config, meter);
                return client.create(&with_owner(lease, client, config).await).await;
            }
            Err(error) => return Err(error),
        },
    };
    lease = renewed(lease, config, meter);
    client.update(&lease).await
}

/// Makes the Node the owner of its Lease, so that both are deleted together.
async fn with_owner(mut lease: Lease, client: &Client, config: &LeaseConfig) -> Lease {
    if let Ok(node) = client.get::<Node>("", &config.node).await {
        lease.meta_mut().owner_references = vec![OwnerReference {
            api_version: "v1".into(),
            kind: "Node".into(),
            name: config.node.clone(),
            uid: node.meta().uid.clone(),
            ..Default::default()
        }];
    }
    lease
}

fn renewed(mut lease: Lease, config: &LeaseConfig, meter: Option<&mut Meter>) -> Lease {
    let now = Timestamp::now();
    let meta = lease.meta_mut();
    meta.name = config.node.clone();
    meta.namespace = NAMESPACE.to_owned();
    if let Some(meter) = meter {
        meta.annotations.insert(MEASURED_USE.to_owned(), meter.read_steady().annotation());
    }
    let known = lease.spec.take().unwrap_or_default();
    let micros = now.subsec_nanosecond() / 1000 * 1000;
    lease.spec = Some(LeaseSpec {
        holder_identity: Some(config.node.clone()),
        lease_duration_seconds: Some(i32::try_from(config.duration.as_secs()).unwrap_or(40)),
        renew_time: Some(MicroTime { seconds: now.as_second(), nanos: micros }),
        ..known
    });
    lease
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn renewals_fall_on_tenths_of_a_second() {
        let pause = |millis| until_renewal(Duration::from_secs(10), Timestamp::from_millisecond(millis).unwrap());
        assert_eq!([5_000, 5_003, 5_199].map(pause), [10_000, 9_997, 9_901].map(Duration::from_millis));
    }
}
