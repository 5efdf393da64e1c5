//! Growth tests of workloads and garbage collection.

use std::ops::ControlFlow;

use client_testing::FakeApi;
use controller_runtime::Action;
use objects::{
    finalizer,
    job::{COMPLETION_INDEX, TRACKING_FINALIZER},
    label,
    meta::controlled_by,
};
use proto::{
    Kind, Resource,
    k8s::{
        apps::v1::{ControllerRevision, DaemonSet, Deployment, ReplicaSet, StatefulSet},
        batch::v1::{CronJob, Job, JobCondition},
        core::v1::{
            ConfigMap, Node, PersistentVolumeClaim, Pod, PodTemplateSpec, ReplicationController, ResourceQuota,
        },
        meta::v1::LabelSelector,
    },
};

use super::{Change, assert_constant, ready_node};
use crate::{
    revisions::{self, HasRevisions, Revisions},
    testing::{ago, labels, named, pod, ready, running},
};

const WEB: [(&str, &str); 1] = [("app", "web")];

/// A workload named "web".
macro_rules! workload {
    ($kind:ty) => {{
        let mut workload: $kind = named("web");
        let spec = workload.spec.get_or_insert_default();
        spec.selector = Some(LabelSelector { match_labels: labels(&WEB), ..LabelSelector::default() });
        spec.template = Some(template("a"));
        workload
    }};
}

fn template(version: &str) -> PodTemplateSpec {
    let mut template = PodTemplateSpec::default();
    let meta = template.metadata.get_or_insert_default();
    (meta.labels, meta.annotations) = (labels(&WEB), labels(&[("version", version)]));
    template.spec.get_or_insert_default().restart_policy = "Never".into();
    template
}

/// Stores the ready pods web-0, web-1 and so on.
fn put_pods(fake: &FakeApi, owner: &impl Kind, size: usize, adjust: impl Fn(&mut Pod, usize)) {
    fake.put(&ready_node(0));
    for number in 0..size {
        let mut pod = ready(running(pod(&format!("web-{number}"), &WEB), "n0", "10.0.0.1"), 60);
        pod.meta_mut().owner_references = vec![controlled_by(owner)];
        adjust(&mut pod, number);
        fake.put(&pod);
    }
}

fn put_revision(fake: &FakeApi, owner: &impl HasRevisions) -> ControllerRevision {
    let ControlFlow::Break(actions) = revisions::history(owner, &Revisions::default()) else { panic!("has a history") };
    let [Action::Create(write)] = &actions[..] else { panic!("no revision is created") };
    fake.put(&write.object.decode_as::<ControllerRevision>().unwrap())
}

fn edit<K: Resource>(fake: &FakeApi, name: &str, edit: impl FnOnce(&mut K)) {
    fake.edit(if K::NAMESPACED { "default" } else { "" }, name, edit);
}

/// Does the work of the scheduler and the kubelets.
fn advance_pods(fake: &FakeApi, _: usize) {
    let revision = fake.revision();
    for pod in fake.list::<Pod>() {
        if objects::pod::is_deleting(&pod) {
            fake.remove::<Pod>("default", &pod.meta().name);
        } else if !objects::pod::is_ready(&pod) && !objects::pod::is_terminal(&pod) {
            let node = objects::daemon_placement::node_of(&pod).unwrap_or("n0").to_owned();
            fake.put(&ready(running(pod, &node, "10.0.0.1"), 60));
        }
    }
    assert!(fake.revision() > revision, "no pod is starting or stopping");
}

/// Checks the changes that all workloads have in common, and then `more`.
async fn assert_workload(budget: &str, populate: fn(&FakeApi, usize), more: impl IntoIterator<Item = Change>) {
    let mut changes = vec![
        Change::new("a pod becomes unready", |fake, _| {
            edit(fake, "web-7", |pod: &mut Pod| pod.status.as_mut().unwrap().conditions.clear())
        }),
        Change::new("the pod recovers", advance_pods),
        Change::new("a pod is deleted", |fake, _| assert!(fake.remove::<Pod>("default", "web-8"))),
        Change::new("its replacement starts", advance_pods),
        Change::new("a pod is orphaned", |fake, _| {
            edit(fake, "web-9", |pod: &mut Pod| pod.meta_mut().owner_references.clear())
        }),
        Change::new("an unrelated pod is created", |fake, _| drop(fake.put(&ready(pod("other", &[]), 0)))),
    ];
    changes.extend(more);
    budgets::check(&[(budget, assert_constant(populate, &changes).await[0])]);
}

#[tokio::test]
async fn deployment_changes_read_a_constant_number_of_objects() {
    fn populate(fake: &FakeApi, size: usize) {
        let (mut deployment, mut set) = (workload!(Deployment), workload!(ReplicaSet));
        let spec = deployment.spec.as_mut().unwrap();
        spec.replicas = size.try_into().ok();
        spec.strategy.get_or_insert_default().r#type = "Recreate".into();
        set.spec.as_mut().unwrap().replicas = spec.replicas;
        set.meta_mut().owner_references = vec![controlled_by(&fake.put(&deployment))];
        (set.meta_mut().uid, set.meta_mut().labels) = ("set-uid".into(), labels(&WEB));
        put_pods(fake, &fake.put(&set), size, |_, _| {});
    }
    fn scale(fake: &FakeApi, size: usize) {
        edit(fake, "web", |deployment: &mut Deployment| {
            deployment.spec.as_mut().unwrap().replicas = size.try_into().ok()
        });
    }
    let more = [
        Change::new("scale up", |fake, size| scale(fake, size + 1)),
        Change::new("the new pod starts", advance_pods),
        // It compares the stored ranks of all pods.
        Change::new("scale down", scale).affecting_all(1),
        Change::new("the surplus pod stops", advance_pods),
    ];
    assert_workload("deployment.pod_status.reads", populate, more).await;
}

#[tokio::test]
async fn unrelated_owners_and_orphans_are_not_read() {
    fn populate(fake: &FakeApi, size: usize) {
        let controller = |name: &str, replicas| {
            let mut controller: ReplicationController = named(name);
            let spec = controller.spec.get_or_insert_default();
            (spec.replicas, spec.selector, spec.template) =
                (Some(replicas), labels(&[("app", name)]), Some(template("a")));
            controller.status.get_or_insert_default().observed_generation = 1;
            fake.put(&controller)
        };
        put_pods(fake, &controller("web", 10), 10, |_, _| {});
        for number in 0..size {
            controller(&format!("idle-{number}"), 0);
            fake.put(&ready(pod(&format!("bare-{number}"), &[("app", "bare")]), 0));
        }
        for number in 0..size / 10 {
            let mut finished = pod(&format!("finished-{number}"), &WEB);
            finished.status.get_or_insert_default().phase = "Succeeded".into();
            fake.put(&finished);
        }
        fake.put(&named::<ResourceQuota>("quota"));
    }
    let more = [Change::new("a quota changes", |fake, _| {
        edit(fake, "quota", |quota: &mut ResourceQuota| quota.meta_mut().labels = labels(&WEB))
    })];
    assert_workload("replicationcontroller.pod_status.reads", populate, more).await;
}

#[tokio::test]
async fn daemon_set_changes_read_a_constant_number_of_objects() {
    fn populate(fake: &FakeApi, size: usize) {
        let set = fake.put(&workload!(DaemonSet));
        let revision = put_revision(fake, &set);
        put_pods(fake, &set, size, |pod, number| {
            pod.spec.as_mut().unwrap().node_name.clone_from(&fake.put(&ready_node(number)).meta().name);
            pod.meta_mut().labels.extend(revision.meta().labels.clone());
        });
    }
    let more = [
        Change::new("a node is labeled", |fake, _| {
            edit(fake, "n5", |node: &mut Node| node.meta_mut().labels = labels(&WEB))
        }),
        Change::new("a node joins", |fake, _| drop(fake.put(&ready_node(5000)))),
        Change::new("its pod starts", advance_pods),
        Change::new("the template changes", |fake, _| {
            edit(fake, "web", |set: &mut DaemonSet| set.spec.as_mut().unwrap().template = Some(template("b")))
        })
        .affecting_all(4),
        Change::new("an old pod stops", advance_pods),
        Change::new("a new pod starts", advance_pods),
    ];
    assert_workload("daemonset.pod_status.reads", populate, more).await;
}

#[tokio::test]
async fn stateful_set_changes_read_a_constant_number_of_objects() {
    fn populate(fake: &FakeApi, size: usize) {
        let mut set = workload!(StatefulSet);
        set.spec.as_mut().unwrap().replicas = size.try_into().ok();
        let revision = put_revision(fake, &fake.put(&set));
        put_pods(fake, &set, size, |pod, _| {
            let identity = labels(&[
                (label::CONTROLLER_REVISION_HASH, revision.meta().name.as_str()),
                (label::STATEFUL_SET_POD_NAME, pod.meta().name.as_str()),
            ]);
            pod.meta_mut().labels.extend(identity);
        });
    }
    fn scale(fake: &FakeApi, size: usize) {
        edit(fake, "web", |set: &mut StatefulSet| set.spec.as_mut().unwrap().replicas = size.try_into().ok());
    }
    let more = [
        Change::new("a claim is created", |fake, _| drop(fake.put(&named::<PersistentVolumeClaim>("data-web-3")))),
        Change::new("scale up", |fake, size| scale(fake, size + 1)),
        Change::new("the new pod starts", advance_pods),
        Change::new("scale down", scale),
        Change::new("the surplus pod stops", advance_pods),
        Change::new("the template changes", |fake, _| {
            edit(fake, "web", |set: &mut StatefulSet| set.spec.as_mut().unwrap().template = Some(template("b")))
        }),
        Change::new("an old pod stops", advance_pods),
        Change::new("a new pod starts", advance_pods),
    ];
    assert_workload("statefulset.pod_status.reads", populate, more).await;
}

/// Half of the Job's pods have succeeded, and its CronJob keeps a long history.
#[tokio::test]
async fn job_changes_read_a_constant_number_of_objects() {
    fn populate(fake: &FakeApi, size: usize) {
        let mut cron: CronJob = named("cron");
        cron.spec.get_or_insert_default().suspend = Some(true);
        let mut job = workload!(Job);
        job.meta_mut().owner_references = vec![controlled_by(&fake.put(&cron))];
        for number in 0..size / 10 {
            let mut earlier: Job = named(&format!("earlier-{number}"));
            earlier.meta_mut().owner_references = vec![controlled_by(&cron)];
            let complete = JobCondition { r#type: "Complete".into(), status: "True".into(), ..JobCondition::default() };
            earlier.status.get_or_insert_default().conditions = vec![complete];
            fake.put(&earlier);
        }
        let spec = job.spec.as_mut().unwrap();
        (spec.parallelism, spec.completions) = ((size / 2).try_into().ok(), Some(5000));
        spec.completion_mode = Some("Indexed".into());
        job.status.get_or_insert_default().completed_indexes = format!("{}-{}", size / 2, size - 1);
        put_pods(fake, &fake.put(&job), size, |pod, number| {
            pod.meta_mut().annotations.insert(COMPLETION_INDEX.into(), number.to_string());
            if number < size / 2 {
                pod.meta_mut().finalizers = vec![TRACKING_FINALIZER.into()];
            } else {
                pod.status.as_mut().unwrap().phase = "Succeeded".into();
            }
        });
    }
    fn finish(fake: &FakeApi, name: &str, phase: &str) {
        edit(fake, name, |pod: &mut Pod| pod.status.as_mut().unwrap().phase = phase.into());
    }
    let more = [
        Change::new("a pod succeeds", |fake, _| finish(fake, "web-1", "Succeeded")),
        Change::new("the next pod starts", advance_pods),
        Change::new("scale down", |fake, size| {
            edit(fake, "web", |job: &mut Job| job.spec.as_mut().unwrap().parallelism = (size / 2 - 1).try_into().ok());
        }),
        Change::new("the surplus pod stops", advance_pods),
        Change::new("a pod fails", |fake, _| finish(fake, "web-2", "Failed")),
        Change::new("finished pods are collected", |_, _| {}).waking("podgc", "", "pods"),
    ];
    assert_workload("job.pod_status.reads", populate, more).await;
}

#[tokio::test]
async fn jobs_do_not_read_pods_that_wait_for_their_index_backoff() {
    fn fail(pod: &mut Pod) {
        pod.meta_mut().creation_timestamp = Some(ago(0));
        pod.status.as_mut().unwrap().phase = "Failed".into();
    }
    fn populate(fake: &FakeApi, size: usize) {
        let mut job = workload!(Job);
        let spec = job.spec.as_mut().unwrap();
        (spec.parallelism, spec.completions) = (size.try_into().ok(), size.try_into().ok());
        (spec.backoff_limit, spec.backoff_limit_per_index) = (Some(i32::MAX), Some(1));
        spec.completion_mode = Some("Indexed".into());
        put_pods(fake, &fake.put(&job), size, |pod, number| {
            pod.meta_mut().annotations.insert(COMPLETION_INDEX.into(), number.to_string());
            pod.meta_mut().finalizers = vec![TRACKING_FINALIZER.into()];
            if number > 2 {
                fail(pod);
            }
        });
    }
    let changes = [
        Change::new("a pod fails", |fake, _| edit(fake, "web-0", fail)),
        Change::new("a pod succeeds", |fake, size| {
            assert_eq!(fake.list::<Pod>().len(), size, "a pod was replaced during its backoff");
            edit(fake, "web-1", |pod: &mut Pod| pod.status.as_mut().unwrap().phase = "Succeeded".into());
        }),
    ];
    assert_constant(populate, &changes).await;
}

#[tokio::test]
async fn foreground_deletion_does_not_read_the_remaining_dependents() {
    fn populate(fake: &FakeApi, size: usize) {
        let mut set = workload!(ReplicaSet);
        set.meta_mut().deletion_timestamp = Some(ago(0));
        set.meta_mut().finalizers = vec![finalizer::FOREGROUND_DELETION.into()];
        put_pods(fake, &fake.put(&set), size, |pod, _| pod.meta_mut().deletion_timestamp = Some(ago(0)));
    }
    let changes = [
        Change::new("a dependent is removed", |fake, _| assert!(fake.remove::<Pod>("default", "web-0"))),
        Change::new("a dependent is added", |fake, _| {
            let mut late: ConfigMap = named("late");
            late.meta_mut().owner_references = vec![controlled_by(&fake.list::<ReplicaSet>()[0])];
            fake.put(&late);
        }),
        Change::new("abandoned pods are collected", |_, _| {}).waking("podgc", "", "pods"),
    ];
    budgets::check(&[("garbage.dependent_removal.reads", assert_constant(populate, &changes).await[0])]);
}
