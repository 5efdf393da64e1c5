//! ConfigMaps and Secrets: validation of keys, size and immutability.

mod key_pair;

use std::collections::BTreeMap;

use apiserver_request::Causes;
use objects::{annotation, secret_type, validate};
use proto::k8s::{
    core::v1::{ConfigMap, Secret},
    meta::v1::Time,
};

use crate::Strategy;

/// Total size of an object's values.
const VALUES_BYTES_MAX: usize = 1 << 20;
const IMMUTABLE: &str = "field is immutable when `immutable` is set";

pub(super) struct ConfigMaps;

impl Strategy for ConfigMaps {
    type Object = ConfigMap;

    fn validate(&self, map: &ConfigMap, causes: &mut Causes) {
        for key in map.data.keys() {
            causes.invalid_each(format!("data[{key}]"), key, validate::config_key(key));
            if map.binary_data.contains_key(key) {
                causes.invalid(format!("data[{key}]"), key, "duplicate of key present in binaryData");
            }
        }
        for key in map.binary_data.keys() {
            causes.invalid_each(format!("binaryData[{key}]"), key, validate::config_key(key));
        }
        let texts = map.data.values().map(String::len).sum::<usize>();
        if texts + map.binary_data.values().map(Vec::len).sum::<usize>() > VALUES_BYTES_MAX {
            // The whole object.
            causes.too_long("[]", VALUES_BYTES_MAX);
        }
    }

    fn validate_update(&self, new: &ConfigMap, old: &ConfigMap, causes: &mut Causes) {
        if old.immutable == Some(true) {
            if new.immutable != Some(true) {
                causes.forbidden("immutable", IMMUTABLE);
            }
            if new.data != old.data {
                causes.forbidden("data", IMMUTABLE);
            }
            if new.binary_data != old.binary_data {
                causes.forbidden("binaryData", IMMUTABLE);
            }
        }
        self.validate(new, causes);
    }
}

pub(super) struct Secrets;

impl Strategy for Secrets {
    type Object = Secret;

    fn set_defaults(&self, secret: &mut Secret) {
        // stringData is write-only: it overrides data and is not stored.
        let plain = std::mem::take(&mut secret.string_data);
        secret.data.extend(plain.into_iter().map(|(key, value)| (key, value.into_bytes())));
        if secret.r#type.is_empty() {
            secret.r#type = secret_type::OPAQUE.to_owned();
        }
    }

    fn prepare_create(&self, secret: &mut Secret, _now: Time) {
        secret.string_data = BTreeMap::new();
    }

    fn validate(&self, secret: &Secret, causes: &mut Causes) {
        for key in secret.data.keys() {
            causes.invalid_each(format!("data[{key}]"), key, validate::config_key(key));
        }
        if secret.data.values().map(Vec::len).sum::<usize>() > VALUES_BYTES_MAX {
            causes.too_long("data", VALUES_BYTES_MAX);
        }
        validate_type(secret, causes);
    }

    fn validate_update(&self, new: &Secret, old: &Secret, causes: &mut Causes) {
        if new.r#type != old.r#type {
            causes.immutable("type", &new.r#type);
        }
        if old.immutable == Some(true) {
            if new.immutable != Some(true) {
                causes.forbidden("immutable", IMMUTABLE);
            }
            if new.data != old.data {
                causes.forbidden("data", IMMUTABLE);
            }
        }
        self.validate(new, causes);
    }

    fn warnings(&self, new: &Secret, _old: Option<&Secret>) -> Vec<String> {
        if new.r#type != secret_type::TLS {
            return Vec::new();
        }
        let value = |key: &str| new.data.get(key).map(Vec::as_slice).unwrap_or_default();
        key_pair::problem(value("tls.crt"), value("tls.key")).into_iter().collect()
    }
}

/// Keys and annotations that a Secret of a type must have.
fn validate_type(secret: &Secret, causes: &mut Causes) {
    let mut require = |keys: &[&str]| {
        for key in keys.iter().filter(|key| !secret.data.contains_key(**key)) {
            causes.required(format!("data[{key}]"), "");
        }
    };
    match secret.r#type.as_str() {
        secret_type::SERVICE_ACCOUNT_TOKEN => {
            let meta = proto::Kind::meta(secret);
            if meta.annotations.get(annotation::SERVICE_ACCOUNT_NAME).is_none_or(String::is_empty) {
                causes.required("metadata.annotations[kubernetes.io/service-account.name]", "");
            }
        }
        secret_type::DOCKERCFG => validate_json(secret, ".dockercfg", causes),
        secret_type::DOCKER_CONFIG_JSON => validate_json(secret, ".dockerconfigjson", causes),
        secret_type::BASIC_AUTH if !secret.data.contains_key("username") && !secret.data.contains_key("password") => {
            require(&["username", "password"]);
        }
        secret_type::SSH_AUTH if secret.data.get("ssh-privatekey").is_none_or(Vec::is_empty) => {
            causes.required("data[ssh-privatekey]", "");
        }
        secret_type::TLS => require(&["tls.crt", "tls.key"]),
        _ => {}
    }
}

/// Requires a JSON object, and says what is wrong as Go does.
fn validate_json(secret: &Secret, key: &str, causes: &mut Causes) {
    let field = format!("data[{key}]");
    let Some(text) = secret.data.get(key) else {
        causes.required(field, "");
        return;
    };
    let problem = match serde_json::from_slice::<serde_json::Value>(text) {
        Ok(serde_json::Value::Object(_) | serde_json::Value::Null) => return,
        Ok(other) => {
            let found = match other {
                serde_json::Value::Array(_) => "array",
                serde_json::Value::String(_) => "string",
                serde_json::Value::Bool(_) => "bool",
                _ => "number",
            };
            format!("json: cannot unmarshal {found} into Go value of type map[string]interface {{}}")
        }
        Err(error) if error.is_eof() => "unexpected end of JSON input".to_owned(),
        Err(error) => format!("invalid JSON at line {}, column {}", error.line(), error.column()),
    };
    causes.invalid(field, "<secret contents redacted>", problem);
}

#[cfg(test)]
mod tests {
    use expect_test::expect;

    use super::*;
    use crate::kind::testing::{check, check_updates};

    #[test]
    fn keys_of_a_config_map_are_valid_and_occur_once() {
        check(
            &ConfigMaps,
            "
            data: {a.b: x}
            ---
            data: {a b: x, c: x}
            binaryData: {c: eA==, ..: eA==}
            ",
            expect![[r#"
                ---
                data[a b]: Invalid value: "a b": a valid config key must consist of alphanumeric characters, '-', '_' or '.' (e.g. 'key.name',  or 'KEY_NAME',  or 'key-name', regex used for validation is '[-._a-zA-Z0-9]+')
                data[c]: Invalid value: "c": duplicate of key present in binaryData
                binaryData[..]: Invalid value: "..": must not be '..'
            "#]],
        );
    }

    #[test]
    fn a_secret_has_what_its_type_needs() {
        check(
            &Secrets,
            "
            stringData: {a: b}
            ---
            type: kubernetes.io/tls
            ---
            type: kubernetes.io/basic-auth
            ---
            type: kubernetes.io/ssh-auth
            stringData: {ssh-privatekey: ''}
            ---
            type: kubernetes.io/service-account-token
            ---
            type: kubernetes.io/dockercfg
            ---
            type: kubernetes.io/dockerconfigjson
            stringData: {.dockerconfigjson: '{'}
            ---
            type: kubernetes.io/dockerconfigjson
            stringData: {.dockerconfigjson: '[]'}
            ",
            expect![[r#"
                ---
                data[tls.crt]: Required value
                data[tls.key]: Required value
                ---
                data[username]: Required value
                data[password]: Required value
                ---
                data[ssh-privatekey]: Required value
                ---
                metadata.annotations[kubernetes.io/service-account.name]: Required value
                ---
                data[.dockercfg]: Required value
                ---
                data[.dockerconfigjson]: Invalid value: "<secret contents redacted>": unexpected end of JSON input
                ---
                data[.dockerconfigjson]: Invalid value: "<secret contents redacted>": json: cannot unmarshal array into Go value of type map[string]interface {}
            "#]],
        );
    }

    #[test]
    fn an_immutable_secret_keeps_its_data() {
        check_updates(
            &Secrets,
            "
            {immutable: true, stringData: {a: b}}
            ---
            {immutable: true, stringData: {a: b}, metadata: {labels: {c: d}}}
            ---
            {type: example.com/x, stringData: {a: c}}
            ",
            expect![[r#"
                ---
                type: Invalid value: "example.com/x": field is immutable
                immutable: Forbidden: field is immutable when `immutable` is set
                data: Forbidden: field is immutable when `immutable` is set
            "#]],
        );
    }
}
