//! Test fixture: builds pod snapshots for the tests of plans and statuses.

use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet};

use jiff::{SignedDuration, Timestamp};
use proto::{
    Kind,
    k8s::{
        core::v1::{
            Container as ContainerSpec, ContainerRestartRule, ContainerRestartRuleOnExitCodes, EphemeralContainer,
            EphemeralContainerCommon, LifecycleHandler, Pod, PodSpec, PodStatus, Probe, ResourceStatus,
        },
        meta::v1::Time,
    },
};

use super::{
    admission::Rejection,
    backoff::BackoffPolicy,
    history::History,
    plan::{self, Action},
    resize::PendingResize,
    runtime_config::container_hash,
    snapshot::{Failure, FailureReason, NodeIdentity, ProbeResult, ProbeResults, Snapshot, Target},
    status,
};
use crate::runtime::{Container, ContainerState, DiscardedLimits, PodState, Sandbox};

#[derive(Debug)]
pub struct PodFixture {
    pub pod: Pod,
    pub orphaned: bool,
    pub state: PodState,
    pub history: History,
    pub holds_resources: bool,
    pub probes: HashMap<String, ProbeResults>,
    pub failures: HashMap<String, Failure>,
    pub busy: HashSet<Target>,
    pub starting: BTreeSet<String>,
    pub restarting: BTreeSet<String>,
    pub pre_stopped: BTreeSet<String>,
    pub pending_resize: Option<PendingResize>,
    pub kill_at: Option<Timestamp>,
    pub devices: BTreeMap<String, Vec<ResourceStatus>>,
    pub messages: BTreeMap<String, String>,
    pub node: NodeIdentity,
    pub discarded_limits: DiscardedLimits,
    pub rejection: Option<Rejection>,
    pub now: Timestamp,
}

pub fn at(second: i64) -> Timestamp {
    Timestamp::from_second(1_700_000_000 + second).unwrap()
}

/// A pod with these containers, at second 100. Nothing has been started.
pub fn pod(containers: &[&str]) -> PodFixture {
    let container = |name: &&str| ContainerSpec { name: (*name).into(), image: "img:1".into(), ..Default::default() };
    let mut pod = Pod {
        spec: Some(PodSpec { containers: containers.iter().map(container).collect(), ..Default::default() }),
        status: Some(PodStatus::default()),
        ..Default::default()
    };
    pod.meta_mut().name = "web".into();
    pod.meta_mut().namespace = "shop".into();
    pod.meta_mut().uid = "u1".into();
    PodFixture {
        pod,
        orphaned: false,
        state: PodState::default(),
        history: History::default(),
        holds_resources: false,
        probes: HashMap::new(),
        failures: HashMap::new(),
        busy: HashSet::new(),
        starting: BTreeSet::new(),
        restarting: BTreeSet::new(),
        pre_stopped: BTreeSet::new(),
        pending_resize: None,
        kill_at: None,
        devices: BTreeMap::new(),
        messages: BTreeMap::new(),
        node: NodeIdentity { name: "n1".into(), ips: vec![[192, 0, 2, 1].into()] },
        discarded_limits: DiscardedLimits::default(),
        rejection: None,
        now: at(100),
    }
}

impl PodFixture {
    pub fn spec(&mut self) -> &mut PodSpec {
        self.pod.spec.as_mut().unwrap()
    }

    fn spec_of(&mut self, name: &str) -> &mut ContainerSpec {
        let spec = self.spec();
        spec.init_containers.iter_mut().chain(&mut spec.containers).find(|container| container.name == name).unwrap()
    }

    pub fn post_start(mut self, name: &str) -> Self {
        self.spec_of(name).lifecycle.get_or_insert_default().post_start = Some(LifecycleHandler::default());
        self
    }

    pub fn pre_stop(mut self, name: &str) -> Self {
        self.spec_of(name).lifecycle.get_or_insert_default().pre_stop = Some(LifecycleHandler::default());
        self
    }

    pub fn policy(mut self, policy: &str) -> Self {
        self.spec().restart_policy = policy.into();
        self
    }

    pub fn init(mut self, name: &str) -> Self {
        let container = ContainerSpec { name: name.into(), image: "img:1".into(), ..Default::default() };
        self.spec().init_containers.push(container);
        self
    }

    pub fn ephemeral(mut self, name: &str) -> Self {
        let common = EphemeralContainerCommon { name: name.into(), image: "img:1".into(), ..Default::default() };
        let container = EphemeralContainer { ephemeral_container_common: Some(common), ..Default::default() };
        self.spec().ephemeral_containers.push(container);
        self
    }

    /// The container has this policy, and a rule for the exit code 42.
    pub fn restart_rule(mut self, name: &str, policy: &str, action: &str) -> Self {
        let spec = self.spec_of(name);
        let exit_codes = Some(ContainerRestartRuleOnExitCodes { operator: "In".into(), values: vec![42] });
        spec.restart_policy = Some(policy.into());
        spec.restart_policy_rules = vec![ContainerRestartRule { action: action.into(), exit_codes }];
        self
    }

    pub fn sidecar(mut self, name: &str) -> Self {
        self = self.init(name);
        self.spec().init_containers.last_mut().unwrap().restart_policy = Some("Always".into());
        self
    }

    pub fn readiness(mut self, name: &str) -> Self {
        let spec = self.spec().containers.iter_mut().find(|container| container.name == name).unwrap();
        spec.readiness_probe = Some(Probe::default());
        self
    }

    pub fn liveness(mut self, name: &str) -> Self {
        let spec = self.spec().containers.iter_mut().find(|container| container.name == name).unwrap();
        spec.liveness_probe = Some(Probe::default());
        self
    }

    pub fn sandbox(mut self) -> Self {
        let attempt = self.state.sandboxes.len() as u32;
        self.state.sandboxes.iter_mut().for_each(|sandbox| sandbox.running = false);
        self.state.sandboxes.insert(
            0,
            Sandbox {
                id: format!("s{attempt}"),
                attempt,
                running: true,
                network_namespace: Default::default(),
                ips: vec![[10, 244, 0, 5].into()],
                created_at: at(0),
            },
        );
        self
    }

    fn container(mut self, name: &str, edit: impl FnOnce(&mut Container)) -> Self {
        let attempt = self.state.newest(name).map_or(0, |newest| newest.attempt + 1);
        let spec = self.pod.spec.as_ref().unwrap();
        let hash = super::snapshot::container(spec, name).as_deref().map(container_hash).unwrap_or_default();
        let mut container = Container {
            id: format!("{name}{attempt}"),
            name: name.into(),
            attempt,
            sandbox_id: self.state.sandboxes[0].id.clone(),
            image: "img:1".into(),
            runtime: "docker".into(),
            image_id: "docker://sha256:1".into(),
            state: ContainerState::Running,
            created_at: at(10),
            started_at: Some(at(10)),
            hash,
            failures: attempt,
            ..Default::default()
        };
        edit(&mut container);
        self.state.containers.insert(0, container);
        self
    }

    pub fn running(self, name: &str) -> Self {
        self.container(name, |_| {})
    }

    /// The container exited at second 20.
    pub fn exited(self, name: &str, code: i32) -> Self {
        self.container(name, |container| {
            container.state = ContainerState::Exited;
            container.exit_code = code;
            container.finished_at = Some(at(20));
        })
    }

    pub fn oom_killed(mut self, name: &str) -> Self {
        self = self.exited(name, 137);
        self.state.containers[0].oom_killed = true;
        self
    }

    pub fn with_probe_results(mut self, id: &str, results: ProbeResults) -> Self {
        self.probes.insert(id.into(), results);
        self
    }

    pub fn ready(self, id: &str) -> Self {
        self.with_probe_results(id, ProbeResults { readiness: ProbeResult::Success, ..Default::default() })
    }

    pub fn failed(mut self, name: &str, reason: FailureReason, message: &str, second: i64) -> Self {
        let failure = Failure { reason, message: message.into(), at: at(second), count: 1 };
        self.failures.insert(name.into(), failure);
        self
    }

    pub fn deleted(mut self, grace_seconds: i64) -> Self {
        self.pod.meta_mut().deletion_timestamp = Some(Time { seconds: 1, nanos: 0 });
        self.pod.meta_mut().deletion_grace_period_seconds = Some(grace_seconds);
        self
    }

    /// Stores the current status in the API.
    pub fn status_reported(mut self) -> Self {
        self.pod.status = Some(super::status::status(&self.snapshot()));
        self
    }

    /// Removes all containers and sandboxes.
    pub fn removed_from_runtime(mut self) -> Self {
        let before = std::mem::take(&mut self.state);
        self.history.update(before.containers, &self.state, self.now);
        self
    }

    pub fn orphaned(mut self) -> Self {
        self.orphaned = true;
        self
    }

    pub fn busy(mut self, target: Target) -> Self {
        self.busy.insert(target);
        self
    }

    pub fn killed_at(mut self, second: i64) -> Self {
        self.kill_at = Some(at(second));
        self
    }

    /// The container runs, and so does its postStart hook.
    pub fn running_post_start_hook(mut self, name: &str) -> Self {
        self.starting.insert(name.into());
        self.post_start(name)
    }

    pub fn started(mut self, second: i64) -> Self {
        self.pod.status.as_mut().unwrap().start_time = Some(Time { seconds: at(second).as_second(), nanos: 0 });
        self
    }

    pub fn at_second(mut self, second: i64) -> Self {
        self.now = at(second);
        self
    }

    pub fn snapshot(&self) -> Snapshot<'_> {
        static BACK_OFF: std::sync::LazyLock<BackoffPolicy> = std::sync::LazyLock::new(BackoffPolicy::default);
        Snapshot {
            pod: &self.pod,
            orphaned: self.orphaned,
            state: &self.state,
            history: &self.history,
            holds_resources: self.holds_resources,
            probes: &self.probes,
            failures: &self.failures,
            busy: &self.busy,
            starting: &self.starting,
            restarting: &self.restarting,
            pre_stopped: &self.pre_stopped,
            pending_resize: self.pending_resize.as_ref(),
            kill_at: self.kill_at,
            devices: &self.devices,
            messages: &self.messages,
            node: &self.node,
            discarded_limits: self.discarded_limits,
            has_recursive_read_only: false,
            backoff: &BACK_OFF,
            rejection: self.rejection.as_ref(),
            now: self.now,
        }
    }

    /// The planned actions, one per line.
    pub fn plan(&self) -> String {
        let line = |action: &Action| match action {
            Action::StartSandbox { attempt, .. } => format!("start sandbox {attempt}"),
            Action::StartContainer { name, attempt, failures } => format!("start {name} {attempt} after {failures}"),
            Action::ResizeContainer { name, resources: to, .. } => {
                format!("resize {name} to {} {} {}", to.cpu_shares, to.cpu_quota_us, to.memory_bytes)
            }
            Action::RunPreStopHook { name, grace_seconds, .. } => format!("run hook of {name} in {grace_seconds}s"),
            Action::StopContainer { name, grace_seconds, reason, is_hook_due, .. } => {
                format!("stop {name} in {grace_seconds}s {reason:?}{}", if *is_hook_due { " with hook" } else { "" })
            }
            Action::KillContainer { id } => format!("kill {id}"),
            Action::RemoveContainer { id } => format!("remove {id}"),
            Action::StopSandbox => "stop sandbox".to_owned(),
            Action::RemovePod => "remove pod".to_owned(),
            Action::WakeAt(time) => format!("wake at {}", time.duration_since(at(0)).as_secs()),
        };
        plan::plan(&self.snapshot()).iter().map(line).collect::<Vec<_>>().join("\n")
    }

    /// Phase, conditions and container statuses, one per line.
    pub fn status(&self) -> String {
        let status = status::status(&self.snapshot());
        let mut lines = vec![format!("{} {}", status.phase, status.reason).trim().to_owned()];
        for condition in &status.conditions {
            let line = format!("{}={} {} {}", condition.r#type, condition.status, condition.reason, condition.message);
            lines.push(line.trim().to_owned());
        }
        for container in status.init_container_statuses.iter().chain(&status.container_statuses) {
            let state = |state: &Option<proto::k8s::core::v1::ContainerState>| {
                let state = state.clone().unwrap_or_default();
                if let Some(waiting) = state.waiting {
                    format!("waiting {} {}", waiting.reason, waiting.message).trim().to_owned()
                } else if let Some(ended) = state.terminated {
                    format!("terminated {} {}", ended.exit_code, ended.reason)
                } else if state.running.is_some() {
                    "running".to_owned()
                } else {
                    "-".to_owned()
                }
            };
            lines.push(format!(
                "{}: {}; last {}; ready={} restarts={}",
                container.name,
                state(&container.state),
                state(&container.last_state),
                container.ready,
                container.restart_count
            ));
        }
        lines.join("\n")
    }

    /// Simulates the planned actions, then advances the clock.
    pub fn after_plan(mut self, seconds: i64) -> Self {
        let actions = plan::plan(&self.snapshot());
        for action in actions {
            self = match action {
                Action::StartSandbox { .. } => self.sandbox(),
                Action::StartContainer { name, failures, .. } => self.container(&name, |c| c.failures = failures),
                Action::ResizeContainer { id, resources, .. } => {
                    let resized = self.state.containers.iter_mut().find(|container| container.id == id).unwrap();
                    resized.resources = Some(resources);
                    self
                }
                Action::RunPreStopHook { id, .. } => {
                    self.pre_stopped.insert(id);
                    self
                }
                Action::StopContainer { id, .. } | Action::KillContainer { id } => {
                    let now = self.now;
                    let stopped = self.state.containers.iter_mut().find(|container| container.id == id).unwrap();
                    stopped.state = ContainerState::Exited;
                    stopped.exit_code = 143;
                    stopped.finished_at = Some(now);
                    self
                }
                Action::RemoveContainer { id } => {
                    self.state.containers.retain(|container| container.id != id);
                    self.state.sandboxes.retain(|sandbox| sandbox.id != id);
                    self
                }
                Action::StopSandbox => {
                    self.state.sandboxes.iter_mut().for_each(|sandbox| sandbox.running = false);
                    self
                }
                Action::RemovePod => {
                    self.state = PodState::default();
                    self.orphaned = true;
                    self
                }
                Action::WakeAt(_) => self,
            };
        }
        self.now += SignedDuration::from_secs(seconds);
        self
    }
}
