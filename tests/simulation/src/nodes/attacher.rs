//! A CSI driver's attacher. It attaches whatever it is asked to, even a volume that another node has.

use std::time::Duration;

use api_client::{Client, Error, Reflector, Selection};
use objects::meta::{add_finalizer, is_deleting, remove_finalizer};
use process_runtime::shutdown::{Shutdown, Tasks};
use proto::{Kind, k8s::storage::v1::VolumeAttachment};

const FINALIZER: &str = "external-attacher/disks-simulation";

pub async fn run(client: Client) {
    let watches = Reflector::builder(client.clone()).watch::<VolumeAttachment>(Selection::default());
    let reflector = watches.start(&Tasks::new(), Shutdown::new());
    let mut changes = reflector.changes();
    loop {
        tokio::time::sleep(Duration::from_millis(rand::random_range(50..500))).await;
        let mut has_failed = false;
        for attachment in reflector.cache::<VolumeAttachment>().list() {
            has_failed |= advance(&client, (*attachment).clone()).await.is_err();
        }
        if !has_failed {
            changes.recv_all().await;
        }
    }
}

async fn advance(client: &Client, mut attachment: VolumeAttachment) -> Result<(), Error> {
    if is_deleting(attachment.meta()) {
        if remove_finalizer(attachment.meta_mut(), FINALIZER) {
            client.update(&attachment).await?;
        }
    } else if add_finalizer(attachment.meta_mut(), FINALIZER) {
        client.update(&attachment).await?;
    } else if !std::mem::replace(&mut attachment.status.get_or_insert_default().attached, true) {
        client.update_status(&attachment).await?;
    }
    Ok(())
}
