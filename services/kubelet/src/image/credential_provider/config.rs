//! Reads a `CredentialProviderConfig`. Pure.

use std::time::Duration;

use objects::yaml::{Document, Error};
use serde_json::Value;

const CONFIG_GROUP: &str = "kubelet.config.k8s.io";
const PLUGIN_GROUP: &str = "credentialprovider.kubelet.k8s.io";
/// Of both groups. They differ only in what concerns service account tokens.
const VERSIONS: [&str; 3] = ["v1", "v1beta1", "v1alpha1"];
const KIND: &str = "CredentialProviderConfig";
const VALUES_MAX: usize = 10_000;

/// An item of `providers`. Without `Debug`: `args` and `env` may have passwords.
pub struct ProviderConfig {
    pub name: String,
    pub match_images: Vec<String>,
    pub default_cache_duration: Duration,
    /// Of requests and responses.
    pub api_version: String,
    pub args: Vec<String>,
    pub env: Vec<(String, String)>,
}

/// Adds the providers of a file to those of the files before it. Follows `decode` and
/// `validateCredentialProviderConfig`.
pub fn read(text: &str, file: &str, providers: &mut Vec<ProviderConfig>) -> Result<(), Error> {
    let documents = user_files::documents::parse_within(text, file, VALUES_MAX)?;
    let [document] = documents.as_slice() else {
        let message = format!("the file contains {} documents: expected a single {KIND}", documents.len());
        return Err(Error { file: file.to_owned(), line: 1, column: 1, message });
    };
    let root = Field { document, path: String::new(), value: &document.value };
    root.get("kind").one_of(&[KIND.to_owned()])?;
    root.get("apiVersion").version_of(CONFIG_GROUP)?;
    root.has_only(&["apiVersion", "kind", "providers"])?;
    for item in root.get("providers").items()? {
        let next = provider(&item)?;
        if providers.iter().any(|earlier| earlier.name == next.name) {
            return Err(item.get("name").invalid("duplicate provider name: list each plugin only once"));
        }
        providers.push(next);
    }
    Ok(())
}

fn provider(item: &Field<'_>) -> Result<ProviderConfig, Error> {
    let tokens = item.get("tokenAttributes");
    if !tokens.value.is_null() {
        return Err(tokens.error(
            "service account tokens for plugins are not supported: remove this field, and give the plugin the node's \
             identity",
        ));
    }
    item.has_only(&["name", "matchImages", "defaultCacheDuration", "apiVersion", "args", "env"])?;
    Ok(ProviderConfig {
        name: name(&item.get("name"))?,
        match_images: match_images(&item.get("matchImages"))?,
        default_cache_duration: duration(&item.get("defaultCacheDuration"))?,
        api_version: item.get("apiVersion").version_of(PLUGIN_GROUP)?,
        args: item.get("args").items()?.iter().map(Field::text).collect::<Result<_, _>>()?,
        env: item.get("env").items()?.iter().map(variable).collect::<Result<_, _>>()?,
    })
}

fn name(field: &Field<'_>) -> Result<String, Error> {
    const REMEDY: &str = "specify the file name of a plugin in --image-credential-provider-bin-dir";
    let name = field.required(REMEDY)?;
    if name.contains(['/', ' ']) || name == "." || name == ".." {
        return Err(field.invalid(&format!("provider name cannot contain '/' or spaces, or be '.' or '..': {REMEDY}")));
    }
    Ok(name)
}

fn match_images(field: &Field<'_>) -> Result<Vec<String>, Error> {
    const REMEDY: &str = "use HOST[:PORT][/PATH], such as *.registry.example:5000/shop";
    let mut patterns = Vec::new();
    for item in field.items()? {
        let pattern = item.text()?;
        if let Some(problem) = pattern_problem(&pattern) {
            return Err(item.invalid(&format!("match image is invalid: {problem}: {REMEDY}")));
        }
        patterns.push(pattern);
    }
    if patterns.is_empty() {
        return Err(field.error(&format!("at least 1 item in matchImages is required: {REMEDY}")));
    }
    Ok(patterns)
}

/// What `ParseSchemelessURL` refuses.
fn pattern_problem(pattern: &str) -> Option<&'static str> {
    let host = pattern.split_once('/').map_or(pattern, |(host, _)| host);
    let after_brackets = host.rsplit_once(']').map_or(host, |(_, rest)| rest);
    let port = after_brackets.rsplit_once(':').map_or("", |(_, port)| port);
    let is_escape = |rest: &str| rest.bytes().take(2).filter(u8::is_ascii_hexdigit).count() == 2;
    if pattern.contains(|char: char| char.is_ascii_control()) || host.contains([' ', '\\', '^', '`', '{', '|', '}']) {
        Some("invalid character")
    } else if host.contains('[') && !host.contains(']') {
        Some("missing ']' in host")
    } else if !port.bytes().all(|byte| byte.is_ascii_digit()) {
        Some("invalid port")
    } else if !pattern.split('%').skip(1).all(is_escape) {
        Some("invalid URL escape")
    } else {
        None
    }
}

fn duration(field: &Field<'_>) -> Result<Duration, Error> {
    const REMEDY: &str = "use a duration such as 10m, or 0s to disable caching";
    let text = field.required(REMEDY)?;
    proto::duration::parse_unsigned(&text).map_err(|error| field.invalid(&format!("{error}: {REMEDY}")))
}

fn variable(item: &Field<'_>) -> Result<(String, String), Error> {
    item.has_only(&["name", "value"])?;
    Ok((item.get("name").required("specify the environment variable's name")?, item.get("value").text()?))
}

/// A value and where it stands. One that is missing is null, and null is empty.
struct Field<'a> {
    document: &'a Document,
    path: String,
    value: &'a Value,
}

impl Field<'_> {
    fn get(&self, name: &str) -> Self {
        let path = if self.path.is_empty() { name.to_owned() } else { format!("{}.{name}", self.path) };
        Self { document: self.document, path, value: &self.value[name] }
    }

    fn error(&self, problem: &str) -> Error {
        self.document.error(self.document.position_of(&self.path), format!("{}: {problem}", self.path))
    }

    /// An error that quotes the value. Not for `args` and `env`.
    fn invalid(&self, problem: &str) -> Error {
        self.error(&format!("Invalid value: {}: {problem}", self.value))
    }

    fn has_only(&self, known: &[&str]) -> Result<(), Error> {
        let remedy = format!("valid fields are {}", known.join(", "));
        let fields = self.value.as_object().ok_or_else(|| self.error(&format!("must be a map: {remedy}")))?;
        match fields.keys().find(|name| !known.contains(&name.as_str())) {
            Some(name) => Err(self.get(name).error(&format!("unknown field: {remedy}"))),
            None => Ok(()),
        }
    }

    fn items(&self) -> Result<Vec<Self>, Error> {
        let item = |(at, value)| Self { document: self.document, path: format!("{}[{at}]", self.path), value };
        match self.value {
            Value::Null => Ok(Vec::new()),
            Value::Array(values) => Ok(values.iter().enumerate().map(item).collect()),
            _ => Err(self.error("must be a list: enclose it in square brackets")),
        }
    }

    fn text(&self) -> Result<String, Error> {
        match self.value {
            Value::Null => Ok(String::new()),
            Value::String(text) => Ok(text.clone()),
            _ => Err(self.error("must be a string: enclose it in quotes")),
        }
    }

    fn required(&self, remedy: &str) -> Result<String, Error> {
        let text = self.text()?;
        if text.is_empty() { Err(self.error(&format!("Required value: {remedy}"))) } else { Ok(text) }
    }

    fn one_of(&self, supported: &[String]) -> Result<String, Error> {
        let remedy = format!("write {}", supported.join(" or "));
        let text = self.required(&remedy)?;
        if supported.contains(&text) { Ok(text) } else { Err(self.invalid(&remedy)) }
    }

    fn version_of(&self, group: &str) -> Result<String, Error> {
        self.one_of(&VERSIONS.map(|version| format!("{group}/{version}")))
    }
}
