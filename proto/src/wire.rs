//! Protobuf's wire format by hand: for code that works on encoded messages without decoding them.

/// One field's value as it stands on the wire.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Value<'a> {
    Varint(u64),
    Fixed64(u64),
    Fixed32(u32),
    Bytes(&'a [u8]),
}

/// Bytes that are not protobuf; says what was wrong.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("malformed protobuf: {0}")]
pub struct Malformed(pub(crate) &'static str);

/// Walks the fields of one message.
#[derive(Clone)]
pub struct Fields<'a> {
    whole: &'a [u8],
    at: usize,
}

impl<'a> Fields<'a> {
    pub fn new(message: &'a [u8]) -> Self {
        Self { whole: message, at: 0 }
    }

    /// Where the next field starts.
    pub fn offset(&self) -> usize {
        self.at
    }

    /// The next field's number and value; `None` at the end.
    ///
    /// # Errors
    /// If the bytes are not a message.
    #[expect(clippy::should_implement_trait, reason = "an iterator cannot be left with `?` in a loop's condition")]
    #[inline]
    pub fn next(&mut self) -> Result<Option<(u32, Value<'a>)>, Malformed> {
        if self.at == self.whole.len() {
            return Ok(None);
        }
        // Most fields are short strings or messages with a number below 16.
        if let Some(&[tag @ 8..0x80, length @ 0..0x80, ..]) = self.whole.get(self.at..)
            && tag & 7 == 2
            && let Some(bytes) = self.whole.get(self.at + 2..self.at + 2 + usize::from(length))
        {
            self.at += 2 + bytes.len();
            return Ok(Some((u32::from(tag >> 3), Value::Bytes(bytes))));
        }
        self.any_field()
    }

    /// Separate, so that [`Self::next`] is small enough to be inlined.
    #[inline(never)]
    fn any_field(&mut self) -> Result<Option<(u32, Value<'a>)>, Malformed> {
        let tag = self.varint()?;
        let number = u32::try_from(tag >> 3).map_err(|_| Malformed("a field number out of range"))?;
        if number == 0 || number > 0x1fff_ffff {
            return Err(Malformed("a field number out of range"));
        }
        let value = match tag & 7 {
            0 => Value::Varint(self.varint()?),
            1 => Value::Fixed64(u64::from_le_bytes(self.take(8)?.try_into().expect("eight bytes were taken"))),
            2 => {
                let length = usize::try_from(self.varint()?).map_err(|_| Malformed("a length out of range"))?;
                Value::Bytes(self.take(length)?)
            }
            5 => Value::Fixed32(u32::from_le_bytes(self.take(4)?.try_into().expect("four bytes were taken"))),
            _ => return Err(Malformed("unsupported wire type")),
        };
        Ok(Some((number, value)))
    }

    #[inline]
    fn take(&mut self, length: usize) -> Result<&'a [u8], Malformed> {
        let end = self.at.checked_add(length).filter(|end| *end <= self.whole.len());
        let end = end.ok_or(Malformed("a field that is longer than its message"))?;
        let taken = &self.whole[self.at..end];
        self.at = end;
        Ok(taken)
    }

    /// A number without a tag, as packed lists have them.
    ///
    /// # Errors
    /// If no whole number follows.
    #[inline]
    pub fn varint(&mut self) -> Result<u64, Malformed> {
        let (value, length) = match self.whole.get(self.at..) {
            Some(&[low @ 0..0x80, ..]) => (u64::from(low), 1),
            Some(&[low, high @ 0..0x80, ..]) => (u64::from(low & 0x7f) | (u64::from(high) << 7), 2),
            _ => return self.long_varint(),
        };
        self.at += length;
        Ok(value)
    }

    #[inline(never)]
    fn long_varint(&mut self) -> Result<u64, Malformed> {
        let mut value = 0u64;
        for shift in (0..70).step_by(7) {
            let byte = *self.whole.get(self.at).ok_or(Malformed("truncated number"))?;
            self.at += 1;
            if shift == 63 && byte > 1 {
                return Err(Malformed("a number longer than 64 bits"));
            }
            value |= u64::from(byte & 0x7f) << shift;
            if byte < 0x80 {
                return Ok(value);
            }
        }
        Err(Malformed("a number longer than 64 bits"))
    }

    pub fn is_empty(&self) -> bool {
        self.at == self.whole.len()
    }
}

#[inline]
pub(crate) fn put_varint(mut value: u64, out: &mut Vec<u8>) {
    while value >= 0x80 {
        out.push(value as u8 | 0x80);
        value >>= 7;
    }
    out.push(value as u8);
}

#[inline]
pub(crate) fn put_tag(number: u32, wire_type: u32, out: &mut Vec<u8>) {
    put_varint(u64::from(number << 3 | wire_type), out);
}

/// The size of a length-delimited field whose number is below 16.
pub(crate) fn delimited_size(length: usize) -> usize {
    1 + prost::length_delimiter_len(length) + length
}

/// Appends a string or a message.
pub fn put_bytes(number: u32, bytes: &[u8], out: &mut Vec<u8>) {
    put_tag(number, 2, out);
    put_varint(bytes.len() as u64, out);
    out.extend_from_slice(bytes);
}

/// Writes the tag and length of what was written since `from`, in front of it.
///
/// # Panics
/// If `from` is beyond the end of `out`.
pub fn wrap(number: u32, from: usize, out: &mut Vec<u8>) {
    let end = out.len();
    if number < 16 && end - from < 0x80 {
        // A head of constant size is copied without calls.
        out.extend_from_slice(&[0; 2]);
        out.copy_within(from..end, from + 2);
        out[from] = (number << 3 | 2) as u8;
        out[from + 1] = (end - from) as u8;
        return;
    }
    let mut head = [0u8; 20];
    let mut used = 0;
    for mut value in [u64::from(number << 3 | 2), (end - from) as u64] {
        while value >= 0x80 {
            head[used] = value as u8 | 0x80;
            used += 1;
            value >>= 7;
        }
        head[used] = value as u8;
        used += 1;
    }
    out.extend_from_slice(&head[..used]);
    out.copy_within(from..end, from + used);
    out[from..from + used].copy_from_slice(&head[..used]);
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn short_forms_agree_with_the_general_ones() {
        for head in 0..=u16::MAX {
            let mut bytes = [1_u8; 130];
            bytes[..2].copy_from_slice(&head.to_le_bytes());
            for length in [1, 2, 9, 130] {
                let (mut short, mut general) = (Fields::new(&bytes[..length]), Fields::new(&bytes[..length]));
                assert_eq!(short.clone().varint(), general.clone().long_varint());
                assert_eq!((short.next(), short.offset()), (general.any_field(), general.offset()));
            }
        }
    }
}
