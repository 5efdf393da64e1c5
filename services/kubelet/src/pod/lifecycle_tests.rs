//! Rules of a pod's lifecycle that involve both its plan and its status.

use proto::k8s::core::v1::{PodCondition, PodReadinessGate};

use super::{
    admission::Rejection,
    fixture::{PodFixture, at, pod},
    history::History,
    snapshot::{FailureReason, ProbeResult, ProbeResults, Target},
    status::{status, time},
};

/// The first line of the status is `phase`, and another one starts with `line`.
#[track_caller]
fn shows(fixture: &PodFixture, phase: &str, line: &str) {
    let text = fixture.status();
    assert!(text.lines().next() == Some(phase) && text.lines().any(|it| it.starts_with(line)), "{text}");
}

fn with_deadline(mut fixture: PodFixture) -> PodFixture {
    fixture.spec().active_deadline_seconds = Some(60);
    fixture.started(50)
}

#[test]
fn deleted_pod_with_an_unstarted_container_fails_once_no_start_is_in_progress() {
    let mut fixture = pod(&["a", "b"]).sandbox().exited("a", 0).deleted(30);
    shows(&fixture, "Failed", "b: terminated 137 ContainerStatusUnknown");
    fixture.starting.insert("b".into());
    shows(&fixture, "Pending", "b: waiting");
}

#[test]
fn pruning_changes_neither_the_status_nor_the_plan() {
    let mut fixture = pod(&["a"]).init("i").sandbox().exited("i", 0).exited("a", 3).running("a");
    fixture.messages.insert("a0".into(), "disk full".into());
    fixture = fixture.status_reported();
    fixture.state.containers.truncate(1);
    fixture.messages.clear();
    shows(&fixture, "Running", "i: terminated 0 Completed; last -; ready=true");
    fixture.history = History::restore(&fixture.pod, &fixture.state, fixture.now);
    assert_eq!(Some(status(&fixture.snapshot())), fixture.pod.status);
    assert_eq!(fixture.plan(), "");
}

#[test]
fn status_from_a_backup_does_not_stop_a_running_container() {
    let mut fixture = pod(&["a"]).sandbox().running("a");
    let backup = pod(&["a"]).sandbox().exited("a", 1).exited("a", 1).running("a").status_reported();
    fixture.history = History::restore(&backup.pod, &fixture.state, fixture.now);
    assert_eq!(fixture.plan(), "");
}

/// A new kubelet finds the runtime of `node` and the status of `reported`.
fn restored(mut node: PodFixture, reported: PodFixture) -> PodFixture {
    node.pod = reported.status_reported().pod;
    node.history = History::restore(&node.pod, &node.state, node.now);
    node
}

#[test]
fn pod_on_a_new_runtime_repeats_its_init_containers_and_keeps_its_restart_count() {
    let old = || pod(&["a"]).init("i").sandbox().exited("i", 0).exited("a", 1).running("a");
    let empty = restored(pod(&[]), old());
    assert_eq!(empty.plan(), "start sandbox 0");
    let mut new = empty.sandbox();
    new.state.sandboxes[0].created_at = at(90);
    assert_eq!(new.plan(), "start i 1 after 1");
    let mut restarted = restored(new, old());
    assert_eq!(restarted.plan(), "start i 1 after 1");
    restarted = restarted.exited("i", 0);
    restarted.state.containers[0].attempt = 1;
    assert_eq!(restarted.plan(), "start a 2 after 1");
}

#[test]
fn clock_that_was_set_back_skips_no_init_container() {
    let new = || pod(&["a"]).init("i").sandbox();
    let old = || new().exited("i", 0).running("a");
    assert_eq!(restored(new().at_second(5), old()).plan(), "start i 1 after 1");
    assert_eq!(restored(new().running("i"), old()).plan(), "");
    assert_eq!(restored(new().exited("i", 1), old()).plan(), "start i 1 after 1");
}

#[test]
fn backup_taken_during_initialization_does_not_fail_a_running_pod() {
    let new = || pod(&["a"]).policy("Never").init("i").sandbox();
    let fixture = restored(new().running("a"), new().running("i"));
    assert_eq!(fixture.plan(), "");
    shows(&fixture, "Running", "i: terminated 0 Completed");
}

#[test]
fn pod_that_ends_without_a_sandbox_releases_its_resources() {
    let mut fixture = pod(&["a"]).policy("Never").sandbox().running("a").removed_from_runtime();
    fixture.holds_resources = true;
    assert_eq!(fixture.plan(), "stop sandbox");
}

#[test]
fn deadline_applies_to_blocked_and_running_pods_but_not_to_finished_ones() {
    assert_eq!(with_deadline(pod(&["a"]).busy(Target::Sandbox)).plan(), "wake at 110");
    shows(&with_deadline(pod(&["a"]).sandbox().running("a")).at_second(110), "Running", "Ready=False PodFailed");
    let done = with_deadline(pod(&["a"]).policy("Never").sandbox().exited("a", 0)).status_reported();
    shows(&done.at_second(200), "Succeeded", "Ready=False PodCompleted");
}

#[test]
fn eviction_is_reported_with_the_final_phase_and_spares_a_succeeded_pod() {
    let evicted = |mut fixture: PodFixture| {
        let (reason, grace_seconds) = ("Evicted".to_owned(), Some(0));
        fixture.rejection = Some(Rejection { reason, grace_seconds, is_disruption: true, ..Rejection::default() });
        fixture
    };
    let stopping = evicted(pod(&["a"]).sandbox().running("a"));
    shows(&stopping, "Running", "a: running");
    assert!(!stopping.status().contains("DisruptionTarget"));
    shows(&stopping.after_plan(1), "Failed Evicted", "DisruptionTarget=True");
    let done = evicted(pod(&["a"]).policy("Never").sandbox().exited("a", 0).status_reported());
    assert_eq!(Some(status(&done.snapshot())), done.pod.status);
}

#[test]
fn crashed_sidecar_does_not_hold_back_initialization() {
    let fixture = pod(&["a"]).sidecar("s").init("i").sandbox().exited("s", 1).exited("i", 0);
    assert_eq!(fixture.plan(), "start s 1 after 1\nstart a 0 after 0");
}

#[test]
fn sidecars_stop_together_when_the_grace_period_ends() {
    let fixture = pod(&["a"]).policy("Never").sidecar("p").sidecar("q").sandbox().running("p").running("q");
    let fixture = fixture.exited("a", 0).killed_at(108);
    assert_eq!(fixture.plan(), "stop q in 8s PodFinished\nwake at 108");
    assert_eq!(fixture.at_second(108).plan(), "stop q in 2s PodFinished\nstop p in 2s PodFinished");
}

#[test]
fn oom_killed_init_container_has_failed_despite_its_exit_code() {
    let mut fixture = pod(&["a"]).init("i").sandbox().exited("i", 0);
    fixture.state.containers[0].oom_killed = true;
    assert_eq!(fixture.plan(), "start i 1 after 1");
    let fixture = fixture.policy("Never");
    shows(&fixture, "Failed", "i: terminated 0 OOMKilled");
    // Earlier releases continued, and their pods keep running.
    assert_eq!(fixture.running("a").plan(), "");
}

#[test]
fn new_image_spares_an_init_container_and_outranks_a_failed_probe() {
    let mut fixture = pod(&["a"]).init("i").sandbox().running("i");
    fixture.spec().init_containers[0].image = "img:2".into();
    assert_eq!(fixture.plan(), "");
    let failed = ProbeResults { liveness: ProbeResult::Failure, ..Default::default() };
    let mut fixture = pod(&["a"]).sandbox().running("a").with_probe_results("a0", failed);
    fixture.spec().containers[0].image = "img:2".into();
    assert_eq!(fixture.plan(), "stop a in 30s SpecChanged");
}

#[test]
fn failed_start_shows_its_error_and_then_the_back_off() {
    for reason in [FailureReason::PostStart, FailureReason::Run] {
        let fixture = pod(&["a"]).sandbox().exited("a", 1).exited("a", 1).failed("a", reason, "oh", 20).at_second(21);
        shows(&fixture, "Running", &format!("a: waiting {} oh", reason.as_str()));
        assert_eq!(fixture.plan(), "wake at 25");
        shows(&fixture.at_second(25), "Running", "a: waiting CrashLoopBackOff");
    }
}

#[test]
fn pod_stays_initialized_in_a_new_sandbox_and_shows_a_blocked_init_container() {
    let fixture = pod(&["a"]).init("i").sandbox().exited("i", 0).exited("a", 255).status_reported().sandbox();
    shows(&fixture, "Pending", "Initialized=True");
    shows(&fixture.failed("i", FailureReason::ImagePull, "gone", 99), "Pending", "i: waiting ErrImagePull");
}

#[test]
fn pod_with_a_failed_init_container_is_pending_while_its_sidecar_stops() {
    let fixture = pod(&["a"]).policy("Never").sidecar("s").init("i").sandbox().running("s").exited("i", 1);
    shows(&fixture, "Pending", "Ready=False PodFailed");
}

#[test]
fn statuses_are_sorted_by_name_and_messages_follow_the_spec() {
    let fixture = pod(&["web", "log"]);
    assert_eq!(status(&fixture.snapshot()).container_statuses[0].name, "log");
    shows(&fixture, "Pending", "Ready=False ContainersNotReady containers with unready status: [web log]");
}

#[test]
fn termination_message_follows_the_runtime_error_and_is_cut_to_its_share() {
    let mut fixture = pod(&["a", "b", "c", "d"]).sandbox().exited("a", 1);
    fixture.state.containers[0].error = "bad".into();
    fixture.messages.insert("a0".into(), "é".repeat(2000));
    let end = status(&fixture.snapshot()).container_statuses.remove(0).state.unwrap().terminated.unwrap();
    assert_eq!(end.message, format!("bad: {}", "é".repeat(1533)));
}

#[test]
fn closed_readiness_gate_is_listed_first_and_named_with_its_status() {
    let mut fixture = pod(&["a"]).sandbox().running("a");
    fixture.spec().readiness_gates.push(PodReadinessGate { condition_type: "lb".into() });
    let gate = PodCondition { r#type: "lb".into(), status: "Unknown".into(), ..Default::default() };
    fixture.pod.status.as_mut().unwrap().conditions.push(gate);
    let text = fixture.status();
    assert!(text.starts_with("Running\nlb=Unknown") && text.contains("is not \"True\", but Unknown"), "{text}");
}

#[test]
fn reason_from_another_writer_lasts_until_the_phase_changes() {
    let mut fixture = pod(&["a"]).sandbox().status_reported();
    fixture.pod.status.as_mut().unwrap().reason = "NodeLost".into();
    shows(&fixture, "Pending NodeLost", "a: waiting");
    shows(&fixture.running("a"), "Running", "a: running");
}

#[test]
fn times_of_a_resize_condition_follow_its_reason() {
    let mut fixture = pod(&["a"]).sandbox().running("a");
    for (reason, second, since) in [("Infeasible", 100, 100), ("Infeasible", 110, 100), ("Deferred", 120, 120)] {
        fixture.pending_resize.get_or_insert_default().reason = reason;
        fixture = fixture.at_second(second).status_reported();
        let pending = &objects::pod::status(&fixture.pod).conditions[0];
        assert_eq!([pending.last_transition_time, pending.last_probe_time], [Some(time(at(since))); 2]);
    }
}

#[test]
fn unstarted_container_of_a_deleted_pod_is_terminated_only_after_initialization() {
    let initialized_once = pod(&["a"]).init("i").sandbox().exited("i", 0).sandbox().exited("i", 1);
    shows(&initialized_once.deleted(30), "Failed", "a: terminated 137");
    shows(&pod(&["a"]).sidecar("s").sandbox().exited("s", 0).deleted(30), "Failed", "a: waiting PodInitializing");
}

#[test]
fn deletion_keeps_the_readiness_reason_of_a_pod_with_an_unstarted_container() {
    let pending = || pod(&["a", "b"]).sandbox().exited("a", 0);
    shows(&pending().deleted(30), "Failed", "Ready=False ContainersNotReady");
    shows(&pending().deleted(30).status_reported(), "Failed", "Ready=False ContainersNotReady");
    let expired = with_deadline(pending()).at_second(200).status_reported();
    shows(&expired.deleted(30), "Failed DeadlineExceeded", "Ready=False PodFailed");
}

#[test]
fn older_of_two_running_sandboxes_is_stopped_after_its_containers() {
    let old = || pod(&["a"]).sandbox();
    for (mut fixture, plan) in
        [(old().running("a").sandbox(), "stop a in 30s LostSandbox"), (old().sandbox().running("a"), "kill s0")]
    {
        fixture.state.sandboxes[1].running = true;
        assert_eq!(fixture.plan(), plan);
    }
}

#[test]
fn plan_continues_from_what_has_already_run() {
    let job = || pod(&["a", "b"]).policy("OnFailure");
    for (fixture, plan) in [
        (job().init("i").init("j").sandbox().running("j"), ""),
        (job().sidecar("s").init("i").sandbox().running("i"), "start s 0 after 0"),
        (job().sandbox().exited("a", 0).exited("b", 9).sandbox(), "start b 1 after 1"),
    ] {
        assert_eq!(fixture.plan(), plan);
    }
}

#[test]
fn exit_code_of_a_sidecar_does_not_affect_the_phase() {
    let crashed = || pod(&["a"]).policy("Never").sidecar("s").sandbox().exited("s", 9);
    shows(&crashed(), "Pending", "Initialized=False");
    shows(&crashed().running("a"), "Running", "Ready=False ContainersNotReady containers with unready status: [s]");
    shows(&crashed().exited("a", 0), "Succeeded", "Initialized=True PodCompleted");
}

#[test]
fn status_before_the_sandbox_has_host_addresses_and_no_nomination() {
    let mut fixture = pod(&["a"]).ephemeral("debug").started(7);
    fixture.spec().host_network = true;
    fixture.pod.status.as_mut().unwrap().nominated_node_name = "n1".into();
    let reported = status(&fixture.snapshot());
    assert_eq!((reported.pod_ip.as_str(), reported.nominated_node_name.as_str()), ("192.0.2.1", ""));
    assert_eq!(reported.start_time, Some(time(at(7))));
    assert_eq!(reported.ephemeral_container_statuses[0].started, None);
}

#[test]
fn grace_period_of_a_failed_probe_overrides_that_of_the_pod() {
    let failed = ProbeResults { liveness: ProbeResult::Failure, ..Default::default() };
    let mut fixture = pod(&["a"]).liveness("a");
    fixture.spec().containers[0].liveness_probe.as_mut().unwrap().termination_grace_period_seconds = Some(4);
    let fixture = fixture.sandbox().running("a").with_probe_results("a0", failed);
    assert_eq!(fixture.plan(), "stop a in 4s FailedLiveness");
}

#[test]
fn finished_pod_ignores_later_generations() {
    let mut fixture = pod(&["a"]).policy("Never").sandbox().exited("a", 0);
    fixture.state.sandboxes[0].running = false;
    fixture = fixture.status_reported();
    fixture.pod.metadata.as_mut().unwrap().generation += 1;
    assert_eq!(Some(status(&fixture.snapshot())), fixture.pod.status);
}

#[test]
fn rejected_pod_gets_container_statuses_when_it_is_deleted() {
    let mut fixture = pod(&["a"]);
    fixture.rejection = Some(Rejection { reason: "OutOfcpu".into(), ..Rejection::default() });
    let deleted = fixture.status_reported().deleted(0);
    shows(&deleted, "Failed OutOfcpu", "a: terminated 137 ContainerStatusUnknown");
    shows(&deleted, "Failed OutOfcpu", "Ready=False PodFailed");
}

#[test]
fn last_status_of_a_deleted_pod_has_no_sandbox() {
    shows(&pod(&["a"]).sandbox().exited("a", 1).deleted(30), "Failed", "PodReadyToStartContainers=False");
}
