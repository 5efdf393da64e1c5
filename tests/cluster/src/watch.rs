//! Waiting for an object without polling.

use api_client::{Client, WatchRequest, WatchSet};
use futures::StreamExt;
use proto::{Resource, forestay::api::v1::watch_event::Type};

/// Watches one object until `condition` is true; it gets `None` if the object does not exist.
pub async fn until<K: Resource>(client: &Client, namespace: &str, name: &str, condition: impl Fn(Option<&K>) -> bool) {
    let set = WatchSet { target: Some(api_client::target::<K>(namespace, name)), ..WatchSet::default() };
    let mut changes = client.watch(WatchRequest { sets: vec![set] }).await.unwrap();
    let mut object: Option<K> = None;
    let mut is_synced = false;
    while let Some(response) = changes.next().await {
        let response = response.unwrap();
        is_synced |= response.synced;
        for event in response.events {
            let exists = event.r#type() != Type::Deleted;
            object = event.object.filter(|_| exists).map(|object| object.decode_as().unwrap());
        }
        if is_synced && condition(object.as_ref()) {
            return;
        }
    }
    panic!("the watch of {name} ended");
}
