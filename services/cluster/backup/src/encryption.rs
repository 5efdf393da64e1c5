//! Authenticated encryption of a stream, in constant memory.
//!
//! The header is [`MAGIC`], a random salt, and a value that tells a wrong key from damaged data. HKDF-SHA256 derives that
//! value and the stream's key from the salt. Chunks of ChaCha20-Poly1305 follow. A chunk's nonce has its number and whether
//! it is the last, so none can be moved or cut off. Only the last one is shorter than [`CHUNK_BYTES`].

use std::{
    env, fs,
    io::{self, Cursor, Read, Write},
    path::Path,
};

use anyhow::{Context, Result, ensure};
use base64::{Engine, engine::general_purpose::STANDARD};
use ring::{
    aead::{Aad, CHACHA20_POLY1305, LessSafeKey, Nonce, UnboundKey},
    hkdf::{HKDF_SHA256, Salt},
};

const MAGIC: &[u8] = b"forestay-backup/1\n";
const CHUNK_BYTES: usize = 64 << 10;
const TAG_BYTES: usize = 16;
const VARIABLE: &str = "FORESTAY_BACKUP_KEY";
const REMEDY: &str = "generate one with `head -c 32 /dev/urandom | base64`";

pub struct Key {
    secret: [u8; 32],
    /// The file or variable, for errors.
    source: String,
}

impl Key {
    /// From the file, or else from the variable.
    pub fn read(file: Option<&Path>) -> Result<Self> {
        let source = file.map_or(VARIABLE.to_owned(), |file| format!("--backup-key-file {}", file.display()));
        let text = match file {
            Some(file) => fs::read_to_string(file).with_context(|| format!("cannot read {source}"))?,
            None => env::var(VARIABLE).ok().with_context(|| {
                format!("backups in S3 are encrypted: provide the key with --backup-key-file or {VARIABLE}; {REMEDY}")
            })?,
        };
        let secret = STANDARD.decode(text.trim()).ok().and_then(|bytes| <[u8; 32]>::try_from(bytes).ok());
        let secret = secret.with_context(|| format!("{source} is not a base64-encoded 32-byte key: {REMEDY}"))?;
        Ok(Self { secret, source })
    }

    /// Differs between keys, and is no secret.
    pub fn id(&self) -> [u8; 32] {
        self.derive(&[], b"id")
    }

    fn derive(&self, salt: &[u8], purpose: &[u8]) -> [u8; 32] {
        let (mut derived, extracted) = ([0; 32], Salt::new(HKDF_SHA256, salt).extract(&self.secret));
        let filled = extracted.expand(&[MAGIC, purpose], HKDF_SHA256).and_then(|output| output.fill(&mut derived));
        filled.expect("32 bytes are the output of SHA-256");
        derived
    }

    fn cipher(&self, salt: &[u8]) -> LessSafeKey {
        LessSafeKey::new(UnboundKey::new(&CHACHA20_POLY1305, &self.derive(salt, b"data")).expect("it has 32 bytes"))
    }
}

fn nonce(number: u64, is_last: bool) -> Nonce {
    let mut bytes = [0; 12];
    bytes[3..11].copy_from_slice(&number.to_be_bytes());
    bytes[11] = u8::from(is_last);
    Nonce::assume_unique_for_key(bytes)
}

pub struct Encryptor<W> {
    out: W,
    cipher: LessSafeKey,
    number: u64,
    chunk: Vec<u8>,
}

impl<W: Write> Encryptor<W> {
    pub fn new(key: &Key, mut out: W) -> io::Result<Self> {
        let salt: [u8; 32] = rand::random();
        out.write_all(&[MAGIC, &salt[..], &key.derive(&salt, b"check")[..]].concat())?;
        Ok(Self { out, cipher: key.cipher(&salt), number: 0, chunk: Vec::new() })
    }

    /// Without this the stream counts as cut off.
    pub fn finish(mut self) -> io::Result<W> {
        self.seal()?;
        Ok(self.out)
    }

    fn seal(&mut self) -> io::Result<()> {
        let nonce = nonce(self.number, self.chunk.len() < CHUNK_BYTES);
        self.number += 1;
        let sealed = self.cipher.seal_in_place_append_tag(nonce, Aad::empty(), &mut self.chunk);
        sealed.expect("a chunk is far below the cipher's limit");
        let written = self.out.write_all(&self.chunk);
        self.chunk.clear();
        written
    }
}

impl<W: Write> Write for Encryptor<W> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let taken = bytes.len().min(CHUNK_BYTES - self.chunk.len());
        self.chunk.extend_from_slice(&bytes[..taken]);
        if self.chunk.len() == CHUNK_BYTES {
            self.seal()?;
        }
        Ok(taken)
    }

    fn flush(&mut self) -> io::Result<()> {
        self.out.flush()
    }
}

/// Yields only bytes that are authenticated.
pub struct Decryptor<R> {
    input: R,
    cipher: LessSafeKey,
    number: u64,
    chunk: Cursor<Vec<u8>>,
    is_last: bool,
}

impl<R: Read> Decryptor<R> {
    pub fn new(key: &Key, mut input: R) -> Result<Self> {
        let header = read_up_to(&mut input, MAGIC.len() + 64)?;
        let header = header.strip_prefix(MAGIC).filter(|rest| rest.len() == 64);
        let (salt, check) =
            header.context("the object is damaged, was written by a later version, or is not a backup")?.split_at(32);
        ensure!(
            check == key.derive(salt, b"check"),
            "wrong key: the backup was not encrypted with the key from {} (or its first bytes are damaged)",
            key.source
        );
        Ok(Self { input, cipher: key.cipher(salt), number: 0, chunk: Cursor::default(), is_last: false })
    }
}

impl<R: Read> Read for Decryptor<R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        if !self.is_last && self.chunk.position() == self.chunk.get_ref().len() as u64 {
            let mut chunk = read_up_to(&mut self.input, CHUNK_BYTES + TAG_BYTES)?;
            let is_last = chunk.len() < CHUNK_BYTES + TAG_BYTES;
            if self.cipher.open_in_place(nonce(self.number, is_last), Aad::empty(), &mut chunk).is_err() {
                return Err(io::Error::other("the backup is damaged or truncated: use another backup"));
            }
            chunk.truncate(chunk.len() - TAG_BYTES);
            (self.chunk, self.is_last) = (Cursor::new(chunk), is_last);
            self.number += 1;
        }
        self.chunk.read(buffer)
    }
}

fn read_up_to(input: impl Read, count: usize) -> io::Result<Vec<u8>> {
    let mut bytes = Vec::with_capacity(count);
    input.take(count as u64).read_to_end(&mut bytes)?;
    Ok(bytes)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn key(byte: u8) -> Key {
        Key { secret: [byte; 32], source: "the test".to_owned() }
    }

    fn encrypt(plain: &[u8]) -> Vec<u8> {
        let mut encryptor = Encryptor::new(&key(1), Vec::new()).unwrap();
        encryptor.write_all(plain).unwrap();
        encryptor.finish().unwrap()
    }

    fn decrypt(key: &Key, sealed: &[u8]) -> Result<Vec<u8>> {
        Ok(read_up_to(Decryptor::new(key, sealed)?, sealed.len())?)
    }

    #[test]
    fn streams_of_any_length_come_back_with_their_key_only() {
        for length in [0, 1, CHUNK_BYTES - 1, CHUNK_BYTES, CHUNK_BYTES + 1, 2 * CHUNK_BYTES] {
            let plain = vec![7; length];
            let sealed = encrypt(&plain);
            assert!(decrypt(&key(1), &sealed).unwrap() == plain && sealed != encrypt(&plain), "{length}");
            assert!(decrypt(&key(2), &sealed).unwrap_err().to_string().starts_with("wrong key"));
        }
    }

    #[test]
    fn changed_moved_missing_and_added_bytes_are_found() {
        let sealed = encrypt(&vec![7; 2 * CHUNK_BYTES]);
        let (header, chunk) = (MAGIC.len() + 64, CHUNK_BYTES + TAG_BYTES);
        let mut moved = sealed.clone();
        moved[header..header + 2 * chunk].rotate_left(chunk);
        let mut damaged = vec![moved, [sealed.clone(), vec![0]].concat()];
        for at in (0..=header).chain([header + chunk, header + 2 * chunk, sealed.len() - 1]) {
            let mut changed = sealed.clone();
            changed[at] ^= 1;
            damaged.extend([changed, sealed[..at].to_vec()]);
        }
        assert!(
            damaged.iter().all(|bytes| decrypt(&key(1), bytes).is_err_and(|it| it.to_string().contains("damaged")))
        );
    }

    #[test]
    fn fuzz_only_the_undamaged_stream_is_accepted() {
        let sealed = encrypt(b"rows");
        fuzzing::fuzz(&[&sealed], &["forestay-backup/1\n"], |bytes| {
            let is_accepted = decrypt(&key(1), bytes).is_ok();
            assert_eq!(is_accepted, bytes == sealed);
            is_accepted
        });
    }
}
