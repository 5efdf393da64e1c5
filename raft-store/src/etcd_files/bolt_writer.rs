//! Writes a new bbolt database from rows in order, leaves first. [`super::bolt`] has the format.

use std::io::{self, Seek, SeekFrom, Write};

use bytes::BufMut;

use super::bolt::{BRANCH, FREELIST, HEADER, LEAF, MAGIC, META, VERSION, checksum};

const PAGE_BYTES: usize = 4096;
/// A leaf of several pages wastes less of its last one. etcd splits those that it changes.
const LEAF_BYTES: usize = 4 * PAGE_BYTES;
const CHILDREN_MAX: usize = 100;
const FREELIST_PAGE: u64 = 2;
/// Marks an element of a leaf as a bucket.
const IS_BUCKET: u32 = 1;

pub struct BoltWriter<W> {
    file: W,
    next_page: u64,
    /// Names and values of the finished buckets.
    buckets: Vec<(Vec<u8>, Vec<u8>)>,
    /// Rows of the present bucket that are not written yet, and their size in a leaf.
    rows: Vec<(Vec<u8>, Vec<u8>)>,
    rows_bytes: usize,
    /// The first key and the page of each of its leaves.
    leaves: Vec<(Vec<u8>, u64)>,
}

fn header(id: u64, kind: u16, count: usize) -> Vec<u8> {
    let mut page = Vec::with_capacity(PAGE_BYTES);
    page.put_u64_le(id);
    page.put_u16_le(kind);
    page.put_u16_le(count as u16);
    page.put_u32_le(0);
    page
}

impl<W: Write + Seek> BoltWriter<W> {
    pub fn new(mut file: W) -> io::Result<BoltWriter<W>> {
        file.seek(SeekFrom::Start(FREELIST_PAGE * PAGE_BYTES as u64))?;
        let (buckets, rows, leaves) = Default::default();
        let mut writer = BoltWriter { file, next_page: FREELIST_PAGE, buckets, rows, rows_bytes: 0, leaves };
        writer.write_page(header(FREELIST_PAGE, FREELIST, 0))?;
        Ok(writer)
    }

    /// Adds a row to the present bucket. Its key must be greater than the one before.
    pub fn put(&mut self, key: &[u8], value: Vec<u8>) -> io::Result<()> {
        let bytes = HEADER + key.len() + value.len();
        if !self.rows.is_empty() && HEADER + self.rows_bytes + bytes > LEAF_BYTES {
            self.end_leaf()?;
        }
        self.rows.push((key.to_vec(), value));
        self.rows_bytes += bytes;
        Ok(())
    }

    /// Gives the rows since the last call their bucket's name.
    pub fn end_bucket(&mut self, name: &str) -> io::Result<()> {
        self.end_leaf()?;
        let mut level = std::mem::take(&mut self.leaves);
        while level.len() > 1 {
            // In equal parts: bbolt needs two children in each branch.
            let branches = level.len().div_ceil(CHILDREN_MAX);
            let part = |number: usize| &level[number * level.len() / branches..(number + 1) * level.len() / branches];
            level = (0..branches).map(|number| self.write_branch(part(number))).collect::<io::Result<_>>()?;
        }
        self.buckets.push((name.into(), [level[0].1.to_le_bytes(), [0; 8]].concat()));
        Ok(())
    }

    /// Writes the list of buckets and the meta pages.
    pub fn finish(mut self) -> io::Result<()> {
        let mut buckets = std::mem::take(&mut self.buckets);
        buckets.sort();
        let root = self.write_leaf(&buckets, IS_BUCKET)?;
        let pages = self.next_page;
        self.file.rewind()?;
        for transaction in 0..2 {
            let mut page = header(transaction, META, 0);
            [MAGIC, VERSION, PAGE_BYTES as u32, 0].into_iter().for_each(|field| page.put_u32_le(field));
            [root, 0, FREELIST_PAGE, pages, transaction].into_iter().for_each(|field| page.put_u64_le(field));
            page.put_u64_le(checksum(&page[HEADER..]));
            self.write_page(page)?;
        }
        self.file.flush()
    }

    fn end_leaf(&mut self) -> io::Result<()> {
        let rows = std::mem::take(&mut self.rows);
        let page = self.write_leaf(&rows, 0)?;
        self.leaves.push((rows.into_iter().next().unwrap_or_default().0, page));
        self.rows_bytes = 0;
        Ok(())
    }

    fn write_leaf(&mut self, rows: &[(Vec<u8>, Vec<u8>)], flags: u32) -> io::Result<u64> {
        let (mut page, mut next) = (header(self.next_page, LEAF, rows.len()), HEADER * (rows.len() + 1));
        for (key, value) in rows {
            let lengths = [next - page.len(), key.len(), value.len()];
            page.put_u32_le(flags);
            lengths.into_iter().for_each(|field| page.put_u32_le(field as u32));
            next += key.len() + value.len();
        }
        for (key, value) in rows {
            page.put_slice(key);
            page.put_slice(value);
        }
        self.write_page(page)
    }

    fn write_branch(&mut self, children: &[(Vec<u8>, u64)]) -> io::Result<(Vec<u8>, u64)> {
        let (mut page, mut next) = (header(self.next_page, BRANCH, children.len()), HEADER * (children.len() + 1));
        for (key, child) in children {
            page.put_u32_le((next - page.len()) as u32);
            page.put_u32_le(key.len() as u32);
            page.put_u64_le(*child);
            next += key.len();
        }
        children.iter().for_each(|(key, _)| page.put_slice(key));
        Ok((children[0].0.clone(), self.write_page(page)?))
    }

    /// Returns its id.
    fn write_page(&mut self, mut page: Vec<u8>) -> io::Result<u64> {
        let (id, span) = (self.next_page, page.len().div_ceil(PAGE_BYTES));
        page[12..HEADER].copy_from_slice(&(span as u32 - 1).to_le_bytes());
        page.resize(span * PAGE_BYTES, 0);
        self.file.write_all(&page)?;
        self.next_page += span as u64;
        Ok(id)
    }
}

#[cfg(test)]
mod tests {
    use std::io::Cursor;

    use super::{super::bolt::Bolt, *};

    fn written(rows: u32, value_bytes: usize) -> Vec<u8> {
        let mut file = Cursor::new(Vec::new());
        let mut writer = BoltWriter::new(&mut file).unwrap();
        (0..rows).for_each(|number| writer.put(&number.to_be_bytes(), vec![number as u8; value_bytes]).unwrap());
        writer.end_bucket("key").unwrap();
        writer.end_bucket("empty").unwrap();
        writer.finish().unwrap();
        file.into_inner()
    }

    fn read(file: &[u8]) -> io::Result<Vec<(bytes::Bytes, bytes::Bytes)>> {
        Bolt::open(Cursor::new(file), file.len() as u64)?.rows("key")
    }

    #[test]
    fn trees_of_one_to_three_levels_are_read_as_they_were_written() {
        for (count, value_bytes) in [(0, 0), (3, 10), (2_000, 100), (101, 20_000)] {
            let rows = read(&written(count, value_bytes)).unwrap();
            let expected =
                (0..count).map(|number| (number.to_be_bytes().to_vec().into(), vec![number as u8; value_bytes].into()));
            assert!(rows.into_iter().eq(expected), "{count} rows of {value_bytes} bytes");
        }
    }

    #[test]
    fn no_damage_to_a_header_or_an_element_panics_or_loops() {
        let whole = written(4, 8_000);
        let mut refused = 0;
        for at in (0..whole.len()).filter(|at| at % PAGE_BYTES < 96) {
            for byte in [0, 1, 3, 0xff] {
                let mut file = whole.clone();
                file[at] = byte;
                refused += usize::from(read(&file).is_err());
            }
        }
        assert!(refused > 300, "{refused}");
        assert!(read(&whole[..whole.len() - 1]).unwrap_err().to_string().contains("the database is truncated: only"));
    }
}
