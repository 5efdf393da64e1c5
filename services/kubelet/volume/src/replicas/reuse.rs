//! Decides whether a copy may be used without the record under which it was written.
//!
//! It may be stale, so either its node saw that it was current when its volume was deleted, or an administrator accepts it.

use std::{io, path::Path};

use proto::{Kind, k8s::core::v1::PersistentVolume};
use volume_image::Image;
use volume_protocol::Disk;
use volume_record::{Record, State};

/// An annotation of a PersistentVolume. It names one copy, so a restored store accepts no later one.
const ACCEPT_COPY: &str = "forestay.dev/accept-copy";

/// Whether the copy on `node` has every acknowledged write. A disk that was attached again is not `UpToDate` by itself.
pub fn is_current(record: &Record, node: &str, disk: Disk) -> bool {
    record.owner == node
        && match record.state {
            State::Alone => true,
            State::Joining | State::Paired => disk == Disk::UpToDate,
            State::New | State::Restored | State::Forced => false,
        }
}

/// Fails if `volume` may not start from the image at `entry`. Blocks.
pub fn check(entry: &Path, volume: &PersistentVolume) -> io::Result<()> {
    let Some(image) = Image::at(entry) else { return Ok(()) };
    let Some(copy) = image.copy_id()? else { return Ok(()) };
    let (meta, id) = (volume.meta(), format!("{copy:x}"));
    let is_own = volume_record::read(volume).is_some_and(|record| record.owner_copy.0 == copy);
    if is_own || image.is_final()? || meta.annotations.get(ACCEPT_COPY) == Some(&id) {
        return Ok(());
    }
    Err(io::Error::other(format!(
        "this node's files are one copy of a formerly replicated volume, and another node may have a newer one: see \
         `stay volume list`. To use this copy and give up any writes that it lacks, run: kubectl annotate --overwrite pv \
         {} {ACCEPT_COPY}={id}",
        meta.name
    )))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn owner_is_current_only_if_alone_or_up_to_date() {
        let paired = Record::new("e", 0, "a", 1).with_peer(Some("b")).paired();
        assert!(is_current(&paired, "a", Disk::UpToDate));
        assert!(is_current(&paired.claimed("a"), "a", Disk::Consistent));
        assert!(!is_current(&paired, "a", Disk::Consistent));
        assert!(!is_current(&paired, "a", Disk::Diskless));
        assert!(!is_current(&paired.claimed("b"), "a", Disk::UpToDate));
        assert!(!is_current(&paired.restored("f"), "a", Disk::UpToDate));
    }
}
