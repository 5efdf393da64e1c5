//! Credentials of registries, from a pod's `imagePullSecrets`, the node's own file and its plugins. Pure.

use std::{collections::BTreeMap, sync::Arc};

use proto::{Kind, k8s::core::v1::Secret};
use serde_json::error::Category;
use sha2::{Digest, Sha256};

use super::docker_config::{ConfigJson, Entries, Entry};
use crate::runtime::RegistryCredentials;

/// Type of a Secret, and the key that it has.
const CONFIG_JSON: (&str, &str) = (objects::secret_type::DOCKER_CONFIG_JSON, ".dockerconfigjson");
const CONFIG: (&str, &str) = (objects::secret_type::DOCKERCFG, ".dockercfg");
/// Docker Hub, as in the names of images and as in Docker's configuration.
const HUB: &str = "docker.io";
const HUB_IN_CONFIG: &str = "index.docker.io";

/// A login for an image.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PullCredentials {
    pub login: RegistryCredentials,
    /// The Secret that has it, as "namespace/name/uid". None: the node's own file, or a plugin.
    pub secret: Option<String>,
}

impl PullCredentials {
    /// Recognizes the same login in another Secret.
    pub fn hash(&self) -> String {
        let digest = Sha256::digest(format!("{}\0{}", self.login.username, self.login.password));
        hex::encode(digest)
    }
}

/// What a credential provider plugin gives, by keys as in Docker's configuration.
pub(super) type Logins = BTreeMap<String, RegistryCredentials>;

/// Those for a repository, such as `docker.io/library/nginx`: those of Secrets before the node's, each with the most
/// specific first. `node` is the content of the node's file, in the format of Docker's `config.json`.
///
/// # Errors
/// Names the Secret or file that cannot be read.
pub fn credentials<'a>(
    repository: &str,
    secrets: impl Iterator<Item = &'a Secret>,
    node: Option<&[u8]>,
) -> Result<Vec<PullCredentials>, String> {
    let mut all = Vec::new();
    for secret in secrets {
        let meta = secret.meta();
        let name = format!("{}/{}/{}", meta.namespace, meta.name, meta.uid);
        let entries = entries(secret).map_err(|error| format!("secret {}/{}: {error}", meta.namespace, meta.name))?;
        all.push((Some(name), entries));
    }
    let mut found = matching(repository, all)?;
    if let Some(node) = node {
        let entries = config_json(node).map_err(|error| format!("the node's config.json: {error}"))?;
        found.extend(matching(repository, vec![(None, entries)])?);
    }
    Ok(found)
}

/// Those of plugins for a repository: the most specific first, then in the order of the plugins. They have no Secret,
/// so every pod may use what they pull, as after `trackedToImagePullCreds`.
pub(super) fn provided(repository: &str, plugins: &[Arc<Logins>]) -> Vec<PullCredentials> {
    let mut all = Vec::new();
    for (key, login) in plugins.iter().flat_map(|logins| logins.iter()) {
        let entry = Entry { username: login.username.clone(), password: login.password.clone(), auth: String::new() };
        all.push((None, Entries::from([(key.clone(), entry)])));
    }
    matching(repository, all).expect("only an entry with auth can be wrong")
}

fn matching(repository: &str, all: Vec<(Option<String>, Entries)>) -> Result<Vec<PullCredentials>, String> {
    let (mut found, mut hub) = (Vec::new(), Vec::new());
    for (secret, entries) in all {
        for (key, entry) in entries {
            let place = registry(&key);
            let is_covered = covers(&place, repository);
            if is_covered || place == HUB_IN_CONFIG {
                let login = entry.login().map_err(|error| format!("credentials for \"{key}\": {error}"))?;
                let credentials = PullCredentials { login, secret: secret.clone() };
                if is_covered { found.push((place, credentials)) } else { hub.push((place, credentials)) }
            }
        }
    }
    if found.is_empty() && repository.split('/').next() == Some(HUB) {
        found = hub;
    }
    found.sort_by(|(one, _), (other, _)| other.cmp(one));
    Ok(found.into_iter().map(|(_, credentials)| credentials).collect())
}

/// The entries of a Secret; none if it has another type.
fn entries(secret: &Secret) -> Result<Entries, String> {
    let data = |(kind, key): (&str, &str)| {
        secret.data.get(key).filter(|data| secret.r#type == kind && !data.is_empty()).map(Vec::as_slice)
    };
    if let Some(data) = data(CONFIG_JSON) {
        return config_json(data);
    }
    let entries = data(CONFIG).map_or(Ok(None), serde_json::from_slice::<Option<Entries>>);
    entries.map(Option::unwrap_or_default).map_err(|error| problem(&error))
}

fn config_json(data: &[u8]) -> Result<Entries, String> {
    let config: ConfigJson = serde_json::from_slice(data).map_err(|error| problem(&error))?;
    Ok(config.auths.unwrap_or_default())
}

/// What is wrong, and where. Serde's own message may quote a password, and this one gets into Events.
pub(super) fn problem(error: &serde_json::Error) -> String {
    let kind = match error.classify() {
        Category::Data => "a value of the wrong type",
        Category::Eof => "truncated JSON",
        Category::Io | Category::Syntax => "invalid JSON",
    };
    format!("{kind} at line {}, column {}", error.line(), error.column())
}

/// The host, port and path of a key in Docker's configuration, which may be a URL of the registry's API.
fn registry(key: &str) -> String {
    let place = key.strip_prefix("https://").or_else(|| key.strip_prefix("http://")).unwrap_or(key);
    let (host, path) = place.split_once('/').unwrap_or((place, ""));
    let path = path.strip_prefix("v1/").or_else(|| path.strip_prefix("v2/")).unwrap_or(path);
    if path.is_empty() { host.to_owned() } else { format!("{host}/{path}") }
}

/// Whether the repository is at this place. Each label of the host may have wildcards.
pub(super) fn covers(place: &str, repository: &str) -> bool {
    let (host, path) = place.split_once('/').unwrap_or((place, ""));
    let (image_host, image_path) = repository.split_once('/').unwrap_or((repository, ""));
    let (host, port) = host.split_once(':').unwrap_or((host, ""));
    let (image_host, image_port) = image_host.split_once(':').unwrap_or((image_host, ""));
    let (labels, image_labels): (Vec<&str>, Vec<&str>) = (host.split('.').collect(), image_host.split('.').collect());
    port == image_port
        && image_path.starts_with(path)
        && labels.len() == image_labels.len()
        && labels.iter().zip(image_labels).all(|(pattern, label)| matches(pattern, label))
}

/// A part of a pattern.
#[derive(Debug)]
enum Part {
    /// `*`
    Any,
    /// `?`
    One,
    Char(char),
    /// `[a-z]`, or `[^a-z]` for all others.
    Class {
        ranges: Vec<(char, char)>,
        is_negated: bool,
    },
}

impl Part {
    fn accepts(&self, char: char) -> bool {
        match self {
            Self::Any => false,
            Self::One => true,
            Self::Char(expected) => *expected == char,
            Self::Class { ranges, is_negated } => {
                ranges.iter().any(|(first, last)| (*first..=*last).contains(&char)) != *is_negated
            }
        }
    }
}

/// Reads a pattern. None if a class does not end.
fn parts(pattern: &str) -> Option<Vec<Part>> {
    let (mut parts, mut chars) = (Vec::new(), pattern.chars().peekable());
    while let Some(char) = chars.next() {
        parts.push(match char {
            '*' => Part::Any,
            '?' => Part::One,
            '[' => {
                let is_negated = chars.next_if_eq(&'^').is_some();
                let mut ranges = Vec::new();
                loop {
                    let first = chars.next()?;
                    if first == ']' && !ranges.is_empty() {
                        break;
                    }
                    let last = if chars.next_if_eq(&'-').is_some() { chars.next()? } else { first };
                    ranges.push((first, last));
                }
                Part::Class { ranges, is_negated }
            }
            char => Part::Char(char),
        });
    }
    Some(parts)
}

/// Whether a text matches a pattern with `*`, `?` and classes. Takes no longer than the product of both lengths.
fn matches(pattern: &str, text: &str) -> bool {
    let Some(parts) = parts(pattern) else { return false };
    let text: Vec<char> = text.chars().collect();
    let (mut at, mut read) = (0, 0);
    // The last `*`, and up to where it reaches.
    let mut star: Option<(usize, usize)> = None;
    while read < text.len() {
        match (parts.get(at), star) {
            (Some(Part::Any), _) => {
                star = Some((at, read));
                at += 1;
            }
            (Some(part), _) if part.accepts(text[read]) => (at, read) = (at + 1, read + 1),
            (_, Some((star_at, reached))) => {
                star = Some((star_at, reached + 1));
                (at, read) = (star_at + 1, reached + 1);
            }
            (_, None) => return false,
        }
    }
    parts[at..].iter().all(|part| matches!(part, Part::Any))
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;
    use crate::image::reference::Reference;

    fn secret((kind, key): (&str, &str), config: &Value) -> Secret {
        let data = [(key.to_owned(), config.to_string().into_bytes())].into();
        Secret { r#type: kind.to_owned(), data, ..Default::default() }
    }

    fn users(found: Result<Vec<PullCredentials>, String>) -> Vec<String> {
        found.unwrap().into_iter().map(|one| one.login.username).collect()
    }

    /// The user names for an image, with these keys in Docker's configuration; each user has the name of the key.
    fn users_of(image: &str, places: &[&str]) -> Vec<String> {
        let entries: serde_json::Map<String, Value> =
            places.iter().map(|place| ((*place).to_owned(), json!({ "username": place, "password": "p" }))).collect();
        let secret = secret(CONFIG_JSON, &json!({ "auths": entries }));
        users(credentials(&Reference::parse(image).unwrap().repository, [&secret].into_iter(), None))
    }

    #[test]
    fn credentials_are_chosen_by_registry_and_path() {
        let places =
            ["https://index.docker.io/v1/", "registry.example:5000", "registry.example:5000/shop", "*.example"];
        for (image, expected) in [
            ("nginx", &["https://index.docker.io/v1/"][..]),
            ("docker.io/library/nginx:1", &["https://index.docker.io/v1/"]),
            ("team/app", &["https://index.docker.io/v1/"]),
            ("registry.example:5000/shop/web:1", &["registry.example:5000/shop", "registry.example:5000"]),
            ("registry.example:5000/other", &["registry.example:5000"]),
            ("quay.example/web", &["*.example"]),
            ("a.quay.example/web", &[]),
            ("registry.example:6000/web", &[]),
            ("localhost/web", &[]),
        ] {
            assert_eq!(users_of(image, &places), expected, "{image}");
        }
        assert_eq!(users_of("nginx", &["docker.io"]), ["docker.io"]);
        assert_eq!(users_of("nginx", &["docker.io/library", "index.docker.io"]), ["docker.io/library"]);
    }

    #[test]
    fn hosts_may_have_wildcards() {
        for (pattern, text, expected) in [
            ("*", "", true),
            ("a*b*c", "axxbyybzc", true),
            ("a*b*c", "axxbyybz", false),
            ("reg?", "reg1", true),
            ("reg?", "reg", false),
            ("reg[0-3x]", "reg2", true),
            ("reg[^0-3]", "reg2", false),
            ("reg[0", "reg0", false),
        ] {
            assert_eq!(matches(pattern, text), expected, "{pattern} {text}");
        }
        assert!(!matches(&"*a".repeat(200), &"a".repeat(199)), "and it ends");
    }

    #[test]
    fn secrets_of_both_types_are_read_before_the_nodes_own_file() {
        let ann = json!({ "quay.example": { "auth": "YW5uOnNlY3JldDoh" } });
        let bob = json!({ "quay.example": { "username": "bob", "password": "x", "email": "bob@example.com" } });
        let secrets = [
            secret(CONFIG, &ann),
            secret(CONFIG_JSON, &json!({ "auths": bob, "HttpHeaders": {} })),
            secret(("Opaque", ".dockercfg"), &ann),
            Secret::default(),
        ];
        let node = json!({ "auths": { "quay.example": { "username": "node" } } }).to_string();
        let found = credentials("quay.example/web", secrets.iter(), Some(node.as_bytes()));
        assert_eq!(found.as_ref().unwrap()[0].login.password, "secret:!");
        assert_eq!(users(found), ["ann", "bob", "node"]);
    }

    #[test]
    fn a_broken_secret_is_named() {
        for (config, problem) in [
            (json!("s3cret"), "secret shop/login: a value of the wrong type at line 1, column 8"),
            (json!({ "auths": { "quay.example": "s3cret" } }), "secret shop/login: a value of the wrong type"),
            (
                json!({ "auths": { "quay.example": { "auth": "eA==" } } }),
                "\"quay.example\": auth must be a base64-encoded username:password",
            ),
        ] {
            let mut secret = secret(CONFIG_JSON, &config);
            (secret.meta_mut().namespace, secret.meta_mut().name) = ("shop".into(), "login".into());
            let error = credentials("quay.example/web", [&secret].into_iter(), None).unwrap_err();
            assert!(error.contains(problem) && !error.contains("s3cret"), "{error}");
        }
    }

    #[test]
    fn key_paths_are_string_prefixes_without_the_api_version() {
        for (key, count) in [("quay.example/sh", 1), ("http://quay.example/v2/shop", 1), ("quay.example/sh/", 0)] {
            assert_eq!(users_of("quay.example/shop/web", &[key]).len(), count, "{key}");
        }
    }
}
