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
