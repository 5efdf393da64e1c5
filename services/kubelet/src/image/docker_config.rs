//! The format of Docker's `config.json`. As in Go, field names ignore case, and fields may be repeated or `null`. Pure.

use std::{collections::BTreeMap, fmt};

use base64::{Engine, engine::general_purpose::STANDARD_NO_PAD};
use serde::{
    Deserialize, Deserializer,
    de::{IgnoredAny, MapAccess, Visitor},
};

use crate::runtime::RegistryCredentials;

/// By registry.
pub type Entries = BTreeMap<String, Entry>;

#[derive(Default)]
pub struct ConfigJson {
    pub auths: Option<Entries>,
}

#[derive(Default)]
pub struct Entry {
    pub username: String,
    pub password: String,
    /// `username:password` in base64. Overrides both.
    pub auth: String,
}

impl Entry {
    pub(super) fn login(&self) -> Result<RegistryCredentials, String> {
        if self.auth.is_empty() {
            return Ok(RegistryCredentials { username: self.username.clone(), password: self.password.clone() });
        }
        // The base64 command wraps long tokens.
        let encoded = self.auth.replace(['\r', '\n'], "");
        let decoded = STANDARD_NO_PAD.decode(encoded.trim().trim_end_matches('=')).ok();
        let text = decoded.and_then(|decoded| String::from_utf8(decoded).ok());
        let login = text.as_ref().and_then(|text| text.split_once(':'));
        let (username, password) = login.ok_or("auth must be a base64-encoded username:password pair")?;
        Ok(RegistryCredentials { username: username.to_owned(), password: password.to_owned() })
    }
}

impl<'de> Deserialize<'de> for ConfigJson {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let mut config = Self::default();
        deserializer.deserialize_any(Fields([("auths", &mut config.auths)]))?;
        Ok(config)
    }
}

impl<'de> Deserialize<'de> for Entry {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let mut entry = Self::default();
        let Self { username, password, auth } = &mut entry;
        deserializer.deserialize_any(Fields([("username", username), ("password", password), ("auth", auth)]))?;
        Ok(entry)
    }
}

/// The fields to read from an object, and where to store them.
struct Fields<'a, T, const N: usize>([(&'static str, &'a mut T); N]);

impl<'de, T: Deserialize<'de>, const N: usize> Visitor<'de> for Fields<'_, T, N> {
    type Value = ();

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("an object")
    }

    fn visit_unit<E: serde::de::Error>(self) -> Result<(), E> {
        Ok(())
    }

    fn visit_map<A: MapAccess<'de>>(mut self, mut map: A) -> Result<(), A::Error> {
        while let Some(key) = map.next_key::<String>()? {
            let Some((_, field)) = self.0.iter_mut().find(|(name, _)| name.eq_ignore_ascii_case(&key)) else {
                map.next_value::<IgnoredAny>()?;
                continue;
            };
            if let Some(value) = map.next_value::<Option<T>>()? {
                **field = value;
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn capitals_nulls_duplicates_and_wrapped_tokens_are_accepted() {
        for text in [
            r#"{"Auths":{"r":{"Username":"ann","PASSWORD":"secret:!","auth":null,"email":null},"other":null}}"#,
            r#"{"auths":{"r":{"username":"bob","username":"ann","password":"secret:!"}}}"#,
            r#"{"auths":{"r":{"username":"bob","auth":"YW5uOnNl\r\nY3JldDoh\n"}}}"#,
        ] {
            let login = serde_json::from_str::<ConfigJson>(text).unwrap().auths.unwrap()["r"].login().unwrap();
            assert_eq!([login.username, login.password], ["ann", "secret:!"], "{text}");
        }
    }
}
