mod containerd;
mod layers;
mod pulls;
mod registries;

use std::io::Write;

use tar::{EntryType, Header};

/// A tar archive of entries: type, path, and content or target. Their names are not checked.
fn layer(entries: &[(EntryType, &str, &str)]) -> Vec<u8> {
    let mut archive = tar::Builder::new(Vec::new());
    for (kind, path, text) in entries {
        let mut header = Header::new_ustar();
        let is_link = matches!(kind, EntryType::Symlink | EntryType::Link);
        let (target, content) = if is_link { (*text, "") } else { ("", *text) };
        header.as_old_mut().name[..path.len()].copy_from_slice(path.as_bytes());
        header.as_old_mut().linkname[..target.len()].copy_from_slice(target.as_bytes());
        header.set_entry_type(*kind);
        header.set_mode(0o4750);
        header.set_uid(7);
        header.set_mtime(1000);
        header.set_size(content.len() as u64);
        header.set_cksum();
        archive.append(&header, content.as_bytes()).unwrap();
    }
    archive.into_inner().unwrap()
}

fn gzip(bytes: &[u8]) -> Vec<u8> {
    let mut encoder = flate2::write::GzEncoder::new(Vec::new(), flate2::Compression::fast());
    encoder.write_all(bytes).unwrap();
    encoder.finish().unwrap()
}

/// Unpacking sets owners and trusted attributes. Root in an unprivileged container lacks the capability for the latter.
fn is_root() -> bool {
    let is_root = std::process::Command::new("unshare")
        .args(["--mount", "true"])
        .output()
        .is_ok_and(|output| output.status.success());
    if !is_root {
        skips::skip("root", "unpacking layers needs root with CAP_SYS_ADMIN");
    }
    is_root
}
