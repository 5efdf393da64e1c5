//! The values of `status.phase`, by kind.

/// Phases of a Pod.
pub mod pod {
    pub const PENDING: &str = "Pending";
    pub const RUNNING: &str = "Running";
    pub const SUCCEEDED: &str = "Succeeded";
    pub const FAILED: &str = "Failed";
    pub const UNKNOWN: &str = "Unknown";
}

/// Phases of a Namespace.
pub mod namespace {
    pub const ACTIVE: &str = "Active";
    pub const TERMINATING: &str = "Terminating";
}

/// Phases of a PersistentVolume.
pub mod volume {
    pub const PENDING: &str = "Pending";
    pub const AVAILABLE: &str = "Available";
    pub const BOUND: &str = "Bound";
    pub const RELEASED: &str = "Released";
    pub const FAILED: &str = "Failed";
}

/// Phases of a PersistentVolumeClaim.
pub mod claim {
    pub const PENDING: &str = "Pending";
    pub const BOUND: &str = "Bound";
    pub const LOST: &str = "Lost";
}
