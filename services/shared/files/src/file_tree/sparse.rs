//! The content of a file in a tar archive, without its holes: GNU's sparse format.
//!
//! The library writes that format too, but lists any number of extents, and damages the archive if the file shrinks.

use std::{
    fs::File,
    io::{self, Read, Write},
    ops::Range,
    path::Path,
};

use rustix::{
    fs::{SeekFrom, seek},
    io::Errno,
};
use tar::{Builder, EntryType, GnuExtSparseHeader, GnuSparseHeader, Header};

/// Each extent but the last fills whole blocks of the archive.
const BLOCK_BYTES: u64 = 512;
/// They are in memory while a file is packed or unpacked. Later holes are stored as zeros.
const EXTENTS_MAX: usize = 250_000;

/// Appends a file with the size that `header` has, also if it grows or shrinks meanwhile.
pub(super) fn append(
    archive: &mut Builder<&mut dyn Write>,
    header: &mut Header,
    name: &Path,
    file: &File,
) -> io::Result<()> {
    let size = header.size()?;
    let mut extents = extents(file, size, EXTENTS_MAX)?;
    let stored: u64 = extents.iter().map(|extent| extent.end - extent.start).sum();
    let mut extensions = Vec::new();
    if stored < size {
        // Stands for a hole at the end.
        extents.push(size..size);
        header.set_entry_type(EntryType::GNUSparse);
        header.set_size(stored);
        extensions = describe(header, &extents, size);
    }
    archive.append_data(header, name, extensions.as_slice())?;
    let out = archive.get_mut();
    for Range { start, end } in extents {
        seek(file, SeekFrom::Start(start))?;
        io::copy(&mut file.chain(io::repeat(0)).take(end - start), out)?;
    }
    io::copy(&mut io::repeat(0).take(stored.next_multiple_of(BLOCK_BYTES) - stored), out).map(drop)
}

/// Where the first `size` bytes have data.
fn extents(file: &File, size: u64, count_max: usize) -> io::Result<Vec<Range<u64>>> {
    let (mut extents, mut position) = (Vec::new(), 0);
    while position < size {
        let found =
            seek(file, SeekFrom::Data(position)).and_then(|start| Ok((start, seek(file, SeekFrom::Hole(start))?)));
        let (start, end) = match found {
            Ok((start, _)) if start >= size => break,
            Ok((start, end)) => ((start - start % BLOCK_BYTES).max(position), end),
            Err(Errno::NXIO) => break,
            // The file system does not tell.
            Err(Errno::INVAL | Errno::NOTSUP) => (position, size),
            Err(error) => return Err(error.into()),
        };
        let is_last = extents.len() + 1 == count_max;
        position = if is_last { size } else { end.max(start + 1).next_multiple_of(BLOCK_BYTES).min(size) };
        extents.push(start..position);
    }
    Ok(extents)
}

/// Lists the first extents in the header. Returns the blocks that list the others.
fn describe(header: &mut Header, mut extents: &[Range<u64>], size: u64) -> Vec<u8> {
    let mut fill = |slots: &mut [GnuSparseHeader]| {
        for (slot, extent) in slots.iter_mut().zip(extents) {
            slot.set_offset(extent.start);
            slot.set_length(extent.end - extent.start);
        }
        extents = extents.get(slots.len()..).unwrap_or_default();
        !extents.is_empty()
    };
    let header = header.as_gnu_mut().expect("the archive has GNU's headers");
    let (mut has_more, mut blocks) = (fill(&mut header.sparse), Vec::new());
    header.set_real_size(size);
    header.set_is_extended(has_more);
    while has_more {
        let mut block = GnuExtSparseHeader::new();
        has_more = fill(&mut block.sparse);
        block.set_is_extended(has_more);
        blocks.extend_from_slice(block.as_bytes());
    }
    blocks
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::FileExt;

    use super::*;

    #[test]
    fn the_last_extent_that_is_listed_has_the_rest_of_the_file() {
        let file = tempfile::tempfile().unwrap();
        for mebibyte in 0..4 {
            file.write_all_at(b"x", mebibyte << 20).unwrap();
        }
        let found = extents(&file, 4 << 20, 2).unwrap();
        assert_eq!((found.len(), found[1].start, found[1].end), (2, 1 << 20, 4 << 20));
    }

    #[test]
    fn a_file_that_has_grown_or_shrunk_is_stored_with_its_earlier_size() {
        let file = tempfile::tempfile().unwrap();
        file.write_all_at(&[7; 1000], 0).unwrap();
        let (mut bytes, sizes) = (Vec::new(), [10, 100_000, 0, 1000]);
        let mut archive = Builder::new(&mut bytes as &mut dyn Write);
        for size in sizes {
            let mut header = Header::new_gnu();
            header.set_size(size as u64);
            append(&mut archive, &mut header, Path::new("log"), &file).unwrap();
        }
        drop(archive);
        let mut archive = tar::Archive::new(bytes.as_slice());
        let mut entries = archive.entries().unwrap();
        for size in sizes {
            let (mut found, mut expected) = (Vec::new(), vec![7; 1000]);
            entries.next().unwrap().unwrap().read_to_end(&mut found).unwrap();
            expected.resize(size, 0);
            assert!(found == expected, "{size}");
        }
    }
}
