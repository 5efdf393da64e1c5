//! What a replica needs from the node that it runs on.

use std::io;
use std::net::IpAddr;
use std::path::PathBuf;

use async_trait::async_trait;
use volume_protocol::Record;

/// The store, the image, the link and the users of one volume.
///
/// One task makes all calls, one at a time. Each must be idempotent, and may be dropped at its deadline.
#[async_trait]
pub trait Host: Send + Sync + 'static {
    /// Reads the record from the store, not from a cache. A missing record is an error.
    async fn read_record(&self) -> io::Result<Record>;

    /// Atomically stores `next` if the stored record equals `current`. Returns false on a conflict.
    async fn swap_record(&self, current: &Record, next: &Record) -> io::Result<bool>;

    /// Sets up or finds the image's block device, at its present size. Returns `None` if there is no image.
    async fn open_image(&self) -> io::Result<Option<Backing>>;

    /// Creates an empty image without a file system. An existing image is not the recorded copy: keep it as an orphan.
    async fn create_image(&self, capacity_bytes: u64) -> io::Result<()>;

    /// Grows the image and its block device, but not the file system. Nothing else may grow a replicated image.
    async fn grow_image(&self, capacity_bytes: u64) -> io::Result<()>;

    /// Prepares the authenticated, encrypted link to `node`, or fails.
    async fn link(&self, node: &str) -> io::Result<Link>;

    /// Sends SIGKILL to every process that uses the volume. It must not wait for them or touch the file system.
    ///
    /// Writes can be falsely acknowledged to a process that is missed, so fail if in doubt.
    async fn kill_users(&self) -> io::Result<()>;

    /// Removes all mounts of the device, unless a process that was not killed uses it. Returns whether none is left.
    async fn unmount(&self) -> io::Result<bool>;
}

/// The block device below DRBD.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Backing {
    pub device: PathBuf,
    /// The device's size without the room for metadata, comparable to [`Record::size_bytes`].
    pub capacity_bytes: u64,
}

/// Addresses in the initial network namespace. Both ends use [`Record::port`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Link {
    pub local: IpAddr,
    pub remote: IpAddr,
}
