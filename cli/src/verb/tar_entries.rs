//! Reads tar archives that others have made, in little memory. The crate `tar` alone holds names of any length.

use std::{
    cell::Cell,
    io::{self, Read},
    ops::ControlFlow,
    path::Path,
};

use anyhow::{Context as _, ensure};
use tar::EntryType;

/// For the name and attributes of one entry.
const HEADER_BYTES_MAX: u64 = 1 << 20;

/// Fails when it has no bytes left.
struct Limited<'a, R> {
    inner: R,
    bytes_left: &'a Cell<u64>,
}

impl<R: Read> Read for Limited<'_, R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let left = self.bytes_left.get();
        if left == 0 {
            return Err(io::Error::other(format!("an entry's header is larger than {HEADER_BYTES_MAX} bytes")));
        }
        let size = self.inner.by_ref().take(left).read(buffer)?;
        self.bytes_left.set(left - size as u64);
        Ok(size)
    }
}

/// Calls `each` with the path, the type and the content of each entry, until it breaks off. The path may lead anywhere.
///
/// # Errors
/// The archive is damaged, has a header of more than 1 MiB or a sparse file, or `each` fails.
pub fn for_each(
    archive: impl Read,
    mut each: impl FnMut(&Path, EntryType, &mut dyn Read) -> anyhow::Result<ControlFlow<()>>,
) -> anyhow::Result<()> {
    let bytes_left = Cell::new(HEADER_BYTES_MAX);
    let mut archive = tar::Archive::new(Limited { inner: archive, bytes_left: &bytes_left });
    for entry in archive.entries()? {
        let mut entry = entry.context("not a tar archive")?;
        let (path, kind) = (entry.path()?.into_owned(), entry.header().entry_type());
        // Its size is not what it takes of the archive.
        ensure!(!kind.is_gnu_sparse(), "{path:?} is a sparse file: create the archive without --sparse");
        bytes_left.set(entry.size().saturating_add(HEADER_BYTES_MAX));
        if each(&path, kind, &mut entry)?.is_break() {
            break;
        }
    }
    Ok(())
}

#[cfg(test)]
pub mod tests {
    use super::*;

    /// Files by name and content.
    pub fn archive(files: &[(&str, &str)]) -> Vec<u8> {
        let mut builder = tar::Builder::new(Vec::new());
        for (name, content) in files {
            let mut header = tar::Header::new_gnu();
            header.set_size(content.len() as u64);
            builder.append_data(&mut header, name, content.as_bytes()).unwrap();
        }
        builder.into_inner().unwrap()
    }

    /// Gives damaged headers their checksums again, so that they are read.
    pub fn with_checksums(bytes: &[u8]) -> Vec<u8> {
        let mut bytes = bytes.to_vec();
        for block in bytes.chunks_exact_mut(512).filter(|block| block[257..].starts_with(b"ustar")) {
            let mut header = tar::Header::from_byte_slice(block).clone();
            header.set_cksum();
            block.copy_from_slice(header.as_bytes());
        }
        bytes
    }

    fn read(archive: impl Read) -> anyhow::Result<()> {
        for_each(archive, |_, _, _| Ok(ControlFlow::Continue(())))
    }

    /// A container could fill the memory of the machine that copied from it.
    #[test]
    fn a_name_is_limited_and_a_file_is_not() {
        let mut header = tar::Header::new_gnu();
        header.set_entry_type(EntryType::GNULongName);
        header.set_size(16 << 20);
        header.set_cksum();
        let refused = read(header.as_bytes().as_slice().chain(io::repeat(b'a').take(16 << 20))).unwrap_err();
        assert!(format!("{refused:#}").ends_with("larger than 1048576 bytes"), "{refused:#}");
        read(archive(&[("large", &"x".repeat(3 << 20)), ("next", "")]).as_slice()).unwrap();
    }

    #[test]
    fn damaged_archives_are_read_or_refused() {
        let samples = [archive(&[("a/b", "text"), (&"long/".repeat(40), ""), ("c", "20 size=99999999999\n")])];
        fuzzing::fuzz(&samples, &["L", "K", "x", "g", "S", "../", "77777777777"], |bytes| {
            read(with_checksums(bytes).as_slice()).is_ok()
        });
    }
}
