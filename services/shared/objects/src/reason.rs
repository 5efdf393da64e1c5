//! The values of `reason` that one component writes and another reads.

// Containers that wait
pub const CONTAINER_CREATING: &str = "ContainerCreating";
pub const POD_INITIALIZING: &str = "PodInitializing";
pub const CRASH_LOOP_BACK_OFF: &str = "CrashLoopBackOff";
pub const ERR_IMAGE_PULL: &str = "ErrImagePull";
pub const IMAGE_INSPECT_ERROR: &str = "ImageInspectError";
pub const REGISTRY_UNAVAILABLE: &str = "RegistryUnavailable";
pub const SIGNATURE_VALIDATION_FAILED: &str = "SignatureValidationFailed";
pub const IMAGE_PULL_BACK_OFF: &str = "ImagePullBackOff";
pub const ERR_IMAGE_NEVER_PULL: &str = "ErrImageNeverPull";
pub const INVALID_IMAGE_NAME: &str = "InvalidImageName";
pub const CREATE_CONTAINER_CONFIG_ERROR: &str = "CreateContainerConfigError";
pub const CREATE_CONTAINER_ERROR: &str = "CreateContainerError";
pub const RUN_CONTAINER_ERROR: &str = "RunContainerError";
pub const RESTARTING_ALL_CONTAINERS: &str = "RestartingAllContainers";

// Containers that have terminated
pub const COMPLETED: &str = "Completed";
pub const ERROR: &str = "Error";
pub const OOM_KILLED: &str = "OOMKilled";
pub const START_ERROR: &str = "StartError";
pub const CONTAINER_CANNOT_RUN: &str = "ContainerCannotRun";
pub const CONTAINER_STATUS_UNKNOWN: &str = "ContainerStatusUnknown";

// Pods
pub const EVICTED: &str = "Evicted";
pub const NODE_LOST: &str = "NodeLost";
/// Also of a Job that has failed.
pub const DEADLINE_EXCEEDED: &str = "DeadlineExceeded";

// Conditions of pods
pub const UNSCHEDULABLE: &str = "Unschedulable";
pub const SCHEDULING_GATED: &str = "SchedulingGated";
pub const PREEMPTION_BY_SCHEDULER: &str = "PreemptionByScheduler";
/// Of `DisruptionTarget`: it may take any time until the pod ends.
pub const TERMINATION_BY_KUBELET: &str = "TerminationByKubelet";
pub const INFEASIBLE: &str = "Infeasible";
pub const DEFERRED: &str = "Deferred";
/// Also of an event.
pub const NODE_NOT_READY: &str = "NodeNotReady";

// Conditions of Deployments and ReplicaSets
pub const PROGRESS_DEADLINE_EXCEEDED: &str = "ProgressDeadlineExceeded";
pub const REPLICA_SET_CREATE_ERROR: &str = "ReplicaSetCreateError";
/// Also of an event.
pub const FAILED_CREATE: &str = "FailedCreate";

// Conditions of Jobs
pub const BACKOFF_LIMIT_EXCEEDED: &str = "BackoffLimitExceeded";
pub const FAILED_INDEXES: &str = "FailedIndexes";
pub const MAX_FAILED_INDEXES_EXCEEDED: &str = "MaxFailedIndexesExceeded";
pub const POD_FAILURE_POLICY: &str = "PodFailurePolicy";

// Conditions of HorizontalPodAutoscalers
pub const AMBIGUOUS_SELECTOR: &str = "AmbiguousSelector";
pub const SCALING_DISABLED: &str = "ScalingDisabled";
pub const TOO_FEW_REPLICAS: &str = "TooFewReplicas";
pub const TOO_MANY_REPLICAS: &str = "TooManyReplicas";
pub const FAILED_GET_PODS_METRIC: &str = "FailedGetPodsMetric";
pub const FAILED_GET_OBJECT_METRIC: &str = "FailedGetObjectMetric";
pub const FAILED_GET_EXTERNAL_METRIC: &str = "FailedGetExternalMetric";

// Conditions of PodDisruptionBudgets
/// The budget's pods could not be counted.
pub const SYNC_FAILED: &str = "SyncFailed";

// Events
pub const FAILED_SCHEDULING: &str = "FailedScheduling";
pub const PULLING: &str = "Pulling";
pub const KILLING: &str = "Killing";
pub const UNHEALTHY: &str = "Unhealthy";
pub const FAILED_MOUNT: &str = "FailedMount";
pub const FAILED_ATTACH_VOLUME: &str = "FailedAttachVolume";
pub const FAILED_CREATE_POD_SANDBOX: &str = "FailedCreatePodSandBox";
pub const VOLUME_FAILED_DELETE: &str = "VolumeFailedDelete";
pub const JOB_ALREADY_ACTIVE: &str = "JobAlreadyActive";
