//! One HTTP/1 exchange, as tolerant as Go's client. Health endpoints are often a few lines of shell or C, and hyper
//! rejects much of what those send, such as a response that arrives before the request.

use std::{io, time::Duration};

use http::HeaderMap;
use tokio::io::{AsyncBufRead, AsyncBufReadExt, AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt, BufReader};

/// Go's limit for the headers of a response.
const RESPONSE_BYTES_MAX: u64 = 10 << 20;
/// The rest of a longer line is discarded.
const LINE_BYTES_MAX: usize = 64 << 10;

#[derive(Debug, Default)]
pub struct Head {
    pub status: u16,
    pub location: Option<String>,
    length: Option<u64>,
    is_chunked: bool,
}

fn malformed(what: &str) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, format!("malformed HTTP {what}"))
}

/// Header names are capitalized, because some servers compare them exactly.
pub fn request(path: &str, headers: &HeaderMap) -> Vec<u8> {
    let mut request = format!("GET {path} HTTP/1.1\r\n").into_bytes();
    for (name, value) in headers {
        for byte in name.as_str().bytes() {
            let starts_word = matches!(request.last(), Some(b'\n' | b'-'));
            request.push(if starts_word { byte.to_ascii_uppercase() } else { byte });
        }
        request.extend_from_slice(&[b": ", value.as_bytes(), b"\r\n"].concat());
    }
    if headers.get(http::header::CONNECTION).is_none_or(|value| value != "close") {
        request.extend_from_slice(b"Connection: close\r\n");
    }
    request.extend_from_slice(b"\r\n");
    request
}

/// Returns the head of the response, and the input that follows it.
pub async fn send<S: AsyncRead + AsyncWrite + Unpin>(
    mut stream: S,
    request: Vec<u8>,
) -> io::Result<(Head, impl AsyncBufRead + Unpin)> {
    // A server may answer and close without reading, so only the response decides.
    let _ = stream.write_all(&request).await;
    let _ = stream.flush().await;
    let mut input = BufReader::new(stream.take(RESPONSE_BYTES_MAX));
    loop {
        let head = head(&mut input).await?;
        if !matches!(head.status, 100 | 102..200) {
            return Ok((head, input));
        }
    }
}

/// Reads the start of the body, or of its first chunk.
pub async fn body_start(head: &Head, mut input: impl AsyncBufRead + Unpin, bytes_max: u64) -> io::Result<Vec<u8>> {
    let length = match head {
        Head { status: 304, .. } => 0,
        Head { is_chunked: true, .. } => u64::from_str_radix(&line(&mut input).await?, 16).unwrap_or(0),
        Head { length, .. } => length.unwrap_or(bytes_max),
    };
    let (mut body, length) = (Vec::new(), length.min(bytes_max));
    input.take(length).read_to_end(&mut body).await?;
    Ok(body)
}

/// Reads as much as Kubernetes does. Closing earlier resets the connection, and servers then log an error for every probe.
pub async fn discard_body(head: Head, input: impl AsyncBufRead + Unpin) {
    const BYTES_MAX: u64 = 10 << 10;
    let (mut body, mut sink) = (input.take(head.length.unwrap_or(BYTES_MAX).min(BYTES_MAX)), tokio::io::sink());
    let _ = tokio::time::timeout(Duration::from_secs(1), tokio::io::copy_buf(&mut body, &mut sink)).await;
}

async fn head(input: &mut (impl AsyncBufRead + Unpin)) -> io::Result<Head> {
    let first = line(input).await?;
    let mut head = Head { status: status(&first).ok_or_else(|| malformed("response"))?, ..Head::default() };
    let mut next = line(input).await?;
    while !next.is_empty() {
        let mut field = std::mem::replace(&mut next, line(input).await?);
        while next.starts_with([' ', '\t']) {
            if field.len() < LINE_BYTES_MAX {
                field.extend([" ", next.trim()]);
            }
            next = line(input).await?;
        }
        let (name, value) = field.split_once(':').ok_or_else(|| malformed("header"))?;
        match (name.to_ascii_lowercase().as_str(), value.trim()) {
            ("location", value) => _ = head.location.get_or_insert_with(|| value.to_owned()),
            ("content-length", value) => {
                let length = value.parse().ok().filter(|length| head.length.is_none_or(|earlier| earlier == *length));
                head.length = Some(length.ok_or_else(|| malformed("Content-Length"))?);
            }
            ("transfer-encoding", _) => head.is_chunked = !first.starts_with("HTTP/1.0"),
            _ => {}
        }
    }
    Ok(head)
}

fn status(line: &str) -> Option<u16> {
    let (version, rest) = line.strip_prefix("HTTP/")?.split_once(' ')?;
    let code = rest.split(' ').find(|word| !word.is_empty())?;
    code.parse().ok().filter(|_| code.len() == 3 && matches!(version.as_bytes(), [b'0'..=b'9', b'.', b'0'..=b'9']))
}

/// Reads a line that ends with LF or CRLF.
async fn line(input: &mut (impl AsyncBufRead + Unpin)) -> io::Result<String> {
    let mut line = Vec::new();
    loop {
        let buffer = input.fill_buf().await?;
        if buffer.is_empty() {
            return Err(io::Error::new(io::ErrorKind::UnexpectedEof, "unexpected EOF"));
        }
        let newline = buffer.iter().position(|byte| *byte == b'\n');
        let size = newline.unwrap_or(buffer.len());
        line.extend_from_slice(&buffer[..size.min(LINE_BYTES_MAX - line.len())]);
        input.consume(size + usize::from(newline.is_some()));
        if newline.is_some() {
            return Ok(String::from_utf8_lossy(line.strip_suffix(b"\r").unwrap_or(&line)).into_owned());
        }
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt;

    use super::*;

    const TOLERATED: [&str; 8] = [
        "HTTP/1.0 200\n\nfine",
        "HTTP/1.1 200 OK\r\nX Served By: me\r\nServer : a\r\n\r\n",
        "HTTP/1.1 200 OK\r\nPolicy: a;\r\n  b\r\nContent-Length:\r\n\t0\r\n\r\n",
        "HTTP/2.0   200 \x01é\r\n\r\n",
        "HTTP/1.0 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n",
        "HTTP/1.1 200 OK\r\nContent-Length: 0\r\nContent-Length: 0\r\n\r\nsurplus",
        "HTTP/1.1 103 Early Hints\r\nLink: a\r\n\r\nHTTP/1.1 200 OK\r\n\r\n",
        "HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\nContent-Length: 9\r\n\r\n0\r\n\r\n",
    ];

    fn status_of(response: &[u8]) -> Option<u16> {
        let sent = send(tokio::io::join(response, tokio::io::sink()), Vec::new()).now_or_never().unwrap();
        sent.ok().map(|(head, _)| head.status)
    }

    #[test]
    fn sloppy_responses_are_accepted_and_malformed_ones_rejected() {
        let large = format!("HTTP/1.1 200 OK\n{}B: {}\n\n", "A: b\n".repeat(500), "b".repeat(1 << 20));
        for response in TOLERATED.into_iter().chain([large.as_str()]) {
            assert_eq!(status_of(response.as_bytes()), Some(200), "{response:.80}");
        }
        for response in
            ["", "OK\n\n", "HTTP/1.1 200 OK\n", "HTTP/1.1 200\nfine\n\n", "HTTP/1.1 200\nContent-Length: x\n\n"]
        {
            assert_eq!(status_of(response.as_bytes()), None, "{response}");
        }
    }

    #[test]
    fn damaged_responses_are_parsed_or_rejected() {
        fuzzing::fuzz(&TOLERATED, &["\n", "\n ", ":", "Location:"], |bytes| status_of(bytes).is_some());
    }
}
