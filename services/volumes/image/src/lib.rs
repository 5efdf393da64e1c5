//! File systems of a fixed size in preallocated files (design 0108). All functions block.
//!
//! The stack is a file, a loop device with direct I/O, dm-linear if available, optionally DRBD, and ext4. The kernel holds
//! all state, so an operation can be repeated after a crash, and an image can be renamed within its directory while mounted.
#![cfg_attr(test, allow(clippy::unwrap_used))]

mod ext4;
mod image;
mod loop_device;
mod mapper;
mod reservation;
mod snapshot;
mod teardown;
mod tool;

use std::{
    path::Path,
    sync::{Mutex, PoisonError},
    time::SystemTime,
};

pub use image::{FILES, Image};
pub use reservation::file_bytes;
pub use snapshot::Snapshot;

const MODULES: [&str; 2] = ["drbd", "wireguard"];

/// What this machine lacks for images, if anything.
pub fn missing_requirement() -> Option<&'static str> {
    if !Path::new("/dev/loop-control").exists() {
        Some("the kernel module loop")
    } else if tool::find("losetup").is_none() {
        Some("losetup from util-linux")
    } else {
        ["mke2fs", "e2fsck", "resize2fs"].into_iter().any(|name| tool::find(name).is_none()).then_some("e2fsprogs")
    }
}

/// What this machine lacks for DRBD on top of images, if anything. Loads no module.
pub fn missing_replica_requirement() -> Option<&'static str> {
    if tool::find("drbdsetup").is_none() {
        return Some("drbd-utils");
    }
    if tool::find("nft").is_none() {
        return Some("nftables");
    }
    if std::fs::read_to_string("/sys/module/drbd/version").is_ok_and(|version| !version.starts_with("8.4.")) {
        return Some("the kernel's own module drbd in place of drbd-dkms");
    }
    let are_loaded = MODULES.iter().all(|name| Path::new("/sys/module").join(name).exists());
    (!are_loaded && !can_load_modules()).then_some("the kernel modules drbd and wireguard")
}

/// Asks modprobe again only after modules were installed or removed.
fn can_load_modules() -> bool {
    static ANSWER: Mutex<Option<(Option<SystemTime>, bool)>> = Mutex::new(None);
    let release = std::fs::read_to_string("/proc/sys/kernel/osrelease").unwrap_or_default();
    let index = Path::new("/lib/modules").join(release.trim()).join("modules.dep");
    let modified = index.metadata().and_then(|found| found.modified()).ok();
    let mut answer = ANSWER.lock().unwrap_or_else(PoisonError::into_inner);
    *answer = answer.filter(|(known, _)| *known == modified);
    answer
        .get_or_insert_with(|| {
            (modified, tool::run(tool::command("modprobe").args(["-n", "-a"]).args(MODULES)).is_ok())
        })
        .1
}
