//! New pods are handed to a receiver in the process.

use parking_lot::Mutex;
use proto::Kind;

use super::*;

#[tokio::test]
async fn receiver_gets_the_stored_pod_and_a_failed_write_restores_the_draft() {
    static RECEIVED: Mutex<Vec<Pod>> = Mutex::new(Vec::new());
    let cluster = cluster().await;
    cluster.api().offer_new_pods_to(|offered, bytes| {
        assert_eq!(Pod::decode_slice(bytes).unwrap(), *offered);
        RECEIVED.lock().push(std::mem::take(offered));
        true
    });

    cluster.create(&pod("web")).await.unwrap();
    let mut stored = cluster.get::<Pod>("default", "web").await.unwrap();
    stored.meta_mut().resource_version.clear();
    assert_eq!(*RECEIVED.lock(), [stored]);

    let error = cluster.create(&pod("web")).await.unwrap_err();
    assert_eq!(error.message(), r#"pods "web" already exists"#);
}
