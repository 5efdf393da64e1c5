//! The users in a Secret for basic authentication. Values that are not password hashes are not kept.

use std::collections::BTreeMap;

use gateway_table::PasswordHash;
use proto::k8s::core::v1::Secret;

const USERS_MAX: usize = 1000;

#[derive(Default, PartialEq)]
pub struct Passwords {
    /// From the htpasswd file under the key `auth`.
    pub file: Users,
    /// From all keys, as user names.
    pub map: Users,
}

#[derive(Default, PartialEq)]
pub struct Users {
    pub hashes: BTreeMap<String, String>,
    pub skipped: usize,
}

impl Passwords {
    /// Returns `None` if the Secret has no supported hash.
    pub fn read(secret: &Secret) -> Option<Box<Self>> {
        let mut passwords = Self::default();
        for (key, value) in &secret.data {
            if key == "auth" {
                let file = String::from_utf8_lossy(value);
                for (name, rest) in
                    file.lines().filter(|line| !line.starts_with('#')).filter_map(|line| line.split_once(':'))
                {
                    passwords.file.add(name, rest.split(':').next().unwrap_or_default());
                }
            }
            passwords.map.add(key, str::from_utf8(value).unwrap_or_default());
        }
        (!passwords.file.hashes.is_empty() || !passwords.map.hashes.is_empty()).then(|| Box::new(passwords))
    }
}

impl Users {
    /// As in nginx, the first entry for a name counts.
    fn add(&mut self, name: &str, hash: &str) {
        if self.hashes.len() < USERS_MAX && PasswordHash::parse(hash.trim()).is_some() {
            self.hashes.entry(name.to_owned()).or_insert_with(|| hash.trim().to_owned());
        } else {
            self.skipped += 1;
        }
    }
}
