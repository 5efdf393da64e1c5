use std::{
    fs, io,
    os::unix::fs::{FileTypeExt, MetadataExt},
    path::{Path, PathBuf},
};

use tar::{
    EntryType::{Block, Directory, Fifo, GNULongLink, GNULongName, Link, Regular, Symlink, XHeader},
    Header,
};

use super::{gzip, is_root, layer};
use crate::{
    Digest,
    unpack::{Limits, unpack},
};

/// A folder for a layer, and beside it one that must stay as it is.
struct Ground(tempfile::TempDir);

impl Ground {
    fn new() -> Self {
        let ground = Self(tempfile::tempdir().unwrap());
        fs::create_dir(ground.at("outside")).unwrap();
        fs::write(ground.at("outside/kept"), "kept").unwrap();
        ground
    }

    fn at(&self, path: &str) -> PathBuf {
        self.0.path().join(path)
    }

    #[allow(clippy::disallowed_methods, reason = "unpacking limits how deep a layer is")]
    fn unpack_within(&self, bytes: &[u8], limits: Limits) -> io::Result<Digest> {
        let outside = || {
            let found = ["", "outside", "outside/kept"].map(|path| fs::symlink_metadata(self.at(path)).unwrap());
            found.map(|it| (it.mode(), it.uid(), it.nlink(), it.len(), it.ctime(), it.ctime_nsec(), it.mtime()))
        };
        let _ = fs::remove_dir_all(self.at("layer"));
        fs::create_dir(self.at("layer")).unwrap();
        let before = outside();
        let outcome = unpack(bytes, &self.at("layer"), limits);
        assert_eq!(outside(), before);
        outcome
    }

    fn unpack(&self, bytes: &[u8]) -> io::Result<Digest> {
        self.unpack_within(bytes, Limits::default())
    }
}

fn attribute(path: &Path, name: &str) -> Option<Vec<u8>> {
    let mut value = [0; 64];
    rustix::fs::getxattr(path, name, &mut value).ok().map(|size| value[..size].to_vec())
}

fn pax(key: &str, value: &str) -> String {
    format!("{} {key}={value}\n", key.len() + value.len() + 5)
}

fn sparse(size: &str, map: &str, data: &str) -> Vec<u8> {
    let records = pax("GNU.sparse.major", "1") + &pax("GNU.sparse.realsize", size);
    layer(&[(XHeader, "x", &records), (Regular, "a", &format!("{map:\0<512}{data}"))])
}

fn sample() -> Vec<u8> {
    // CAP_NET_BIND_SERVICE, permitted and effective.
    let capability = pax("SCHILY.xattr.security.capability", "\x01\0\0\x02\0\x04\0\0\0\0\0\0\0\0\0\0\0\0\0\0");
    layer(&[
        (Directory, "./usr/", ""),
        (XHeader, "x", &capability),
        (Regular, "usr/bin/tool", "text"),
        (Symlink, "bin", "/usr/bin"),
        (Link, "bin/same", "/usr/bin/tool"),
        (Fifo, "pipe", ""),
        (Block, "dev/disk", ""),
        (Regular, "etc/.wh.gone", ""),
        (Regular, "var/.wh..wh..opq", ""),
        (XHeader, "x", &pax("SCHILY.xattr.trusted.overlay.redirect", "/etc")),
        (Directory, "moved", ""),
    ])
}

#[test]
fn files_keep_their_attributes_and_whiteouts_become_those_of_overlayfs() {
    if !is_root() {
        return;
    }
    let (ground, plain) = (Ground::new(), sample());
    for bytes in [plain.clone(), gzip(&plain), zstd::encode_all(&plain[..], 1).unwrap()] {
        assert_eq!(ground.unpack(&bytes).unwrap(), Digest::of(&plain));
        let at = |path: &str| ground.at("layer").join(path);
        let found = |path| fs::symlink_metadata(at(path)).unwrap();
        let tool = found("usr/bin/same");
        assert_eq!((tool.mode(), tool.uid(), tool.mtime(), tool.nlink()), (0o104_750, 7, 1000, 2));
        assert_eq!(fs::read_to_string(at("usr/bin/tool")).unwrap(), "text");
        assert!(attribute(&at("usr/bin/tool"), "security.capability").is_some());
        assert_eq!((found("usr").mtime(), found("usr/bin").mode()), (1000, 0o40_755));
        assert!(found("pipe").file_type().is_fifo() && !at("dev/disk").exists());
        assert!(found("etc/gone").file_type().is_char_device() && found("etc/gone").rdev() == 0);
        assert_eq!(attribute(&at("var"), "trusted.overlay.opaque").unwrap(), b"y");
        assert_eq!(attribute(&at("moved"), "trusted.overlay.redirect"), None);
    }
}

fn escapes(outside: &str) -> Vec<Vec<u8>> {
    let kept = format!("{outside}/kept");
    let mut all = vec![
        layer(&[(Regular, "../outside/new", "x")]),
        layer(&[(Regular, &kept, "x")]),
        layer(&[(Link, "a", "../outside/kept")]),
        layer(&[(Link, "a", &kept)]),
        layer(&[(Regular, ".wh...", "")]),
        layer(&[(Symlink, "a", &kept), (Regular, "a", "x")]),
        layer(&[(Symlink, "a", &kept), (Link, "b", "a"), (Regular, "b", "x")]),
    ];
    for target in [outside, "../outside"] {
        let then = [(Regular, "a/kept", "x"), (Regular, "a/b/c", "x"), (Regular, "a/.wh.b", ""), (Link, "b", "a/kept")];
        let then = then.into_iter().chain([(Directory, "a", ""), (Regular, "a/.wh..wh..opq", "")]);
        all.extend(then.map(|entry| layer(&[(Symlink, "a", target), entry])));
        all.push(layer(&[(Directory, "a", ""), (Symlink, "a", target)]));
        all.push(layer(&[(Symlink, "a/b", target), (Regular, "a", "x")]));
    }
    all
}

#[test]
fn a_layer_changes_nothing_outside_of_its_folder() {
    if !is_root() {
        return;
    }
    let ground = Ground::new();
    let outcomes: Vec<bool> =
        escapes(ground.at("outside").to_str().unwrap()).iter().map(|bytes| ground.unpack(bytes).is_ok()).collect();
    assert_eq!(outcomes[..7], [true, true, false, false, false, true, true]);
}

#[test]
fn damaged_layers_change_nothing_outside_of_their_folder() {
    if !is_root() {
        return;
    }
    let ground = Ground::new();
    let limits = Limits { bytes: 1 << 20, entries: 100 };
    // A damaged header would fail its checksum, and reach nothing else.
    let target = |bytes: &[u8]| {
        let mut bytes = bytes.to_vec();
        for block in bytes.chunks_exact_mut(512).filter(|block| block[257..].starts_with(b"ustar")) {
            let mut header = Header::from_byte_slice(block).clone();
            header.set_cksum();
            block.copy_from_slice(header.as_bytes());
        }
        ground.unpack_within(&bytes, limits).is_ok()
    };
    let mut samples = escapes(ground.at("outside").to_str().unwrap());
    samples.retain(|bytes| target(bytes));
    samples.extend([sample(), gzip(&sample()), sparse("900", "2\n1\n2\n50\n1\n", "abc")]);
    fuzzing::fuzz(&samples, &["../", "a/", ".wh.", "/", "outside", "1", "2", "5", "S"], target);
}

#[test]
fn size_count_depth_and_headers_have_limits() {
    if !is_root() {
        return;
    }
    let ground = Ground::new();
    let refusal = |bytes: Vec<u8>| {
        ground.unpack_within(&gzip(&bytes), Limits { bytes: 4 << 20, entries: 5 }).unwrap_err().to_string()
    };
    let (large, deep) = ("x".repeat(5 << 20), "a/".repeat(300));
    assert!(refusal(layer(&[(Regular, "a", &large)])).contains("exceeds the limit of 4194304 bytes"));
    assert!(refusal(layer(&[(Regular, "a/b/c/d/e/f", ""), (Regular, "g", "")])).contains("or 5 files"));
    assert!(refusal(layer(&[(GNULongName, "x", &large), (Regular, "a", "")])).contains("exceed 1 MiB"));
    assert!(refusal(layer(&[(XHeader, "x", &large)])).contains("exceed 1 MiB"));
    assert!(refusal(layer(&[(XHeader, "x", ""); 3000])).contains("exceed 1 MiB"));
    assert!(refusal(sparse("5000000", "0\n", "")).contains("exceeds the limit of 4194304 bytes"));
    assert!(refusal(sparse("1", &"9999999\n".repeat(200_000), "")).contains("exceed 1 MiB"));
    let through_link = [(GNULongLink, "x", deep.as_str()), (Symlink, "l", ""), (Regular, "l/file", "")];
    assert!(refusal(layer(&through_link)).contains("directories deep"));
    assert!(refusal(layer(&[(GNULongName, "x", &deep), (Regular, "a", "")])).contains("directories deep"));
}
