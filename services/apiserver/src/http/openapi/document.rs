//! Encoded documents. They are kept compressed: most clients accept that, and it takes a tenth of the memory.

use std::io::{Read, Write};

use axum::{body::Body, response::Response};
use bytes::Bytes;
use flate2::{Compression, read::GzDecoder, write::GzEncoder};
use http::{HeaderMap, HeaderValue, StatusCode, header};
use serde_json::Value;
use sha2::{Digest, Sha256};

use super::super::{response, text};

/// An encoded document and the hash of its content.
pub struct Document {
    pub hash: String,
    gzip: Bytes,
}

/// Compresses a document while it is generated.
pub struct Writer {
    gzip: GzEncoder<Vec<u8>>,
    hash: Sha256,
}

impl Writer {
    pub fn new() -> Self {
        Self { gzip: GzEncoder::new(Vec::new(), Compression::default()), hash: Sha256::new() }
    }

    pub fn write(&mut self, bytes: impl AsRef<[u8]>) {
        self.hash.update(bytes.as_ref());
        self.gzip.write_all(bytes.as_ref()).expect("a Vec takes everything");
    }

    /// Writes a JSON object: `"name":{...}`.
    pub fn object(&mut self, name: &str, entries: impl IntoIterator<Item = (impl AsRef<str>, Value)>) {
        self.write(format!("\"{name}\":{{"));
        let mut separator = "";
        for (key, value) in entries {
            self.write(format!("{separator}{}:{value}", Value::from(key.as_ref())));
            separator = ",";
        }
        self.write("}");
    }

    pub fn finish(self) -> Document {
        let hash = hex::encode_upper(self.hash.finalize());
        Document { hash, gzip: self.gzip.finish().expect("a Vec takes everything").into() }
    }
}

/// Whether the client has the document with this hash.
pub fn is_known(hash: &str, request: &HeaderMap) -> bool {
    text(request, header::IF_NONE_MATCH).is_some_and(|known| known.trim_matches('"') == hash)
}

/// The response to a client that has the document.
pub fn not_modified(hash: &str, media_type: &str) -> Response {
    tagged(StatusCode::NOT_MODIFIED, hash, media_type, Body::empty())
}

/// The response with a document that is not kept: 304 if the client has it.
pub fn tagged_response(text: String, media_type: &str, request: &HeaderMap) -> Response {
    let hash = hex::encode_upper(Sha256::digest(&text));
    if is_known(&hash, request) {
        return not_modified(&hash, media_type);
    }
    tagged(StatusCode::OK, &hash, media_type, text.into())
}

fn tagged(code: StatusCode, hash: &str, media_type: &str, body: Body) -> Response {
    let mut response = response::with_body(code, media_type, body);
    let headers = response.headers_mut();
    headers.insert(header::VARY, HeaderValue::from_static("Accept, Accept-Encoding"));
    headers.insert(header::ETAG, HeaderValue::try_from(format!("\"{hash}\"")).expect("a hash is text"));
    response
}

impl Document {
    /// The response to a request with these headers: 304 if the client has the document.
    pub fn response(&self, request: &HeaderMap, media_type: &str) -> Response {
        let is_known = is_known(&self.hash, request);
        let accepts_gzip = text(request, header::ACCEPT_ENCODING)
            .is_some_and(|accepted| accepted.split(',').any(|coding| coding.trim().split(';').next() == Some("gzip")));
        let (code, body) = match (is_known, accepts_gzip) {
            (true, _) => (StatusCode::NOT_MODIFIED, Body::empty()),
            (false, true) => (StatusCode::OK, self.gzip.clone().into()),
            (false, false) => (StatusCode::OK, self.plain().into()),
        };
        let mut response = tagged(code, &self.hash, media_type, body);
        if accepts_gzip && !is_known {
            response.headers_mut().insert(header::CONTENT_ENCODING, HeaderValue::from_static("gzip"));
        }
        response
    }

    pub fn plain(&self) -> Vec<u8> {
        let mut plain = Vec::new();
        GzDecoder::new(&self.gzip[..]).read_to_end(&mut plain).expect("it was compressed by this server");
        plain
    }

    #[cfg(test)]
    pub fn compressed_bytes(&self) -> usize {
        self.gzip.len()
    }
}
