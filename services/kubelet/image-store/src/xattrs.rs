//! The extended attributes that a layer may set.

use std::{collections::BTreeMap, io, path::Path};

pub const CAPABILITY: &[u8] = b"security.capability";
/// Limits what is read of one file.
const BYTES_MAX: usize = 128 << 10;

/// The attributes of overlayfs would let a layer redirect its files, and security labels belong to the node.
pub fn is_kept(name: &[u8]) -> bool {
    matches!(name, CAPABILITY | b"system.posix_acl_access" | b"system.posix_acl_default")
        || (name.starts_with(b"user.") && !name.starts_with(b"user.overlay."))
}

/// The kept attributes of a file as PAX records. Adds the number of bytes read to `bytes_read`.
pub fn records(path: &Path, bytes_read: &mut usize) -> io::Result<BTreeMap<String, Vec<u8>>> {
    let mut names = vec![0_u8; rustix::fs::llistxattr_query(path)?];
    let (mut records, mut bytes) = (BTreeMap::new(), rustix::fs::llistxattr(path, &mut names[..])?);
    for name in names.split(|byte| *byte == 0).filter(|name| is_kept(name)).flat_map(str::from_utf8) {
        let mut value = vec![0_u8; rustix::fs::lgetxattr_query(path, name)?];
        bytes += rustix::fs::lgetxattr(path, name, &mut value[..])?;
        if bytes > BYTES_MAX {
            return Err(io::Error::other("a directory has more than 128 KiB of extended attributes: remove some"));
        }
        records.insert(format!("SCHILY.xattr.{name}"), value);
    }
    *bytes_read += bytes;
    Ok(records)
}
