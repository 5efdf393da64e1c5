//! Configuration files that administrators or privileged plugins write.

use std::{io, path::Path};

use files::file_tree::UntrustedFile;

/// The limit for configuration that plugins write: CNI and CDI specifications, seccomp profiles and CSI records.
const CONFIG_BYTES_MAX: u64 = 16 << 20;

/// Reads configuration from a directory of the node that privileged plugins can write. Links are followed.
pub fn read(path: &Path) -> io::Result<String> {
    user_files::text::decode(&UntrustedFile::following_links(path)?.read(CONFIG_BYTES_MAX)?)
}
