//! Keys of well-known taints, and the effects of taints.
//!
//! See <https://kubernetes.io/docs/reference/labels-annotations-taints/>.

// Keys
pub const NOT_READY: &str = "node.kubernetes.io/not-ready";
pub const UNREACHABLE: &str = "node.kubernetes.io/unreachable";
pub const UNSCHEDULABLE: &str = "node.kubernetes.io/unschedulable";
pub const MEMORY_PRESSURE: &str = "node.kubernetes.io/memory-pressure";
pub const DISK_PRESSURE: &str = "node.kubernetes.io/disk-pressure";
pub const PID_PRESSURE: &str = "node.kubernetes.io/pid-pressure";
pub const NETWORK_UNAVAILABLE: &str = "node.kubernetes.io/network-unavailable";
/// On a node that has been shut down: its pods are gone, whatever their status says.
pub const OUT_OF_SERVICE: &str = "node.kubernetes.io/out-of-service";
/// On a new node until a cloud controller manager has initialized it.
pub const UNINITIALIZED: &str = "node.cloudprovider.kubernetes.io/uninitialized";

// Effects
pub const NO_SCHEDULE: &str = "NoSchedule";
pub const PREFER_NO_SCHEDULE: &str = "PreferNoSchedule";
pub const NO_EXECUTE: &str = "NoExecute";
