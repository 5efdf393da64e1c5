//! How `apply` and `replace` delete: objects that are pruned, and those that `--force` creates anew.

use std::time::Duration;

use api_client::Target;
use proto::k8s::meta::v1::DeleteOptions;

use crate::{
    duration,
    session::{Session, is_not_found},
    watch::wait_until_deleted,
};

/// Flags for the deletions of commands other than `delete`.
#[derive(Clone, Debug, Default, clap::Args)]
pub struct DeletionFlags {
    /// Delete and recreate objects; with apply, this affects only objects that cannot be patched
    #[arg(long, num_args = 0..=1, require_equals = true, default_value_t = false, default_missing_value = "true")]
    pub force: bool,
    /// How to delete dependent objects: background, foreground or orphan [default: background]
    #[arg(long, num_args = 0..=1, require_equals = true, default_missing_value = "background", value_parser = propagation)]
    pub cascade: Option<String>,
    /// Termination grace period, in seconds; -1 uses each pod's own setting
    #[arg(long, allow_negative_numbers = true)]
    pub grace_period: Option<i64>,
    /// Maximum time to wait for an object to be deleted, such as 30s or 5m; 0s waits indefinitely
    #[arg(long, value_name = "SPAN", default_value = "0s", value_parser = duration::limit)]
    pub timeout: Duration,
    /// Wait until pruned objects have been deleted; --force always waits
    #[arg(long, num_args = 0..=1, require_equals = true, default_value_t = false, default_missing_value = "true")]
    pub wait: bool,
}

/// The propagation policy for a value of `--cascade`.
///
/// # Errors
/// If it has none.
pub fn propagation(cascade: &str) -> anyhow::Result<String> {
    Ok(match cascade {
        "background" | "true" => "Background".into(),
        "foreground" => "Foreground".into(),
        "orphan" | "false" => "Orphan".into(),
        other => {
            anyhow::bail!("invalid cascade value ({other}). Must be \"background\", \"foreground\", or \"orphan\"")
        }
    })
}

impl DeletionFlags {
    pub fn options(&self) -> DeleteOptions {
        DeleteOptions {
            grace_period_seconds: self.grace_period.filter(|seconds| *seconds >= 0),
            propagation_policy: Some(self.cascade.clone().unwrap_or_else(|| "Background".to_owned())),
            ..Default::default()
        }
    }

    /// Deletes an object if it exists, and waits until it is gone.
    ///
    /// # Errors
    /// If the server refuses it, or the time is over.
    pub async fn remove(&self, session: &Session, target: Target) -> anyhow::Result<()> {
        let deleted = match session.delete(target.clone(), self.options()).await {
            Err(error) if is_not_found(&error) => return Ok(()),
            deleted => deleted?,
        };
        if deleted.gone {
            return Ok(());
        }
        let uid = proto::envelope::metadata(&deleted.object.unwrap_or_default().raw)?.uid;
        duration::within(self.timeout, wait_until_deleted(session, target, &uid)).await
    }
}
