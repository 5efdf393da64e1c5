//! Commands that change what a pod is made of: most of its own fields are fixed once it exists.

use objects::{label::POD_TEMPLATE_HASH, meta::controller_of};
use proto::{
    Kind,
    k8s::{
        apps::v1::{DaemonSet, Deployment, ReplicaSet, StatefulSet},
        batch::v1::{CronJob, Job},
        core::v1::{Pod, ReplicationController},
    },
};
use shell_command::{Command, command};

use crate::report::{ObjectRef, Remedy};

/// Digits at the end of the name of a CronJob's Job: the minute for which it was created.
const MINUTE_DIGITS: usize = 8;

/// The object with the pod's template: its Deployment rather than its ReplicaSet, its CronJob rather than its Job. A
/// pod without a controller is its own.
pub fn template_owner(pod: &Pod) -> ObjectRef {
    let meta = pod.meta();
    let Some(owner) = controller_of(meta) else { return ObjectRef::of(pod) };
    let hash = meta.labels.get(POD_TEMPLATE_HASH).map(|hash| format!("-{hash}"));
    let deployment = hash.and_then(|hash| owner.name.strip_suffix(&hash)).filter(|_| owner.kind == ReplicaSet::KIND);
    if let Some(deployment) = deployment {
        return ObjectRef::named::<Deployment>(&meta.namespace, deployment);
    }
    if let Some(cron) = cron_job(&owner.name).filter(|_| owner.kind == Job::KIND) {
        return ObjectRef::named::<CronJob>(&meta.namespace, cron);
    }
    ObjectRef::new(&owner.api_version, &owner.kind, &meta.namespace, &owner.name)
}

/// `backup-28391234`
fn cron_job(job: &str) -> Option<&str> {
    let (cron, minute) = job.rsplit_once('-')?;
    (minute.len() == MINUTE_DIGITS && minute.bytes().all(|byte| byte.is_ascii_digit())).then_some(cron)
}

/// `deployment/web -n shop`
pub fn argument(object: &ObjectRef) -> Command {
    match object.namespace.as_str() {
        "" => command!("{}", object.to_string()),
        namespace => command!("{} -n {}", object.to_string(), namespace),
    }
}

/// Whether the template can be changed, for new pods at least.
fn has_changeable_template(owner: &ObjectRef) -> bool {
    let kinds = [
        Deployment::KIND,
        StatefulSet::KIND,
        DaemonSet::KIND,
        ReplicaSet::KIND,
        ReplicationController::KIND,
        CronJob::KIND,
    ];
    kinds.contains(&owner.kind.as_str())
}

/// `stay set image`, `resources` or `env` of the pod's template; where that cannot be changed, what to do instead.
pub fn set(pod: &Pod, text: &str, what: &str, arguments: impl Into<Command>) -> Remedy {
    set_at(&template_owner(pod), text, what, arguments)
}

/// As [`set`], for the object with the template.
pub fn set_at(owner: &ObjectRef, text: &str, what: &str, arguments: impl Into<Command>) -> Remedy {
    // The image is the one field of a pod that can be changed.
    if has_changeable_template(owner) || (owner.kind == Pod::KIND && what == "image") {
        return Remedy::new(text, command!("stay set {} {} {}", what, argument(owner), arguments.into()));
    }
    let text = format!("{text} in the manifest of {owner}, and recreate it");
    Remedy::new(text, "stay replace --force -f FILE")
}

/// Where a field of the pod's template is: `spec.template.spec.nodeSelector of deployment/web`.
pub fn field(pod: &Pod, path: &str) -> String {
    let owner = template_owner(pod);
    match owner.kind.as_str() {
        Pod::KIND => format!("spec.{path} of {owner}"),
        CronJob::KIND => format!("spec.jobTemplate.spec.template.spec.{path} of {owner}"),
        _ => format!("spec.template.spec.{path} of {owner}"),
    }
}

#[cfg(test)]
mod tests {
    use proto::k8s::meta::v1::OwnerReference;

    use super::*;

    #[test]
    fn the_template_is_that_of_the_outermost_owner() {
        let owner = |kind: &str, name: &str| {
            let mut pod = Pod::default();
            pod.meta_mut().namespace = "shop".into();
            pod.meta_mut().labels.insert(POD_TEMPLATE_HASH.into(), "6d4b75cb6d".into());
            let (kind, name) = (kind.to_owned(), name.to_owned());
            pod.meta_mut().owner_references =
                vec![OwnerReference { kind, name, controller: Some(true), ..Default::default() }];
            argument(&template_owner(&pod)).to_string()
        };
        assert_eq!(owner("ReplicaSet", "web-6d4b75cb6d"), "deployment/web -n shop");
        assert_eq!(owner("ReplicaSet", "alone"), "replicaset/alone -n shop");
        assert_eq!(owner("Job", "backup-28391234"), "cronjob/backup -n shop");
        assert_eq!(owner("Job", "backup-1"), "job/backup-1 -n shop");
    }
}
