//! Image references, such as "registry.example:5000/shop/web:1.0". Pure.

/// The registry of names without one.
const HUB: &str = "docker.io";
const HUB_ALIAS: &str = "index.docker.io";
const NAME_LENGTH_MAX: usize = 255;
const TAG_LENGTH_MAX: usize = 128;
/// Length of an image id, which is no name.
const ID_LENGTH: usize = 64;
const INVALID: &str = "invalid reference format";

/// The parts of a reference, with what its short form leaves out: `nginx` is `docker.io/library/nginx`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Reference {
    /// Registry and path.
    pub repository: String,
    pub tag: Option<String>,
    pub digest: Option<String>,
}

#[derive(Debug, PartialEq, Eq, thiserror::Error)]
#[error("couldn't parse image name \"{0}\": {1}")]
pub struct InvalidReference(String, pub Problem);

#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub enum Problem {
    #[error("{INVALID}")]
    Format,
    #[error("invalid repository name ({0}), cannot specify 64-byte hexadecimal strings")]
    ImageId(String),
    #[error("{INVALID}: repository name ({0}) must be lowercase")]
    UpperCase(String),
    #[error("repository name must not be more than {NAME_LENGTH_MAX} characters")]
    TooLong,
}

impl From<InvalidReference> for crate::Error {
    fn from(error: InvalidReference) -> Self {
        Self::Refused(error.to_string())
    }
}

impl Reference {
    /// # Errors
    /// What is wrong with the reference, in the words of Docker's own parser.
    pub fn parse(text: &str) -> Result<Self, InvalidReference> {
        parse(text).map_err(|problem| InvalidReference(text.to_owned(), problem))
    }

    /// The one name that all forms of the reference stand for.
    pub fn full_name(&self) -> String {
        match (&self.digest, &self.tag) {
            (Some(digest), _) => format!("{}@{digest}", self.repository),
            (None, Some(tag)) => format!("{}:{tag}", self.repository),
            (None, None) => format!("{}:latest", self.repository),
        }
    }
}

fn parse(text: &str) -> Result<Reference, Problem> {
    if text.len() == ID_LENGTH && text.bytes().all(|byte| matches!(byte, b'0'..=b'9' | b'a'..=b'f')) {
        return Err(Problem::ImageId(text.to_owned()));
    }
    let (registry, rest) = split_registry(text);
    let (name, digest) = rest.split_once('@').map_or((rest, None), |(name, digest)| (name, Some(digest)));
    let (path, tag) = name.split_once(':').map_or((name, None), |(path, tag)| (path, Some(tag)));
    let path = if registry == HUB && !path.contains('/') { format!("library/{path}") } else { path.to_owned() };
    if path.bytes().any(|byte| byte.is_ascii_uppercase()) {
        return Err(Problem::UpperCase(path));
    }
    let is_valid = is_registry(registry)
        && path.split('/').all(is_path_component)
        && tag.is_none_or(is_tag)
        && digest.is_none_or(is_digest);
    if !is_valid {
        return Err(Problem::Format);
    }
    let repository = format!("{registry}/{path}");
    if repository.len() > NAME_LENGTH_MAX {
        return Err(Problem::TooLong);
    }
    Ok(Reference { repository, tag: tag.map(str::to_owned), digest: digest.map(str::to_owned) })
}

/// The first part is a registry if it could not be a path: it has a dot, a port or an upper-case letter, or is
/// "localhost".
fn split_registry(text: &str) -> (&str, &str) {
    let is_registry = |first: &str| {
        first.contains(['.', ':']) || first == "localhost" || first.bytes().any(|byte| byte.is_ascii_uppercase())
    };
    match text.split_once('/') {
        Some((HUB_ALIAS, rest)) => (HUB, rest),
        Some((first, rest)) if is_registry(first) => (first, rest),
        _ => (HUB, text),
    }
}

fn is_registry(text: &str) -> bool {
    let (host, port) = match text.rsplit_once(':') {
        Some((host, port)) if !port.ends_with(']') => (host, Some(port)),
        _ => (text, None),
    };
    let is_number = |port: &str| !port.is_empty() && port.bytes().all(|byte| byte.is_ascii_digit());
    let is_label = |label: &str| {
        let is_edge = |byte: Option<&u8>| byte.is_some_and(u8::is_ascii_alphanumeric);
        let bytes = label.as_bytes();
        is_edge(bytes.first())
            && is_edge(bytes.last())
            && bytes.iter().all(|byte| byte.is_ascii_alphanumeric() || *byte == b'-')
    };
    let v6 = host.strip_prefix('[').and_then(|host| host.strip_suffix(']'));
    let is_host = v6.map_or_else(
        || host.split('.').all(is_label),
        |v6| !v6.is_empty() && v6.bytes().all(|byte| byte.is_ascii_hexdigit() || byte == b':'),
    );
    is_host && port.is_none_or(is_number)
}

/// Words of small letters and digits, with one ".", one or two "_", or any number of "-" between them.
fn is_path_component(part: &str) -> bool {
    let is_word = |char: char| char.is_ascii_lowercase() || char.is_ascii_digit();
    let is_separator = |text: &str| matches!(text, "." | "_" | "__") || text.bytes().all(|byte| byte == b'-');
    part.starts_with(is_word) && part.ends_with(is_word) && part.split(is_word).all(is_separator)
}

fn is_tag(tag: &str) -> bool {
    let is_word = |byte: &u8| byte.is_ascii_alphanumeric() || *byte == b'_';
    let bytes = tag.as_bytes();
    bytes.first().is_some_and(is_word)
        && bytes.len() <= TAG_LENGTH_MAX
        && bytes.iter().all(|byte| is_word(byte) || matches!(byte, b'.' | b'-'))
}

fn is_digest(digest: &str) -> bool {
    let Some((algorithm, hex)) = digest.split_once(':') else { return false };
    let length = match algorithm {
        "sha256" => 64,
        "sha384" => 96,
        "sha512" => 128,
        _ => return false,
    };
    hex.len() == length && hex.bytes().all(|byte| matches!(byte, b'0'..=b'9' | b'a'..=b'f'))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn short_names_are_those_of_docker_hub() {
        let digest = format!("sha256:{}", "a".repeat(64));
        for (text, repository, tag) in [
            ("nginx", "docker.io/library/nginx", None),
            ("nginx:1.27", "docker.io/library/nginx", Some("1.27")),
            ("team/app", "docker.io/team/app", None),
            ("index.docker.io/nginx", "docker.io/library/nginx", None),
            ("localhost/web", "localhost/web", None),
            ("registry.example:5000/a/b__c/d--e:x", "registry.example:5000/a/b__c/d--e", Some("x")),
            ("[::1]:5000/web", "[::1]:5000/web", None),
        ] {
            let expected = Reference { repository: repository.into(), tag: tag.map(str::to_owned), digest: None };
            assert_eq!(Reference::parse(text), Ok(expected.clone()), "{text}");
            let pinned = Reference { digest: Some(digest.clone()), ..expected };
            assert_eq!(Reference::parse(&format!("{text}@{digest}")), Ok(pinned), "{text}");
        }
        let full_name = |text: &str| Reference::parse(text).unwrap().full_name();
        assert_eq!(full_name("nginx"), "docker.io/library/nginx:latest");
        assert_eq!(full_name(&format!("nginx:1@{digest}")), format!("docker.io/library/nginx@{digest}"));
    }

    #[test]
    fn invalid_names_are_refused_with_the_reason() {
        let id = "0".repeat(64);
        for (text, reason) in [
            ("", INVALID),
            ("Web", "repository name (library/Web) must be lowercase"),
            ("a b", INVALID),
            ("a/", INVALID),
            ("a//b", INVALID),
            ("a:", INVALID),
            ("a:b:c", INVALID),
            ("-a", INVALID),
            ("a___b", INVALID),
            ("a@sha256:12", INVALID),
            ("host:x/a", INVALID),
            (id.as_str(), "cannot specify 64-byte hexadecimal strings"),
        ] {
            let error = Reference::parse(text).unwrap_err().to_string();
            assert!(error.contains(reason), "{text}: {error}");
        }
    }
}
