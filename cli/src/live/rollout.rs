//! How far the rollout of a workload is. Pure.

use objects::{
    annotation::REVISION,
    condition::{self, Condition},
    meta::is_deleting,
    reason,
};
use proto::{
    Kind as _,
    k8s::{
        batch::v1::{CronJob, Job},
        meta::v1::ObjectMeta,
    },
};

use super::item::{Health, Item};

#[derive(Debug, Default)]
pub struct Rollout {
    pub desired: i32,
    pub ready: i32,
    /// The number of a Deployment's revision.
    pub revision: String,
    pub text: String,
    pub health: Health,
}

/// Numbers of pods, and what holds for the workload as a whole.
#[derive(Default)]
struct Replicas {
    desired: i32,
    ready: i32,
    /// Those of the present template, for workloads with revisions.
    updated: Option<i32>,
    /// Those of other templates, which are deleted once they are replaced.
    old: i32,
    is_paused: bool,
    observed_generation: i64,
    failure: Option<String>,
}

/// The rollout of a workload; that of other objects is empty.
pub fn of(item: &Item) -> Rollout {
    let replicas = match item {
        Item::Deployment(deployment) => {
            let (spec, status) =
                (deployment.spec.as_ref(), deployment.status.as_ref().map(|status| (status, &status.conditions)));
            let (status, conditions) = status.unzip();
            let updated = status.map_or(0, |status| status.updated_replicas);
            Replicas {
                desired: spec.and_then(|spec| spec.replicas).unwrap_or(1),
                ready: status.map_or(0, |status| status.ready_replicas),
                updated: Some(updated),
                old: status.map_or(0, |status| status.replicas - updated),
                is_paused: spec.is_some_and(|spec| spec.paused),
                observed_generation: status.map_or(0, |status| status.observed_generation),
                failure: conditions.and_then(|conditions| failure(conditions)),
            }
        }
        Item::StatefulSet(set) => {
            let status = set.status.clone().unwrap_or_default();
            Replicas {
                desired: set.spec.as_ref().and_then(|spec| spec.replicas).unwrap_or(1),
                ready: status.ready_replicas,
                updated: Some(status.updated_replicas),
                observed_generation: status.observed_generation,
                ..Replicas::default()
            }
        }
        Item::DaemonSet(set) => {
            let status = set.status.clone().unwrap_or_default();
            Replicas {
                desired: status.desired_number_scheduled,
                ready: status.number_ready,
                updated: Some(status.updated_number_scheduled),
                observed_generation: status.observed_generation,
                ..Replicas::default()
            }
        }
        Item::ReplicaSet(set) => {
            let status = set.status.clone().unwrap_or_default();
            Replicas {
                desired: set.spec.as_ref().and_then(|spec| spec.replicas).unwrap_or(1),
                ready: status.ready_replicas,
                observed_generation: status.observed_generation,
                failure: failure(&status.conditions),
                ..Replicas::default()
            }
        }
        Item::ReplicationController(controller) => {
            let status = controller.status.clone().unwrap_or_default();
            Replicas {
                desired: controller.spec.as_ref().and_then(|spec| spec.replicas).unwrap_or(1),
                ready: status.ready_replicas,
                observed_generation: status.observed_generation,
                failure: failure(&status.conditions),
                ..Replicas::default()
            }
        }
        Item::Job(job) => return of_job(job),
        Item::CronJob(job) => return of_cron_job(job),
        Item::Node(_) | Item::Pod(_) | Item::Event(_) | Item::Namespace(_) => return Rollout::default(),
    };
    let (text, health) = progress(item.meta(), &replicas);
    let revision = item.meta().annotations.get(REVISION).cloned().unwrap_or_default();
    Rollout { desired: replicas.desired, ready: replicas.ready, revision, text, health }
}

fn failure<C: Condition>(conditions: &[C]) -> Option<String> {
    let failed = conditions.iter().find(|condition| {
        (condition.kind() == condition::REPLICA_FAILURE && condition.status() == condition::TRUE)
            || condition.reason() == reason::PROGRESS_DEADLINE_EXCEEDED
    });
    failed.map(|condition| match condition.message() {
        "" => condition.reason().to_owned(),
        message => message.to_owned(),
    })
}

fn progress(meta: &ObjectMeta, replicas: &Replicas) -> (String, Health) {
    let Replicas { desired, ready, old, .. } = *replicas;
    let updated = replicas.updated.unwrap_or(desired);
    if is_deleting(meta) {
        ("Being deleted".to_owned(), Health::Progressing)
    } else if let Some(failure) = &replicas.failure {
        (failure.clone(), Health::Failing)
    } else if replicas.is_paused {
        ("Paused".to_owned(), Health::Progressing)
    } else if replicas.observed_generation < meta.generation {
        ("Waiting for the controller".to_owned(), Health::Progressing)
    } else if updated < desired {
        (format!("{updated} of {desired} pods are running the new revision"), Health::Progressing)
    } else if old > 0 {
        (format!("{old} pods from old revisions remain"), Health::Progressing)
    } else if ready < desired {
        (format!("{} of {desired} pods are not ready", desired - ready), Health::Progressing)
    } else if desired == 0 {
        ("Scaled to 0".to_owned(), Health::Finished)
    } else {
        ("All pods are ready".to_owned(), Health::Healthy)
    }
}

fn of_job(job: &Job) -> Rollout {
    let (spec, status) = (job.spec.clone().unwrap_or_default(), job.status.clone().unwrap_or_default());
    let (text, health) = if let Some(failed) =
        condition::find(&status.conditions, condition::FAILED).filter(|condition| condition.status == condition::TRUE)
    {
        (if failed.message.is_empty() { condition::FAILED.to_owned() } else { failed.message.clone() }, Health::Failing)
    } else if condition::is_true(&status.conditions, condition::COMPLETE) {
        (condition::COMPLETE.to_owned(), Health::Finished)
    } else if spec.suspend == Some(true) {
        (condition::SUSPENDED.to_owned(), Health::Finished)
    } else if status.failed > 0 {
        (format!("{} running, {} failed", status.active, status.failed), Health::Failing)
    } else {
        (format!("{} running", status.active), Health::Progressing)
    };
    let desired = spec.completions.or(spec.parallelism).unwrap_or(1);
    Rollout { desired, ready: status.succeeded, text, health, ..Rollout::default() }
}

fn of_cron_job(job: &CronJob) -> Rollout {
    let spec = job.spec.clone().unwrap_or_default();
    let active = job.status.as_ref().map_or(0, |status| status.active.len()) as i32;
    let (text, health) = match (spec.suspend == Some(true), active) {
        (true, _) => (condition::SUSPENDED.to_owned(), Health::Finished),
        (false, 0) => (spec.schedule, Health::Healthy),
        (false, active) => (format!("{}, {active} running", spec.schedule), Health::Healthy),
    };
    let is_deleted = is_deleting(job.meta());
    let text = if is_deleted { "Being deleted".to_owned() } else { text };
    Rollout { desired: active, ready: active, text, health, ..Rollout::default() }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use expect_test::expect;
    use proto::k8s::apps::v1::{Deployment, DeploymentCondition, DeploymentSpec, DeploymentStatus};

    use super::*;

    #[test]
    fn a_rollout_is_followed_to_its_end() {
        let deployment = |numbers: [i32; 4]| {
            let [desired, replicas, updated_replicas, ready_replicas] = numbers;
            let mut deployment = Deployment {
                spec: Some(DeploymentSpec { replicas: Some(desired), ..Default::default() }),
                status: Some(DeploymentStatus {
                    observed_generation: 2,
                    replicas,
                    updated_replicas,
                    ready_replicas,
                    ..Default::default()
                }),
                ..Default::default()
            };
            deployment.meta_mut().generation = 2;
            deployment
        };
        let mut unseen = deployment([3, 3, 3, 3]);
        unseen.meta_mut().generation = 3;
        let mut failed = deployment([3, 3, 3, 2]);
        failed.status.get_or_insert_default().conditions = vec![DeploymentCondition {
            r#type: "Progressing".into(),
            status: "False".into(),
            reason: "ProgressDeadlineExceeded".into(),
            message: "ReplicaSet \"web\" has timed out progressing.".into(),
            ..Default::default()
        }];
        let steps = [
            unseen,
            deployment([3, 4, 1, 3]),
            deployment([3, 4, 3, 3]),
            deployment([3, 3, 3, 2]),
            deployment([3, 3, 3, 3]),
            deployment([0, 0, 0, 0]),
            failed,
        ];
        let texts = steps.map(|step| {
            let rollout = of(&Item::Deployment(Arc::new(step)));
            format!("{}/{} {:?}: {}", rollout.ready, rollout.desired, rollout.health, rollout.text)
        });
        expect![[r#"
            3/3 Progressing: Waiting for the controller
            3/3 Progressing: 1 of 3 pods are running the new revision
            3/3 Progressing: 1 pods from old revisions remain
            2/3 Progressing: 1 of 3 pods are not ready
            3/3 Healthy: All pods are ready
            0/0 Finished: Scaled to 0
            2/3 Failing: ReplicaSet "web" has timed out progressing."#]]
        .assert_eq(&texts.join("\n"));
    }
}
