use super::*;

#[test]
fn pod_keeps_running_after_a_user_removes_its_finalizer() {
    let mut untracked = member("a");
    untracked.meta_mut().finalizers.clear();
    assert_eq!(plan(&observed(with_status(work(|_| ()), |status| status.active = 1), vec![untracked])), []);
}

#[test]
fn terminating_job_still_has_its_deadline() {
    let mut job = with_status(work(|spec| spec.active_deadline_seconds = Some(30)), |_| ());
    job.meta_mut().deletion_timestamp = Some(ago(50));
    let Some(Action::UpdateStatus(write)) = plan(&observed(job, vec![member("a")])).pop() else { panic!("no status") };
    acts(write.object.decode_as().unwrap(), vec![member("a")], expect_test::expect!["delete pod/a\n"]);
}

#[test]
fn stopped_pods_of_a_failed_job_do_not_fail_their_indexes() {
    let job = with_status(indexed(2, |spec| spec.backoff_limit_per_index = Some(0)), |status| {
        status.failed_indexes = Some("0".into());
        status.conditions = vec![crate::job::end::condition("FailureTarget", "True", "", "", now())];
    });
    let mut stopped = of_index(member("b"), 1);
    stopped.meta_mut().deletion_timestamp = Some(ago(0));
    let counts = PodCounts::of(&job, &[&stopped]);
    assert_eq!((counts.status.failed_indexes(), counts.failed), ("0", 1));
}

#[test]
fn terminating_pods_are_released_but_not_adopted() {
    let mut pods = vec![member("stray"), member("orphan")];
    pods[0].meta_mut().labels.clear();
    pods[1].meta_mut().owner_references.clear();
    for pod in &mut pods {
        pod.meta_mut().deletion_timestamp = Some(ago(0));
    }
    acts(work(|_| ()), pods, expect_test::expect!["update pod/stray released\n"]);
}

#[test]
fn only_counted_pods_change_the_backoff() {
    let result = |name: &str, index, code, since| of_index(ended(member(name), code, since), index);
    let mut evicted = result("evicted", 1, 0, 1);
    evicted.meta_mut().finalizers.clear();
    evicted.meta_mut().deletion_timestamp = Some(ago(2));
    for (other, seconds) in [
        (result("failed", 1, 1, 1), Some(19)),
        (result("succeeded", 1, 0, 1), None),
        (result("simultaneous", 1, 0, 4), None),
        (result("failed-outside", 5, 1, 1), Some(6)),
        (result("succeeded-outside", 5, 0, 1), Some(6)),
        (evicted, Some(6)),
    ] {
        let name = other.meta().name.clone();
        let retry_at = observed(indexed(2, |_| ()), vec![result("a", 0, 1, 4), other]).failures.retry_at();
        assert_eq!(retry_at.map(|time| time.duration_since(now()).as_secs()), seconds, "{name}");
    }
}

#[test]
fn suspended_job_with_zero_completions_completes_without_starting() {
    let mut job = work(|spec| (spec.suspend, spec.completions) = (Some(true), Some(0)));
    for _ in 0..2 {
        let Some(Action::UpdateStatus(write)) = plan(&observed(job, vec![])).pop() else { panic!("no status") };
        job = write.object.decode_as().unwrap();
    }
    assert!(is_true(&job, "Complete"));
    assert_eq!(job.status.unwrap().start_time, None);
}

#[test]
fn container_restarts_fail_the_job_at_its_backoff_limit() {
    for (limit, restart_count, has_failed) in [(0, 0, false), (0, 1, true), (3, 2, false), (3, 3, true)] {
        let job = work(|spec| {
            spec.backoff_limit = Some(limit);
            spec.template.as_mut().unwrap().spec.as_mut().unwrap().restart_policy = "OnFailure".into();
        });
        let mut pod = member("a");
        pod.status.as_mut().unwrap().init_container_statuses =
            vec![ContainerStatus { restart_count, ..Default::default() }];
        let status = plan(&observed(job, vec![pod])).pop().unwrap().to_string();
        assert_eq!(status.contains("FailureTarget"), has_failed, "{restart_count} of {limit}");
    }
}

#[test]
fn edited_suspended_condition_is_restored_once() {
    for (reason, message) in [("Queued", "Job suspended"), ("JobSuspended", "waiting for quota")] {
        let job = with_status(work(|spec| spec.suspend = Some(true)), |status| {
            status.conditions = vec![crate::job::end::condition("Suspended", "True", reason, message, now())];
        });
        let Some(Action::UpdateStatus(write)) = plan(&observed(job, vec![])).pop() else { panic!("no status") };
        let job: Job = write.object.decode_as().unwrap();
        let restored = &job.status.as_ref().unwrap().conditions[0];
        assert_eq!((restored.reason.as_str(), restored.message.as_str()), ("JobSuspended", "Job suspended"));
        assert_eq!(plan(&observed(job, vec![])), []);
    }
}

#[test]
fn surplus_successes_cause_a_warning() {
    for (succeeded, is_warned) in [(1, false), (2, true)] {
        let conditions = vec![crate::job::end::condition("SuccessCriteriaMet", "True", "", "", now())];
        let mut status = JobStatus { succeeded, conditions, ..Default::default() };
        let events = crate::job::end::finish(&work(|_| ()), &mut status, now());
        assert_eq!(events[0].to_string().contains("TooManySucceededPods"), is_warned);
    }
}

#[test]
fn finish_time_falls_back_to_readiness_then_deletion_then_creation() {
    let age = |pod: &Pod| now().duration_since(crate::job::backoff::ended_at(pod)).as_secs();
    let mut pod = Pod::default();
    pod.meta_mut().creation_timestamp = Some(ago(90));
    assert_eq!(age(&pod), 90);
    pod.meta_mut().deletion_timestamp = Some(ago(5));
    pod.meta_mut().deletion_grace_period_seconds = Some(40);
    for (status, seconds) in [("True", 45), ("False", 20)] {
        pod.status.get_or_insert_default().conditions = vec![PodCondition {
            r#type: "Ready".into(),
            status: status.into(),
            last_transition_time: Some(ago(20)),
            ..Default::default()
        }];
        assert_eq!(age(&pod), seconds);
    }
    assert_eq!(age(&ended(pod, 1, 7)), 7);
}

#[test]
fn backoff_limit_precedes_the_deadline_and_both_precede_success() {
    for (failed, deadline, reason) in
        [(7, 30, "BackoffLimitExceeded"), (6, 30, "DeadlineExceeded"), (6, 90, "CompletionsReached")]
    {
        let job = with_status(work(|spec| spec.active_deadline_seconds = Some(deadline)), |status| {
            (status.failed, status.succeeded) = (failed, 1);
        });
        let Some(Action::UpdateStatus(write)) = plan(&observed(job, vec![])).pop() else { panic!("no status") };
        assert_eq!(write.object.decode_as::<Job>().unwrap().status.unwrap().conditions[0].reason, reason);
    }
}

#[test]
fn work_queue_with_a_success_is_not_reported_as_suspended() {
    for succeeded in [0, 1] {
        let job = work(|spec| (spec.completions, spec.suspend) = (None, Some(true)));
        let actions = plan(&observed(with_status(job, |status| status.succeeded = succeeded), vec![member("a")]));
        assert_eq!(actions.iter().any(|action| action.to_string().contains("Suspended")), succeeded == 0);
    }
}
