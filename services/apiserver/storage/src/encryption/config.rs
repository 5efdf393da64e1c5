//! Reads kube-apiserver's EncryptionConfiguration.

use std::{path::Path, sync::Arc, time::Duration};

use anyhow::{Context, Result};
use base64::{Engine, prelude::BASE64_STANDARD};
use objects::yaml::Document;
use serde::Deserialize;
use serde_json::{Map, Value};

use super::{
    Provider, Providers,
    cipher::{self, Cipher},
    kms::{KmsOptions, KmsPlugin},
};
use crate::config_file;

const API_VERSIONS: [&str; 2] = ["apiserver.config.k8s.io/v1", "v1"];
const KIND: &str = "EncryptionConfiguration";

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Configuration {
    #[serde(default)]
    resources: Vec<Rule>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Rule {
    #[serde(default)]
    resources: Vec<String>,
    #[serde(default)]
    providers: Vec<Map<String, Value>>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Keys {
    #[serde(default)]
    keys: Vec<Key>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Key {
    #[serde(default)]
    name: String,
    #[serde(default)]
    secret: String,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields, rename_all = "camelCase")]
struct Kms {
    #[serde(default)]
    api_version: String,
    #[serde(default)]
    name: String,
    #[serde(default)]
    endpoint: String,
    #[serde(default)]
    timeout: Option<String>,
}

/// How long a KMS plugin may take to answer, unless the configuration says it.
const KMS_TIMEOUT: Duration = Duration::from_secs(3);

/// Makes a cipher of a secret; `None` if that has a wrong length.
type OpenCipher = fn(&[u8]) -> Option<Box<dyn Cipher>>;

/// Reads the file; returns its text, too. Plugins that are configured as `before` are kept.
pub(super) fn read(path: &Path, before: &[Arc<KmsPlugin>]) -> Result<(String, Providers)> {
    let text = user_files::text::read(path).with_context(|| format!("cannot read {}", path.display()))?;
    let providers = parse(&text, &path.display().to_string(), before)?;
    Ok((text, providers))
}

/// # Errors
/// Names the place of the first mistake. No error contains a secret.
pub(super) fn parse(text: &str, source: &str, before: &[Arc<KmsPlugin>]) -> Result<Providers> {
    let (document, configuration): (Document, Configuration) = config_file::parse(text, source, &API_VERSIONS, KIND)?;
    let wrong = |path: &str, message: String| document.error(document.position_of(path), message);
    let mut all = Providers::default();
    let mut plugins = Plugins { before, found: Vec::new() };
    if configuration.resources.is_empty() {
        return Err(wrong("resources", "resources: specify at least one resource and its providers".to_owned()).into());
    }
    for (at, rule) in configuration.resources.into_iter().enumerate() {
        let place = format!("resources[{at}]");
        if rule.resources.is_empty() || rule.providers.is_empty() {
            return Err(wrong(&place, format!("{place} must specify both resources and providers")).into());
        }
        for (index, name) in rule.resources.iter().enumerate() {
            let resource = resource(name, &all, &rule.resources[..index]);
            let place = format!("{place}.resources[{index}]");
            let resource = resource.map_err(|why| wrong(&place, format!("{place} {name:?}: {why}")))?;
            let of_resource = all.rules.entry(resource).or_default();
            for (index, provider) in rule.providers.iter().enumerate() {
                let place = format!("resources[{at}].providers[{index}]");
                let read = providers(provider, &place, &mut plugins)
                    .map_err(|why| wrong(&place, format!("{place}: {why}")))?;
                of_resource.extend(read);
            }
        }
    }
    all.plugins = plugins.found.into_iter().map(|(_, plugin)| plugin).collect();
    Ok(all)
}

/// The KMS plugins of a configuration. All resources of a rule share one.
struct Plugins<'a> {
    before: &'a [Arc<KmsPlugin>],
    /// With the place of each in the configuration.
    found: Vec<(String, Arc<KmsPlugin>)>,
}

impl Plugins<'_> {
    fn add(&mut self, place: &str, options: KmsOptions) -> Result<Arc<KmsPlugin>, String> {
        match self.found.iter().find(|(_, known)| known.options.name == options.name) {
            Some((known_place, known)) if known_place == place => return Ok(known.clone()),
            Some((known_place, _)) => {
                return Err(format!(
                    "{known_place} is also named {:?}: give each KMS plugin a unique name",
                    options.name
                ));
            }
            None => {}
        }
        let known = self.before.iter().find(|known| known.options == options).cloned();
        let plugin = known.unwrap_or_else(|| Arc::new(KmsPlugin::new(options)));
        self.found.push((place.to_owned(), plugin.clone()));
        Ok(plugin)
    }
}

/// Group and plural of "secrets", "deployments.apps", "*.apps" or "*.*".
fn resource(name: &str, earlier: &Providers, beside: &[String]) -> Result<(String, String), &'static str> {
    let (plural, group) = name.split_once('.').unwrap_or((name, ""));
    if name == "*" {
        return Err("use '*.' for all resources in the core group, or '*.*' for all resources");
    }
    if name.chars().any(char::is_uppercase) {
        return Err("resource names must be lowercase, as in `kubectl api-resources`");
    }
    if group == "events.k8s.io" {
        return Err("events are stored in the core group: use 'events'");
    }
    if group == "*" && plural != "*" {
        return Err("a resource belongs to one group: specify the group, or use '*.*' for all resources");
    }
    let overlaps = |other: &String| {
        let (other_plural, other_group) = other.split_once('.').unwrap_or((other, ""));
        let is_all = group == "*" || other_group == "*";
        is_all || (group == other_group && (plural == other_plural || plural == "*" || other_plural == "*"))
    };
    if beside.iter().any(overlaps) {
        return Err("overlaps another resource in this list: use a separate rule for each");
    }
    let has = |group: &str, plural: &str| earlier.rules.contains_key(&(group.to_owned(), plural.to_owned()));
    // A wildcard hides what follows it; Kubernetes refuses that, too.
    let is_hidden = (plural != "*" && has(group, "*")) || (group != "*" && has("*", "*"));
    if is_hidden {
        return Err("already covered by an earlier wildcard: put the wildcard last");
    }
    Ok((group.to_owned(), plural.to_owned()))
}

/// # Errors
/// What is wrong with the configuration of a KMS plugin.
fn kms_options(value: &Value) -> Result<KmsOptions, String> {
    let Kms { api_version, name, endpoint, timeout } = Kms::deserialize(value)
        .map_err(|error| format!("the kms provider accepts only apiVersion, name, endpoint and timeout: {error}"))?;
    if api_version != "v2" {
        return Err("only version 2 of the KMS API is supported: set `apiVersion: v2`".to_owned());
    }
    if name.is_empty() || name.contains(':') {
        return Err("the kms provider requires a name that does not contain ':'".to_owned());
    }
    let Some(path) = endpoint.strip_prefix("unix://").filter(|path| path.starts_with('/')) else {
        return Err(format!("the endpoint {endpoint:?} is not a Unix socket: use unix:///PATH"));
    };
    // Linux has sockets without a file.
    let socket = path.strip_prefix("/@").map_or_else(|| path.to_owned(), |name| format!("\0{name}"));
    let timeout = match timeout.as_deref().map(proto::duration::parse_unsigned) {
        None => KMS_TIMEOUT,
        Some(parsed) => parsed
            .ok()
            .filter(|timeout| !timeout.is_zero())
            .ok_or("the timeout must be a positive duration, such as 3s")?,
    };
    Ok(KmsOptions { name, socket: socket.into(), timeout })
}

/// The providers of the element at `place`: one for each key.
fn providers(element: &Map<String, Value>, place: &str, plugins: &mut Plugins<'_>) -> Result<Vec<Provider>, String> {
    let mut found = element.iter().filter(|(_, value)| !value.is_null());
    let (Some((name, value)), None) = (found.next(), found.next()) else {
        return Err(
            "each list element must have exactly one provider: kms, aescbc, aesgcm, secretbox or identity".to_owned()
        );
    };
    let (open, lengths): (OpenCipher, _) = match name.as_str() {
        "identity" => return Ok(vec![Provider::Identity]),
        "aescbc" => (cipher::aes_cbc, "16, 24 or 32"),
        "aesgcm" => (cipher::aes_gcm, "16, 24 or 32"),
        "secretbox" => (cipher::secretbox, "32"),
        "kms" => return Ok(vec![Provider::Kms(plugins.add(place, kms_options(value)?)?)]),
        other => {
            return Err(format!("{other:?} is not a known provider: use kms, secretbox, aescbc, aesgcm or identity"));
        }
    };
    // The error of serde could quote a secret.
    let keys =
        Keys::deserialize(value).map_err(|_| format!("{name} requires keys, each with a name and a secret"))?.keys;
    if keys.is_empty() {
        return Err(format!("{name} requires at least one key"));
    }
    let key = |Key { name: key, secret }| {
        if key.is_empty() || key.contains(':') {
            return Err(format!("each {name} key requires a name that does not contain ':'"));
        }
        let secret =
            BASE64_STANDARD.decode(secret).map_err(|_| format!("the secret of key {key:?} is not valid base64"))?;
        let length = secret.len();
        let cipher = open(&secret)
            .ok_or_else(|| format!("the secret for key {key:?} is {length} bytes, but {name} requires {lengths}"))?;
        Ok(Provider::Cipher(format!("k8s:enc:{name}:v1:{key}:"), cipher.into()))
    };
    keys.into_iter().map(key).collect()
}

#[cfg(test)]
mod tests {
    use expect_test::expect;

    use super::*;

    fn read(rules: &str) -> String {
        let text =
            format!("apiVersion: apiserver.config.k8s.io/v1\nkind: EncryptionConfiguration\nresources:\n{rules}");
        match parse(&text, "f", &[]) {
            Ok(_) => "accepted".to_owned(),
            Err(error) => format!("{error:#}"),
        }
    }

    #[test]
    fn mistakes_are_refused_with_their_place() {
        let identity = "providers: [{identity: {}}]";
        let results: Vec<String> = [
            &format!("- {{resources: [secrets, '*.apps'], {identity}}}\n- {{resources: ['*.*'], {identity}}}"),
            &format!("- {{resources: ['*.*'], {identity}}}\n- {{resources: [secrets], {identity}}}"),
            &format!("- {{resources: [secrets, secrets], {identity}}}"),
            &format!("- {{resources: [secrets], {identity}}}\n- {{resources: ['*'], {identity}}}"),
            "- {resources: [secrets], providers: []}",
            "- {resources: [secrets, configmaps], providers: [{kms: {apiVersion: v2, name: a, endpoint: 'unix:///a', timeout: 1s}}]}",
            "- {resources: [secrets], providers: [{kms: {name: a, endpoint: 'unix:///a'}}]}",
            "- {resources: [secrets], providers: [{kms: {apiVersion: v2, name: a, endpoint: 'tcp://a'}}]}",
            "- {resources: [secrets], providers: [{kms: {apiVersion: v2, name: a, endpoint: 'unix:///a', cachesize: 1}}]}",
            "- {resources: [secrets], providers: [{kms: {apiVersion: v2, name: a, endpoint: 'unix:///a'}}, {kms: {apiVersion: v2, name: a, endpoint: 'unix:///b'}}]}",
            "- {resources: [secrets], providers: [{identity: {}, aescbc: {keys: []}}]}",
            "- {resources: [secrets], providers: [{aescbc: {keys: [{name: a, secret: AAAA}]}}]}",
            "- {resources: [secrets], providers: [{aescbc: {keys: [{name: a, secret: '!'}]}}]}",
        ]
        .into_iter()
        .map(read)
        .collect();
        expect![[r#"
            accepted
            f:5:16: resources[1].resources[0] "secrets": already covered by an earlier wildcard: put the wildcard last
            f:4:25: resources[0].resources[1] "secrets": overlaps another resource in this list: use a separate rule for each
            f:5:16: resources[1].resources[0] "*": use '*.' for all resources in the core group, or '*.*' for all resources
            f:4:3: resources[0] must specify both resources and providers
            accepted
            f:4:38: resources[0].providers[0]: only version 2 of the KMS API is supported: set `apiVersion: v2`
            f:4:38: resources[0].providers[0]: the endpoint "tcp://a" is not a Unix socket: use unix:///PATH
            f:4:38: resources[0].providers[0]: the kms provider accepts only apiVersion, name, endpoint and timeout: unknown field `cachesize`, expected one of `apiVersion`, `name`, `endpoint`, `timeout`
            f:4:95: resources[0].providers[1]: resources[0].providers[0] is also named "a": give each KMS plugin a unique name
            f:4:38: resources[0].providers[0]: each list element must have exactly one provider: kms, aescbc, aesgcm, secretbox or identity
            f:4:38: resources[0].providers[0]: the secret for key "a" is 3 bytes, but aescbc requires 16, 24 or 32
            f:4:38: resources[0].providers[0]: the secret of key "a" is not valid base64
        "#]]
        .assert_eq(&(results.join("\n") + "\n"));
    }
}
