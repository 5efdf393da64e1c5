//! Node heartbeat: renews the node's Lease.

use std::time::Duration;

use api_client::Client;
use jiff::Timestamp;
use kubelet_host::retry::Retry;
use objects::annotation::MEASURED_USE;
use process_runtime::{
    shutdown::{Shutdown, Tasks},
    tick,
};
use proto::{
    Kind,
    k8s::{
        coordination::v1::{Lease, LeaseSpec},
        core::v1::Node,
        meta::v1::{MicroTime, OwnerReference},
    },
};
use tokio::{sync::watch, time::Instant};
use tracing::{debug, warn};

use super::usage::Meter;
use crate::LeaseClient;

const NAMESPACE: &str = "kube-node-lease";
/// Delay before a failed renewal is retried; much shorter than the lease's duration.
const RETRY: Duration = Duration::from_millis(1000);
/// Leaves time for three attempts within the default grace period of 40 s.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(10);
/// How often the kubelet's own threads confirm that they still run tasks.
const PROGRESS_INTERVAL: Duration = Duration::from_secs(30);
/// Without a confirmation for this long the kubelet counts as hung, and lets its Lease expire.
const STALL_MAX: Duration = Duration::from_mins(3);

/// Settings of the node's Lease.
pub struct LeaseConfig {
    pub node: String,
    pub interval: Duration,
    pub duration: Duration,
}

/// Renews the node's Lease until shutdown. What `meter` measures is added as an annotation.
pub fn start(config: LeaseConfig, meter: Option<Meter>, lease_client: LeaseClient, tasks: &Tasks, shutdown: &Shutdown) {
    let (sender, progress) = watch::channel(Instant::now());
    tasks.spawn("kubelet progress", until(shutdown.clone(), report_progress(config.node.clone(), sender)));
    let LeaseClient { client, runtime } = lease_client;
    let _entered = runtime.enter();
    tasks.spawn("node lease", until(shutdown.clone(), renew(config, meter, client, progress)));
}

async fn until(shutdown: Shutdown, work: impl Future<Output = ()>) {
    tokio::select! {
        () = shutdown.triggered() => {}
        () = work => {}
    }
}

async fn report_progress(node: String, progress: watch::Sender<Instant>) {
    loop {
        let due = tick::deadline(PROGRESS_INTERVAL);
        tokio::time::sleep_until(due).await;
        if due.elapsed() > REQUEST_TIMEOUT {
            warn!(node, delay = ?due.elapsed(), "the kubelet's tasks are falling behind: the node is overloaded");
        }
        progress.send_replace(Instant::now());
    }
}

async fn renew(config: LeaseConfig, mut meter: Option<Meter>, client: Client, mut progress: watch::Receiver<Instant>) {
    let (client, mut last) = (client.with_timeout(REQUEST_TIMEOUT), None);
    let mut retry = Retry::new(RETRY.min(config.interval), config.interval);
    // The sender is dropped with the kubelet's runtime, which this thread may outlive.
    while progress.has_changed().is_ok() {
        let stall = progress.borrow_and_update().elapsed();
        if stall > STALL_MAX {
            warn!(node = config.node, ?stall, "the kubelet is not making progress; pausing the renewal of its Lease");
            let _ = progress.changed().await;
            continue;
        }
        let pause = match Box::pin(renew_once(&config, &client, meter.as_mut(), &mut last)).await {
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
        tokio::time::sleep(pause).await;
    }
}

/// The interval, shortened to end at a whole hundredth of it by the clock. So the renewals of many nodes arrive in groups, which
/// cost the API server less than each by itself.
fn until_renewal(interval: Duration, now: Timestamp) -> Duration {
    let step = (interval / 100).as_nanos().max(1);
    let past_step = now.as_nanosecond().unsigned_abs() % step;
    interval.saturating_sub(Duration::from_nanos(past_step.try_into().unwrap_or_default()))
}

/// Writes the Lease once. It is read first only if there is no `last` one, or the server rejects that as outdated.
async fn renew_once(
    config: &LeaseConfig,
    client: &Client,
    mut meter: Option<&mut Meter>,
    last: &mut Option<Lease>,
) -> Result<Lease, api_client::Error> {
    if let Some(lease) = last.take() {
        let lease = renewed(lease, config, meter.as_deref_mut());
        match client.update(&lease).await {
            Err(error) if error.is_conflict() || error.is_not_found() || error.is_invalid() => {}
            result => {
                *last = Some(lease);
                return result;
            }
        }
    }
    match client.get::<Lease>(NAMESPACE, &config.node).await {
        Ok(lease) => client.update::<Lease>(last.insert(renewed(lease, config, meter))).await,
        Err(error) if error.is_not_found() => {
            let lease = renewed(Lease::default(), config, meter);
            client.create(&with_owner(lease, client, config).await).await
        }
        Err(error) => Err(error),
    }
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
    use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};

    use client_testing::FakeApi;

    use super::*;

    fn config() -> LeaseConfig {
        LeaseConfig { node: "n1".into(), interval: Duration::from_secs(10), duration: Duration::from_secs(40) }
    }

    #[tokio::test]
    async fn lease_is_read_after_a_conflict_but_not_after_a_server_error() {
        static READS: AtomicUsize = AtomicUsize::new(0);
        let ((client, api), config) = (FakeApi::start().await, config());
        let mut last = Some(renew_once(&config, &client, None, &mut None).await.unwrap());
        let client = client.with_observer(|method, _, _| _ = READS.fetch_add(usize::from(method == "GET"), Relaxed));
        #[allow(clippy::result_large_err)]
        api.refuse(|_, _, _| Err(proto::k8s::meta::v1::Status { code: 503, ..Default::default() }));
        renew_once(&config, &client, None, &mut last).await.unwrap_err();
        api.refuse_nothing();
        last = Some(renew_once(&config, &client, None, &mut last).await.unwrap());
        assert_eq!(READS.load(Relaxed), 0);
        api.edit::<Lease>(NAMESPACE, "n1", |lease| lease.spec = None);
        renew_once(&config, &client, None, &mut last).await.unwrap();
        assert_eq!(READS.load(Relaxed), 1);
    }

    #[tokio::test(start_paused = true)]
    async fn unanswered_requests_are_retried_within_the_grace_period_unless_the_kubelet_hangs() {
        static TIMEOUTS: AtomicUsize = AtomicUsize::new(0);
        let silent = tower::service_fn(|_: http::Uri| {
            std::future::pending::<std::io::Result<hyper_util::rt::TokioIo<tokio::net::TcpStream>>>()
        });
        let channel = tonic::transport::Endpoint::from_static("http://localhost").connect_with_connector_lazy(silent);
        let client = Client::from_channel(channel).with_observer(|_, _, _| _ = TIMEOUTS.fetch_add(1, Relaxed));
        let (sender, progress) = watch::channel(Instant::now());
        tokio::spawn(renew(config(), None, client, progress));
        let timeouts_within = async |seconds| {
            tokio::time::sleep(Duration::from_secs(seconds)).await;
            TIMEOUTS.swap(0, Relaxed)
        };
        assert_eq!(timeouts_within(40).await, 3);
        timeouts_within(STALL_MAX.as_secs()).await;
        assert_eq!(timeouts_within(600).await, 0);
        sender.send_replace(Instant::now());
        assert_eq!(timeouts_within(11).await, 1);
    }

    #[test]
    fn renewals_fall_on_tenths_of_a_second() {
        let pause = |millis| until_renewal(Duration::from_secs(10), Timestamp::from_millisecond(millis).unwrap());
        assert_eq!([5_000, 5_003, 5_199].map(pause), [10_000, 9_997, 9_901].map(Duration::from_millis));
    }
}
