//! The maps of GNU's sparse files: the old format, and PAX versions 0.0, 0.1 and 1.0.

use std::{io, ops::Range};

use super::header::{BLOCK_BYTES, Header, Records, decimal, invalid, number};

pub struct Map {
    /// The file's size with its holes.
    pub size: u64,
    /// Offsets and lengths, alternating.
    numbers: Vec<u64>,
    /// How much of the entry's content the map occupies.
    pub content_bytes: u64,
}

type NextBlock<'a> = &'a mut dyn FnMut() -> io::Result<[u8; BLOCK_BYTES]>;

impl Map {
    /// Returns None for an entry that is not sparse.
    pub fn read(header: &Header, records: &Records, next_block: NextBlock) -> io::Result<Option<Self>> {
        if header.type_flag() == b'S' {
            let numbers = from_headers(header, next_block)?;
            return Ok(Some(Self { size: number(&header.0[483..495])?, numbers, content_bytes: 0 }));
        }
        let Some(size) = records.get("GNU.sparse.size").or(records.get("GNU.sparse.realsize")) else { return Ok(None) };
        let (numbers, content_bytes) = match records.get("GNU.sparse.major") {
            None | Some(b"0") => (from_records(records)?, 0),
            Some(b"1") => from_content(next_block)?,
            Some(_) => return Ok(None),
        };
        Ok(Some(Self { size: decimal(size)?, numbers, content_bytes }))
    }

    /// The parts of the file that have data. Together with the map, they must fill the entry's content.
    pub fn extents(&self, stored_bytes: u64) -> io::Result<Vec<Range<u64>>> {
        let (mut extents, mut end, mut total) = (Vec::new(), 0, 0);
        for pair in self.numbers.chunks(2) {
            let &[offset, length] = pair else { return Err(invalid("sparse map")) };
            let next = offset.checked_add(length).filter(|next| offset >= end && *next <= self.size);
            end = next.ok_or_else(|| invalid("sparse map"))?;
            total += length;
            extents.push(offset..end);
        }
        if stored_bytes.checked_sub(self.content_bytes) == Some(total) {
            Ok(extents)
        } else {
            Err(invalid("sparse map"))
        }
    }
}

/// Each block has pairs of 12-byte fields, then a flag that announces another block.
fn from_headers(header: &Header, next_block: NextBlock) -> io::Result<Vec<u64>> {
    let (mut fields, mut has_more) = (header.0[386..482].to_vec(), header.0[482] != 0);
    while has_more {
        let block = next_block()?;
        fields.extend_from_slice(&block[..504]);
        has_more = block[504] != 0;
    }
    fields.chunks(24).filter(|pair| pair[0] != 0).flat_map(|pair| pair.chunks(12)).map(number).collect()
}

fn from_records(records: &Records) -> io::Result<Vec<u64>> {
    let parts = records.with_prefix("GNU.sparse.").filter(|(key, _)| matches!(*key, b"map" | b"offset" | b"numbytes"));
    parts.flat_map(|(_, value)| value.split(|byte| *byte == b',')).map(decimal).collect()
}

/// Lines with the number of pairs and then the pairs, padded to whole blocks. Also returns the bytes read.
fn from_content(next_block: NextBlock) -> io::Result<(Vec<u64>, u64)> {
    let (mut numbers, mut line, mut bytes) = (Vec::<u64>::new(), Vec::new(), 0);
    loop {
        bytes += BLOCK_BYTES as u64;
        for byte in next_block()? {
            if byte != b'\n' {
                line.push(byte);
                continue;
            }
            numbers.push(decimal(&std::mem::take(&mut line))?);
            if numbers.len() as u64 > numbers[0].saturating_mul(2) {
                return Ok((numbers.split_off(1), bytes));
            }
        }
    }
}
