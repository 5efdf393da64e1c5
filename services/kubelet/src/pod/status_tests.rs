use expect_test::expect;

use super::super::{
    admission::Rejection,
    fixture::{PodFixture, pod},
    snapshot::{FailureReason, ProbeResult, ProbeResults, Target},
};
use crate::runtime::ContainerState;

fn check(fixture: &PodFixture, expected: expect_test::Expect) {
    expected.assert_eq(&fixture.status());
}

#[test]
fn mounts_are_reported_with_what_became_of_recursive_read_only() {
    let mut fixture = pod(&["a"]);
    let asked = [(false, None), (true, None), (true, Some("IfPossible")), (true, Some("Enabled"))];
    let mount = |(read_only, recursive): (bool, Option<&str>)| super::VolumeMount {
        name: "data".into(),
        mount_path: "/data".into(),
        read_only,
        recursive_read_only: recursive.map(Into::into),
        ..Default::default()
    };
    let container = &mut fixture.spec().containers[0];
    container.volume_mounts = asked.map(mount).into();
    let container = container.clone();
    for (has_recursive_read_only, if_possible) in [(false, "Disabled"), (true, "Enabled")] {
        let snapshot = super::Snapshot { has_recursive_read_only, ..fixture.snapshot() };
        let mounts = super::container_status(&snapshot, &container, super::Role::Main).volume_mounts;
        let reported: Vec<_> = mounts.iter().map(|mount| mount.recursive_read_only.as_deref()).collect();
        assert_eq!(reported, [None, Some("Disabled"), Some(if_possible), Some("Enabled")]);
        assert_eq!(
            (mounts[1].name.as_str(), mounts[1].mount_path.as_str(), mounts[1].read_only),
            ("data", "/data", true)
        );
    }
}

#[test]
fn a_pod_reports_the_sum_of_its_resources_and_while_it_runs_the_limits_that_hold_for_all() {
    let reported = |mut fixture: PodFixture| {
        let list = |pairs: &[(&str, &str)]| {
            let quantity = |text: &str| proto::k8s::resource::Quantity { string: text.to_owned() };
            pairs.iter().map(|(name, text)| ((*name).to_owned(), quantity(text))).collect()
        };
        let limits = [&[("cpu", "1"), ("memory", "1Gi")][..], &[("memory", "1Gi")]];
        for (container, limits) in fixture.spec().containers.iter_mut().zip(limits) {
            let (requests, limits) = (list(&[("cpu", "100m"), ("memory", "64Mi")]), list(limits));
            container.resources = Some(super::ResourceRequirements { requests, limits, ..Default::default() });
        }
        let status = super::status(&fixture.snapshot());
        let resources = status.resources.unwrap();
        [status.allocated_resources, resources.requests, resources.limits].map(|list| {
            list.iter().map(|(name, amount)| format!("{name}={}", amount.string)).collect::<Vec<_>>().join(" ")
        })
    };
    let requests = "cpu=200m memory=128Mi";
    assert_eq!(reported(pod(&["a", "b"])), [requests, requests, "cpu=1 memory=2Gi"]);
    assert_eq!(reported(pod(&["a", "b"]).sandbox().running("a").running("b")), [requests, requests, "memory=2Gi"]);
}

#[test]
fn a_new_pod_is_pending_and_its_containers_are_being_created() {
    check(
        &pod(&["a"]),
        expect![[r#"
        Pending
        PodReadyToStartContainers=False
        Initialized=True
        Ready=False ContainersNotReady containers with unready status: [a]
        ContainersReady=False ContainersNotReady containers with unready status: [a]
        PodScheduled=True
        a: waiting ContainerCreating; last -; ready=false restarts=0"#]],
    );
}

#[test]
fn a_running_pod_is_ready_when_all_its_containers_are() {
    check(
        &pod(&["a"]).sandbox().running("a"),
        expect![[r#"
        Running
        PodReadyToStartContainers=True
        Initialized=True
        Ready=True
        ContainersReady=True
        PodScheduled=True
        a: running; last -; ready=true restarts=0"#]],
    );
    check(
        &pod(&["a", "b"]).readiness("b").sandbox().running("a").running("b"),
        expect![[r#"
        Running
        PodReadyToStartContainers=True
        Initialized=True
        Ready=False ContainersNotReady containers with unready status: [b]
        ContainersReady=False ContainersNotReady containers with unready status: [b]
        PodScheduled=True
        a: running; last -; ready=true restarts=0
        b: running; last -; ready=false restarts=0"#]],
    );
    check(
        &pod(&["a", "b"]).readiness("b").sandbox().running("a").running("b").ready("b0"),
        expect![[r#"
        Running
        PodReadyToStartContainers=True
        Initialized=True
        Ready=True
        ContainersReady=True
        PodScheduled=True
        a: running; last -; ready=true restarts=0
        b: running; last -; ready=true restarts=0"#]],
    );
}

#[test]
fn a_pod_waiting_for_its_init_containers_says_which() {
    check(
        &pod(&["a"]).init("i").init("j").sandbox().running("i"),
        expect![[r#"
        Pending
        PodReadyToStartContainers=True
        Initialized=False ContainersNotInitialized containers with incomplete status: [i j]
        Ready=False ContainersNotReady containers with unready status: [a]
        ContainersReady=False ContainersNotReady containers with unready status: [a]
        PodScheduled=True
        i: running; last -; ready=false restarts=0
        j: waiting PodInitializing; last -; ready=false restarts=0
        a: waiting PodInitializing; last -; ready=false restarts=0"#]],
    );
    check(
        &pod(&["a"]).init("i").sandbox().exited("i", 0).running("a"),
        expect![[r#"
        Running
        PodReadyToStartContainers=True
        Initialized=True
        Ready=True
        ContainersReady=True
        PodScheduled=True
        i: terminated 0 Completed; last -; ready=true restarts=0
        a: running; last -; ready=true restarts=0"#]],
    );
}

#[test]
fn a_failing_init_container_fails_the_pod_only_with_policy_never() {
    check(
        &pod(&["a"]).policy("Never").init("i").sandbox().exited("i", 3),
        expect![[r#"
        Failed
        PodReadyToStartContainers=True
        Initialized=False ContainersNotInitialized containers with incomplete status: [i]
        Ready=False PodFailed
        ContainersReady=False PodFailed
        PodScheduled=True
        i: terminated 3 Error; last -; ready=false restarts=0
        a: waiting PodInitializing; last -; ready=false restarts=0"#]],
    );
    check(
        &pod(&["a"]).init("i").sandbox().exited("i", 3).exited("i", 3).at_second(25),
        expect![[r#"
        Pending
        PodReadyToStartContainers=True
        Initialized=False ContainersNotInitialized containers with incomplete status: [i]
        Ready=False ContainersNotReady containers with unready status: [a]
        ContainersReady=False ContainersNotReady containers with unready status: [a]
        PodScheduled=True
        i: waiting CrashLoopBackOff back-off 10s restarting failed container=i pod=web_shop(u1); last terminated 3 Error; ready=false restarts=1
        a: waiting PodInitializing; last -; ready=false restarts=0"#]],
    );
}

#[test]
fn a_crashing_container_backs_off_and_the_pod_keeps_running() {
    check(
        &pod(&["a"]).sandbox().exited("a", 1).exited("a", 1).at_second(25),
        expect![[r#"
        Running
        PodReadyToStartContainers=True
        Initialized=True
        Ready=False ContainersNotReady containers with unready status: [a]
        ContainersReady=False ContainersNotReady containers with unready status: [a]
        PodScheduled=True
        a: waiting CrashLoopBackOff back-off 10s restarting failed container=a pod=web_shop(u1); last terminated 1 Error; ready=false restarts=1"#]],
    );
    check(
        &pod(&["a"]).sandbox().exited("a", 1).running("a"),
        expect![[r#"
        Running
        PodReadyToStartContainers=True
        Initialized=True
        Ready=True
        ContainersReady=True
        PodScheduled=True
        a: running; last terminated 1 Error; ready=true restarts=1"#]],
    );
}

#[test]
fn a_failed_pull_is_reported_as_an_error_then_as_back_off() {
    let fixture = |reason, second| pod(&["a"]).sandbox().failed("a", reason, "no such image", 95).at_second(second);
    check(
        &fixture(FailureReason::ImagePull, 96),
        expect![[r#"
        Pending
        PodReadyToStartContainers=True
        Initialized=True
        Ready=False ContainersNotReady containers with unready status: [a]
        ContainersReady=False ContainersNotReady containers with unready status: [a]
        PodScheduled=True
        a: waiting ErrImagePull no such image; last -; ready=false restarts=0"#]],
    );
    check(
        &fixture(FailureReason::ImagePull, 101),
        expect![[r#"
        Pending
        PodReadyToStartContainers=True
        Initialized=True
        Ready=False ContainersNotReady containers with unready status: [a]
        ContainersReady=False ContainersNotReady containers with unready status: [a]
        PodScheduled=True
        a: waiting ImagePullBackOff Back-off pulling image "img:1": no such image; last -; ready=false restarts=0"#]],
    );
    check(
        &fixture(FailureReason::ImageNeverPull, 101),
        expect![[r#"
        Pending
        PodReadyToStartContainers=True
        Initialized=True
        Ready=False ContainersNotReady containers with unready status: [a]
        ContainersReady=False ContainersNotReady containers with unready status: [a]
        PodScheduled=True
        a: waiting ErrImageNeverPull no such image; last -; ready=false restarts=0"#]],
    );
}

#[test]
fn a_job_succeeds_or_fails_by_its_exit_codes() {
    check(
        &pod(&["a"]).policy("Never").sandbox().exited("a", 0),
        expect![[r#"
        Succeeded
        PodReadyToStartContainers=True
        Initialized=True PodCompleted
        Ready=False PodCompleted
        ContainersReady=False PodCompleted
        PodScheduled=True
        a: terminated 0 Completed; last -; ready=false restarts=0"#]],
    );
    check(
        &pod(&["a", "b"]).policy("Never").sandbox().exited("a", 0).exited("b", 2),
        expect![[r#"
        Failed
        PodReadyToStartContainers=True
        Initialized=True
        Ready=False PodFailed
        ContainersReady=False PodFailed
        PodScheduled=True
        a: terminated 0 Completed; last -; ready=false restarts=0
        b: terminated 2 Error; last -; ready=false restarts=0"#]],
    );
    check(
        &pod(&["a"]).policy("OnFailure").sandbox().oom_killed("a"),
        expect![[r#"
        Running
        PodReadyToStartContainers=True
        Initialized=True
        Ready=False ContainersNotReady containers with unready status: [a]
        ContainersReady=False ContainersNotReady containers with unready status: [a]
        PodScheduled=True
        a: terminated 137 OOMKilled; last -; ready=false restarts=0"#]],
    );
}

#[test]
fn a_startup_probe_holds_back_readiness() {
    let mut fixture = pod(&["a"]).sandbox().running("a");
    fixture.spec().containers[0].startup_probe = Some(Default::default());
    assert!(fixture.status().contains("ready=false"));
    let started =
        fixture.with_probe_results("a0", ProbeResults { startup: ProbeResult::Success, ..Default::default() });
    assert!(started.status().contains("ready=true"));
}

#[test]
fn a_pod_that_the_node_refuses_fails_and_starts_nothing() {
    let mut fixture = pod(&["a"]);
    fixture.rejection = Some(Rejection {
        reason: "NodePorts".into(),
        message: "host port 80/TCP is in use".into(),
        ..Default::default()
    });
    check(&fixture, expect!["Failed NodePorts"]);
    assert_eq!(fixture.plan(), "");
    // The next kubelet knows it from the API only.
    let mut reported = fixture.status_reported();
    reported.rejection = None;
    assert_eq!(Some(super::status(&reported.snapshot())), reported.pod.status);
}

#[test]
fn a_deadline_fails_the_pod_with_its_reason() {
    let mut fixture = pod(&["a"]).sandbox().exited("a", 143).started(10).at_second(80);
    fixture.spec().active_deadline_seconds = Some(60);
    check(
        &fixture,
        expect![[r#"
        Failed DeadlineExceeded
        PodReadyToStartContainers=True
        Initialized=True
        Ready=False PodFailed
        ContainersReady=False PodFailed
        PodScheduled=True
        a: terminated 143 Error; last -; ready=false restarts=0"#]],
    );
}

#[test]
fn a_terminal_phase_never_changes_again() {
    let mut fixture = pod(&["a"]).sandbox().running("a");
    fixture.pod.status.as_mut().unwrap().phase = "Failed".into();
    assert!(fixture.status().starts_with("Failed"));
}

#[test]
fn transition_times_move_only_with_their_condition() {
    let mut fixture = pod(&["a"]).sandbox().running("a");
    fixture.pod.status = Some(super::status(&fixture.snapshot()));
    fixture = fixture.at_second(500);
    assert_eq!(Some(super::status(&fixture.snapshot())), fixture.pod.status);
    fixture = fixture.exited("a", 1);
    let later = super::status(&fixture.snapshot());
    let time = |status: &super::PodStatus, kind: &str| {
        let found = status.conditions.iter().find(|condition| condition.r#type == kind);
        found.unwrap().last_transition_time.unwrap().seconds
    };
    let before = fixture.pod.status.as_ref().unwrap();
    assert_eq!(time(&later, "PodScheduled"), time(before, "PodScheduled"));
    assert_eq!(time(&later, "Ready") - time(before, "Ready"), 400);
}

#[test]
fn a_container_is_not_running_before_its_post_start_hook_has_ended() {
    check(
        &pod(&["a"]).sandbox().running("a").running_post_start_hook("a"),
        expect![[r#"
        Pending
        PodReadyToStartContainers=True
        Initialized=True
        Ready=False ContainersNotReady containers with unready status: [a]
        ContainersReady=False ContainersNotReady containers with unready status: [a]
        PodScheduled=True
        a: waiting ContainerCreating; last -; ready=false restarts=0"#]],
    );
}

#[test]
fn a_pod_is_not_over_while_its_sidecar_runs() {
    let fixture = || pod(&["a"]).policy("Never").sidecar("s").sandbox();
    check(
        &fixture().running("s").exited("a", 0),
        expect![[r#"
        Running
        PodReadyToStartContainers=True
        Initialized=True
        Ready=False ContainersNotReady containers with unready status: [a]
        ContainersReady=False ContainersNotReady containers with unready status: [a]
        PodScheduled=True
        s: running; last -; ready=true restarts=0
        a: terminated 0 Completed; last -; ready=false restarts=0"#]],
    );
    assert!(fixture().exited("s", 143).exited("a", 0).status().starts_with("Succeeded"));
}

#[test]
fn a_program_that_cannot_run_ends_a_pod_that_is_not_restarted() {
    let fixture = |policy: &str| {
        let mut fixture = pod(&["a"]).policy(policy).sandbox().exited("a", 127);
        let container = &mut fixture.state.containers[0];
        (container.state, container.started_at, container.error) =
            (ContainerState::Created, None, "no such file".into());
        fixture.failed("a", FailureReason::Run, "no such file", 99)
    };
    let summary = |policy| fixture(policy).status().lines().last().unwrap().to_owned();
    assert_eq!(summary("Never"), "a: terminated 127 ContainerCannotRun; last -; ready=false restarts=0");
    assert_eq!(
        summary("Always"),
        "a: waiting RunContainerError no such file; last terminated 127 ContainerCannotRun; ready=false restarts=0"
    );
}

/// Every restart of a kubelet removed all pods with probes from their services for a moment.
#[test]
fn a_restarted_kubelet_uses_the_reported_probe_results() {
    let mut fixture = pod(&["a", "b"]).readiness("a").readiness("b").sandbox().running("a").running("b").ready("a0");
    fixture.spec().containers[0].startup_probe = Some(Default::default());
    fixture.probes.get_mut("a0").unwrap().startup = ProbeResult::Success;
    let known = super::status(&fixture.snapshot());
    fixture.pod.status = Some(known.clone());
    fixture.probes = super::known_probe_results(&fixture.pod, &fixture.state);
    assert_eq!(super::status(&fixture.snapshot()), known);
    // Another attempt has no known results.
    fixture = fixture.exited("a", 1).running("a");
    assert!(!super::known_probe_results(&fixture.pod, &fixture.state).contains_key("a2"));
}

#[test]
fn pod_marked_as_not_ready_is_probed_again_after_a_kubelet_restart() {
    let mut fixture = pod(&["a"]).readiness("a").sandbox().running("a").ready("a0");
    let mut known = super::status(&fixture.snapshot());
    known.conditions.iter_mut().find(|it| it.r#type == "Ready").unwrap().status = "False".into();
    fixture.pod.status = Some(known);
    assert_eq!(super::known_probe_results(&fixture.pod, &fixture.state)["a0"].readiness, ProbeResult::Unknown);
}

/// A deleted pod whose containers were already removed reported ContainerCreating before it disappeared.
#[test]
fn a_deleted_pod_keeps_the_final_status_of_removed_containers() {
    let ended = pod(&["a"]).sandbox().exited("a", 143).deleted(1).status_reported();
    check(
        &ended.removed_from_runtime(),
        expect![[r#"
            Failed
            PodReadyToStartContainers=False
            Initialized=True
            Ready=False PodFailed
            ContainersReady=False PodFailed
            PodScheduled=True
            a: terminated 143 Error; last -; ready=false restarts=0"#]],
    );
}

#[test]
fn an_unobserved_exit_is_reported_as_unknown() {
    check(
        &pod(&["a"]).sandbox().running("a").status_reported().deleted(1).removed_from_runtime(),
        expect![[r#"
            Failed
            PodReadyToStartContainers=False
            Initialized=True
            Ready=False PodFailed
            ContainersReady=False PodFailed
            PodScheduled=True
            a: terminated 137 ContainerStatusUnknown; last -; ready=false restarts=0"#]],
    );
}

#[test]
fn a_pod_has_its_ip_from_its_connection_to_its_end() {
    let summary = |fixture: &PodFixture| {
        let status = super::status(&fixture.snapshot());
        format!("{} {} {}", status.conditions[0].status, status.phase, status.pod_ip).trim().to_owned()
    };
    assert_eq!(summary(&pod(&["a"]).sandbox().busy(Target::Sandbox)), "False Pending");
    assert_eq!(summary(&pod(&["a"]).sandbox()), "True Pending 10.244.0.5");
    let ending = pod(&["a"]).policy("Never").sandbox().exited("a", 0).busy(Target::Sandbox);
    assert_eq!(summary(&ending), "True Succeeded 10.244.0.5");
    let mut ended_at_once = pod(&["a"]).policy("Never").sandbox().exited("a", 0);
    ended_at_once.state.sandboxes[0].running = false;
    assert_eq!(summary(&ended_at_once), "False Succeeded 10.244.0.5");
}

#[test]
fn a_restart_counts_once_the_container_has_started() {
    let mut fixture = pod(&["a"]).sandbox().exited("a", 1).running("a");
    assert!(fixture.status().contains("restarts=1"));
    let newest = fixture.state.containers.iter_mut().find(|container| container.attempt == 1).unwrap();
    newest.state = crate::runtime::ContainerState::Created;
    assert!(fixture.status().contains("restarts=0"));
}
