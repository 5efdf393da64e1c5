//! The password hashes of htpasswd files, as far as one check takes a fraction of a second.

const HASH_BYTES_MAX: usize = 256;
const BCRYPT_COST_MAX: u32 = 12;
const ROUNDS_MAX: u32 = 100_000;
const DEFAULT_ROUNDS: u32 = 5000;

pub enum PasswordHash<'a> {
    Plain(&'a str),
    /// The digest and any salt, in Base64.
    Sha1(&'a str),
    Bcrypt(&'a str),
    Md5Crypt {
        scheme: &'a str,
        salt: &'a str,
        digest: &'a str,
    },
    ShaCrypt {
        is_sha512: bool,
        rounds: u32,
        salt: &'a str,
        digest: &'a str,
    },
}

impl<'a> PasswordHash<'a> {
    /// Returns `None` if the format is unknown, or too expensive to check.
    #[must_use]
    pub fn parse(text: &'a str) -> Option<Self> {
        if text.len() > HASH_BYTES_MAX {
            return None;
        }
        match text.split_once('}') {
            Some(("{PLAIN", password)) => return Some(Self::Plain(password)),
            Some(("{SHA" | "{SSHA", encoded)) => return Some(Self::Sha1(encoded)),
            _ => {}
        }
        let fields: Vec<&str> = text.strip_prefix('$')?.split('$').collect();
        let (scheme, rounds, salt, digest) = match fields[..] {
            ["2a" | "2b" | "2y", cost, rest] if rest.len() == 53 && rest.is_ascii() => {
                return (4..=BCRYPT_COST_MAX).contains(&cost.parse::<u32>().ok()?).then_some(Self::Bcrypt(text));
            }
            [scheme @ ("1" | "apr1"), salt, digest] => return Some(Self::Md5Crypt { scheme, salt, digest }),
            [scheme @ ("5" | "6"), salt, digest] => (scheme, DEFAULT_ROUNDS, salt, digest),
            [scheme @ ("5" | "6"), rounds, salt, digest] => {
                (scheme, rounds.strip_prefix("rounds=")?.parse::<u32>().ok()?, salt, digest)
            }
            _ => return None,
        };
        (rounds <= ROUNDS_MAX && salt.len() <= 16).then_some(Self::ShaCrypt {
            is_sha512: scheme == "6",
            rounds,
            salt,
            digest,
        })
    }
}
