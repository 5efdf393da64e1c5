//! The privileges that tests need.

/// Root in an unprivileged container may not mount, so the user ID is not enough.
pub fn may_mount() -> bool {
    std::process::Command::new("unshare").args(["--mount", "true"]).output().is_ok_and(|output| output.status.success())
}
