mod edge_cases;

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use client_testing::FakeApi;
use expect_test::expect;
use jiff::SignedDuration;
use objects::job::{COMPLETION_INDEX, CONTROLLER_UID, TRACKING_FINALIZER, end, is_true};
use proptest::prelude::*;
use proto::k8s::{
    batch::v1::{
        JobSpec, JobStatus, PodFailurePolicy, PodFailurePolicyOnExitCodesRequirement,
        PodFailurePolicyOnPodConditionsPattern, PodFailurePolicyRule, SuccessPolicy, SuccessPolicyRule,
    },
    core::v1::{Container, ContainerState, ContainerStateTerminated, ContainerStatus, PodCondition, PodTemplateSpec},
    meta::v1::LabelSelector,
};

use super::*;
use crate::{
    recount::{self, Random, assert_totals_equal_recount},
    testing::{ago, check, labels, named, now, pod, ready, running},
};

/// A Job that is stored with its defaults.
fn work(change: impl FnOnce(&mut JobSpec)) -> Job {
    let mut job: Job = named("work");
    let own = labels(&[(CONTROLLER_UID, "work-uid")]);
    let spec = job.spec.get_or_insert_default();
    spec.selector = Some(LabelSelector { match_labels: own.clone(), ..Default::default() });
    (spec.parallelism, spec.completions, spec.backoff_limit) = (Some(1), Some(1), Some(6));
    let mut template = PodTemplateSpec::default();
    template.metadata.get_or_insert_default().labels = own;
    let pod = template.spec.get_or_insert_default();
    pod.restart_policy = "Never".into();
    pod.containers = vec![Container { name: "main".into(), ..Default::default() }];
    spec.template = Some(template);
    change(spec);
    job
}

fn indexed(completions: i32, change: impl FnOnce(&mut JobSpec)) -> Job {
    work(|spec| {
        spec.completion_mode = Some("Indexed".into());
        (spec.completions, spec.parallelism) = (Some(completions), Some(completions));
        change(spec);
    })
}

fn with_status(mut job: Job, change: impl FnOnce(&mut JobStatus)) -> Job {
    let status = job.status.get_or_insert_default();
    status.start_time = Some(ago(60));
    (status.ready, status.terminating) = (Some(0), Some(0));
    status.uncounted_terminated_pods.get_or_insert_default();
    change(status);
    job
}

/// A pod of the Job, on a node.
fn member(name: &str) -> Pod {
    let mut pod = running(pod(name, &[(CONTROLLER_UID, "work-uid")]), "n1", "10.0.0.1");
    pod.meta_mut().owner_references = vec![objects::meta::controlled_by(&work(|_| ()))];
    pod.meta_mut().finalizers = vec![TRACKING_FINALIZER.into()];
    pod
}

fn of_index(mut pod: Pod, index: i32) -> Pod {
    pod.meta_mut().annotations.insert(COMPLETION_INDEX.into(), index.to_string());
    pod
}

/// The pod with its last phase, since so many seconds.
fn ended(mut pod: Pod, code: i32, since: i64) -> Pod {
    let status = pod.status.get_or_insert_default();
    status.phase = if code == 0 { "Succeeded" } else { "Failed" }.into();
    let terminated = ContainerStateTerminated { exit_code: code, finished_at: Some(ago(since)), ..Default::default() };
    let state = ContainerState { terminated: Some(terminated), ..Default::default() };
    status.container_statuses = vec![ContainerStatus { name: "main".into(), state: Some(state), ..Default::default() }];
    pod
}

fn observed(job: Job, pods: Vec<Pod>) -> Snapshot {
    let (job, pods) = (Arc::new(job), pods.into_iter().map(Arc::new).collect::<Vec<_>>());
    let mut failures = Failures::default();
    failures.learn(&job, &pods);
    recounted(job, pods, failures, now())
}

/// The snapshot with all pods.
fn recounted(job: Arc<Job>, pods: Vec<Arc<Pod>>, failures: Failures, now: Timestamp) -> Snapshot {
    let rules = PodRules::new(&job);
    let slots: Vec<_> =
        pods.iter().filter(|_| end(&job).is_none()).filter_map(|pod| rules.classify(pod, now)).collect();
    let held = slots.iter().filter_map(|slot| slot.detail.held_index).collect();
    Snapshot { job, counts: recount::count(slots), held, pods, waiting: Waiting::default(), failures, now }
}

#[tokio::test]
async fn running_totals_of_waiting_pods_equal_a_recount() {
    fn change(job: &mut Job, fake: &FakeApi, random: &mut Random) {
        // Most of these pods end in the future, so that they still wait as the test's clock advances.
        let failed = ended(member(&format!("failed{}", fake.revision())), 1, (-random.below(1000)).into());
        let mut failed = of_index(failed, random.below(12));
        failed.meta_mut().owner_references = vec![objects::meta::controlled_by(&*job)];
        fake.put(&failed);
        job.spec.as_mut().unwrap().parallelism = Some(random.below(8));
    }
    fn with_all_pods(_: &Jobs, fake: &FakeApi, seen: &Snapshot) -> Snapshot {
        recounted(seen.job.clone(), recount::list(fake), seen.failures.clone(), seen.now)
    }
    let job = indexed(12, |spec| (spec.backoff_limit, spec.backoff_limit_per_index) = (Some(12), Some(2)));
    assert_totals_equal_recount::<Jobs, _, _>(job, change, with_all_pods, |snapshot| snapshot.counts.clone()).await;
}

#[tokio::test]
async fn running_totals_equal_a_recount() {
    fn change(job: &mut Job, _: &FakeApi, random: &mut Random) {
        let spec = job.spec.as_mut().unwrap();
        match random.below(9) {
            0 => spec.suspend = Some(random.below(3) == 0),
            1 => spec.completions = Some(random.pick(&[3, 8, 30])),
            2 => spec.pod_replacement_policy = Some(random.pick(&["Failed", "TerminatingOrFailed"]).into()),
            3 | 4 => spec.backoff_limit_per_index = random.pick(&[None, Some(0), Some(2)]),
            5 => {
                (spec.completion_mode, spec.backoff_limit_per_index) =
                    (random.pick(&[None, Some("Indexed".into())]), None)
            }
            _ => spec.parallelism = Some(random.below(8)),
        }
    }
    fn with_all_pods(_: &Jobs, fake: &FakeApi, seen: &Snapshot) -> Snapshot {
        let (mut own, mut failures) = (recount::list::<Pod>(fake), seen.failures.clone());
        own.retain(|pod| is_pod_of(&*seen.job, pod) && end(&seen.job).is_none());
        failures.learn(&seen.job, &own);
        recounted(seen.job.clone(), recount::list(fake), failures, seen.now)
    }
    assert_totals_equal_recount::<Jobs, _, _>(indexed(6, |_| ()), change, with_all_pods, |snapshot| {
        (snapshot.counts.clone(), snapshot.held.clone(), snapshot.failures.retry_at())
    })
    .await;
}

fn acts(job: Job, pods: Vec<Pod>, expected: expect_test::Expect) {
    check(plan(&observed(job, pods)), expected);
}

#[test]
fn a_new_job_starts_as_many_pods_as_may_run_at_once() {
    let job = work(|spec| (spec.completions, spec.parallelism) = (Some(5), Some(2)));
    acts(
        job,
        vec![],
        expect![[r#"
        create pod/work-*
        create pod/work-*
        status job/work active=0 succeeded=0 failed=0
    "#]],
    );
}

/// The Job was resumed between the two writes that take a pod back. The deletion may fail.
#[test]
fn an_index_gets_no_second_pod_before_the_first_is_deleted() {
    let mut taken_back = of_index(member("a"), 0);
    taken_back.meta_mut().finalizers.clear();
    taken_back.meta_mut().annotations.insert(pods::SURPLUS.into(), "true".into());
    acts(with_status(indexed(1, |_| ()), |status| status.active = 1), vec![taken_back], expect!["delete pod/a\n"]);
}

/// The steps by which a pod is counted: a crash between any two of them changes nothing.
#[test]
fn a_pod_is_noted_then_released_then_counted() {
    let job = || with_status(work(|_| ()), |status| status.active = 1);
    acts(
        job(),
        vec![ended(member("a"), 0, 5)],
        expect![[r#"
        status job/work active=0 succeeded=0 failed=0 uncounted succeeded: a-uid SuccessCriteriaMet
    "#]],
    );
    let noted = with_status(job(), |status| {
        status.active = 0;
        status.uncounted_terminated_pods.as_mut().unwrap().succeeded = vec!["a-uid".into()];
        status.conditions = vec![end::condition("SuccessCriteriaMet", "True", "CompletionsReached", "", now())];
    });
    acts(
        noted.clone(),
        vec![ended(member("a"), 0, 5)],
        expect![[r#"
        update pod/a untracked
    "#]],
    );
    let mut released = ended(member("a"), 0, 5);
    released.meta_mut().finalizers.clear();
    acts(
        noted,
        vec![released],
        expect![[r#"
        event job/work Normal Completed: Job completed
        status job/work active=0 succeeded=1 failed=0 SuccessCriteriaMet Complete
    "#]],
    );
}

#[test]
fn a_failed_pod_is_replaced_later_each_time() {
    let job = || with_status(work(|_| ()), |_| ());
    acts(
        job(),
        vec![ended(member("a"), 1, 4)],
        expect![[r#"
        wake at 1970-01-12T13:46:46Z
        status job/work active=0 succeeded=0 failed=0 uncounted failed: a-uid
    "#]],
    );
    let others = vec![ended(member("a"), 1, 30), ended(member("b"), 1, 4)];
    acts(
        job(),
        others,
        expect![[r#"
        wake at 1970-01-12T13:46:56Z
        status job/work active=0 succeeded=0 failed=0 uncounted failed: a-uid,b-uid
    "#]],
    );
    acts(
        job(),
        vec![ended(member("a"), 1, 11)],
        expect![[r#"
        create pod/work-*
        status job/work active=0 succeeded=0 failed=0 uncounted failed: a-uid
    "#]],
    );
}

#[test]
fn too_many_failures_end_the_job_and_its_pods() {
    let job = work(|spec| (spec.backoff_limit, spec.parallelism, spec.completions) = (Some(0), Some(2), Some(2)));
    let job = with_status(job, |status| status.active = 2);
    let pods = || vec![ended(member("a"), 1, 4), member("b")];
    acts(
        job.clone(),
        pods(),
        expect![[r#"
        status job/work active=1 succeeded=0 failed=0 uncounted failed: a-uid FailureTarget
    "#]],
    );
    let failing = with_status(job, |status| {
        status.uncounted_terminated_pods.as_mut().unwrap().failed = vec!["a-uid".into()];
        let why = "Job has reached the specified backoff limit";
        status.conditions = vec![end::condition("FailureTarget", "True", "BackoffLimitExceeded", why, now())];
    });
    acts(
        failing.clone(),
        pods(),
        expect![[r#"
        update pod/a untracked
        delete pod/b
        status job/work active=1 succeeded=0 failed=0 uncounted failed: a-uid FailureTarget
    "#]],
    );
    // Its pods have ended and are counted.
    let failed = with_status(failing, |status| {
        status.uncounted_terminated_pods = Some(Default::default());
        (status.active, status.failed) = (0, 2);
    });
    acts(
        failed,
        vec![],
        expect![[r#"
        event job/work Warning BackoffLimitExceeded: Job has reached the specified backoff limit
        status job/work active=0 succeeded=0 failed=2 FailureTarget Failed
    "#]],
    );
}

#[test]
fn a_job_ends_at_its_deadline() {
    let job =
        |seconds| with_status(work(|spec| spec.active_deadline_seconds = Some(seconds)), |status| status.active = 1);
    acts(
        job(90),
        vec![member("a")],
        expect![[r#"
        wake at 1970-01-12T13:47:10Z
    "#]],
    );
    acts(
        job(60),
        vec![member("a")],
        expect![[r#"
        status job/work active=1 succeeded=0 failed=0 FailureTarget
    "#]],
    );
}

#[test]
fn a_suspended_job_takes_its_pods_back_without_counting_them() {
    let suspended = || with_status(work(|spec| spec.suspend = Some(true)), |status| status.active = 1);
    acts(
        suspended(),
        vec![member("a")],
        expect![[r#"
        update pod/a untracked
        event job/work Normal Suspended: Job suspended
        status job/work active=1 succeeded=0 failed=0 Suspended
    "#]],
    );
    let mut untracked = member("a");
    untracked.meta_mut().finalizers.clear();
    untracked.meta_mut().annotations.insert(pods::SURPLUS.into(), "true".into());
    acts(
        suspended(),
        vec![untracked],
        expect![[r#"
        delete pod/a
        event job/work Normal Suspended: Job suspended
        status job/work active=1 succeeded=0 failed=0 Suspended
    "#]],
    );
    let resumed = with_status(work(|_| ()), |status| {
        status.start_time = None;
        status.conditions = vec![end::condition("Suspended", "True", "JobSuspended", "Job suspended", now())];
    });
    acts(
        resumed,
        vec![],
        expect![[r#"
        create pod/work-*
        event job/work Normal Resumed: Job resumed
        status job/work active=0 succeeded=0 failed=0
    "#]],
    );
}

#[test]
fn a_work_queue_is_done_when_a_pod_succeeded_and_the_others_ended() {
    let queue =
        || with_status(work(|spec| (spec.completions, spec.parallelism) = (None, Some(3))), |status| status.active = 1);
    let done = || ended(member("a"), 0, 4);
    acts(
        queue(),
        vec![done(), ready(member("b"), 9)],
        expect![[r#"
        status job/work active=1 succeeded=0 failed=0 uncounted succeeded: a-uid
    "#]],
    );
    acts(
        queue(),
        vec![done()],
        expect![[r#"
        status job/work active=0 succeeded=0 failed=0 uncounted succeeded: a-uid SuccessCriteriaMet
    "#]],
    );
}

#[test]
fn each_index_gets_a_pod_that_knows_it() {
    let actions = plan(&observed(indexed(3, |_| ()), vec![of_index(member("b"), 1)]));
    let made: Vec<Pod> = actions
        .iter()
        .filter_map(|action| match action {
            Action::Create(write) => Some(write.object.decode_as().unwrap()),
            _ => None,
        })
        .collect();
    let last = &made[1];
    assert_eq!(made.iter().map(|pod| pod.meta().generate_name.as_str()).collect::<Vec<_>>(), ["work-0-", "work-2-"]);
    assert_eq!(
        (last.meta().labels[COMPLETION_INDEX].as_str(), last.meta().annotations[COMPLETION_INDEX].as_str()),
        ("2", "2")
    );
    let spec = last.spec.clone().unwrap();
    assert_eq!(spec.hostname, "work-2");
    let variable = &spec.containers[0].env[0];
    let path = &variable.value_from.as_ref().unwrap().field_ref.as_ref().unwrap().field_path;
    assert_eq!(
        (variable.name.as_str(), path.as_str()),
        ("JOB_COMPLETION_INDEX", "metadata.labels['batch.kubernetes.io/job-completion-index']")
    );
}

#[test]
fn indexes_are_completed_once_each() {
    let pods = vec![
        of_index(ended(member("a"), 0, 4), 0),
        of_index(ended(member("again"), 0, 4), 0),
        of_index(ended(member("c"), 0, 4), 2),
        of_index(ended(member("beyond"), 0, 4), 7),
        of_index(member("b"), 1),
        of_index(member("b-too"), 1),
    ];
    let job = with_status(indexed(3, |_| ()), |status| status.completed_indexes = "0".into());
    acts(
        job,
        pods,
        expect![[r#"
        update pod/a untracked
        update pod/again untracked
        update pod/beyond untracked
        update pod/b untracked
        status job/work active=2 succeeded=2 failed=0 indexes 0,2
    "#]],
    );
}

#[test]
fn an_index_has_its_own_failures() {
    let job = || {
        with_status(
            indexed(3, |spec| (spec.backoff_limit, spec.backoff_limit_per_index) = (Some(i32::MAX), Some(1))),
            |_| (),
        )
    };
    let failed_before = |mut pod: Pod, times: &str| {
        pod.meta_mut().annotations.insert("batch.kubernetes.io/job-index-failure-count".into(), times.into());
        pod
    };
    let pods = || {
        vec![
            of_index(failed_before(ended(member("a"), 1, 30), "0"), 0),
            of_index(failed_before(ended(member("b"), 1, 30), "1"), 1),
            of_index(failed_before(ended(member("c"), 1, 3), "0"), 2),
        ]
    };
    acts(
        job(),
        pods(),
        expect![[r#"
        create pod/work-0-*
        wake at 1970-01-12T13:46:47Z
        status job/work active=0 succeeded=0 failed=0 failed indexes 1 uncounted failed: b-uid
    "#]],
    );
    // Where all indexes have ended, one that failed fails the Job.
    let job = with_status(job(), |status| {
        (status.completed_indexes, status.succeeded) = ("0,2".into(), 2);
        status.failed_indexes = Some("1".into());
    });
    acts(
        job,
        vec![],
        expect![[r#"
        status job/work active=0 succeeded=2 failed=0 indexes 0,2 failed indexes 1 FailureTarget
    "#]],
    );
}

#[test]
fn the_failure_policy_decides_what_a_failure_means() {
    let rule = |action: &str, code| PodFailurePolicyRule {
        action: action.into(),
        on_exit_codes: Some(PodFailurePolicyOnExitCodesRequirement {
            operator: "In".into(),
            values: vec![code],
            ..Default::default()
        }),
        ..Default::default()
    };
    let disrupted = PodFailurePolicyOnPodConditionsPattern { r#type: "DisruptionTarget".into(), status: "True".into() };
    let rules = vec![
        rule("FailJob", 42),
        rule("Count", 3),
        PodFailurePolicyRule { action: "Ignore".into(), on_pod_conditions: vec![disrupted], ..Default::default() },
    ];
    let job =
        || with_status(work(|spec| spec.pod_failure_policy = Some(PodFailurePolicy { rules: rules.clone() })), |_| ());
    acts(
        job(),
        vec![ended(member("a"), 42, 30)],
        expect![[r#"
        status job/work active=0 succeeded=0 failed=0 uncounted failed: a-uid FailureTarget
    "#]],
    );
    let mut evicted = ended(member("a"), 137, 30);
    evicted.status.as_mut().unwrap().conditions =
        vec![PodCondition { r#type: "DisruptionTarget".into(), status: "True".into(), ..Default::default() }];
    acts(
        job(),
        vec![evicted],
        expect![[r#"
        update pod/a untracked
        create pod/work-*
    "#]],
    );
    // It is replaced once it has ended.
    let mut leaving = member("a");
    (leaving.meta_mut().deletion_timestamp, leaving.meta_mut().deletion_grace_period_seconds) =
        (Some(ago(0)), Some(30));
    acts(
        job(),
        vec![leaving],
        expect![[r#"
        status job/work active=0 succeeded=0 failed=0 terminating=1
    "#]],
    );
}

#[test]
fn a_success_policy_ends_the_job_early() {
    let rule = SuccessPolicyRule { succeeded_indexes: Some("0,2".into()), succeeded_count: Some(1) };
    let job = with_status(indexed(3, |spec| spec.success_policy = Some(SuccessPolicy { rules: vec![rule] })), |_| ());
    let pods = || vec![of_index(member("a"), 0), of_index(member("b"), 1), of_index(ended(member("c"), 0, 3), 2)];
    acts(
        job.clone(),
        pods(),
        expect![[r#"
        status job/work active=2 succeeded=1 failed=0 indexes 2 SuccessCriteriaMet
    "#]],
    );
    let succeeding = with_status(job, |status| {
        (status.completed_indexes, status.succeeded, status.active) = ("2".into(), 1, 2);
        status.conditions = vec![end::condition("SuccessCriteriaMet", "True", "SuccessPolicy", "", now())];
    });
    acts(
        succeeding,
        pods(),
        expect![[r#"
        update pod/c untracked
        delete pod/a
        delete pod/b
    "#]],
    );
}

#[test]
fn a_job_that_ended_is_deleted_after_its_time() {
    let job = |seconds| {
        with_status(work(|spec| spec.ttl_seconds_after_finished = Some(seconds)), |status| {
            let mut complete = end::condition("Complete", "True", "", "", now());
            complete.last_transition_time = Some(ago(60));
            status.conditions = vec![complete];
        })
    };
    acts(
        job(100),
        vec![],
        expect![[r#"
        wake at 1970-01-12T13:47:20Z
    "#]],
    );
    acts(
        job(60),
        vec![],
        expect![[r#"
        delete job/work
    "#]],
    );
}

#[test]
fn a_job_of_another_controller_is_left_alone() {
    acts(work(|spec| spec.managed_by = Some("example.org/queue".into())), vec![], expect![[""]]);
}

/// A version without rules for Jobs stored it.
#[test]
fn a_job_whose_pods_would_never_end_is_not_run() {
    let job = work(|spec| spec.template.as_mut().unwrap().spec.as_mut().unwrap().restart_policy = "Always".into());
    acts(
        job,
        vec![],
        expect![[r#"
            event job/work Warning InvalidRestartPolicy: The Job's pods would never finish: delete the Job and recreate it with restartPolicy OnFailure or Never
        "#]],
    );
}

#[test]
fn pods_are_adopted_with_the_finalizer_and_released_without_it() {
    let orphan = pod("orphan", &[(CONTROLLER_UID, "work-uid")]);
    let mut stray = member("stray");
    stray.meta_mut().labels.clear();
    let actions = plan(&observed(work(|_| ()), vec![orphan, stray]));
    let finalizers = |action: &Action| match action {
        Action::Update(write) => write.object.decode_as::<Pod>().unwrap().meta().finalizers.len(),
        _ => 9,
    };
    assert_eq!(actions.iter().map(finalizers).collect::<Vec<_>>(), [0, 1]);
    check(
        actions,
        expect![[r#"
        update pod/stray released
        update pod/orphan adopted
    "#]],
    );
}

/// A Job and its pods, changed as the API changes them, and by its rules.
struct Cluster {
    job: Job,
    pods: BTreeMap<String, Pod>,
    /// The uids of all pods that ended, or were deleted, while their end was to be counted.
    ended: BTreeSet<String>,
    /// Of those, the ones that still ran when the Job had succeeded: nobody waits for their end.
    ignored: BTreeSet<String>,
    jobs: Jobs,
    revision: u64,
    now: Timestamp,
}

impl Cluster {
    fn new(job: Job) -> Self {
        let (pods, ended, ignored) = Default::default();
        Self { job, pods, ended, ignored, jobs: Jobs::default(), revision: 100, now: now() }
    }

    fn plan(&self) -> Vec<Action> {
        let pods: Vec<Arc<Pod>> = self.pods.values().cloned().map(Arc::new).collect();
        let mut known = self.jobs.failures.lock();
        let (_, failures) = known.entry(Key::default()).or_default();
        failures.learn(&self.job, &pods);
        plan(&recounted(Arc::new(self.job.clone()), pods, failures.clone(), self.now))
    }

    /// Stores a pod, or removes it where nothing keeps it.
    fn store(&mut self, mut pod: Pod) {
        self.revision += 1;
        pod.meta_mut().resource_version = self.revision.to_string();
        let meta = pod.meta();
        let is_gone = meta.deletion_timestamp.is_some()
            && meta.finalizers.is_empty()
            && meta.deletion_grace_period_seconds == Some(0);
        if pods::is_tracked(&pod) && (objects::pod::is_terminal(&pod) || objects::pod::is_deleting(&pod)) {
            self.ended.insert(meta.uid.clone());
        }
        let name = meta.name.clone();
        if is_gone {
            self.pods.remove(&name)
        } else {
            self.pods.insert(name, pod)
        };
    }

    fn delete(&mut self, name: &str) {
        let Some(mut pod) = self.pods.get(name).cloned() else { return };
        let grace = if objects::pod::is_scheduled(&pod) && !objects::pod::is_terminal(&pod) { 30 } else { 0 };
        let meta = pod.meta_mut();
        meta.deletion_timestamp.get_or_insert(crate::time::api_time(self.now));
        meta.deletion_grace_period_seconds = Some(meta.deletion_grace_period_seconds.unwrap_or(grace).min(grace));
        self.store(pod);
    }

    fn act(&mut self, action: &Action) {
        let is_current = |stored: Option<&Pod>, revision: &str| {
            stored.is_some_and(|stored| stored.meta().resource_version == revision)
        };
        match action {
            Action::Create(write) => {
                let mut pod: Pod = write.object.decode_as().unwrap();
                let name = format!("{}{}", pod.meta().generate_name, self.revision);
                pod.meta_mut().uid = format!("{name}-uid");
                pod.meta_mut().name = name;
                pod.meta_mut().creation_timestamp = Some(crate::time::api_time(self.now));
                self.store(pod);
            }
            Action::Update(write) => {
                let pod: Pod = write.object.decode_as().unwrap();
                if is_current(self.pods.get(&pod.meta().name), &pod.meta().resource_version) {
                    self.store(pod);
                }
            }
            Action::Delete(deletion) => {
                let revision = deletion.options.preconditions.as_ref().unwrap().resource_version().to_owned();
                if is_current(self.pods.get(&deletion.target.name), &revision) {
                    self.delete(&deletion.target.name);
                }
            }
            Action::UpdateStatus(write) => {
                let mut job: Job = write.object.decode_as().unwrap();
                if job.meta().resource_version == self.job.meta().resource_version {
                    self.check_status(&job);
                    if is_true(&job, "SuccessCriteriaMet") && !is_true(&self.job, "SuccessCriteriaMet") {
                        let spec = objects::job::spec(&job);
                        let is_running = |pod: &&Pod| pods::is_terminating(pod) && !pods::is_failed(spec, pod);
                        self.ignored =
                            self.pods.values().filter(is_running).map(|pod| pod.meta().uid.clone()).collect();
                    }
                    self.revision += 1;
                    job.meta_mut().resource_version = self.revision.to_string();
                    self.job = job;
                }
            }
            _ => {}
        }
    }

    /// What the API refuses.
    fn check_status(&self, job: &Job) {
        let (new, old) = (objects::job::status(job), objects::job::status(&self.job));
        assert!(new.failed >= old.failed && new.succeeded >= old.succeeded, "counted back: {old:?} {new:?}");
        assert!(new.ready() <= new.active, "{new:?}");
        if end(job).is_some() {
            let notes = new.uncounted_terminated_pods.clone().unwrap_or_default();
            assert!(notes.succeeded.is_empty() && notes.failed.is_empty(), "{notes:?}");
            assert_eq!((new.active, new.terminating()), (0, 0));
            assert!(new.start_time.is_some());
        }
    }

    /// What kubelets and users do to one pod.
    fn happen(&mut self, name: &str, choice: u8) {
        let Some(mut pod) = self.pods.get(name).cloned() else { return };
        let finished = |pod: Pod, code| ended(pod, code, crate::testing::now().duration_since(self.now).as_secs());
        if objects::pod::is_terminal(&pod) {
            if choice == 9 {
                self.delete(name);
            }
            return;
        }
        match choice {
            _ if !objects::pod::is_scheduled(&pod) && objects::pod::is_deleting(&pod) => {}
            0..=4 if !objects::pod::is_scheduled(&pod) => self.store(running(pod, "n1", "10.0.0.1")),
            0..=3 => self.store(finished(pod, 0)),
            5 | 6 if objects::pod::is_scheduled(&pod) => self.store(finished(pod, 1)),
            7 => self.delete(name),
            8 if objects::pod::is_deleting(&pod) => {
                pod = finished(pod, 137);
                pod.meta_mut().deletion_grace_period_seconds = Some(0);
                self.store(pod);
            }
            _ => {}
        }
    }

    /// Goes on without mishaps until the Job has ended.
    fn settle(&mut self) {
        for _ in 0..400 {
            if end(&self.job).is_some() {
                return;
            }
            let actions = self.plan();
            actions.iter().for_each(|action| self.act(action));
            for name in self.pods.keys().cloned().collect::<Vec<_>>() {
                let is_leaving = objects::pod::is_deleting(&self.pods[&name]);
                self.happen(&name, if is_leaving { 8 } else { 0 });
            }
            self.now += SignedDuration::from_secs(60);
        }
        panic!("it does not end: {:#?} {:?}", self.job.status, self.plan());
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(96))]

    /// Any part of a plan may be done before a crash, in any order, while pods come and go.
    #[test]
    fn every_pod_is_counted_once_and_the_job_ends(
        completions in 1i32..6,
        parallelism in 1i32..5,
        is_indexed in any::<bool>(),
        awaits_the_end in any::<bool>(),
        backoff_limit in prop_oneof![Just(2), Just(1000)],
        mishaps in proptest::collection::vec((any::<u16>(), any::<u64>(), 0u8..12), 0..60),
    ) {
        let mut cluster = Cluster::new(work(|spec| {
            (spec.completions, spec.parallelism, spec.backoff_limit) = (Some(completions), Some(parallelism), Some(backoff_limit));
            spec.completion_mode = is_indexed.then(|| "Indexed".into());
            spec.pod_replacement_policy = awaits_the_end.then(|| "Failed".into());
        }));
        for (done, choices, special) in mishaps {
            let mut actions = cluster.plan();
            let first = usize::from(done % 7) % actions.len().max(1);
            actions.rotate_left(first);
            for (at, action) in actions.iter().enumerate() {
                if done >> (at % 16) & 1 == 1 {
                    cluster.act(action);
                }
            }
            for (at, name) in cluster.pods.keys().cloned().collect::<Vec<_>>().into_iter().enumerate() {
                cluster.happen(&name, u8::try_from(choices >> (at % 16 * 4) & 15).unwrap());
            }
            match special {
                0 => cluster.jobs = Jobs::default(),
                1 => {
                    let spec = cluster.job.spec.as_mut().unwrap();
                    spec.suspend = Some(!spec.suspend());
                }
                _ => cluster.now += SignedDuration::from_secs(i64::from(special) * 5),
            }
        }
        cluster.job.spec.as_mut().unwrap().suspend = Some(false);
        cluster.settle();
        let status = objects::job::status(&cluster.job);
        if is_indexed {
            prop_assert!(end(&cluster.job).unwrap().r#type == "Failed" || status.succeeded == completions);
        } else {
            prop_assert_eq!(usize::try_from(status.succeeded + status.failed).unwrap(), cluster.ended.difference(&cluster.ignored).count());
        }
    }
}
