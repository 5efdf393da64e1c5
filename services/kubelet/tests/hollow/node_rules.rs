//! Admission of pods, and what the kubelet maintains in its Node.

use objects::pod::{is_terminal, status};

use super::*;

#[tokio::test]
async fn critical_pod_starts_after_its_victim_has_ended() {
    let hollow = start_with(|options| options.pods_max = 1).await;
    hollow.client.create(&pod("web", &["a"])).await.unwrap();
    hollow.until_ready("web").await;
    let mut agent = pod("agent", &["a"]);
    agent.spec.as_mut().unwrap().priority = Some(2_000_000_000);
    hollow.client.create(&agent).await.unwrap();
    hollow.until_ready("agent").await;
    let web = hollow.api.get::<Pod>("default", "web").unwrap();
    assert!(is_terminal(&web));
    assert_eq!(condition(&web, "DisruptionTarget"), "True");
    hollow.stop().await;
}

#[tokio::test]
async fn extended_resources_of_the_node_limit_admission() {
    let hollow = start().await;
    let dongles = |count: &str| [("example.com/dongle".to_owned(), Quantity { string: count.into() })];
    hollow.api.edit::<Node>("", "n1", |node| {
        let status = node.status.get_or_insert_default();
        status.capacity.extend(dongles("1"));
        status.allocatable.extend(dongles("1"));
    });
    let mut web = pod("web", &["a"]);
    web.spec.as_mut().unwrap().containers[0].resources.get_or_insert_default().requests.extend(dongles("2"));
    hollow.client.create(&web).await.unwrap();
    let web = hollow.until_pod("web", "it is rejected", is_terminal).await;
    assert_eq!(status(&web).reason, "OutOfexample.com/dongle");
    hollow.stop().await;
}

#[tokio::test]
async fn cordons_and_reboots_have_events() {
    let hollow = start().await;
    for (unschedulable, reason) in [(true, "NodeNotSchedulable"), (false, "NodeSchedulable")] {
        hollow.api.edit::<Node>("", "n1", |node| node.spec.get_or_insert_default().unschedulable = unschedulable);
        hollow.api.until(reason, |api| api.list::<Event>().iter().any(|event| event.reason == reason)).await;
    }
    let (client, api, fake) = hollow.stop().await;
    api.edit::<Node>("", "n1", |node| {
        node.status.get_or_insert_default().node_info.get_or_insert_default().boot_id = "earlier".into();
    });
    let hollow = run(client, api, fake, |_| ());
    hollow
        .api
        .until("the reboot is reported", |api| api.list::<Event>().iter().any(|it| it.reason == "Rebooted"))
        .await;
    hollow.stop().await;
}

#[tokio::test]
async fn resize_of_a_memory_request_completes() {
    let hollow = start().await;
    let request = |pod: &mut Pod, amount: &str| {
        let resources = pod.spec.as_mut().unwrap().containers[0].resources.get_or_insert_default();
        resources.requests.insert("memory".into(), Quantity { string: amount.into() });
    };
    let mut web = pod("web", &["a"]);
    request(&mut web, "8Mi");
    hollow.client.create(&web).await.unwrap();
    hollow.until_ready("web").await;
    hollow.api.edit::<Pod>("default", "web", |pod| request(pod, "9Mi"));
    hollow.api.until("it completes", |api| api.list::<Event>().iter().any(|it| it.reason == "ResizeCompleted")).await;
    hollow.stop().await;
}
