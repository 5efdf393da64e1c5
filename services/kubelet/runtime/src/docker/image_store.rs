//! Where the files of images are: in Docker's own store, or in containerd's, which Docker's API says little about.

use std::{
    fs,
    path::{Path, PathBuf},
};

use bollard::models::{ContainerInspectResponse, ImageInspect, SystemInfo};
use kubelet_host::grpc;

use crate::{
    Error,
    archive::sha256,
    containerd::{Containerd, SNAPSHOTTER},
};

const STORAGE_DRIVER: &str = "overlay2";

pub fn is_containerd(info: &SystemInfo) -> bool {
    info.driver_status.iter().flatten().flatten().any(|word| word == SNAPSHOTTER)
}

/// The folder of images and of what containers write. None: it is Docker's own.
pub async fn folder(info: &SystemInfo) -> Result<Option<PathBuf>, Error> {
    if !is_containerd(info) {
        return Ok(None);
    }
    containerd(info)?.folder().await.map(Some)
}

/// The folders of an image's layers, the topmost first. They stay as long as the image.
pub async fn layers(info: &SystemInfo, image: ImageInspect) -> Result<Vec<PathBuf>, Error> {
    if is_containerd(info) {
        let digests = image.root_fs.and_then(|root| root.layers).unwrap_or_default();
        let Some(top) = chain_id(digests) else { return Ok(Vec::new()) };
        return containerd(info)?.layers(top).await;
    }
    let other =
        || Error::Refused(format!("Docker's storage driver must be {STORAGE_DRIVER} or containerd's overlayfs"));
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

/// The containerd that stores Docker's images.
fn containerd(info: &SystemInfo) -> Result<Containerd, Error> {
    let named = || {
        let containerd = info.containerd.as_ref()?;
        let channel = grpc::client::connect(Path::new(containerd.address.as_ref()?));
        Some(Containerd::new(channel, containerd.namespaces.as_ref()?.containers.as_ref()?, info.driver.clone()?))
    };
    named()
        .ok_or_else(|| Error::Refused("Docker does not report containerd's socket: use Docker 27 or newer".into()))?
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
}
