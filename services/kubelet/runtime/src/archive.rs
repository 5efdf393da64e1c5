//! Image archives: builds the one for the pause image, and recognizes those of `docker save`.

use bytes::Bytes;
use futures::{StreamExt, stream::BoxStream};
use sha2::{Digest, Sha256};

pub fn sha256(bytes: &[u8]) -> String {
    hex::encode(Sha256::digest(bytes))
}

/// Builds a tar archive with one executable file.
pub fn tar_of(name: &str, content: &[u8]) -> Vec<u8> {
    const BLOCK: usize = 512;
    let mut header = [0_u8; BLOCK];
    let mut put = |at: usize, text: &str| header[at..at + text.len()].copy_from_slice(text.as_bytes());
    put(0, name);
    put(100, "0000755\0");
    put(108, "0000000\0");
    put(116, "0000000\0");
    put(124, &format!("{:011o}\0", content.len()));
    put(136, "00000000000\0");
    put(148, "        ");
    put(156, "0");
    put(257, "ustar\0");
    put(263, "00");
    let sum: u32 = header.iter().map(|byte| u32::from(*byte)).sum();
    header[148..156].copy_from_slice(format!("{sum:06o}\0 ").as_bytes());
    let mut archive = header.to_vec();
    archive.extend_from_slice(content);
    archive.resize(archive.len().div_ceil(BLOCK) * BLOCK + 2 * BLOCK, 0);
    archive
}

/// Whether `docker save` wrote the archive, judged by its first entry. Also returns the complete stream.
pub async fn detect_saved_image(mut archive: BoxStream<'static, Bytes>) -> (bool, BoxStream<'static, Bytes>) {
    const NAME_BYTES: usize = 100;
    let mut head: Vec<Bytes> = Vec::new();
    let mut name = Vec::new();
    while name.len() < NAME_BYTES {
        let Some(chunk) = archive.next().await else { break };
        name.extend_from_slice(&chunk[..chunk.len().min(NAME_BYTES)]);
        head.push(chunk);
    }
    let end = name.iter().position(|byte| *byte == 0).unwrap_or(name.len()).min(NAME_BYTES);
    let is_saved = is_saved_entry(&String::from_utf8_lossy(&name[..end]));
    (is_saved, futures::stream::iter(head).chain(archive).boxed())
}

fn is_saved_entry(name: &str) -> bool {
    let first = name.trim_start_matches("./").split(['/', '.']).next().unwrap_or_default();
    let is_digest = first.len() == 64 && first.bytes().all(|byte| byte.is_ascii_hexdigit());
    is_digest || ["blobs", "manifest", "index", "oci-layout", "repositories"].contains(&first)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn saved_images_are_distinguished_from_root_file_systems() {
        assert!(is_saved_entry("blobs/sha256/") && is_saved_entry(&"a".repeat(64)));
        assert!(!is_saved_entry("bin/") && !is_saved_entry("./usr/bin/env"));
        let archive = Bytes::from(tar_of("pause", b"x"));
        let (is_saved, whole) =
            detect_saved_image(futures::stream::iter([archive.slice(..7), archive.slice(7..)]).boxed()).await;
        assert!(!is_saved);
        assert_eq!(whole.collect::<Vec<_>>().await.concat(), archive);
    }

    #[test]
    fn damaged_archives_reach_the_runtime_unchanged() {
        let samples = [tar_of("blobs/sha256/a", b"x"), tar_of("./bin/sh", b"")];
        fuzzing::fuzz(&samples, &["./", "\0", "é", "manifest.json"], |bytes| {
            let chunks: Vec<Bytes> = bytes.chunks(77).map(Bytes::copy_from_slice).collect();
            let passed = futures::executor::block_on(async {
                detect_saved_image(futures::stream::iter(chunks).boxed()).await.1.collect::<Vec<_>>().await
            });
            assert_eq!(passed.concat(), bytes);
            true
        });
    }
}
