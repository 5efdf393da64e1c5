//! DRBD's metadata at the end of a detached image. Its device UUID holds the copy's identity.

use std::path::PathBuf;
use std::time::Duration;

use volume_protocol::CopyId;
use volume_protocol::node::Image;

use crate::command;
use crate::error::Error;

pub struct Metadata {
    pub minor: u16,
    pub device: String,
    pub limit: Duration,
}

impl Metadata {
    /// Recovers from a crash, and identifies the image.
    pub async fn inspect(&self) -> Result<Image, Error> {
        match self.run(&["apply-al"]).await {
            Err(Error::Command { output, .. }) if output.contains("No valid meta data") => return Ok(Image::Plain),
            result => result?,
        };
        if size_note(self.minor).exists() {
            self.run(&["check-resize"]).await?;
            forget_size(self.minor);
        }
        let text = self.run(&["read-dev-uuid"]).await?;
        let id = u64::from_str_radix(text.trim(), 16).map_err(|_| Error::Output { origin: "drbdmeta", text })?;
        if id == 0 {
            return Ok(Image::Plain);
        }
        Ok(Image::Copy { id: CopyId(id), usable: self.is_usable().await? })
    }

    /// Writes metadata that asks for a full resync. The image counts as plain until it is labeled.
    pub async fn create(&self) -> Result<(), Error> {
        forget_size(self.minor);
        // Without the option, requests are split into 4 KiB until the first connection.
        self.run(&["create-md", "--peer-max-bio-size=1048576"]).await.map(drop)
    }

    /// Starts a data generation, and sets the flags "consistent" and "was up to date".
    pub async fn declare_usable(&self, copy: CopyId) -> Result<(), Error> {
        self.run(&["set-gi", &format!("{:016X}:0:0:0:1:1", copy.0 << 8)]).await.map(drop)
    }

    pub async fn label(&self, copy: CopyId) -> Result<(), Error> {
        self.run(&["write-dev-uuid", &format!("{:016X}", copy.0)]).await.map(drop)
    }

    /// Clears the flag "peer is outdated", with which the disk would attach as `UpToDate`. On a failed disk it can be stale.
    pub async fn forget_peer_state(&self) -> Result<(), Error> {
        self.run(&["set-gi", ":::::::::0"]).await.map(drop)
    }

    /// Asks for a full resync if the last one did not finish. Its source has already forgotten the blocks that this disk
    /// acknowledged, although they may never have left the write cache.
    pub async fn restart_unfinished_resync(&self) -> Result<(), Error> {
        if !self.is_usable().await? {
            self.run(&["set-gi", "::::::::1"]).await?;
        }
        Ok(())
    }

    async fn is_usable(&self) -> Result<bool, Error> {
        Ok(!self.run(&["dstate"]).await?.starts_with("Inconsistent"))
    }

    async fn run(&self, arguments: &[&str]) -> Result<String, Error> {
        let target = ["--force", &self.minor.to_string(), "v08", &self.device, "internal"];
        command::run("drbdmeta", &[&target, arguments].concat(), self.limit).await
    }
}

/// Where `drbdsetup check-resize` notes a device's size, so that `drbdmeta` finds the metadata after an interrupted growth.
pub fn size_note(minor: u16) -> PathBuf {
    format!("/var/lib/drbd/drbd-minor-{minor}.lkbd").into()
}

pub fn forget_size(minor: u16) {
    // A leftover note is used only for an image without metadata at its end.
    let _ = std::fs::remove_file(size_note(minor));
}
