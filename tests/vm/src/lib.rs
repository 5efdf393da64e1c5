//! Virtual machines for tests.
//!
//! - A [`Guest`] is one small machine in memory, for tests that need another kernel. It runs one command after the other.
//! - A [`Testbed`] has several machines with Debian, systemd and Docker, and a network whose links can fail.
//! - A [`cluster::Cluster`] is a Forestay cluster on a testbed; a [`fault::Fault`] breaks it.
//!
//! All of them end with the process that started them, even if it is killed.
//!
//! ```no_run
//! # fn main() -> anyhow::Result<()> {
//! let kernel = vm::Kernel::fastest();
//! if let Err(missing) = kernel.check_available() {
//!     eprintln!("{missing:#}");
//!     return Ok(());
//! }
//! let mut guest = vm::Guest::boot(kernel, &[])?;
//! assert_eq!(guest.run("uname -s")?.output, "Linux\n");
//! # Ok(())
//! # }
//! ```
#![cfg_attr(test, allow(clippy::unwrap_used))]

pub mod agent;
#[doc(hidden)]
pub mod cli;
mod clock;
pub mod cluster;
pub mod control;
mod deprecated;
pub mod fault;
mod forwarding;
mod guest;
mod hardware;
mod host;
mod image;
mod kernel;
pub mod machine;
mod process;
mod qmp;
mod scripts;
pub mod soak;
mod switch;
mod template;
pub mod testbed;

use std::path::PathBuf;

pub use deprecated::*;
pub use guest::{Guest, GuestOutput};
pub use image::build_image;
pub use kernel::{File, Kernel};
pub use machine::{Machine, MachineSpec};
pub use switch::Link;
pub use testbed::Testbed;

/// This package's folder in the clone that is tested. The compiled-in one may be another clone's: clones share their builds.
pub(crate) fn package() -> PathBuf {
    let tested = std::env::var_os("CARGO_MANIFEST_DIR").map(PathBuf::from);
    let parents = tested.iter().flat_map(|package| package.ancestors());
    parents
        .map(|folder| folder.join("tests/vm"))
        .find(|package| package.is_dir())
        .unwrap_or_else(|| env!("CARGO_MANIFEST_DIR").into())
}
