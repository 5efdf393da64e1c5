//! Parses tar header blocks and PAX records. Pure.

use std::{io, ops::Range};

use rustix::fs::Timespec;

pub const BLOCK_BYTES: usize = 512;
const CHECKSUM: Range<usize> = 148..156;

pub fn invalid(what: &str) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, format!("invalid {what} in the tar archive"))
}

/// The bytes before the first NUL.
pub fn text(field: &[u8]) -> &[u8] {
    field.split(|byte| *byte == 0).next().unwrap_or_default()
}

/// A numeric field: octal, empty, or GNU's base 256.
pub fn number<T: TryFrom<i128>>(field: &[u8]) -> io::Result<T> {
    let value = match field {
        [first @ 0x80..=0xff, rest @ ..] => {
            let signed = i128::from(first & 0x3f) - i128::from(first & 0x40);
            Some(rest.iter().fold(signed, |value, byte| (value << 8) | i128::from(*byte)))
        }
        _ => {
            let padding = field.iter().take_while(|byte| matches!(byte, 0 | b' ')).count();
            let mut digits = text(&field[padding..]).trim_ascii_end().iter();
            digits.try_fold(0, |value, digit| Some(value * 8 + i128::from(char::from(*digit).to_digit(8)?)))
        }
    };
    value.and_then(|value| T::try_from(value).ok()).ok_or_else(|| invalid("number"))
}

pub fn decimal<T: std::str::FromStr>(digits: &[u8]) -> io::Result<T> {
    str::from_utf8(digits).ok().and_then(|digits| digits.parse().ok()).ok_or_else(|| invalid("number"))
}

pub struct Header(pub [u8; BLOCK_BYTES]);

impl Header {
    /// Some writers sum signed bytes.
    pub fn verify(&self) -> io::Result<()> {
        let bytes = || self.0[..CHECKSUM.start].iter().chain(&[b' '; 8]).chain(&self.0[CHECKSUM.end..]);
        let is_valid = number(&self.0[CHECKSUM]).is_ok_and(|sum: i64| {
            sum == bytes().map(|byte| i64::from(*byte)).sum::<i64>()
                || sum == bytes().map(|byte| i64::from(byte.cast_signed())).sum::<i64>()
        });
        if is_valid { Ok(()) } else { Err(invalid("header checksum")) }
    }

    pub fn type_flag(&self) -> u8 {
        self.0[156]
    }

    pub fn path(&self) -> Vec<u8> {
        let prefix = &self.0[345..500];
        let has_times = || prefix.chunks(12).take(2).all(|time| number::<i64>(time).is_ok());
        let prefix = match &self.0[257..263] {
            // star ends the field with two times.
            b"ustar\0" if self.0.ends_with(b"tar\0") => text(&prefix[..131]),
            b"ustar\0" => text(prefix),
            // GNU stores times here, but Go before 1.8 wrote a prefix.
            b"ustar " if !has_times() && text(prefix).is_ascii() => text(prefix),
            _ => &[],
        };
        let name = text(&self.0[..100]);
        if prefix.is_empty() { name.to_vec() } else { [prefix, name].join(&b'/') }
    }

    pub fn link_target(&self) -> &[u8] {
        text(&self.0[157..257])
    }

    pub fn mode(&self) -> io::Result<u32> {
        number(&self.0[100..108]).map(|mode: i64| (mode & 0o7777) as u32)
    }

    pub fn uid(&self) -> io::Result<i64> {
        number(&self.0[108..116])
    }

    pub fn gid(&self) -> io::Result<i64> {
        number(&self.0[116..124])
    }

    pub fn size(&self) -> io::Result<u64> {
        number(&self.0[124..136])
    }

    pub fn mtime(&self) -> Timespec {
        Timespec { tv_sec: number(&self.0[136..148]).unwrap_or(0), tv_nsec: 0 }
    }

    pub fn is_device_zero(&self) -> bool {
        self.0[329..345].chunks(8).all(|field| matches!(number::<u64>(field), Ok(0)))
    }
}

/// The keys and values of a PAX header, in order.
#[derive(Default)]
pub struct Records(Vec<(Vec<u8>, Vec<u8>)>);

impl Records {
    /// Each record is `LENGTH KEY=VALUE\n`. Values are binary, and may contain newlines.
    pub fn parse(mut bytes: &[u8]) -> io::Result<Self> {
        let mut records = Vec::new();
        while !bytes.is_empty() {
            let (key, value, rest) = first_record(bytes).ok_or_else(|| invalid("PAX record"))?;
            records.push((key.to_vec(), value.to_vec()));
            bytes = rest;
        }
        Ok(Self(records))
    }

    /// The last value of a key. An empty value counts as absent.
    pub fn get(&self, key: &str) -> Option<&[u8]> {
        let (_, value) = self.0.iter().rfind(|(name, _)| name == key.as_bytes())?;
        (!value.is_empty()).then_some(value.as_slice())
    }

    /// The records whose keys have this prefix, without the prefix.
    pub fn with_prefix(&self, prefix: &'static str) -> impl Iterator<Item = (&[u8], &[u8])> {
        self.0.iter().filter_map(move |(key, value)| Some((key.strip_prefix(prefix.as_bytes())?, value.as_slice())))
    }

    /// A time before 1970 is read as 0.
    pub fn mtime(&self) -> io::Result<Option<Timespec>> {
        let Some(value) = self.get("mtime") else { return Ok(None) };
        let (seconds, fraction) = split_once(value, b'.').unwrap_or((value, &[]));
        let nanoseconds: Vec<u8> = fraction.iter().chain(&[b'0'; 9]).take(9).copied().collect();
        let time = Timespec { tv_sec: decimal(seconds)?, tv_nsec: decimal::<u32>(&nanoseconds)?.into() };
        Ok(Some(if value.starts_with(b"-") { Timespec::default() } else { time }))
    }
}

fn split_once(bytes: &[u8], separator: u8) -> Option<(&[u8], &[u8])> {
    bytes.iter().position(|byte| *byte == separator).map(|at| (&bytes[..at], &bytes[at + 1..]))
}

/// The key, the value, and the bytes after the record.
fn first_record(bytes: &[u8]) -> Option<(&[u8], &[u8], &[u8])> {
    let (length, _) = split_once(bytes, b' ')?;
    let (record, rest) = bytes.split_at_checked(decimal(length).ok()?)?;
    let (key, value) = split_once(record.get(length.len() + 1..)?.strip_suffix(b"\n")?, b'=')?;
    Some((key, value, rest))
}
