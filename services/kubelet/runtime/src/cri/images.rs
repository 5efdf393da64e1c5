//! What CRI lacks for images, through containerd's own means: loading archives, and the folders of layers.

use std::{io, path::PathBuf, process::Stdio};

use bytes::Bytes;
use futures::{StreamExt, stream::BoxStream};
use tokio::{io::AsyncWriteExt, process::Command};

use super::{Cri, api, settings::info};
use crate::{Error, containerd::Containerd};

/// The namespace of containerd in which CRI keeps everything.
const NAMESPACE: &str = "k8s.io";

impl Cri {
    fn need_containerd(&self, what: &str) -> Result<(), Error> {
        match self.name.as_str() {
            "containerd" => Ok(()),
            other => Err(Error::Refused(format!("{what} requires containerd, but this node's runtime is {other}"))),
        }
    }

    /// Returns the names of the images.
    pub(super) async fn import(&self, mut archive: BoxStream<'static, Bytes>) -> Result<Vec<String>, Error> {
        self.need_containerd("loading an image")?;
        let failed =
            |error: io::Error| Error::Refused(format!("cannot run `ctr`, which comes with containerd: {error}"));
        let mut ctr = Command::new("ctr");
        ctr.arg("--address").arg(&self.client.socket).args(["--namespace", NAMESPACE, "images", "import"]);
        ctr.args(["--snapshotter", &self.snapshotter().await?]);
        // Since 2.0 it prints a progress display unless it works by itself. Older versions do so, or lack the flag.
        ctr.args((!self.version.trim_start_matches('v').starts_with("1.")).then_some("--local")).arg("-");
        ctr.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped()).kill_on_drop(true);
        let mut ctr = ctr.spawn().map_err(failed)?;
        let stdin = ctr.stdin.take();
        let write = async move {
            let Some(mut stdin) = stdin else { return };
            while let Some(chunk) = archive.next().await {
                // Its exit status says why it has stopped reading.
                if stdin.write_all(&chunk).await.is_err() {
                    return;
                }
            }
        };
        let output = tokio::join!(write, ctr.wait_with_output()).1.map_err(failed)?;
        if !output.status.success() {
            return Err(Error::Refused(String::from_utf8_lossy(&output.stderr).trim().to_owned()));
        }
        let name = |line: &str| Some(line.strip_prefix("unpacking ")?.split(' ').next()?.to_owned());
        let names: Vec<String> = String::from_utf8_lossy(&output.stdout).lines().filter_map(name).collect();
        if names.is_empty() {
            return Err(Error::Refused(
                "the archive contains no tagged image: create the archive with `docker save NAME`".into(),
            ));
        }
        Ok(names)
    }

    pub(super) async fn export(&self, name: &str, target: std::fs::File) -> Result<(), Error> {
        self.need_containerd("saving an image")?;
        let failed = |error: io::Error| Error::Refused(format!("cannot run `ctr`: {error}"));
        let mut ctr = Command::new("ctr");
        ctr.arg("--address").arg(&self.client.socket).args(["--namespace", NAMESPACE, "images", "export"]);
        ctr.args((!self.version.trim_start_matches('v').starts_with("1.")).then_some("--local")).args(["-", name]);
        ctr.stdin(Stdio::null()).stdout(target).stderr(Stdio::piped()).kill_on_drop(true);
        let output = ctr.spawn().map_err(failed)?.wait_with_output().await.map_err(failed)?;
        if !output.status.success() {
            return Err(Error::Refused(String::from_utf8_lossy(&output.stderr).trim().to_owned()));
        }
        Ok(())
    }

    /// The last part of the folder of images is named after it.
    async fn snapshotter(&self) -> Result<String, Error> {
        let folder = self.image_dir().await?;
        Ok(folder.extension().unwrap_or_default().to_string_lossy().into_owned())
    }

    pub(super) async fn image_dir(&self) -> Result<PathBuf, Error> {
        let answer: api::ImageFsInfoResponse = self.client.images("ImageFsInfo", api::Empty {}).await?;
        let folder = answer.image_filesystems.into_iter().find_map(|usage| usage.fs_id);
        folder
            .map(|folder| folder.mountpoint.into())
            .ok_or_else(|| Error::Refused("the runtime did not report an image directory".into()))
    }

    /// The folders of an image's layers, the topmost first.
    pub(super) async fn layers(&self, image: &str) -> Result<Vec<PathBuf>, Error> {
        self.need_containerd("an image volume")?;
        let details = info(&self.image_status(image).await?.info, "info");
        let top = details["chainID"].as_str().ok_or_else(|| Error::NotFound(format!("No such image: {image}")))?;
        Containerd::new(self.client.channel.clone(), NAMESPACE, self.snapshotter().await?)?.layers(top.to_owned()).await
    }

    pub(super) async fn image_status(&self, name: &str) -> Result<api::ImageStatusResponse, Error> {
        self.client.images("ImageStatus", api::ImageStatusRequest { image: Some(spec(name)), verbose: true }).await
    }
}

pub fn spec(name: &str) -> api::ImageSpec {
    api::ImageSpec { image: name.to_owned(), ..Default::default() }
}
