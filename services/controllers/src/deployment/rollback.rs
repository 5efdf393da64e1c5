//! Rollbacks that a deprecated annotation requests. Pure.
//!
//! See <https://github.com/kubernetes/kubernetes/blob/v1.36.0/pkg/controller/deployment/rollback.go>.

use api_client::events::WARNING;
use controller_runtime::Action;
use objects::meta::is_deleting;
use proto::{Kind, k8s::apps::v1::Deployment};

use super::{
    revision::{OWN, ROLLBACK_TO, revision, without_hash},
    rollout::Rollout,
};

/// The requested revision; 0 means the previous one.
pub fn requested(deployment: &Deployment) -> Option<i64> {
    deployment.meta().annotations.get(ROLLBACK_TO)?.parse().ok()
}

/// The actions that answer a request and remove it; `None` if no request is due.
pub fn plan(deployment: &Deployment, rollout: &Rollout<'_>) -> Option<Vec<Action>> {
    let requested = requested(deployment)?;
    if is_deleting(deployment.meta()) || deployment.spec.as_ref()?.paused {
        return None;
    }
    let mut updated = deployment.clone();
    updated.meta_mut().annotations.remove(ROLLBACK_TO);
    if deployment.status.as_ref().is_some_and(|status| status.observed_generation >= deployment.meta().generation) {
        // Release 0.4 ignored this request, and an upgrade must not replace pods.
        return Some(vec![Action::update(&updated)]);
    }
    let wanted = if requested == 0 { rollout.newest_revision() - 1 } else { requested };
    let Some(set) = rollout.old.iter().copied().find(|set| wanted > 0 && revision(set) == wanted) else {
        let (reason, cause) = if rollout.new.is_some_and(|new| revision(new) == wanted) {
            ("DeploymentRollbackTemplateUnchanged", "is the current one")
        } else {
            ("DeploymentRollbackRevisionNotFound", "does not exist")
        };
        let message = format!("Cannot roll back because the requested revision {cause}; see `stay rollout history`");
        return Some(vec![Action::update(&updated), Action::event(deployment, WARNING, reason, message)]);
    };
    updated.spec.as_mut()?.template = set.spec.as_ref()?.template.clone().map(without_hash);
    let annotations = &mut updated.meta_mut().annotations;
    annotations.retain(|key, _| OWN.contains(&key.as_str()));
    annotations.extend(set.meta().annotations.clone().into_iter().filter(|(key, _)| !OWN.contains(&key.as_str())));
    let done = ("DeploymentRollback", "Rolled back {remark}");
    let failed = ("FailedUpdate", "Failed to roll back {remark}: {error}");
    Some(vec![Action::update(&updated).remark(format!("to revision {wanted}")).with_event(deployment, done, failed)])
}
