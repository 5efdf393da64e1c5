//! Describes an archive while it is forwarded, so that the catalog does not depend on a node's report. Pure.

use proto::forestay::node::v1::ImageArchive;
use serde::Deserialize;
use sha2::{Digest, Sha256};

use super::catalog::full_name;

const BLOCK_BYTES: usize = 512;
const MANIFEST_BYTES_MAX: usize = 1 << 20;

/// An element of `manifest.json`.
#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Saved {
    repo_tags: Option<Vec<String>>,
    layers: Option<Vec<String>>,
}

#[derive(Default)]
pub struct Inspection {
    hash: Sha256,
    size_bytes: u64,
    /// The part of the next tar header that has arrived.
    header: Vec<u8>,
    /// The rest of the current entry, with its padding.
    entry_bytes_left: usize,
    is_in_manifest: bool,
    manifest: Vec<u8>,
}

impl Inspection {
    pub fn push(&mut self, mut chunk: &[u8]) {
        self.hash.update(chunk);
        self.size_bytes += chunk.len() as u64;
        while !chunk.is_empty() {
            let is_in_entry = self.entry_bytes_left > 0;
            let wanted = if is_in_entry { self.entry_bytes_left } else { BLOCK_BYTES - self.header.len() };
            let (part, rest) = chunk.split_at(wanted.min(chunk.len()));
            chunk = rest;
            if is_in_entry {
                self.entry_bytes_left -= part.len();
                if self.is_in_manifest {
                    self.manifest.extend_from_slice(part);
                }
            } else {
                self.header.extend_from_slice(part);
                if self.header.len() == BLOCK_BYTES {
                    self.begin_entry();
                }
            }
        }
    }

    /// An unreadable size ends the search.
    fn begin_entry(&mut self) {
        let header = std::mem::take(&mut self.header);
        let size = usize::from_str_radix(text(&header[124..136]).trim(), 8).ok();
        self.entry_bytes_left = size.and_then(|size| size.checked_next_multiple_of(BLOCK_BYTES)).unwrap_or(usize::MAX);
        self.is_in_manifest = matches!(text(&header[..100]), "manifest.json" | "./manifest.json")
            && self.entry_bytes_left <= MANIFEST_BYTES_MAX;
        if self.is_in_manifest {
            self.manifest.clear();
        }
    }

    /// The catalog entry, without a size if layers were omitted. The `reported` names count only if no manifest was found.
    pub fn archive(&self, reported: &[String]) -> ImageArchive {
        let (mut names, mut size_bytes) = (reported.to_vec(), self.size_bytes);
        if let Ok(images) = serde_json::from_str::<Vec<Saved>>(text(&self.manifest)) {
            names = images.iter().flat_map(|image| &image.repo_tags).flatten().map(|name| full_name(name)).collect();
            if images.iter().flat_map(|image| &image.layers).flatten().any(String::is_empty) {
                size_bytes = 0;
            }
        }
        ImageArchive { digest: hex::encode(self.hash.clone().finalize()), size_bytes, names, ..ImageArchive::default() }
    }
}

/// The text before the first zero byte.
fn text(bytes: &[u8]) -> &str {
    std::str::from_utf8(bytes.split(|byte| *byte == 0).next().unwrap_or_default()).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn entry(name: &str, content: &str) -> String {
        format!("{name:\0<124}{:\0<388o}{content:\0<512}", content.len())
    }

    #[test]
    fn names_and_omitted_layers_come_from_the_manifest() {
        for (layer, size_bytes) in [("layer.tar", 3072), ("", 0)] {
            let manifest = serde_json::json!([{"RepoTags": ["web:1"], "Layers": [layer]}]).to_string();
            let tar = [entry("layer.tar", "files"), entry("./manifest.json", &manifest), "\0".repeat(1024)].concat();
            let mut inspection = Inspection::default();
            tar.as_bytes().chunks(100).for_each(|chunk| inspection.push(chunk));
            let archive = inspection.archive(&["docker.io/library/other:1".to_owned()]);
            assert_eq!(archive.names, ["docker.io/library/web:1"]);
            assert_eq!(archive.size_bytes, size_bytes);
        }
    }
}
