//! Header blocks of SPDY/3.1: one zlib stream per connection and direction, with a preset dictionary.

use std::{io, sync::LazyLock};

use bytes::{Buf, BufMut};
use flate2::{Compress, Compression, Decompress, FlushCompress, FlushDecompress, Status};

/// Largest decompressed block. The headers of Kubernetes' streams have a hundred bytes.
const BLOCK_BYTES_MAX: usize = 16 << 10;

/// The names and values that the dictionary of the protocol has with their lengths.
#[rustfmt::skip]
const COMMON: [&str; 65] = [
    "options", "head", "post", "put", "delete", "trace", "accept", "accept-charset", "accept-encoding", "accept-language",
    "accept-ranges", "age", "allow", "authorization", "cache-control", "connection", "content-base", "content-encoding",
    "content-language", "content-length", "content-location", "content-md5", "content-range", "content-type", "date", "etag",
    "expect", "expires", "from", "host", "if-match", "if-modified-since", "if-none-match", "if-range", "if-unmodified-since",
    "last-modified", "location", "max-forwards", "pragma", "proxy-authenticate", "proxy-authorization", "range", "referer",
    "retry-after", "server", "te", "trailer", "transfer-encoding", "upgrade", "user-agent", "vary", "via", "warning",
    "www-authenticate", "method", "get", "status", "200 OK", "version", "HTTP/1.1", "url", "public", "set-cookie",
    "keep-alive", "origin",
];
/// The rest of the dictionary.
const VALUES: &str = "\
    100101201202205206300302303304305306307402405406407408409410411412413414415416417502504505\
    203 Non-Authoritative Information204 No Content301 Moved Permanently400 Bad Request401 Unauthorized403 Forbidden\
    404 Not Found500 Internal Server Error501 Not Implemented503 Service Unavailable\
    Jan Feb Mar Apr May Jun Jul Aug Sept Oct Nov Dec 00:00:00 Mon, Tue, Wed, Thu, Fri, Sat, Sun, GMT\
    chunked,text/html,image/png,image/jpg,image/gif,application/xml,application/xhtml+xml,text/plain,text/javascript,\
    publicprivatemax-age=gzip,deflate,sdchcharset=utf-8charset=iso-8859-1,utf-,*,enq=0.";

static DICTIONARY: LazyLock<Vec<u8>> = LazyLock::new(|| {
    let mut dictionary = Vec::new();
    for text in COMMON {
        put_text(&mut dictionary, text);
    }
    dictionary.extend_from_slice(VALUES.as_bytes());
    dictionary
});

/// Headers with their names in lower case.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct Headers(Vec<(String, String)>);

impl Headers {
    /// The value of a header; "" if there is none.
    pub fn get(&self, name: &str) -> &str {
        self.0.iter().find(|(key, _)| key == name).map_or("", |(_, value)| value)
    }
}

/// Decompresses the header blocks of one connection, in their order.
pub struct HeaderDecoder(Decompress);

impl Default for HeaderDecoder {
    fn default() -> Self {
        Self(Decompress::new(true))
    }
}

impl HeaderDecoder {
    /// # Errors
    /// If the block is damaged, or too large when decompressed.
    pub fn decode(&mut self, block: &[u8]) -> io::Result<Headers> {
        let plain = self.decompress(block)?;
        let mut rest = plain.as_slice();
        let mut headers = Headers::default();
        for _ in 0..rest.try_get_u32()? {
            let name = text(&mut rest)?.to_lowercase();
            headers.0.push((name, text(&mut rest)?));
        }
        Ok(headers)
    }

    fn decompress(&mut self, block: &[u8]) -> io::Result<Vec<u8>> {
        let before = self.0.total_in();
        let mut plain = Vec::with_capacity(256);
        loop {
            let consumed = usize::try_from(self.0.total_in() - before).map_err(io::Error::other)?;
            match self.0.decompress_vec(&block[consumed..], &mut plain, FlushDecompress::Sync) {
                Ok(Status::StreamEnd) => return Err(invalid("unexpected end of the compressed headers")),
                Ok(Status::Ok | Status::BufError) if plain.len() < plain.capacity() => return Ok(plain),
                Ok(Status::Ok | Status::BufError) if plain.len() >= BLOCK_BYTES_MAX => {
                    return Err(invalid("the headers are too large"));
                }
                Ok(Status::Ok | Status::BufError) => plain.reserve(plain.len()),
                Err(error) if error.needs_dictionary().is_some() => {
                    self.0.set_dictionary(&DICTIONARY).map_err(io::Error::other)?;
                }
                Err(error) => return Err(io::Error::other(error)),
            }
        }
    }
}

/// Compresses the header blocks of one connection, as clients do.
pub struct HeaderEncoder(Compress);

impl Default for HeaderEncoder {
    fn default() -> Self {
        let mut compress = Compress::new(Compression::best(), true);
        compress.set_dictionary(&DICTIONARY).expect("a new stream takes a dictionary");
        Self(compress)
    }
}

impl HeaderEncoder {
    pub(crate) fn encode(&mut self, headers: &[(&str, &str)]) -> Vec<u8> {
        let mut plain = Vec::new();
        plain.put_u32(u32::try_from(headers.len()).expect("headers are few"));
        for (name, value) in headers {
            put_text(&mut plain, name);
            put_text(&mut plain, value);
        }
        let mut block = Vec::with_capacity(plain.len() + 128);
        self.0.compress_vec(&plain, &mut block, FlushCompress::Sync).expect("the stream never ends");
        block
    }
}

fn text(rest: &mut &[u8]) -> io::Result<String> {
    let length = rest.try_get_u32()? as usize;
    let (text, after) = rest.split_at_checked(length).ok_or_else(|| invalid("truncated header"))?;
    *rest = after;
    Ok(String::from_utf8_lossy(text).into_owned())
}

fn put_text(out: &mut Vec<u8>, text: &str) {
    out.put_u32(u32::try_from(text.len()).expect("names and values are short"));
    out.extend_from_slice(text.as_bytes());
}

/// A block without headers, compressed: the server has none to send. The first of a connection begins the zlib stream.
///
/// It is stored as it is, followed by an empty part, at which decompressors deliver what they have.
pub(crate) fn empty_block(is_first: bool) -> &'static [u8] {
    const BLOCKS: &[u8] = b"\x78\x01\x00\x04\x00\xfb\xff\0\0\0\0\0\0\0\xff\xff";
    &BLOCKS[if is_first { 0 } else { 2 }..]
}

pub(crate) fn invalid(reason: &str) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, reason)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn bytes(hex: &str) -> Vec<u8> {
        (0..hex.len()).step_by(2).map(|at| u8::from_str_radix(&hex[at..at + 2], 16).unwrap()).collect()
    }

    #[test]
    fn blocks_of_a_connection_share_a_compressed_stream_and_the_dictionary() {
        // Written by zlib, with the dictionary of the SPDY/3 specification.
        let first =
            "78f9e3c6a7c202253a703a2b294a4dcc851625aca9a0808614cb45a024cc64610024398b209198094adc8c0600000000ffff";
        let second = "c2aa15540a2512d209000000ffff";
        let mut decoder = HeaderDecoder::default();
        let headers = decoder.decode(&bytes(first)).unwrap();
        assert_eq!(["streamtype", "port", "requestid", "none"].map(|name| headers.get(name)), ["error", "80", "0", ""]);
        assert_eq!(decoder.decode(&bytes(second)).unwrap().get("streamtype"), "data");
    }

    #[test]
    fn blocks_without_headers_can_be_read() {
        let mut decoder = HeaderDecoder::default();
        for is_first in [true, false, false] {
            assert_eq!(decoder.decode(empty_block(is_first)).unwrap(), Headers::default());
        }
    }

    #[test]
    fn headers_that_grow_without_bound_are_refused() {
        let value = "a".repeat(1 << 20);
        let block = HeaderEncoder::default().encode(&[("bomb", &value)]);
        assert!(block.len() < BLOCK_BYTES_MAX, "{}", block.len());
        assert_eq!(HeaderDecoder::default().decode(&block).unwrap_err().to_string(), "the headers are too large");
    }
}
