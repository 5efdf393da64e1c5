//! Reads what `deploy/package` makes, for `stay upgrade` and for the machines that it upgrades.
//!
//! A build is an archive that has `FOLDER/bin/forestay`, or that program by itself. A list in the format of `sha256sum`
//! vouches for builds, and an Ed25519 signature for the list. No name in an archive is ever used as a path.
#![cfg_attr(test, allow(clippy::unwrap_used))]

use std::io::{BufRead, BufReader, Read, Write};

use anyhow::{Context, Result, bail, ensure};
use flate2::bufread::GzDecoder;
use ring::{
    digest::{self, SHA256},
    signature::{ED25519, UnparsedPublicKey},
};

/// Of a build's file, and of the program in it.
pub const BYTES_MAX: u64 = 1 << 30;
/// Of a list of checksums.
pub const CHECKSUMS_BYTES_MAX: usize = 16 << 10;
/// Of a build in one message.
pub const PIECE_BYTES: usize = 256 << 10;
/// What precedes an Ed25519 key in a SubjectPublicKeyInfo (RFC 8410).
const KEY_PREFIX: &[u8] = b"\x30\x2a\x30\x05\x06\x03\x2b\x65\x70\x03\x21\x00";

/// Identifies the content of a file.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Digest {
    /// In lower-case hexadecimal.
    pub sha256: String,
    pub bytes: u64,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Program {
    pub digest: Digest,
    /// As in [`std::env::consts::ARCH`].
    pub architecture: &'static str,
}

/// Copies everything, and returns its digest.
///
/// # Errors
/// Where it is more than [`BYTES_MAX`], or cannot be read or written.
pub fn copy(from: &mut dyn Read, to: &mut dyn Write) -> Result<Digest> {
    let (mut hash, mut bytes, mut piece) = (digest::Context::new(&SHA256), 0, vec![0; 64 << 10]);
    loop {
        let count = from.read(&mut piece)?;
        if count == 0 {
            return Ok(Digest { sha256: hex::encode(hash.finish()), bytes });
        }
        bytes += count as u64;
        ensure!(bytes <= BYTES_MAX, "the file is larger than {} MiB", BYTES_MAX >> 20);
        hash.update(&piece[..count]);
        to.write_all(&piece[..count])?;
    }
}

/// Copies the program out of a build.
///
/// # Errors
/// Where it is no build, damaged or too large.
pub fn unpack(build: &mut dyn Read, to: &mut dyn Write) -> Result<Program> {
    let mut build = BufReader::new(build);
    let start = build.fill_buf()?;
    ensure!(
        !start.starts_with(b"!<arch>"),
        "the file is a Debian package: pass the .tar.gz archive for the same version instead"
    );
    if !start.starts_with(b"\x1f\x8b") {
        return copy_program(&mut build, to);
    }
    let mut archive = tar::Archive::new(GzDecoder::new(build).take(2 * BYTES_MAX));
    // Raw, or long names of any length would be read into memory.
    for entry in archive.entries()?.raw(true) {
        let mut entry = entry.context("cannot read the archive")?;
        if entry.header().entry_type().is_file() && entry.path_bytes().ends_with(b"/bin/forestay") {
            let program = copy_program(&mut entry, to)?;
            ensure!(program.digest.bytes == entry.size(), "the archive is truncated");
            return Ok(program);
        }
    }
    bail!("the archive does not contain DIRECTORY/bin/forestay")
}

fn copy_program(from: &mut dyn Read, to: &mut dyn Write) -> Result<Program> {
    let mut header = [0; 20];
    let is_elf = from.read_exact(&mut header).is_ok() && header.starts_with(b"\x7fELF");
    ensure!(is_elf, "the file is neither a Linux binary nor a .tar.gz archive that contains one");
    let architecture = match u16::from_le_bytes([header[18], header[19]]) {
        62 => "x86_64",
        183 => "aarch64",
        other => bail!("the binary was built for ELF machine type {other}; only x86_64 and aarch64 are supported"),
    };
    Ok(Program { digest: copy(&mut header.as_slice().chain(from), to)?, architecture })
}

pub fn is_sha256(text: &str) -> bool {
    text.len() == 64 && text.bytes().all(|byte| matches!(byte, b'0'..=b'9' | b'a'..=b'f'))
}

/// Whether a line of `checksums` begins with this digest.
pub fn is_listed(checksums: &[u8], sha256: &str) -> bool {
    let text = String::from_utf8_lossy(checksums);
    text.lines().filter_map(|line| line.split_whitespace().next()).any(|listed| listed.eq_ignore_ascii_case(sha256))
}

/// The keys of those whose builds are trusted.
#[derive(Clone, Debug)]
pub struct PublicKeys(Vec<Vec<u8>>);

impl PublicKeys {
    /// # Errors
    /// Where the text has no Ed25519 public key, or something else too.
    pub fn from_pem(text: &[u8]) -> Result<Self> {
        let key = |block: &pem::Pem| {
            block.contents().strip_prefix(KEY_PREFIX).filter(|key| key.len() == 32).map(<[u8]>::to_vec)
        };
        let keys: Option<Vec<_>> = pem::parse_many(text).unwrap_or_default().iter().map(key).collect();
        let keys = keys.filter(|keys| !keys.is_empty());
        keys.map(Self).context("expected Ed25519 public keys in PEM format, as written by `openssl pkey -pubout`")
    }

    pub fn have_signed(&self, checksums: &[u8], signature: &[u8]) -> bool {
        self.0.iter().any(|key| UnparsedPublicKey::new(&ED25519, key).verify(checksums, signature).is_ok())
    }
}

#[cfg(test)]
mod tests {
    use std::io;

    use flate2::{Compression, write::GzEncoder};
    use ring::signature::{Ed25519KeyPair, KeyPair};

    use super::*;

    const PROGRAM: &[u8] = b"\x7fELF\x02\x01\x01\0\0\0\0\0\0\0\0\0\x02\0\xb7\0 and the rest";

    fn archive(name: &str) -> Vec<u8> {
        let mut archive = tar::Builder::new(GzEncoder::new(Vec::new(), Compression::none()));
        let mut header = tar::Header::new_gnu();
        header.set_size(PROGRAM.len() as u64);
        archive.append_data(&mut header, name, PROGRAM).unwrap();
        archive.into_inner().unwrap().finish().unwrap()
    }

    #[test]
    fn a_program_is_the_same_by_itself_and_in_an_archive() {
        let mut unpacked = Vec::new();
        let program = unpack(&mut archive("forestay-1/bin/forestay").as_slice(), &mut unpacked).unwrap();
        assert_eq!((unpacked.as_slice(), program.architecture), (PROGRAM, "aarch64"));
        assert_eq!(unpack(&mut unpacked.as_slice(), &mut io::sink()).unwrap(), program);
        assert!(is_sha256(&program.digest.sha256));
    }

    #[test]
    fn other_files_are_refused_for_what_they_are() {
        let refusal = |mut bytes: &[u8]| unpack(&mut bytes, &mut io::sink()).unwrap_err().to_string();
        assert!(refusal(&archive("forestay-1/bin/stay")).contains("does not contain DIRECTORY/bin/forestay"));
        assert!(refusal(b"!<arch>\ndebian-binary").contains("Debian package"));
        assert!(refusal(b"").contains("neither a Linux binary"));
        refusal(&archive("forestay-1/bin/forestay")[..552]);
    }

    #[test]
    fn damaged_builds_are_read_or_refused() {
        let samples = [archive("forestay-1/bin/forestay"), PROGRAM.to_vec()];
        fuzzing::fuzz(&samples, &["77777777777"], |mut bytes| unpack(&mut bytes, &mut io::sink()).is_ok());
    }

    #[test]
    fn a_signature_holds_for_its_list_and_its_key() {
        let [ours, theirs] = [1, 2].map(|seed| Ed25519KeyPair::from_seed_unchecked(&[seed; 32]).unwrap());
        let text = pem::encode(&pem::Pem::new("PUBLIC KEY", [KEY_PREFIX, ours.public_key().as_ref()].concat()));
        let (keys, list) = (PublicKeys::from_pem(text.as_bytes()).unwrap(), b"ab  cd\n");
        assert!(keys.have_signed(list, ours.sign(list).as_ref()));
        assert!(!keys.have_signed(list, theirs.sign(list).as_ref()));
        assert!(!keys.have_signed(b"ef  cd\n", ours.sign(list).as_ref()));
        assert!(is_listed(list, "ab") && !is_listed(list, "cd") && !is_listed(list, "a"));
        assert!(PublicKeys::from_pem(b"").is_err());
    }

    /// Damage to a compressed archive mostly ends in gzip.
    #[test]
    fn damaged_archives_in_sound_gzip_are_read_or_refused() {
        let mut plain = Vec::new();
        GzDecoder::new(archive("forestay-1/bin/forestay").as_slice()).read_to_end(&mut plain).unwrap();
        fuzzing::fuzz(&[&plain[..1024]], &["77777777777", "L", "S", "x"], |bytes| {
            let (mut header, mut packed) = (tar::Header::new_gnu(), GzEncoder::new(Vec::new(), Compression::none()));
            let Some((first, rest)) = bytes.split_first_chunk() else { return false };
            *header.as_mut_bytes() = *first;
            header.set_cksum();
            packed.write_all(&[header.as_bytes().as_slice(), rest].concat()).unwrap();
            unpack(&mut packed.finish().unwrap().as_slice(), &mut io::sink()).is_ok()
        });
    }

    #[test]
    fn damaged_keys_lists_and_signatures_vouch_for_nothing_else() {
        let (key, list) = (Ed25519KeyPair::from_seed_unchecked(&[1; 32]).unwrap(), b"ab  cd\n");
        let text = pem::encode(&pem::Pem::new("PUBLIC KEY", [KEY_PREFIX, key.public_key().as_ref()].concat()));
        let (keys, signature) = (PublicKeys::from_pem(text.as_bytes()).unwrap(), key.sign(list));
        fuzzing::fuzz(&[&text], &["-----BEGIN ", "-----END ", "\n\n", ":"], |bytes| {
            PublicKeys::from_pem(bytes).is_ok()
        });
        fuzzing::fuzz(&[list], &["\r\n", " *"], |bytes| is_listed(bytes, "ab"));
        fuzzing::fuzz(&[signature], &["\0"], |bytes| {
            assert_eq!(keys.have_signed(list, bytes), bytes == signature.as_ref());
            true
        });
    }
}
