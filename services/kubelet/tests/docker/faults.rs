//! The invariants of a pod's life on real runtimes. The unit tests inject the same faults at every step.

use std::{fs, time::Duration};

use eventually::eventually;
use objects::pod::{container_status, is_terminal};
use proto::{
    Kind,
    k8s::{
        core::v1::{Event, Pod},
        meta::v1::DeleteOptions,
    },
};

use crate::{
    builders::{host_path, phase, share},
    testbed::{Testbed, pod},
};

/// Name, restart policy, runs of container `b` and final phase. Container `a` completes before the fault. A `b` without
/// runs lacks its image.
const CASES: [(&str, &str, usize, &str); 5] = [
    ("deleted", "Never", 0, "Failed"),
    ("removed", "Never", 1, "Failed"),
    ("lost-sandbox", "Never", 0, "Failed"),
    ("rebooted", "OnFailure", 2, "Succeeded"),
    ("pruned", "OnFailure", 2, "Succeeded"),
];

/// Part of the contract of all runtimes.
pub async fn faults_neither_repeat_nor_skip_containers(testbed: &Testbed) {
    let dir = testbed.dir().join("runs");
    fs::create_dir(&dir).unwrap();
    let runs = |pod: &str, name: &str| fs::read(dir.join(format!("{pod}-{name}"))).unwrap_or_default().len();
    let succeeds_on_retry = "test -e /runs/$POD-b && t=0; echo >> /runs/$POD-b; sleep ${t:-1000}";
    for (name, policy, runs_of_b, _) in CASES {
        let mut new = pod(name, &[("a", "echo >> /runs/$POD-a"), ("b", succeeds_on_retry)]);
        share(&mut new, "runs", host_path(&dir), "/runs");
        new.meta_mut().finalizers.push("example.com/hold".into());
        let spec = new.spec.as_mut().unwrap();
        spec.restart_policy = policy.into();
        if runs_of_b == 0 {
            spec.containers[1].image = "fskubelet/missing:1".into();
        }
        testbed.client.create(&new).await.unwrap();
    }
    for (name, _, runs_of_b, _) in CASES {
        let has_completed =
            |pod: &Pod| container_status(pod, "a").and_then(|it| it.state.as_ref()?.terminated.as_ref()).is_some();
        testbed.until_pod(name, "a has completed", has_completed).await;
        if runs_of_b == 0 {
            let explains = |event: &Event| event.reason == "ErrImageNeverPull" && event.meta().name.starts_with(name);
            testbed.until_api("the blocked start has an event", |api| api.list::<Event>().iter().any(explains)).await;
        } else {
            testbed.until_pod(name, "b runs", |pod| container_status(pod, "b").is_some_and(|it| it.ready)).await;
            eventually("b has counted its run", async || runs(name, "b") == 1).await;
        }
    }

    let runtime = testbed.runtime().await;
    let uid = |name: &str| testbed.api.get::<Pod>("default", name).unwrap().meta().uid.clone();
    testbed.client.delete::<Pod>("default", "deleted", DeleteOptions::default()).await.unwrap();
    for container in runtime.pod(&uid("removed")).await.unwrap().containers {
        runtime.remove_container(&container.id).await.unwrap();
    }
    let lost = runtime.pod(&uid("lost-sandbox")).await.unwrap();
    runtime.stop_sandbox(&lost.sandboxes[0].id).await.unwrap();
    for name in ["deleted", "removed", "lost-sandbox"] {
        testbed.until_pod(name, "the pod has a final phase", is_terminal).await;
    }

    drop(runtime);
    testbed.stop_kubelet().await;
    let runtime = testbed.runtime().await;
    let rebooted = runtime.pod(&uid("rebooted")).await.unwrap();
    runtime.stop_container(&rebooted.newest("b").unwrap().id, Duration::ZERO).await.unwrap();
    runtime.stop_sandbox(&rebooted.sandboxes[0].id).await.unwrap();
    for container in runtime.pod(&uid("pruned")).await.unwrap().containers {
        runtime.remove_container(&container.id).await.unwrap();
    }
    drop(runtime);
    testbed.start_kubelet();

    for (name, _, runs_of_b, expected) in CASES {
        let ended = testbed.until_pod(name, "the pod has a final phase", is_terminal).await;
        assert_eq!((phase(&ended), runs(name, "a"), runs(name, "b")), (expected, 1, runs_of_b), "{name}");
        assert_eq!(container_status(&ended, "b").unwrap().restart_count, i32::from(runs_of_b == 2), "{name}");
    }
    testbed.until_event("SandboxChanged", "").await;
}
