//! Where the files of images are: in Docker's own store, or in containerd's, which Docker's API says little about.

use std::{
    fs,
    path::{Path, PathBuf},
    time::Duration,
};

use bollard::models::{ContainerInspectResponse, ImageInspect, SystemInfo};
use tonic::{Request, Response, Status, metadata::AsciiMetadataValue, transport::Channel};

use super::archive::sha256;
use crate::{
    plugin_api::containerd::services::{
        introspection::v1::{PluginsRequest, introspection_client::IntrospectionClient},
        snapshots::v1::{Mount, RemoveSnapshotRequest, ViewSnapshotRequest, snapshots_client::SnapshotsClient},
    },
    plugin_registration,
    runtime::Error,
};

/// The type of containerd's plugins that keep layers. Docker names it if containerd stores the images.
const SNAPSHOTTER: &str = "io.containerd.snapshotter.v1";
const STORAGE_DRIVER: &str = "overlay2";
const CALL_TIMEOUT: Duration = Duration::from_secs(10);

pub fn is_containerd(info: &SystemInfo) -> bool {
    info.driver_status.iter().flatten().flatten().any(|word| word == SNAPSHOTTER)
}

/// The folder of images and of what containers write. None: it is Docker's own.
pub async fn folder(info: &SystemInfo) -> Result<Option<PathBuf>, Error> {
    if !is_containerd(info) {
        return Ok(None);
    }
    let containerd = Containerd::of(info)?;
    let mut client = IntrospectionClient::new(containerd.channel.clone());
    let plugins = answer(client.plugins(containerd.request(PluginsRequest {}))).await?.plugins;
    let plugin = plugins.into_iter().find(|plugin| plugin.r#type == SNAPSHOTTER && plugin.id == containerd.snapshotter);
    let root = plugin.and_then(|mut plugin| plugin.exports.remove("root")).map(PathBuf::from);
    let unknown =
        || Error::Refused(format!("containerd names no folder of the snapshotter {}", containerd.snapshotter));
    root.filter(|root| root.is_dir()).map(Some).ok_or_else(unknown)
}

/// The folders of an image's layers, the topmost first. They stay as long as the image.
pub async fn layers(info: &SystemInfo, image: ImageInspect) -> Result<Vec<PathBuf>, Error> {
    if is_containerd(info) {
        let digests = image.root_fs.and_then(|root| root.layers).unwrap_or_default();
        let Some(top) = chain_id(digests) else { return Ok(Vec::new()) };
        return Containerd::of(info)?.layers(top).await;
    }
    let other =
        || Error::Refused(format!("Docker's storage driver must be {STORAGE_DRIVER}, or containerd's overlayfs"));
    let driver = image.graph_driver.filter(|driver| driver.name == STORAGE_DRIVER).ok_or_else(other)?;
    let folders = ["UpperDir", "LowerDir"].into_iter().filter_map(|name| driver.data.get(name));
    Ok(folders.flat_map(|folders| folders.split(':')).map(PathBuf::from).collect())
}

/// The folders of the layers below a container, separated by colons.
pub fn lower_dirs(container: &ContainerInspectResponse) -> Option<String> {
    overlay_folders(container, "LowerDir")
}

/// The folder of what a container has written.
pub fn upper_dir(container: &ContainerInspectResponse) -> Option<String> {
    overlay_folders(container, "UpperDir")
}

/// With containerd's store they are known only while the container runs.
fn overlay_folders(container: &ContainerInspectResponse, name: &str) -> Option<String> {
    let reported = container.graph_driver.as_ref().and_then(|driver| driver.data.get(name).cloned());
    reported.or_else(|| {
        let pid = container.state.as_ref()?.pid.filter(|pid| *pid > 0)?;
        let mounts = fs::read_to_string(format!("/proc/{pid}/mounts")).ok()?;
        root_option(&mounts, &name.to_ascii_lowercase()).map(str::to_owned)
    })
}

/// An option of the root file system in a table of mounts.
fn root_option<'a>(mounts: &'a str, name: &str) -> Option<&'a str> {
    let options = mounts.lines().find_map(|line| line.strip_prefix("overlay / overlay "))?;
    options.split([',', ' ']).find_map(|option| option.strip_prefix(name)?.strip_prefix('='))
}

/// OCI's name for a stack of layers, from their digests, the lowest first.
fn chain_id(digests: Vec<String>) -> Option<String> {
    digests.into_iter().reduce(|below, layer| format!("sha256:{}", sha256(format!("{below} {layer}").as_bytes())))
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

/// The containerd that stores Docker's images.
struct Containerd {
    channel: Channel,
    namespace: AsciiMetadataValue,
    snapshotter: String,
}

impl Containerd {
    fn of(info: &SystemInfo) -> Result<Self, Error> {
        let named = || {
            let containerd = info.containerd.as_ref()?;
            Some(Self {
                channel: plugin_registration::connect(Path::new(containerd.address.as_ref()?)),
                namespace: containerd.namespaces.as_ref()?.containers.as_ref()?.parse().ok()?,
                snapshotter: info.driver.clone()?,
            })
        };
        named().ok_or_else(|| Error::Refused("Docker does not name containerd's socket: use Docker 27 or newer".into()))
    }

    fn request<T>(&self, message: T) -> Request<T> {
        let mut request = Request::new(message);
        request.metadata_mut().insert("containerd-namespace", self.namespace.clone());
        request
    }

    /// Only the mounts of a snapshot on top of layers name their folders.
    async fn layers(&self, parent: String) -> Result<Vec<PathBuf>, Error> {
        let mut client = SnapshotsClient::new(self.channel.clone());
        let (snapshotter, key) = (&self.snapshotter, format!("forestay-{:x}", rand::random::<u128>()));
        let view = ViewSnapshotRequest { snapshotter: snapshotter.clone(), key: key.clone(), parent };
        let mounts = answer(client.view(self.request(view))).await?.mounts;
        // It has no lease: containerd's garbage collector takes it, after a crash too, and may have been faster.
        let remove = self.request(RemoveSnapshotRequest { snapshotter: snapshotter.clone(), key });
        if let Err(error) = answer(client.remove(remove)).await {
            tracing::debug!(%error, "cannot remove a view of an image");
        }
        let other = || Error::Refused(format!("containerd's snapshotter must be overlayfs, and is {snapshotter}"));
        layers_of(&mounts).ok_or_else(other)
    }
}

async fn answer<T>(call: impl Future<Output = Result<Response<T>, Status>>) -> Result<T, Error> {
    let late = |_| Error::Timeout { what: "a call to containerd", limit: CALL_TIMEOUT };
    let answer = tokio::time::timeout(CALL_TIMEOUT, call).await.map_err(late)?;
    answer.map(Response::into_inner).map_err(|status| Error::Refused(format!("containerd: {}", status.message())))
}

#[cfg(test)]
mod tests {
    use bollard::models::DriverData;

    use super::*;

    #[tokio::test]
    async fn the_layers_of_overlay2_are_listed_from_the_top() {
        let data = [("UpperDir", "/d/top/diff"), ("LowerDir", "/d/b/diff:/d/a/diff"), ("WorkDir", "/d/top/work")];
        let data = data.map(|(name, folder)| (name.to_owned(), folder.to_owned()));
        let of = async |driver: &str| {
            let graph_driver = Some(DriverData { name: driver.into(), data: data.clone().into() });
            layers(&SystemInfo::default(), ImageInspect { graph_driver, ..Default::default() }).await
        };
        assert_eq!(of("overlay2").await.unwrap(), ["/d/top/diff", "/d/b/diff", "/d/a/diff"].map(PathBuf::from));
        assert!(of("btrfs").await.unwrap_err().to_string().contains("must be overlay2"));
    }

    #[test]
    fn layers_are_found_among_the_mounts_of_a_container() {
        let mounts =
            "overlay / overlay rw,relatime,lowerdir=/s/2/fs:/s/1/fs,upperdir=/s/3/fs 0 0\nproc /proc proc rw 0 0\n";
        assert_eq!(
            ["lowerdir", "upperdir"].map(|name| root_option(mounts, name)),
            ["/s/2/fs:/s/1/fs", "/s/3/fs"].map(Some)
        );
        assert_eq!(root_option("/dev/sda / btrfs rw 0 0", "lowerdir"), None);
    }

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
