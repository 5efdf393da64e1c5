//! Reads the buckets of a bbolt database, as a little-endian machine writes it. Every offset is checked.
//!
//! | Part | Fields, with their bytes |
//! |---|---|
//! | page | id 8, type 2, elements 2, further pages 4; then the elements, then their keys and values |
//! | element of a branch | offset of its key 4, length 4, child page 8 |
//! | element of a leaf | flags 4, offset of its key 4, length 4, length of its value 4 |
//! | value of a bucket | root page 8, sequence 8; with root 0 a leaf follows |
//! | meta, in pages 0 and 1 | magic 4, version 4, page size 4, flags 4, bucket 16, freelist 8, pages 8, transaction 8, FNV-1a 8 |

use std::{
    hash::Hasher,
    io::{self, Read, Seek, SeekFrom},
};

use bytes::{Buf, Bytes};

use super::damaged;

pub const MAGIC: u32 = 0xed0c_daed;
pub const VERSION: u32 = 2;
/// The length of a page's header, of an element, and of a bucket's header.
pub const HEADER: usize = 16;
pub const BRANCH: u16 = 0x01;
pub const LEAF: u16 = 0x02;
pub const META: u16 = 0x04;
pub const FREELIST: u16 = 0x10;
/// Without the checksum.
const META_BYTES: usize = 56;
/// Far more than any tree has.
const DEPTH_MAX: usize = 64;

pub fn checksum(meta: &[u8]) -> u64 {
    let mut hasher = fnv::FnvHasher::default();
    hasher.write(meta);
    hasher.finish()
}

#[derive(Clone, Copy)]
struct Meta {
    version: u32,
    page_bytes: u64,
    root: u64,
    pages: u64,
    transaction: u64,
}

impl Meta {
    fn read(file: &mut (impl Read + Seek), at: u64) -> Option<Meta> {
        let mut page = [0; HEADER + META_BYTES + 8];
        file.seek(SeekFrom::Start(at)).and_then(|_| file.read_exact(&mut page)).ok()?;
        let mut rest = &page[HEADER..];
        let (magic, version, page_bytes) = (rest.get_u32_le(), rest.get_u32_le(), u64::from(rest.get_u32_le()));
        rest.advance(4);
        let [root, _sequence, _freelist, pages, transaction, sum] = [(); 6].map(|()| rest.get_u64_le());
        let is_valid = magic == MAGIC && sum == checksum(&page[HEADER..][..META_BYTES]);
        (is_valid && page_bytes >= 512 && (at == 0 || at == page_bytes)).then_some(Meta {
            version,
            page_bytes,
            root,
            pages,
            transaction,
        })
    }
}

/// Called with each key and value, in the order of the keys.
pub type Visit<'a> = &'a mut dyn FnMut(Bytes, Bytes) -> io::Result<()>;

pub struct Bolt<R> {
    file: R,
    meta: Meta,
    /// Names and values.
    buckets: Vec<(Bytes, Bytes)>,
}

/// The state of one pass through a tree.
struct Walk<'a> {
    visit: Visit<'a>,
    last_key: Option<Bytes>,
    /// No page is part of a tree twice.
    pages_left: u64,
}

impl<R: Read + Seek> Bolt<R> {
    /// Opens the newest transaction that was written whole. The database has `len` bytes.
    pub fn open(mut file: R, len: u64) -> io::Result<Bolt<R>> {
        let first = Meta::read(&mut file, 0);
        // Anywhere else, a client's value could pose as a meta page.
        let second = match first {
            Some(first) => Meta::read(&mut file, first.page_bytes),
            None => (9..=24).find_map(|bits| Meta::read(&mut file, 1 << bits)),
        };
        let meta = first.into_iter().chain(second).max_by_key(|meta| meta.transaction);
        let meta = meta.ok_or_else(|| damaged("neither meta page is valid"))?;
        if meta.version != VERSION {
            let found = meta.version;
            return Err(io::Error::other(format!(
                "the database has bbolt format {found}, but this build supports format {VERSION}: use a newer build"
            )));
        }
        if meta.pages > len / meta.page_bytes {
            return Err(damaged(format_args!(
                "the database is truncated: only {} of {} pages are present",
                len / meta.page_bytes,
                meta.pages
            )));
        }
        let (mut bolt, mut buckets) = (Bolt { file, meta, buckets: Vec::new() }, Vec::new());
        let mut collect = |name, bucket| {
            buckets.push((name, bucket));
            Ok(())
        };
        bolt.walk_from(meta.root, 0, &mut Walk { visit: &mut collect, last_key: None, pages_left: meta.pages })?;
        Ok(Bolt { buckets, ..bolt })
    }

    pub fn bucket_names(&self) -> impl Iterator<Item = &[u8]> {
        self.buckets.iter().map(|(name, _)| &name[..])
    }

    /// Visits the rows of a bucket. One that does not exist has none.
    pub fn visit(&mut self, name: &str, visit: Visit<'_>) -> io::Result<()> {
        let Some((_, mut bucket)) = self.buckets.iter().find(|(own, _)| own == name).cloned() else { return Ok(()) };
        if bucket.len() < HEADER {
            return Err(damaged(format_args!("the bucket {name} has no header")));
        }
        let (root, _sequence) = (bucket.get_u64_le(), bucket.get_u64_le());
        let mut walk = Walk { visit, last_key: None, pages_left: self.meta.pages };
        if root == 0 { self.walk(&bucket, DEPTH_MAX, &mut walk) } else { self.walk_from(root, 0, &mut walk) }
    }

    /// The rows of a small bucket.
    pub fn rows(&mut self, name: &str) -> io::Result<Vec<(Bytes, Bytes)>> {
        let mut rows = Vec::new();
        self.visit(name, &mut |key, value| {
            rows.push((key, value));
            Ok(())
        })?;
        Ok(rows)
    }

    fn walk_from(&mut self, id: u64, depth: usize, walk: &mut Walk<'_>) -> io::Result<()> {
        let Meta { page_bytes, pages, .. } = self.meta;
        let wrong = || damaged(format_args!("page {id} does not match the reference in its parent page"));
        if id >= pages {
            return Err(wrong());
        }
        let mut page = vec![0; page_bytes as usize];
        self.file.seek(SeekFrom::Start(id * page_bytes))?;
        self.file.read_exact(&mut page)?;
        let (own_id, span) = ((&page[..]).get_u64_le(), u64::from((&page[12..]).get_u32_le()) + 1);
        if own_id != id || span > (pages - id).min(walk.pages_left) {
            return Err(wrong());
        }
        walk.pages_left -= span;
        page.resize((span * page_bytes) as usize, 0);
        self.file.read_exact(&mut page[page_bytes as usize..])?;
        self.walk(&page.into(), depth, walk)
    }

    fn walk(&mut self, page: &Bytes, depth: usize, walk: &mut Walk<'_>) -> io::Result<()> {
        let mut header = page.get(..HEADER).ok_or_else(|| damaged("a bucket's page has no header"))?;
        let (id, kind, count) = (header.get_u64_le(), header.get_u16_le(), usize::from(header.get_u16_le()));
        let wrong = |what: &str| damaged(format_args!("page {id} has {what}"));
        if kind != LEAF && (kind != BRANCH || depth >= DEPTH_MAX || count == 0) {
            return Err(wrong("the wrong type"));
        }
        // Keys and values follow the elements without a gap.
        let mut next = HEADER * (count + 1);
        for at in (1..=count).map(|number| number * HEADER) {
            let mut element = page.get(at..at + HEADER).ok_or_else(|| wrong("too many elements"))?;
            if kind == BRANCH {
                self.walk_from((&element[8..]).get_u64_le(), depth + 1, walk)?;
                continue;
            }
            let [_flags, offset, key_len, value_len] = [(); 4].map(|()| element.get_u32_le() as usize);
            let (key_end, end) = (next + key_len, next + key_len + value_len);
            if at + offset != next || end > page.len() {
                return Err(wrong("a key or value at an invalid offset"));
            }
            let key = page.slice(next..key_end);
            if walk.last_key.replace(key.clone()).is_some_and(|last| last >= key) {
                return Err(wrong("keys out of order"));
            }
            (walk.visit)(key, page.slice(key_end..end))?;
            next = end;
        }
        Ok(())
    }
}
