//! Checks a password against its hash. SHA-crypt is specified in <https://www.akkadia.org/drepper/SHA-crypt.txt>.

use base64::{Engine, engine::general_purpose::STANDARD};
use gateway_table::PasswordHash;
use md5::{Digest, Md5};
use ring::digest::{Algorithm, SHA1_FOR_LEGACY_USE_ONLY, SHA1_OUTPUT_LEN, SHA256, SHA512};

const ALPHABET: &[u8] = b"./0123456789ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz";
const MD5_ROUNDS: u32 = 1000;
/// The order in which each format encodes the bytes of its digest.
const MD5_ORDER: &[usize] = &[0, 6, 12, 1, 7, 13, 2, 8, 14, 3, 9, 15, 4, 10, 5, 11];
const SHA256_ORDER: &[usize] = &[
    0, 10, 20, 21, 1, 11, 12, 22, 2, 3, 13, 23, 24, 4, 14, 15, 25, 5, 6, 16, 26, 27, 7, 17, 18, 28, 8, 9, 19, 29, 31,
    30,
];
const SHA512_ORDER: &[usize] = &[
    0, 21, 42, 22, 43, 1, 44, 2, 23, 3, 24, 45, 25, 46, 4, 47, 5, 26, 6, 27, 48, 28, 49, 7, 50, 8, 29, 9, 30, 51, 31,
    52, 10, 53, 11, 32, 12, 33, 54, 34, 55, 13, 56, 14, 35, 15, 36, 57, 37, 58, 16, 59, 17, 38, 18, 39, 60, 40, 61, 19,
    62, 20, 41, 63,
];

/// This is slow by design, so it must not run on a worker thread.
pub fn verify(password: &[u8], hash: &str) -> bool {
    let (computed, expected): (Vec<u8>, Vec<u8>) = match PasswordHash::parse(hash) {
        None => return false,
        Some(PasswordHash::Bcrypt(hash)) => return bcrypt::verify(password, hash).unwrap_or(false),
        Some(PasswordHash::Plain(plain)) => (password.to_vec(), plain.into()),
        Some(PasswordHash::Sha1(encoded)) => {
            let decoded = STANDARD.decode(encoded).unwrap_or_default();
            let Some((digest, salt)) = decoded.split_at_checked(SHA1_OUTPUT_LEN) else { return false };
            (sha(&SHA1_FOR_LEGACY_USE_ONLY, &[password, salt].concat()), digest.to_vec())
        }
        Some(PasswordHash::Md5Crypt { scheme, salt, digest }) => {
            (encode(&md5_crypt(scheme, password, salt.as_bytes()), MD5_ORDER), digest.into())
        }
        Some(PasswordHash::ShaCrypt { is_sha512, rounds, salt, digest }) => {
            let (algorithm, order) = if is_sha512 { (&SHA512, SHA512_ORDER) } else { (&SHA256, SHA256_ORDER) };
            (encode(&sha_crypt(algorithm, rounds, password, salt.as_bytes()), order), digest.into())
        }
    };
    fingerprint(&computed) == fingerprint(&expected)
}

/// A digest under a key of this process. The time that a comparison of two takes reveals nothing about their inputs.
pub fn fingerprint(secret: &[u8]) -> Vec<u8> {
    static KEY: std::sync::LazyLock<[u8; 32]> = std::sync::LazyLock::new(rand::random);
    sha(&SHA256, &[KEY.as_slice(), secret].concat())
}

fn sha(algorithm: &'static Algorithm, bytes: &[u8]) -> Vec<u8> {
    ring::digest::digest(algorithm, bytes).as_ref().to_vec()
}

fn md5_crypt(scheme: &str, password: &[u8], salt: &[u8]) -> Vec<u8> {
    let hash = |bytes: &[u8]| Md5::digest(bytes).to_vec();
    let mut input = [password, format!("${scheme}$").as_bytes(), salt].concat();
    input.extend(cycled(&hash(&[password, salt, password].concat()), password.len()));
    input.extend(bits(password.len()).map(|is_set| if is_set { 0 } else { password[0] }));
    stretch(hash, &input, MD5_ROUNDS, password, salt)
}

fn sha_crypt(algorithm: &'static Algorithm, rounds: u32, password: &[u8], salt: &[u8]) -> Vec<u8> {
    let hash = |bytes: &[u8]| sha(algorithm, bytes);
    let alternate = hash(&[password, salt, password].concat());
    let mut input = [password, salt, cycled(&alternate, password.len()).as_slice()].concat();
    for is_set in bits(password.len()) {
        input.extend_from_slice(if is_set { alternate.as_slice() } else { password });
    }
    let password = cycled(&hash(&password.repeat(password.len())), password.len());
    let salt = cycled(&hash(&salt.repeat(16 + usize::from(hash(&input)[0]))), salt.len());
    stretch(hash, &input, rounds, &password, &salt)
}

fn stretch(hash: impl Fn(&[u8]) -> Vec<u8>, input: &[u8], rounds: u32, password: &[u8], salt: &[u8]) -> Vec<u8> {
    (0..rounds).fold(hash(input), |digest, round| {
        let (first, last) = if round.is_multiple_of(2) { (&digest[..], password) } else { (password, &digest[..]) };
        let second: &[u8] = if round.is_multiple_of(3) { &[] } else { salt };
        let third: &[u8] = if round.is_multiple_of(7) { &[] } else { password };
        hash(&[first, second, third, last].concat())
    })
}

fn cycled(bytes: &[u8], length: usize) -> Vec<u8> {
    bytes.iter().copied().cycle().take(length).collect()
}

/// From the lowest bit to the highest one that is set.
fn bits(number: usize) -> impl Iterator<Item = bool> {
    (0..usize::BITS).map(move |shift| number >> shift).take_while(|rest| *rest > 0).map(|rest| rest & 1 == 1)
}

fn encode(digest: &[u8], order: &[usize]) -> Vec<u8> {
    let groups = order.chunks(3).flat_map(|group| {
        let value = group.iter().fold(0_usize, |value, &index| (value << 8) | usize::from(digest[index]));
        (0..=group.len()).map(move |digit| ALPHABET[(value >> (6 * digit)) & 63])
    });
    groups.collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn hashes_from_openssl_and_bcrypt_accept_only_their_password() {
        for hash in [
            "$apr1$saltsalt$GnyJTOzCngxCpTPh9YCE6/",
            "$1$saltsalt$Q30LIs8F1kpk8mTT.cH1A/",
            "$5$saltsalt$5i1qBpoG1r2lckbKSq1CnT.UGPp8XJNqM5AYlEGzft6",
            "$6$saltsalt$fCrh8nUGWG1kaWS0cBxg4tHqtdI/.vguU6L92utUDE2uuLboegIJMic.sfv7QYLSrG3dfTzYL584/rt2BJn400",
            "{SHA}w0mcJylzCn+AfvuGdqkty2+KP48=",
            "{SSHA}L/CXvcUnCXI61hR/LnBivWf+lgNzYWx0",
            "{PLAIN}example",
            bcrypt::hash("example", 4).unwrap().as_str(),
        ] {
            assert!(verify(b"example", hash) && !verify(b"Example", hash) && !verify(b"", hash), "{hash}");
        }
        assert!(verify(&[b'x'; 70], "$5$rounds=1000$ab$xspFjJNJu.a3JStB4XTEl3ed5LzcxjuHYOmmHWS9/c6"));
    }

    #[test]
    fn malformed_and_expensive_hashes_accept_nothing() {
        for hash in ["", "{SHA}", "$1$$", "$6$rounds=999999999$a$b", format!("$2y$31${}", ".".repeat(53)).as_str()] {
            assert!(!verify(b"", hash), "{hash}");
        }
    }
}
