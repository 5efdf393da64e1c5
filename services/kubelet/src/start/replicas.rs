//! Starts the node's copies of replicated volumes.

use std::sync::Arc;

use super::{Context, network::local_node};
use crate::{network::wireguard::replication::ReplicationLink, volume::replicas::Replicas, volume_data::VolumeData};

/// None on a node whose pods have no files.
pub fn start(context: &Context) -> Option<Arc<Replicas>> {
    let Context { options, client, profile, reflector, tasks, shutdown, .. } = context;
    let headroom_bytes = profile.volume_headroom_bytes?;
    let data = VolumeData { client: client.clone(), node: options.node_name.clone(), root: options.volume_folders() };
    let link = ReplicationLink::new(local_node(context), client.clone(), reflector.cache());
    let replicas =
        Arc::new(Replicas::new(data, options.reconnect.clone(), options.root_dir.clone(), headroom_bytes, link));
    tasks.spawn("volume replicas", replicas.clone().run(reflector.clone(), shutdown.clone()));
    Some(replicas)
}
