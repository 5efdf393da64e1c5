//! Snapshot of one pod: the input of its plan and status. Plain data, without clock or I/O.

use std::{
    collections::{BTreeMap, BTreeSet, HashMap, HashSet},
    time::Duration,
};

use jiff::{SignedDuration, Timestamp};
use objects::reason;
use proto::{
    Kind,
    k8s::core::v1::{Container as ContainerSpec, ContainerRestartRule, Pod, PodSpec, ResourceStatus},
};

pub use kubelet_pod::lookup::{NodeIdentity, container, ephemeral_containers, key};
pub use objects::pod::{is_sidecar, spec, status};

use super::{
    admission::Rejection,
    backoff::BackoffPolicy,
    history::{EXIT_CODE_KILLED, History},
    resize::PendingResize,
};
use crate::runtime::{Container, DiscardedLimits, PodState};

/// The state of one pod at a point in time.
#[derive(Clone, Copy)]
pub struct Snapshot<'a> {
    pub pod: &'a Pod,
    /// The pod was deleted from the API, or replaced by another of its name. It is removed without status updates.
    pub orphaned: bool,
    pub state: &'a PodState,
    pub history: &'a History,
    /// The pod may hold an address, volumes or devices, even if no sandbox runs.
    pub holds_resources: bool,
    /// Probe results by container id, so a new attempt starts without results.
    pub probes: &'a HashMap<String, ProbeResults>,
    /// The last failure of each action: starts by container name or `plan::SANDBOX`, stops and removals by container
    /// id, the pod's removal by `plan::REMOVAL`.
    pub failures: &'a HashMap<String, Failure>,
    /// Targets of running actions. No second action is planned for them.
    pub busy: &'a HashSet<Target>,
    /// Containers whose start is in progress. That includes their postStart hook.
    pub starting: &'a BTreeSet<String>,
    /// Ids of dead containers that the kubelet has stopped to start them again, whatever their policy says.
    pub restarting: &'a BTreeSet<String>,
    /// Ids of sidecars whose preStop hook has been run ahead of their stop signal.
    pub pre_stopped: &'a BTreeSet<String>,
    /// A change of the pod's resources that waits for room on the node.
    pub pending_resize: Option<&'a PendingResize>,
    /// When the deleted or finished pod's grace period ends, by this node's clock.
    pub kill_at: Option<Timestamp>,
    /// Health of the pod's devices by container.
    pub devices: &'a BTreeMap<String, Vec<ResourceStatus>>,
    /// Termination messages by container id.
    pub messages: &'a BTreeMap<String, String>,
    pub node: &'a NodeIdentity,
    pub discarded_limits: DiscardedLimits,
    /// Whether `recursiveReadOnly: IfPossible` is possible.
    pub has_recursive_read_only: bool,
    pub backoff: &'a BackoffPolicy,
    /// Why the node refused the pod or evicts it, if it does.
    pub rejection: Option<&'a Rejection>,
    pub now: Timestamp,
}

/// What an action works on. Each target has one action at a time.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Target {
    Sandbox,
    Container(String),
    /// A container or sandbox that is killed or removed, by id.
    ContainerId(String),
    /// The removal of the whole pod.
    Pod,
}

/// Probe results of one container.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ProbeResults {
    pub startup: ProbeResult,
    pub liveness: ProbeResult,
    pub readiness: ProbeResult,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum ProbeResult {
    /// No result yet, or fewer than the threshold.
    #[default]
    Unknown,
    Success,
    Failure,
}

/// A failed action.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Failure {
    pub reason: FailureReason,
    pub message: String,
    pub at: Timestamp,
    /// Consecutive failures.
    pub count: u32,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FailureReason {
    ImagePull,
    RegistryUnavailable,
    ImageSignature,
    ImageInspect,
    ImageNeverPull,
    InvalidImageName,
    Config,
    Create,
    /// The runtime created the container but could not start it.
    Run,
    /// The postStart hook failed, and the container was stopped.
    PostStart,
    Sandbox,
    Mount,
    /// The node has as many volumes as it can. The pod fails.
    AttachLimit,
    /// The runtime could not stop or remove a container.
    Stop,
    /// A container could not get other resources.
    Resize,
}

impl FailureReason {
    /// The failure leaves a dead attempt, which backs off like a container that crashed.
    pub fn is_crash(self) -> bool {
        matches!(self, Self::Run | Self::PostStart)
    }

    /// The failure is followed by `ImagePullBackOff`.
    pub fn is_pull(self) -> bool {
        matches!(self, Self::ImagePull | Self::RegistryUnavailable | Self::ImageSignature)
    }

    /// The reason in the container's waiting state, directly after the failure.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::ImagePull => reason::ERR_IMAGE_PULL,
            Self::RegistryUnavailable => reason::REGISTRY_UNAVAILABLE,
            Self::ImageSignature => reason::SIGNATURE_VALIDATION_FAILED,
            Self::ImageInspect => reason::IMAGE_INSPECT_ERROR,
            Self::ImageNeverPull => reason::ERR_IMAGE_NEVER_PULL,
            Self::InvalidImageName => reason::INVALID_IMAGE_NAME,
            Self::Config => reason::CREATE_CONTAINER_CONFIG_ERROR,
            Self::Create => reason::CREATE_CONTAINER_ERROR,
            Self::Run => reason::RUN_CONTAINER_ERROR,
            Self::PostStart => "PostStartHookError",
            Self::Sandbox | Self::Mount | Self::AttachLimit | Self::Stop | Self::Resize => reason::CONTAINER_CREATING,
        }
    }
}

/// Volumes wait for objects that others are about to create, such as the account of a new namespace.
const MOUNT_BACKOFF: BackoffPolicy =
    BackoffPolicy { first: Duration::from_millis(500), max: Duration::from_secs(122), reset_after: Duration::ZERO };

/// A container starts soon after the ConfigMap or Secret is there that it lacked, however long that took.
const CONFIG_BACKOFF: BackoffPolicy =
    BackoffPolicy { first: Duration::from_secs(1), max: Duration::from_secs(10), reset_after: Duration::ZERO };

/// The longest delay after failures without a back-off of their own. Follows `completeWork`.
const RETRY_MAX: Duration = Duration::from_secs(10);

impl Failure {
    /// The back-off that follows.
    pub fn delay(&self, backoff: &BackoffPolicy) -> Duration {
        match self.reason {
            FailureReason::Mount => MOUNT_BACKOFF.delay(self.count),
            FailureReason::Config => CONFIG_BACKOFF.delay(self.count).min(backoff.delay(self.count)),
            reason if reason.is_pull() => backoff.delay(self.count),
            _ => backoff.delay(self.count).min(RETRY_MAX),
        }
    }

    /// When the action may be retried.
    pub fn retry_at(&self, backoff: &BackoffPolicy) -> Timestamp {
        self.at + self.delay(backoff)
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RestartPolicy {
    Always,
    OnFailure,
    Never,
}

impl RestartPolicy {
    pub fn restarts_after(self, exit_code: i32) -> bool {
        match self {
            Self::Always => true,
            Self::OnFailure => exit_code != 0,
            Self::Never => false,
        }
    }
}

impl<'a> Snapshot<'a> {
    pub fn spec(&self) -> &'a PodSpec {
        spec(self.pod)
    }

    pub fn is_deleted(&self) -> bool {
        self.orphaned || self.pod.meta().deletion_timestamp.is_some()
    }

    pub fn is_busy(&self, target: &Target) -> bool {
        self.busy.contains(target) || self.busy.contains(&Target::Pod)
    }

    /// The newest attempt of a container, even if it was removed from the runtime.
    pub fn newest(&self, name: &str) -> Option<&'a Container> {
        self.history.newest(self.state, name)
    }

    /// The existing and the removed attempts of a container, newest first.
    pub fn attempts(&self, name: &str) -> std::vec::IntoIter<&'a Container> {
        self.history.attempts(self.state, name)
    }

    /// The exit code that decides what follows. An init container that lost a process to the OOM killer has failed.
    /// Follows `isInitContainerFailed`.
    pub fn exit_code(&self, spec: &ContainerSpec, dead: &Container) -> i32 {
        match dead.exit_code {
            0 if dead.oom_killed && is_plain_init(self.spec(), spec) => EXIT_CODE_KILLED,
            code => code,
        }
    }

    /// Whether a dead container is started again.
    pub fn restarts(&self, spec: &ContainerSpec, dead: &Container) -> bool {
        self.restarting.contains(&dead.id) || restarts_after(self.spec(), spec, self.exit_code(spec, dead))
    }

    /// The pod's termination grace period.
    pub fn grace_seconds(&self) -> i64 {
        let meta = self.pod.meta();
        // Deleted from the API before it had stopped: a forced deletion.
        if self.orphaned && meta.deletion_timestamp.is_some() {
            return 0;
        }
        let own = self.spec().termination_grace_period_seconds.unwrap_or(30);
        let wanted = meta.deletion_grace_period_seconds.unwrap_or(own).max(0);
        let evicted = self.rejection.and_then(|rejection| rejection.grace_seconds);
        evicted.map_or(wanted, |seconds| seconds.min(wanted))
    }

    /// The grace period of a pod that is deleted or has finished. Follows `calculateEffectiveGracePeriod`.
    pub fn final_grace_seconds(&self) -> i64 {
        self.grace_seconds().max(1)
    }

    /// The phase in the API. Terminal phases are final.
    pub fn known_phase(&self) -> &'a str {
        status(self.pod).phase.as_str()
    }

    pub fn started_at(&self) -> Option<Timestamp> {
        let start = status(self.pod).start_time.as_ref()?;
        Timestamp::new(start.seconds, start.nanos).ok()
    }

    /// When `activeDeadlineSeconds` expires.
    pub fn deadline(&self) -> Option<Timestamp> {
        let seconds = self.spec().active_deadline_seconds?;
        self.started_at()?.checked_add(SignedDuration::from_secs(seconds)).ok()
    }

    pub fn is_past_deadline(&self) -> bool {
        !objects::pod::is_terminal(self.pod) && self.deadline().is_some_and(|deadline| deadline <= self.now)
    }
}

/// Whether this is an init container that has to complete, unlike a sidecar.
pub fn is_plain_init(pod: &PodSpec, container: &ContainerSpec) -> bool {
    !is_sidecar(container) && pod.init_containers.iter().any(|init| init.name == container.name)
}

pub fn restart_policy(spec: &PodSpec) -> RestartPolicy {
    parse_policy(&spec.restart_policy)
}

/// The container's own, or the pod's.
pub fn restart_policy_of(pod: &PodSpec, container: &ContainerSpec) -> RestartPolicy {
    parse_policy(container.restart_policy.as_ref().unwrap_or(&pod.restart_policy))
}

fn parse_policy(policy: &str) -> RestartPolicy {
    match policy {
        "Never" => RestartPolicy::Never,
        "OnFailure" => RestartPolicy::OnFailure,
        _ => RestartPolicy::Always,
    }
}

/// Whether a container starts again after it has ended with this code: by its rules, its own policy or that of the pod.
/// Init containers do not start again once they have succeeded.
pub fn restarts_after(pod: &PodSpec, container: &ContainerSpec, exit_code: i32) -> bool {
    let policy = match (&container.restart_policy, restart_policy(pod)) {
        (Some(_), _) if restart_rule(container, exit_code).is_some() => return true,
        (Some(own), _) => parse_policy(own),
        (None, RestartPolicy::Always) if is_plain_init(pod, container) => RestartPolicy::OnFailure,
        (None, of_pod) => of_pod,
    };
    policy.restarts_after(exit_code)
}

/// The first rule for this exit code.
fn restart_rule(container: &ContainerSpec, exit_code: i32) -> Option<&ContainerRestartRule> {
    container.restart_policy_rules.iter().find(|rule| {
        let codes = rule.exit_codes.as_ref();
        codes.is_some_and(|codes| codes.values.contains(&exit_code) == (codes.operator == "In"))
    })
}

/// Whether all containers of the pod start anew after this one has ended with this code.
pub fn restarts_all_after(container: &ContainerSpec, exit_code: i32) -> bool {
    restart_rule(container, exit_code).is_some_and(|rule| rule.action == RESTART_ALL)
}

/// Whether all containers of the pod may start anew because of this one.
pub fn can_restart_all(container: &ContainerSpec) -> bool {
    container.restart_policy_rules.iter().any(|rule| rule.action == RESTART_ALL)
}

/// The action of a restart rule that means the whole pod.
pub const RESTART_ALL: &str = "RestartAllContainers";

/// The container whose processes an ephemeral one sees; empty if it has its own.
pub fn target_container<'a>(spec: &'a PodSpec, name: &str) -> &'a str {
    let is_meant = |common: &proto::k8s::core::v1::EphemeralContainerCommon| common.name == name;
    let mut ephemeral = spec.ephemeral_containers.iter();
    let found = ephemeral.find(|container| container.ephemeral_container_common.as_ref().is_some_and(is_meant));
    found.map_or("", |container| container.target_container_name.as_str())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_missing_secret_is_looked_for_every_ten_seconds_at_least() {
        let delays = |reason| {
            [1, 2, 5, 50].map(|count| {
                let failure = Failure { reason, count, at: Timestamp::UNIX_EPOCH, message: String::new() };
                failure.delay(&BackoffPolicy::default()).as_secs()
            })
        };
        assert_eq!(delays(FailureReason::Config), [1, 2, 10, 10]);
        assert_eq!(delays(FailureReason::ImagePull), [10, 20, 160, 300]);
        for reason in [FailureReason::Sandbox, FailureReason::Create, FailureReason::ImageNeverPull] {
            assert_eq!(delays(reason), [10; 4]);
        }
    }
}
