use expect_test::expect;
use jiff::SignedDuration;
use process_runtime::clock::later;
use proptest::prelude::*;

use super::super::{
    fixture::{PodFixture, at, pod},
    snapshot::{FailureReason, ProbeResult, ProbeResults, Target},
};

fn check(fixture: &PodFixture, expected: expect_test::Expect) {
    expected.assert_eq(&fixture.plan());
}

#[test]
fn a_new_pod_gets_its_sandbox_before_its_containers() {
    check(&pod(&["a", "b"]), expect!["start sandbox 0"]);
    check(
        &pod(&["a", "b"]).sandbox(),
        expect![[r#"
        start a 0 after 0
        start b 0 after 0"#]],
    );
    check(&pod(&["a", "b"]).sandbox().running("a").running("b"), expect![""]);
}

#[test]
fn containers_wait_until_the_sandbox_is_connected() {
    check(&pod(&["a"]).sandbox().busy(Target::Sandbox), expect![""]);
}

#[test]
fn init_containers_run_one_after_the_other() {
    let fixture = || pod(&["a"]).init("i").init("j").sandbox();
    check(&fixture(), expect!["start i 0 after 0"]);
    check(&fixture().running("i"), expect![""]);
    check(&fixture().exited("i", 0), expect!["start j 0 after 0"]);
    check(&fixture().exited("i", 0).exited("j", 0), expect!["start a 0 after 0"]);
}

#[test]
fn a_failed_init_container_is_tried_again_unless_the_policy_is_never() {
    let fixture = || pod(&["a"]).init("i").sandbox().exited("i", 1);
    check(&fixture(), expect!["start i 1 after 1"]);
    check(&fixture().policy("Never"), expect!["stop sandbox"]);
}

#[test]
fn sidecars_start_in_order_and_stop_last() {
    let fixture = || pod(&["a"]).sidecar("s").init("i").sandbox();
    check(&fixture(), expect!["start s 0 after 0"]);
    check(&fixture().running("s"), expect!["start i 0 after 0"]);
    check(&fixture().running("s").exited("i", 0).running("a").deleted(30), expect!["stop a in 30s Deleted"]);
    check(&fixture().running("s").exited("i", 0).exited("a", 0).deleted(30), expect!["stop s in 30s Deleted"]);
}

#[test]
fn an_overflowing_grace_period_ends_at_the_latest_time() {
    let mut fixture = pod(&["a"]).sandbox().running("a").deleted(1_000_000_000_000);
    check(&fixture, expect!["stop a in 1000000000000s Deleted"]);
    fixture.kill_at = Some(later(fixture.now, SignedDuration::from_secs(fixture.snapshot().grace_seconds())));
    check(&fixture.busy(Target::Container("a".into())), expect!["wake at 251702207200"]);
}

#[test]
fn the_first_restart_is_immediate_and_later_ones_back_off() {
    let once = pod(&["a"]).sandbox().exited("a", 1);
    check(&once, expect!["start a 1 after 1"]);
    let twice = || pod(&["a"]).sandbox().exited("a", 1).exited("a", 1);
    check(&twice().at_second(25), expect!["wake at 30"]);
    check(&twice().at_second(30), expect!["start a 2 after 2"]);
}

#[test]
fn restart_policies_decide_by_exit_code() {
    let ended = |policy: &str, code| pod(&["a", "b"]).policy(policy).sandbox().running("b").exited("a", code);
    check(&ended("Never", 1), expect![""]);
    check(&ended("OnFailure", 0), expect![""]);
    check(&ended("OnFailure", 1), expect!["start a 1 after 1"]);
    check(&ended("Always", 0), expect!["start a 1 after 1"]);
}

#[test]
fn rules_and_policies_of_a_container_override_that_of_the_pod() {
    let ended = |policy: &str, code| {
        pod(&["a", "b"]).policy("Always").restart_rule("a", policy, "Restart").sandbox().running("b").exited("a", code)
    };
    check(&ended("Never", 1), expect![""]);
    check(&ended("Never", 42), expect!["start a 1 after 1"]);
    check(&ended("OnFailure", 0), expect![""]);
    let done = pod(&["a", "b"]).restart_rule("a", "Never", "Restart").restart_rule("b", "Never", "Restart").sandbox();
    check(&done.exited("a", 0).exited("b", 0), expect!["stop sandbox"]);
}

#[test]
fn a_rule_can_restart_the_whole_pod_in_a_new_sandbox() {
    let fixture =
        || pod(&["a", "b"]).init("i").restart_rule("a", "Never", "RestartAllContainers").sandbox().exited("i", 0);
    let ended = fixture().running("b").exited("a", 42);
    check(&ended, expect!["stop b in 2s PodRestarts"]);
    let stopped = fixture().exited("b", 143).exited("a", 42);
    check(&stopped, expect!["kill s0"]);
    let restarting = "AllContainersRestarting=True RestartAllContainersStarted";
    assert!(stopped.status().contains(restarting));
    assert_eq!(stopped.status().matches("waiting RestartingAllContainers").count(), 3, "{}", stopped.status());
    let mut crashing = fixture().exited("b", 143).exited("a", 42);
    crashing.state.containers.iter_mut().for_each(|container| container.failures = 3);
    assert!(crashing.status().contains("a: waiting CrashLoopBackOff"), "{}", crashing.status());
    let again = stopped.sandbox();
    check(&again, expect!["start i 1 after 1"]);
    assert!(again.status().contains("AllContainersRestarting=False"));
}

/// With the policy Never the pod failed as soon as its main containers had been stopped for the restart.
#[test]
fn a_rule_of_a_sidecar_restarts_a_pod_that_never_restarts_otherwise() {
    let fixture = || {
        let fixture = pod(&["a"]).policy("Never").init("i").sidecar("s").pre_stop("a");
        fixture.restart_rule("s", "Always", "RestartAllContainers").sandbox().exited("i", 0).exited("s", 42)
    };
    let ended = fixture().running("a");
    check(&ended, expect!["stop a in 2s PodRestarts"]);
    let stopped = ended.after_plan(0);
    check(&stopped, expect!["kill s0"]);
    assert!(stopped.status().contains("AllContainersRestarting=True"), "{}", stopped.status());
    let again = stopped.sandbox().exited("i", 0).running("s");
    check(&again, expect!["start a 1 after 1"]);
    let status = again.status();
    assert!(status.contains("i: terminated 0 Completed; last terminated 0 Completed"), "{status}");
    assert!(status.contains("a: waiting PodInitializing; last terminated 143 Error"), "{status}");
    // A sidecar that ends after the main containers restarts nothing.
    let mut finished = fixture().exited("a", 0);
    finished.state.containers[0].finished_at = Some(at(15));
    check(&finished, expect!["stop sandbox"]);
}

#[test]
fn pre_stop_hooks_of_sidecars_run_while_the_main_containers_end() {
    let fixture = || pod(&["a"]).sidecar("p").sidecar("q").pre_stop("p").sandbox().running("p").running("q");
    let deleted = fixture().running("a").deleted(30);
    check(&deleted, expect!["stop a in 30s Deleted\nrun hook of p in 30s"]);
    let without_main = deleted.after_plan(0);
    check(&without_main, expect!["stop q in 30s Deleted"]);
    check(&without_main.after_plan(0), expect!["stop p in 30s Deleted"]);
    check(&fixture().running("a").deleted(0), expect!["stop a in 1s Deleted\nrun hook of p in 1s"]);
    let alone = pod(&["a"]).sidecar("p").pre_stop("p").sandbox().running("p").deleted(30);
    check(&alone, expect!["stop p in 30s Deleted with hook"]);
}

#[test]
fn ephemeral_containers_start_once_and_beside_init_containers() {
    let fixture = || pod(&["a"]).init("i").ephemeral("e").sandbox().running("i");
    check(&fixture(), expect!["start e 0 after 0"]);
    check(&fixture().running("e"), expect![""]);
    check(&fixture().exited("e", 1), expect![""]);
    check(&fixture().running("e").deleted(30), expect!["stop e in 30s Deleted\nstop i in 30s Deleted"]);
}

/// It had been stopped for its new image, and ended well: that was no reason to start it again.
#[test]
fn a_container_that_was_stopped_for_a_restart_starts_again_whatever_its_policy() {
    let mut fixture = pod(&["a", "b"]).policy("OnFailure").sandbox().running("b").exited("a", 0);
    check(&fixture, expect![""]);
    fixture.restarting.insert("a0".into());
    check(&fixture, expect!["start a 1 after 1"]);
}

#[test]
fn a_finished_pod_stops_its_sandbox_and_keeps_dead_containers() {
    check(&pod(&["a"]).policy("Never").sandbox().exited("a", 0), expect!["stop sandbox"]);
    let mut done = pod(&["a"]).policy("Never").sandbox().exited("a", 0);
    done.state.sandboxes[0].running = false;
    check(&done, expect![""]);
}

#[test]
fn a_failed_liveness_probe_stops_the_container_for_a_restart() {
    let sick = ProbeResults { liveness: ProbeResult::Failure, ..Default::default() };
    check(
        &pod(&["a"]).liveness("a").sandbox().running("a").with_probe_results("a0", sick),
        expect!["stop a in 30s FailedLiveness"],
    );
}

#[test]
fn a_changed_image_replaces_the_container() {
    let mut fixture = pod(&["a"]).sandbox().running("a");
    fixture.spec().containers[0].image = "img:2".into();
    check(&fixture, expect!["stop a in 30s SpecChanged"]);
}

#[test]
fn a_lost_sandbox_takes_its_containers_with_it() {
    let lost = || {
        let mut fixture = pod(&["a"]).sandbox().running("a");
        fixture.state.sandboxes[0].running = false;
        fixture
    };
    check(&lost(), expect!["stop a in 30s LostSandbox"]);
    let mut stopped = lost();
    stopped.state.containers[0].state = crate::runtime::ContainerState::Exited;
    check(&stopped, expect!["start sandbox 1"]);
    // The old sandbox stays as long as a container of it.
    let mut replaced = stopped.sandbox();
    check(&replaced, expect!["start a 1 after 1"]);
    replaced.state.containers.clear();
    check(&replaced, expect!["start a 0 after 0\nremove s0"]);
}

#[test]
fn a_container_that_the_runtime_has_lost_is_stopped() {
    let mut fixture = pod(&["a"]).sandbox().running("a");
    fixture.state.containers[0].is_unknown = true;
    check(&fixture, expect!["stop a in 30s UnknownState"]);
    assert!(!super::StopReason::UnknownState.restarts(super::RestartPolicy::Never));
}

#[test]
fn deletion_stops_containers_then_removes_the_pod() {
    let fixture = || pod(&["a", "b"]).sandbox().deleted(7);
    check(
        &fixture().running("a").running("b"),
        expect![[r#"
        stop b in 7s Deleted
        stop a in 7s Deleted"#]],
    );
    check(&fixture().running("a").busy(Target::Container("a".into())), expect![""]);
    check(&fixture().exited("a", 0).exited("b", 137), expect!["remove pod"]);
}

#[test]
fn a_deletion_without_grace_leaves_time_for_the_hook_and_the_signal() {
    let fixture = pod(&["a"]).pre_stop("a").sandbox().running("a").deleted(0).killed_at(101);
    check(&fixture, expect!["stop a in 1s Deleted with hook"]);
    let stopping = fixture.busy(Target::Container("a".into()));
    check(&stopping, expect!["wake at 104"]);
    check(&stopping.at_second(104), expect!["kill a0"]);
}

#[test]
fn all_containers_share_the_pods_grace_period() {
    let fixture = || pod(&["a"]).sidecar("s").sandbox().running("s").exited("a", 0).deleted(30);
    check(&fixture().killed_at(107), expect!["stop s in 7s Deleted"]);
    check(&fixture().killed_at(95), expect!["stop s in 2s Deleted"]);
}

/// A second deletion with a shorter grace period did not affect containers that were already stopping.
#[test]
fn a_shortened_grace_period_applies_to_running_stops() {
    let fixture = || pod(&["a"]).sandbox().running("a").busy(Target::Container("a".into())).deleted(5);
    check(&fixture().killed_at(105), expect!["wake at 108"]);
    check(&fixture().killed_at(97), expect!["kill a0"]);
}

#[test]
fn a_failed_pull_is_retried_after_a_back_off() {
    let fixture = |second| {
        let failed = pod(&["a"]).sandbox().failed("a", FailureReason::ImagePull, "no such image", 95);
        failed.at_second(second)
    };
    check(&fixture(96), expect!["wake at 100"]);
    check(&fixture(101), expect!["wake at 105"]);
    check(&fixture(105), expect!["start a 0 after 0"]);
}

/// The account of a new namespace is there a moment later than the namespace.
#[test]
fn volumes_are_tried_again_soon() {
    let fixture = pod(&["a"]).failed(super::SANDBOX, FailureReason::Mount, "failed to fetch token", 99);
    check(&fixture, expect!["start sandbox 0"]);
}

#[test]
fn sandbox_failures_do_not_delay_deletion() {
    let fixture = pod(&["a"]).failed(super::SANDBOX, FailureReason::Mount, "configmap \"x\" not found", 99);
    check(&fixture.deleted(30), expect!["remove pod"]);
}

#[test]
fn only_the_attempt_before_the_newest_is_kept() {
    let fixture = pod(&["a"]).sandbox().exited("a", 1).exited("a", 1).exited("a", 1).running("a");
    check(&fixture, expect!["remove a1\nremove a0"]);
}

#[test]
fn a_pod_that_finished_in_a_lost_sandbox_restarts_no_sidecar() {
    // The sidecar was started and stopped in an endless loop.
    let fixture = pod(&["a"]).policy("Never").sidecar("s").sandbox().exited("a", 143).sandbox();
    check(&fixture, expect!["stop sandbox"]);
}

#[test]
fn a_failed_stop_is_retried_after_a_back_off() {
    let fixture = |second| {
        let running = pod(&["a", "b"]).sandbox().running("a").running("b").deleted(30);
        running.failed("a0", FailureReason::Stop, "stop container: connection refused", 95).at_second(second)
    };
    check(&fixture(101), expect!["stop b in 30s Deleted\nwake at 105"]);
    check(&fixture(105), expect!["stop b in 30s Deleted\nstop a in 30s Deleted"]);
}

/// Two attempts ran at the same time, and the newer one always failed to bind its port.
#[test]
fn a_restarted_old_attempt_is_stopped_first() {
    let revived = |mut fixture: PodFixture| {
        fixture.state.containers.last_mut().unwrap().state = crate::runtime::ContainerState::Running;
        fixture
    };
    let crashed = || pod(&["a"]).sandbox().exited("a", 0).exited("a", 1);
    check(&revived(crashed()), expect!["stop a in 2s Superseded"]);
    check(&revived(pod(&["a"]).sandbox().exited("a", 0).running("a")), expect!["stop a in 2s Superseded"]);
    check(&revived(crashed()).deleted(30), expect!["stop a in 30s Deleted"]);
}

#[test]
fn a_sandbox_without_its_network_is_removed() {
    let fixture = pod(&["a"]).sandbox().failed(super::SANDBOX, FailureReason::Sandbox, "network: no address", 95);
    check(&fixture, expect!["remove s0"]);
}

#[test]
fn a_deadline_ends_the_pod() {
    let fixture = |second| {
        let mut fixture = pod(&["a"]).sandbox().running("a").started(10).at_second(second);
        fixture.spec().active_deadline_seconds = Some(60);
        fixture
    };
    check(&fixture(69), expect!["wake at 70"]);
    check(&fixture(70), expect!["stop a in 30s PodFinished"]);
}

#[test]
fn a_container_made_but_not_started_is_started_under_its_name() {
    let mut fixture = pod(&["a"]).sandbox().running("a");
    fixture.state.containers[0].state = crate::runtime::ContainerState::Created;
    fixture.state.containers[0].started_at = None;
    check(&fixture, expect!["start a 0 after 0"]);
}

fn any_pod() -> impl Strategy<Value = PodFixture> {
    let policy = prop_oneof![Just("Always"), Just("OnFailure"), Just("Never")];
    let steps = prop::collection::vec((0..6_u8, 0..3_usize, 0..2_i32), 0..8);
    (policy, any::<bool>(), any::<bool>(), any::<bool>(), any::<bool>(), steps).prop_map(
        |(policy, has_init, has_sidecar, is_deleted, is_orphaned, steps)| {
            let mut fixture = pod(&["a", "b"]).policy(policy);
            if has_sidecar {
                fixture = fixture.sidecar("s");
            }
            if has_init {
                fixture = fixture.init("i");
            }
            for (step, which, code) in steps {
                let name = ["a", "b", "i"][which];
                let lives = fixture.state.newest(name).is_some_and(|newest| newest.is_running());
                let is_known = name != "i" || has_init;
                fixture = match step {
                    0 => fixture.sandbox(),
                    1 if !fixture.state.sandboxes.is_empty() && is_known && !lives => fixture.running(name),
                    2 | 3 if !fixture.state.sandboxes.is_empty() && is_known && !lives => fixture.exited(name, code),
                    4 => {
                        fixture.state.sandboxes.iter_mut().for_each(|sandbox| sandbox.running = false);
                        fixture
                    }
                    5 => {
                        // Another program restarts the oldest container.
                        if let Some(oldest) = fixture.state.containers.last_mut() {
                            oldest.state = crate::runtime::ContainerState::Running;
                        }
                        fixture
                    }
                    _ => fixture,
                };
            }
            if is_deleted {
                fixture = fixture.deleted(30);
            }
            if is_orphaned {
                fixture = fixture.orphaned();
            }
            fixture
        },
    )
}

proptest! {
    #[test]
    fn every_plan_settles(fixture in any_pod()) {
        let mut fixture = fixture;
        for _ in 0..12 {
            fixture.pod.status = Some(super::super::status::status(&fixture.snapshot()));
            // Init containers succeed, so that the main containers can start.
            for container in fixture.state.containers.iter_mut().filter(|c| c.name == "i" && c.is_running()) {
                container.state = crate::runtime::ContainerState::Exited;
                container.finished_at = Some(fixture.now);
            }
            if fixture.orphaned && fixture.state.is_empty() {
                return Ok(());
            }
            fixture = fixture.after_plan(1000);
        }
        let left = fixture.plan();
        prop_assert!(left.is_empty(), "still planned after 12 rounds: {left}\n{}", fixture.status());
    }

    #[test]
    fn a_target_has_one_action_at_a_time(fixture in any_pod()) {
        let actions = super::plan(&fixture.snapshot());
        let mut targets: Vec<_> = actions.iter().filter_map(super::Action::target).collect();
        let all = targets.len();
        targets.sort();
        targets.dedup();
        prop_assert_eq!(all, targets.len());
    }
}
