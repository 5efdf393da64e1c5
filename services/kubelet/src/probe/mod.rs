//! Startup, liveness and readiness probes by HTTP, gRPC, TCP or exec, and lifecycle hooks.

mod counts;
mod error;
mod grpc;
mod hook;
mod http;
mod threshold;

use std::{collections::HashMap, net::IpAddr, sync::Arc, time::Duration};

use api_client::{
    events::{ProbeFailure, ProbeType},
    panics::contain_async,
};
use jiff::Timestamp;
use process_runtime::{clock, tls::authority};
use proto::k8s::{
    core::v1::{Container, ExecAction, GrpcAction, HttpGetAction, LifecycleHandler, Probe, TcpSocketAction},
    intstr::IntOrString,
};
use tokio::{
    sync::{Notify, mpsc},
    time::Instant,
};
use tracing::debug;

pub use counts::{ProbeCounts, ProbeOutcome};
pub use threshold::Counter;

use kubelet_network::node_ips::NodeIps;

use crate::{
    panics,
    pod::{
        expansion::{Allowance, PROGRAM_BYTES_MAX, expand},
        snapshot::ProbeResult,
    },
    runtime::{Error, PodKey, Runtime, fake::Fake},
};
use error::ProbeError;

/// Attempts per period for a probe that cannot run.
const ATTEMPTS: usize = 3;
/// Kubernetes probes a new container only after about this time. An earlier readiness failure is retried without an Event.
const WARM_UP: Duration = Duration::from_secs(1);
/// What an Event shows of a command's output.
const OUTPUT_BYTES_MAX: usize = 10 << 10;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum ProbeKind {
    Startup,
    Liveness,
    Readiness,
}

impl ProbeKind {
    pub fn as_str(self) -> &'static str {
        ProbeType::from(self).as_str()
    }

    pub fn of(self, container: &Container) -> Option<&Probe> {
        match self {
            Self::Startup => container.startup_probe.as_ref(),
            Self::Liveness => container.liveness_probe.as_ref(),
            Self::Readiness => container.readiness_probe.as_ref(),
        }
    }
}

impl From<ProbeKind> for ProbeType {
    fn from(kind: ProbeKind) -> Self {
        match kind {
            ProbeKind::Startup => Self::Startup,
            ProbeKind::Liveness => Self::Liveness,
            ProbeKind::Readiness => Self::Readiness,
        }
    }
}

/// Sent to the pod's worker after a probe.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ProbeUpdate {
    pub container_id: String,
    pub container: String,
    pub kind: ProbeKind,
    /// None: another failure, below the threshold.
    pub result: Option<ProbeResult>,
    /// The probe could not run, and does not count.
    pub is_unknown: bool,
    /// The error or warning; empty after a success.
    pub message: String,
    /// None: the probe succeeded, perhaps with a warning.
    pub failure: Option<ProbeFailure>,
}

/// Runs the probes of all pods of a node.
#[derive(Clone)]
pub enum Prober {
    Real {
        runtime: Arc<dyn Runtime>,
        node_ips: NodeIps,
        counts: ProbeCounts,
    },
    /// On hollow nodes all probes succeed, unless the container is told to hang.
    Hollow(Fake),
}

/// The container to probe.
#[derive(Clone, Debug, Default)]
pub struct ProbeTarget {
    pub container: Container,
    pub id: String,
    pub ip: Option<IpAddr>,
    /// The origin of `initialDelaySeconds`.
    pub started_at: Option<Timestamp>,
    /// Repeats a failing readiness probe immediately.
    pub pod_changed: Arc<Notify>,
}

impl Prober {
    /// As [`Self::run`], and again after a panic: nothing else would probe the container.
    pub async fn keep_running(
        self,
        pod: PodKey,
        kind: ProbeKind,
        target: ProbeTarget,
        updates: mpsc::Sender<Box<ProbeUpdate>>,
    ) {
        for count in 1..u32::MAX {
            let probes = Box::pin(self.clone().run(pod.clone(), kind, target.clone(), updates.clone()));
            if contain_async(panics::PROBE, &pod, probes).await.is_ok() {
                return;
            }
            tokio::time::sleep(panics::delay(count)).await;
        }
    }

    /// Probes a container periodically and sends each new result. Ends when the receiver is gone, after the result of a
    /// startup probe, and after a failed liveness probe, which stops the container.
    async fn run(self, pod: PodKey, kind: ProbeKind, target: ProbeTarget, updates: mpsc::Sender<Box<ProbeUpdate>>) {
        let Some(probe) = kind.of(&target.container).cloned() else { return };
        let mut counter = Counter::new(&probe);
        let seconds = |value: i32, least: u64| Duration::from_secs(u64::try_from(value).unwrap_or(0).max(least));
        let (period, timeout) = (seconds(probe.period_seconds, 0), seconds(probe.timeout_seconds, 1));
        let period = if period.is_zero() { Duration::from_secs(10) } else { period };
        let age = target.started_at.map(|at| Duration::try_from(clock::now().duration_since(at)).unwrap_or_default());
        tokio::time::sleep(seconds(probe.initial_delay_seconds, 0).saturating_sub(age.unwrap_or_default())).await;
        // The first probe runs at once. The random second interval spreads the node's probes over time.
        let mut pause = Duration::ZERO;
        let mut probed_at = Instant::now();
        let mut is_early =
            kind == ProbeKind::Readiness && probe.initial_delay_seconds == 0 && age.is_some_and(|age| age < WARM_UP);
        loop {
            // The period includes the time that the last probe took.
            tokio::select! {
                () = tokio::time::sleep_until(probed_at + pause) => {}
                () = target.pod_changed.notified(), if kind == ProbeKind::Readiness && !counter.has_succeeded() => {}
            }
            probed_at = Instant::now();
            // A container that has had no time yet is not stopped: in Kubernetes the first probe waits for the next period.
            let may_fail = kind == ProbeKind::Readiness || !pause.is_zero();
            pause = if pause.is_zero() { period.mul_f64(rand::random_range(0.5..1.0)) } else { period };
            let mut attempts = 0;
            let answer = loop {
                let answer = self.probe_once(&probe, &target, timeout).await;
                attempts += 1;
                if attempts == ATTEMPTS || !matches!(answer, Err(ProbeError::Unknown(_))) {
                    break answer;
                }
            };
            if std::mem::take(&mut is_early) && answer.is_err() {
                (probed_at, pause) = (probed_at + WARM_UP, Duration::ZERO);
                continue;
            }
            if answer.is_err() && !may_fail {
                continue;
            }
            self.count(&pod, &target.container.name, kind, &answer);
            let is_unknown = matches!(answer, Err(ProbeError::Unknown(_)));
            let (message, failure) = match answer {
                Ok(warning) => (warning, None),
                // This says nothing about the container.
                Err(ProbeError::RuntimeUnavailable(reason)) => {
                    debug!(
                        container = target.container.name,
                        reason,
                        "{} probe skipped: the runtime is not responding",
                        kind.as_str()
                    );
                    continue;
                }
                Err(error) => (error.to_string(), Some(error.failure())),
            };
            let result = if is_unknown { None } else { counter.count(failure.is_none()) };
            if result.is_none() && message.is_empty() {
                continue;
            }
            let update = ProbeUpdate {
                container_id: target.id.clone(),
                container: target.container.name.clone(),
                kind,
                result,
                message,
                failure,
                is_unknown,
            };
            let is_last = match kind {
                ProbeKind::Startup => result.is_some(),
                ProbeKind::Liveness => result == Some(ProbeResult::Failure),
                ProbeKind::Readiness => false,
            };
            if updates.send(Box::new(update)).await.is_err() || is_last {
                return;
            }
        }
    }

    fn count(&self, pod: &PodKey, container: &str, kind: ProbeKind, answer: &Result<String, ProbeError>) {
        let Self::Real { counts, .. } = self else { return };
        let result = match answer {
            Ok(_) => "successful",
            Err(ProbeError::Unknown(_) | ProbeError::RuntimeUnavailable(_)) => "unknown",
            Err(_) => "failed",
        };
        counts.add(ProbeOutcome { pod: pod.clone(), container: container.to_owned(), kind, result });
    }

    /// The results of all probes, for metrics.
    pub fn counts(&self) -> ProbeCounts {
        match self {
            Self::Real { counts, .. } => counts.clone(),
            Self::Hollow(_) => ProbeCounts::default(),
        }
    }

    /// Forgets the results of a deleted pod.
    pub fn forget(&self, uid: &str) {
        if let Self::Real { counts, .. } = self {
            counts.forget(uid);
        }
    }

    /// Runs the probe once. Returns a warning; empty if there is none.
    async fn probe_once(&self, probe: &Probe, target: &ProbeTarget, timeout: Duration) -> Result<String, ProbeError> {
        let Some(handler) = &probe.handler else { return Ok(String::new()) };
        if matches!(self, Self::Hollow(fake) if fake.hangs(&target.id)) {
            return within(timeout, std::future::pending()).await;
        }
        if let Some(exec) = &handler.exec {
            self.exec(&expanded(exec, &target.container)?, &target.id, timeout).await.map(|()| String::new())
        } else if let Some(get) = &handler.http_get {
            self.http(get, target, timeout).await
        } else if let Some(socket) = &handler.tcp_socket {
            self.tcp(socket, target, timeout).await.map(|()| String::new())
        } else if let Some(action) = &handler.grpc {
            self.grpc(action, target, timeout).await.map(|()| String::new())
        } else {
            Ok(String::new())
        }
    }

    /// Runs a postStart or preStop hook, for at most `limit`.
    ///
    /// # Errors
    /// The hook failed.
    pub async fn run_hook(
        &self,
        hook: &LifecycleHandler,
        container: &Container,
        id: &str,
        ip: Option<IpAddr>,
        limit: Duration,
    ) -> Result<(), ProbeError> {
        let target = ProbeTarget { container: container.clone(), id: id.to_owned(), ip, ..Default::default() };
        if let Some(exec) = &hook.exec {
            self.exec(exec, id, limit).await
        } else if let Some(get) = &hook.http_get {
            self.http_hook(get, &target, limit).await
        } else if let Some(sleep) = &hook.sleep {
            let seconds = Duration::from_secs(u64::try_from(sleep.seconds).unwrap_or(0));
            tokio::time::sleep(seconds.min(limit)).await;
            Ok(())
        } else {
            Ok(())
        }
    }

    async fn exec(&self, action: &ExecAction, id: &str, timeout: Duration) -> Result<(), ProbeError> {
        let Self::Real { runtime, .. } = self else { return Ok(()) };
        let message = |error: Error| format!("command {:?}: {error}", action.command);
        let result = match runtime.exec_wait(id, &action.command, timeout).await {
            Ok(result) => result,
            Err(error @ Error::Unavailable(_)) => return Err(ProbeError::RuntimeUnavailable(error.to_string())),
            Err(error @ Error::Timeout { .. }) => return Err(ProbeError::Timeout(message(error))),
            Err(error) => return Err(ProbeError::Unknown(message(error))),
        };
        let output = &result.output[..result.output.len().min(OUTPUT_BYTES_MAX)];
        match result.exit_code {
            0 => Ok(()),
            code => Err(ProbeError::Failed(match String::from_utf8_lossy(output) {
                output if output.trim().is_empty() => format!("command {:?} exited with {code}", action.command),
                output => output.into_owned(),
            })),
        }
    }

    async fn http(
        &self,
        action: &HttpGetAction,
        target: &ProbeTarget,
        timeout: Duration,
    ) -> Result<String, ProbeError> {
        let Some(node_ip) = self.node_ip() else { return Ok(String::new()) };
        let (host, server) = match (action.host.as_str(), target.ip) {
            ("", Some(ip)) => (ip.to_string(), http::Server::Pod),
            ("", None) => (node_ip.to_string(), http::Server::Other),
            (host, _) => (host.to_owned(), http::Server::Other),
        };
        let port = port(action.port.as_ref(), &target.container).map_err(ProbeError::Unknown)?;
        within(timeout, http::get(action, &host, port, server)).await
    }

    /// Where pods in the host's network are probed; `None` on a hollow node.
    fn node_ip(&self) -> Option<IpAddr> {
        let Self::Real { node_ips, .. } = self else { return None };
        node_ips.get().first().copied()
    }

    async fn grpc(&self, action: &GrpcAction, target: &ProbeTarget, timeout: Duration) -> Result<(), ProbeError> {
        let Some(node_ip) = self.node_ip() else { return Ok(()) };
        let port = u16::try_from(action.port).map_err(|_| format!("{} is not a valid port", action.port))?;
        let host = target.ip.unwrap_or(node_ip).to_string();
        grpc::check(&host, port, action.service(), timeout).await
    }

    async fn tcp(&self, action: &TcpSocketAction, target: &ProbeTarget, timeout: Duration) -> Result<(), ProbeError> {
        let Some(node_ip) = self.node_ip() else { return Ok(()) };
        let host = match action.host.as_str() {
            "" => target.ip.unwrap_or(node_ip).to_string(),
            host => host.to_owned(),
        };
        let port = port(action.port.as_ref(), &target.container).map_err(ProbeError::Unknown)?;
        within(timeout, async { dial(&host, port).await.map(drop).map_err(ProbeError::from) }).await
    }
}

/// Follows `ExpandContainerCommandOnlyStatic`: values are used as written, so one with `valueFrom` is empty. Hooks are
/// not expanded.
fn expanded(action: &ExecAction, container: &Container) -> Result<ExecAction, ProbeError> {
    let variables: HashMap<_, _> = container.env.iter().map(|it| (it.name.clone(), it.value.clone())).collect();
    let mut allowance = Allowance::new(PROGRAM_BYTES_MAX);
    let command: Result<_, _> = action.command.iter().map(|word| expand(word, &variables, &mut allowance)).collect();
    Ok(ExecAction {
        command: command.map_err(|error| ProbeError::Unknown(format!("the probe's command has {error}")))?,
    })
}

/// The error is in the words of Go, by which people search for it.
async fn dial(host: &str, port: u16) -> Result<tokio::net::TcpStream, String> {
    tokio::net::TcpStream::connect((host, port)).await.map_err(|error| {
        let text = error.to_string();
        let cause = text
            .split_once(" (os error ")
            .map_or(text.clone(), |(cause, _)| format!("connect: {}", cause.to_lowercase()));
        format!("dial tcp {}: {cause}", authority(host, port))
    })
}

async fn within<T>(limit: Duration, answer: impl Future<Output = Result<T, ProbeError>>) -> Result<T, ProbeError> {
    match tokio::time::timeout(limit, answer).await {
        Ok(answer) => answer,
        Err(_) => Err(ProbeError::Timeout(format!("no response within {limit:?}"))),
    }
}

/// A port given by number or by the name of a container port.
fn port(port: Option<&IntOrString>, container: &Container) -> Result<u16, String> {
    const TEXT: i64 = 1;
    let Some(port) = port else { return Err("the probe does not specify a port".to_owned()) };
    let number = match port.r#type {
        TEXT => match port.str_val.parse::<i32>() {
            Ok(number) => number,
            Err(_) => {
                let named = container.ports.iter().find(|known| known.name == port.str_val);
                named
                    .map(|known| known.container_port)
                    .ok_or_else(|| format!("container \"{}\" has no port named \"{}\"", container.name, port.str_val))?
            }
        },
        _ => port.int_val,
    };
    u16::try_from(number).ok().filter(|port| *port > 0).ok_or_else(|| format!("{number} is not a valid port"))
}

#[cfg(test)]
mod tests {
    use proto::k8s::core::v1::{EnvVar, ProbeHandler};

    use super::*;

    /// A liveness probe with this command and a threshold of one.
    fn probe(program: &str) -> Probe {
        let exec = Some(ExecAction { command: vec![program.into()] });
        let handler = Some(ProbeHandler { exec, ..Default::default() });
        Probe { handler, failure_threshold: 1, ..Default::default() }
    }

    fn prober(fake: &Fake) -> Prober {
        Prober::Real {
            runtime: Arc::new(fake.clone()),
            node_ips: NodeIps::new(vec![[192, 0, 2, 7].into()], None),
            counts: ProbeCounts::default(),
        }
    }

    fn target(liveness_probe: Probe) -> ProbeTarget {
        let container = Container { name: "a".into(), liveness_probe: Some(liveness_probe), ..Default::default() };
        ProbeTarget { container, id: "c".into(), ..Default::default() }
    }

    /// When Docker hung for a while, all containers with exec probes were restarted.
    #[tokio::test]
    async fn an_unavailable_runtime_is_no_probe_failure() {
        let fake = Fake::new();
        let ask = async |program: &str| {
            let probe = probe(program);
            prober(&fake).probe_once(&probe, &target(probe.clone()), Duration::from_secs(1)).await
        };
        assert!(ask("true").await.is_ok());
        assert!(matches!(ask("false").await, Err(ProbeError::Failed(_))));
        fake.hang(true);
        assert!(matches!(ask("false").await, Err(ProbeError::RuntimeUnavailable(_))));
    }

    /// With a threshold of one, a server that took a moment to listen was restarted for ever.
    #[tokio::test(start_paused = true)]
    async fn only_readiness_fails_at_the_moment_of_the_start() {
        for kind in [ProbeKind::Liveness, ProbeKind::Startup, ProbeKind::Readiness] {
            let ((updates, mut received), began) = (mpsc::channel(8), tokio::time::Instant::now());
            let mut target = target(probe("false"));
            target.container.startup_probe = Some(probe("false"));
            target.container.readiness_probe = Some(probe("false"));
            tokio::spawn(prober(&Fake::new()).run(PodKey::default(), kind, target, updates));
            assert_eq!(received.recv().await.unwrap().result, Some(ProbeResult::Failure));
            let expected = if kind == ProbeKind::Readiness { 0..=0 } else { 5..=10 };
            assert!(expected.contains(&began.elapsed().as_secs()), "{kind:?} after {:?}", began.elapsed());
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_failed_liveness_probe_is_not_repeated() {
        let (updates, mut received) = mpsc::channel(8);
        let prober = prober(&Fake::new());
        tokio::spawn(prober.run(PodKey::default(), ProbeKind::Liveness, target(probe("false")), updates));
        assert_eq!(received.recv().await.unwrap().result, Some(ProbeResult::Failure));
        assert_eq!(received.recv().await, None);
    }

    #[tokio::test]
    async fn exec_probe_expands_literal_variables() {
        let probe = probe("$(PROGRAM)");
        let mut target = target(probe.clone());
        target.container.env = vec![EnvVar { name: "PROGRAM".into(), value: "false".into(), ..Default::default() }];
        let outcome = prober(&Fake::new()).probe_once(&probe, &target, Duration::from_secs(1)).await;
        assert!(matches!(outcome, Err(ProbeError::Failed(_))));
        let script = ExecAction { command: vec!["$PROGRAM $(echo a) $$(PROGRAM)".into()] };
        assert_eq!(expanded(&script, &target.container).unwrap().command, ["$PROGRAM $(echo a) $(PROGRAM)"]);
    }

    #[tokio::test(start_paused = true)]
    async fn initial_delay_counts_from_the_start_of_the_container() {
        for (age_hours, expected_minutes) in [(1, 50..=60), (3, 0..=0), (-1, 120..=120)] {
            let ((updates, mut received), began) = (mpsc::channel(8), Instant::now());
            let mut target = target(Probe { initial_delay_seconds: 7200, ..probe("true") });
            target.started_at = Some(clock::now() - jiff::SignedDuration::from_hours(age_hours));
            tokio::spawn(prober(&Fake::new()).run(PodKey::default(), ProbeKind::Liveness, target, updates));
            received.recv().await.unwrap();
            assert!(expected_minutes.contains(&(began.elapsed().as_secs() / 60)), "{age_hours}");
        }
    }

    #[tokio::test(start_paused = true)]
    async fn pod_change_repeats_a_failing_readiness_probe() {
        let ((updates, mut received), began) = (mpsc::channel(8), Instant::now());
        let mut target = ProbeTarget::default();
        target.container.readiness_probe = Some(probe("false"));
        tokio::spawn(prober(&Fake::new()).run(PodKey::default(), ProbeKind::Readiness, target.clone(), updates));
        received.recv().await.unwrap();
        target.pod_changed.notify_one();
        received.recv().await.unwrap();
        assert_eq!(began.elapsed().as_secs(), 0);
    }

    /// Failure thresholds took twice as long when probes timed out.
    #[tokio::test(start_paused = true)]
    async fn slow_probes_keep_their_period() {
        let silent = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let port = Some(IntOrString { int_val: silent.local_addr().unwrap().port().into(), ..Default::default() });
        let http_get = Some(HttpGetAction { host: "127.0.0.1".into(), port, ..Default::default() });
        let handler = Some(ProbeHandler { http_get, ..Default::default() });
        let target = target(Probe { handler, period_seconds: 10, timeout_seconds: 8, ..Default::default() });
        let (updates, mut received) = mpsc::channel(8);
        tokio::spawn(prober(&Fake::new()).run(PodKey::default(), ProbeKind::Liveness, target, updates));
        received.recv().await.unwrap();
        let began = Instant::now();
        received.recv().await.unwrap();
        assert_eq!(began.elapsed().as_secs(), 10);
    }

    #[tokio::test(start_paused = true)]
    async fn readiness_failure_at_the_start_is_retried_before_it_is_reported() {
        let ((updates, mut received), began) = (mpsc::channel(8), Instant::now());
        let container =
            Container { readiness_probe: Some(Probe { period_seconds: 60, ..probe("false") }), ..Default::default() };
        // Counts as just started, however slowly the test runs.
        let started_at = Some(clock::now() + jiff::SignedDuration::from_hours(1));
        let target = ProbeTarget { container, started_at, ..Default::default() };
        tokio::spawn(prober(&Fake::new()).run(PodKey::default(), ProbeKind::Readiness, target, updates));
        received.recv().await.unwrap();
        assert_eq!(began.elapsed().as_secs(), 1);
    }

    #[test]
    fn ports_are_resolved_by_number_or_name_within_the_valid_range() {
        let admin =
            proto::k8s::core::v1::ContainerPort { name: "admin".into(), container_port: 9100, ..Default::default() };
        let container = Container { ports: vec![admin], ..Default::default() };
        for (text, expected) in
            [("admin", Some(9100)), ("65535", Some(65535)), ("65536", None), ("0", None), ("-4", None), ("web", None)]
        {
            let value = IntOrString { r#type: 1, int_val: 0, str_val: text.into() };
            assert_eq!(port(Some(&value), &container).ok(), expected, "{text}");
        }
    }
}
