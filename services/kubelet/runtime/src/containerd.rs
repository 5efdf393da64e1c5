//! Containerd's own API, for what neither Docker nor CRI tells: where the layers of images are.

use std::{path::PathBuf, time::Duration};

use kubelet_host::plugin_api::containerd::services::{
    introspection::v1::{PluginsRequest, introspection_client::IntrospectionClient},
    snapshots::v1::{Mount, RemoveSnapshotRequest, ViewSnapshotRequest, snapshots_client::SnapshotsClient},
};
use tonic::{Request, Response, Status, metadata::AsciiMetadataValue, transport::Channel};

use super::Error;

/// The type of containerd's plugins that keep layers.
pub const SNAPSHOTTER: &str = "io.containerd.snapshotter.v1";
const CALL_TIMEOUT: Duration = Duration::from_secs(10);

/// One namespace and one snapshotter of a containerd.
pub struct Containerd {
    channel: Channel,
    namespace: AsciiMetadataValue,
    snapshotter: String,
}

impl Containerd {
    pub fn new(channel: Channel, namespace: &str, snapshotter: String) -> Result<Self, Error> {
        let invalid = |_| Error::Refused(format!("{namespace:?} is not a valid containerd namespace"));
        Ok(Self { channel, namespace: namespace.parse().map_err(invalid)?, snapshotter })
    }

    /// The folder of images and of what containers write.
    pub async fn folder(&self) -> Result<PathBuf, Error> {
        let mut client = IntrospectionClient::new(self.channel.clone());
        let plugins = answer(client.plugins(self.request(PluginsRequest {}))).await?.plugins;
        let plugin = plugins.into_iter().find(|plugin| plugin.r#type == SNAPSHOTTER && plugin.id == self.snapshotter);
        let root = plugin.and_then(|mut plugin| plugin.exports.remove("root")).map(PathBuf::from);
        let unknown = || {
            Error::Refused(format!("containerd did not report a directory for the snapshotter {}", self.snapshotter))
        };
        root.filter(|root| root.is_dir()).ok_or_else(unknown)
    }

    fn request<T>(&self, message: T) -> Request<T> {
        let mut request = Request::new(message);
        request.metadata_mut().insert("containerd-namespace", self.namespace.clone());
        request
    }

    /// Only the mounts of a snapshot on top of layers name their folders.
    pub async fn layers(&self, parent: String) -> Result<Vec<PathBuf>, Error> {
        let mut client = SnapshotsClient::new(self.channel.clone());
        let (snapshotter, key) = (&self.snapshotter, format!("forestay-{:x}", rand::random::<u128>()));
        let view = ViewSnapshotRequest { snapshotter: snapshotter.clone(), key: key.clone(), parent };
        let mounts = answer(client.view(self.request(view))).await?.mounts;
        // It has no lease: containerd's garbage collector takes it, after a crash too, and may have been faster.
        let remove = self.request(RemoveSnapshotRequest { snapshotter: snapshotter.clone(), key });
        if let Err(error) = answer(client.remove(remove)).await {
            tracing::debug!(%error, "cannot remove an image view");
        }
        let other = || Error::Refused(format!("containerd's snapshotter must be overlayfs, not {snapshotter}"));
        layers_of(&mounts).ok_or_else(other)
    }
}

async fn answer<T>(call: impl Future<Output = Result<Response<T>, Status>>) -> Result<T, Error> {
    let late = |_| Error::Timeout { what: "a call to containerd", limit: CALL_TIMEOUT };
    let answer = tokio::time::timeout(CALL_TIMEOUT, call).await.map_err(late)?;
    answer.map(Response::into_inner).map_err(|status| Error::Refused(format!("containerd: {}", status.message())))
}

/// The layers in the mounts of a read-only snapshot. A single layer is bound.
fn layers_of(mounts: &[Mount]) -> Option<Vec<PathBuf>> {
    let [mount] = mounts else { return None };
    let folders = match mount.r#type.as_str() {
        "bind" => &mount.source,
        "overlay" => mount.options.iter().find_map(|option| option.strip_prefix("lowerdir="))?,
        _ => return None,
    };
    Some(folders.split(':').map(PathBuf::from).collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn layers_are_found_in_the_mounts_of_a_view() {
        let of = |kind: &str, source: &str, options: &[&str]| {
            let options = options.iter().map(|option| (*option).to_owned()).collect();
            layers_of(&[Mount { r#type: kind.into(), source: source.into(), options }])
        };
        assert_eq!(of("bind", "/s/1/fs", &["ro", "rbind"]), Some(vec!["/s/1/fs".into()]));
        let stacked = of("overlay", "overlay", &["index=off", "lowerdir=/s/2/fs:/s/1/fs"]);
        assert_eq!(stacked, Some(vec!["/s/2/fs".into(), "/s/1/fs".into()]));
        assert_eq!((of("btrfs", "/dev/sda", &["subvolid=7"]), layers_of(&[])), (None, None));
    }
}
