//! Finds the fields of small encoded messages, such as times and quantities, by number.

use super::{Error, encode::wrong};
use crate::{
    time,
    wire::{Fields, Value},
};

pub(super) fn occurrences(bytes: &[u8], number: u32) -> Result<Vec<(u16, Value<'_>)>, Error> {
    let mut found = Vec::new();
    let mut fields = Fields::new(bytes);
    while let Some((n, value)) = fields.next()? {
        if n == number {
            found.push((0, value));
        }
    }
    Ok(found)
}

pub(super) fn varint(bytes: &[u8], number: u32) -> Result<u64, Error> {
    let mut found = 0;
    let mut fields = Fields::new(bytes);
    while let Some((n, value)) = fields.next()? {
        if n == number {
            let Value::Varint(value) = value else { return Err(wrong("wrong wire type for a number")) };
            found = value;
        }
    }
    Ok(found)
}

pub(super) fn content(bytes: &[u8], number: u32) -> Result<&[u8], Error> {
    let mut found = &bytes[..0];
    let mut fields = Fields::new(bytes);
    while let Some((n, value)) = fields.next()? {
        if n == number {
            let Value::Bytes(value) = value else { return Err(wrong("expected bytes, found a number")) };
            found = value;
        }
    }
    Ok(found)
}

pub(super) fn timestamp(bytes: &[u8]) -> Result<(i64, i32), Error> {
    Ok((varint(bytes, 1)? as i64, varint(bytes, 2)? as i32))
}

/// An empty time, or the first second of year one, is none.
pub(super) fn no_time(bytes: &[u8]) -> Result<bool, Error> {
    if bytes.is_empty() {
        return Ok(true);
    }
    let (seconds, nanos) = timestamp(bytes)?;
    Ok(time::is_zero(seconds, nanos))
}
