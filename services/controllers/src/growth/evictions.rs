//! Growth of the node lifecycle controller.

use client_testing::FakeApi;
use proto::k8s::core::v1::{Pod, Taint, Toleration};

use super::{Change, assert_constant, ready_node};
use crate::testing::{pod, ready, running};

fn tolerating(name: &str, seconds: i64) -> Pod {
    let mut pod = running(pod(name, &[]), "n0", "10.0.0.1");
    let toleration = Toleration { key: "drain".into(), toleration_seconds: Some(seconds), ..Toleration::default() };
    pod.spec.get_or_insert_default().tolerations.push(toleration);
    pod
}

#[tokio::test]
async fn marking_or_evicting_a_pod_does_not_read_the_others() {
    fn populate(fake: &FakeApi, size: usize) {
        let mut node = ready_node(0);
        node.status.get_or_insert_default().conditions[0].status = "Unknown".into();
        let taint = Taint { key: "drain".into(), effect: "NoExecute".into(), ..Taint::default() };
        node.spec.get_or_insert_default().taints.push(taint);
        fake.put(&node);
        for number in 0..size {
            fake.put(&tolerating(&format!("p{number}"), 3600));
        }
    }
    let changes = [
        Change::new("a pod is marked unready", |fake, _| drop(fake.put(&ready(tolerating("p7", 3600), 0)))),
        Change::new("a pod is evicted", |fake, _| drop(fake.put(&tolerating("late", 0)))),
        Change::new("the node renews its lease", |fake, _| {
            assert!(!objects::pod::is_ready(&fake.get::<Pod>("default", "p7").unwrap()));
            assert!(fake.get::<Pod>("default", "late").is_none_or(|pod| objects::pod::is_deleting(&pod)));
        })
        .waking("node", "", "n0"),
    ];
    assert_constant(populate, &changes).await;
}
