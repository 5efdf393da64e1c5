//! SHA-256 digests, which name everything in an image.

use std::{fmt, io};

use ring::digest::{Context, SHA256};
use serde::{Deserialize, Serialize};

const PREFIX: &str = "sha256:";

/// "sha256:" and 64 hexadecimal digits, so that it is safe in a path or a URL.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(try_from = "String")]
pub struct Digest(String);

impl Digest {
    pub fn of(bytes: &[u8]) -> Self {
        Self::from_hash(ring::digest::digest(&SHA256, bytes))
    }

    fn from_hash(hash: ring::digest::Digest) -> Self {
        Self(format!("{PREFIX}{}", hex::encode(hash)))
    }

    pub fn as_str(&self) -> &str {
        &self.0
    }

    pub(crate) fn hex(&self) -> &str {
        &self.0[PREFIX.len()..]
    }

    /// # Errors
    /// The content that should have this digest has `found`.
    pub(crate) fn check(&self, found: &Self) -> Result<(), String> {
        if self == found { Ok(()) } else { Err(format!("digest mismatch: expected {self}, got {found}")) }
    }
}

impl TryFrom<String> for Digest {
    type Error = String;

    fn try_from(text: String) -> Result<Self, String> {
        let is_hash = |hex: &str| hex.len() == 64 && hex.bytes().all(|byte| matches!(byte, b'0'..=b'9' | b'a'..=b'f'));
        match text.strip_prefix(PREFIX).is_some_and(is_hash) {
            true => Ok(Self(text)),
            false => Err(format!("{text:.80?} is not a SHA-256 digest")),
        }
    }
}

impl fmt::Display for Digest {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

/// Hashes what is read through it.
pub struct Hashing<R> {
    inner: R,
    context: Context,
}

impl<R: io::Read> Hashing<R> {
    pub fn new(inner: R) -> Self {
        Self { inner, context: Context::new(&SHA256) }
    }

    /// Reads at most `rest_max` further bytes, and returns the digest of all.
    pub fn finish(mut self, rest_max: u64) -> io::Result<Digest> {
        io::copy(&mut io::Read::take(&mut self, rest_max), &mut io::sink())?;
        Ok(Digest::from_hash(self.context.finish()))
    }
}

impl<R: io::Read> io::Read for Hashing<R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let size = self.inner.read(buffer)?;
        self.context.update(&buffer[..size]);
        Ok(size)
    }
}
