//! Selects the entry of an image index that a Linux node runs, as containerd does.

/// The `platform` of an index entry.
#[derive(Clone, Copy, Debug)]
pub struct Platform<'a> {
    pub os: &'a str,
    pub architecture: &'a str,
    pub variant: &'a str,
}

/// The entry with the lowest rank wins: the node's architecture, then its 32-bit forms, then no platform.
/// Returns None if the node cannot run it. Not every amd64 processor runs a variant such as "v3".
pub fn rank(platform: Option<Platform<'_>>, node_architecture: &str) -> Option<u8> {
    let Some(Platform { os, architecture, variant }) = platform else { return Some(u8::MAX) };
    if !os.is_empty() && !os.eq_ignore_ascii_case("linux") {
        return None;
    }
    match (node_architecture, architecture.to_ascii_lowercase().as_str(), variant.trim_start_matches(['v', 'V'])) {
        ("amd64", "x86_64" | "x86-64", "" | "1") | ("arm64", "arm64" | "aarch64", "" | "8" | "8.0") => Some(0),
        (node, image, "" | "1" | "8") if node == image => Some(0),
        ("amd64", "386" | "i386", _) | ("arm64", "arm", "8") => Some(1),
        ("arm64", "arm" | "armhf", "" | "7") => Some(2),
        ("arm64", "arm", "6") | ("arm64", "armel", _) => Some(3),
        ("arm64", "arm", "5") => Some(4),
        _ => None,
    }
}
