//! The servers that are asked for the images of a registry. Pure.

use std::{fmt, path::PathBuf, str::FromStr};

use http_client::Url;

use crate::Error;

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Sources {
    /// Tried in this order, before the registry itself.
    pub mirrors: Vec<Mirror>,
    /// Each may have a directory `HOST[:PORT]` with CAs, client certificates and the login of a mirror.
    pub certificate_folders: Vec<PathBuf>,
}

/// "docker.io=https://mirror.example"
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Mirror {
    registry: String,
    url: Url,
}

/// Why a mirror is rejected.
#[derive(Debug, thiserror::Error)]
pub enum MirrorError {
    #[error(
        "credentials in flags are visible to other users: put USER:PASSWORD in \
                     /etc/forestay/certs.d/HOST[:PORT]/mirror-login"
    )]
    Credentials,
    #[error(
        "specify a registry and a URL, such as docker.io=https://mirror.example or docker.io=https://harbor.example/v2/PROJECT"
    )]
    Syntax,
}

impl FromStr for Mirror {
    type Err = MirrorError;

    fn from_str(text: &str) -> Result<Self, MirrorError> {
        let is_plain =
            |url: &Url| matches!(url.scheme(), "http" | "https") && url.query().is_none() && url.fragment().is_none();
        let (registry, url) = text.split_once('=').unwrap_or_default();
        match Url::parse(url).ok().filter(|url| is_plain(url) && !registry.is_empty() && !registry.contains('/')) {
            Some(url) if url.authority().contains('@') => Err(MirrorError::Credentials),
            Some(url) => Ok(Self { registry: registry.to_owned(), url }),
            None => Err(MirrorError::Syntax),
        }
    }
}

impl fmt::Display for Mirror {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}={}", self.registry, self.url)
    }
}

/// A server that may have the images of a registry.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Endpoint {
    pub url: Url,
    /// It is another host than the registry, and does not get the registry's credentials.
    pub is_mirror: bool,
}

impl Endpoint {
    fn is_loopback(&self) -> bool {
        self.url.host_str().is_some_and(http_client::is_loopback)
    }

    /// The path of the API's root, and the name that a repository has below it. In a mirror's path, what follows `/v2` is a
    /// prefix of repository names. A path without `/v2` gets it appended, as in containerd.
    pub fn locate(&self, repository: &str) -> (String, String) {
        let path = self.url.path().trim_end_matches('/');
        match format!("{path}/").split_once("/v2/") {
            Some((root, prefix)) => (format!("{root}/v2"), format!("{prefix}{repository}")),
            None => (format!("{path}/v2"), repository.to_owned()),
        }
    }
}

impl Sources {
    /// In the order in which they are tried. A registry on loopback may speak plain HTTP, as under containerd. Pure.
    pub(crate) fn endpoints(&self, registry: &str) -> Result<Vec<Endpoint>, Error> {
        let host = if registry == "docker.io" { "registry-1.docker.io" } else { registry };
        let own = |scheme| match Url::parse(&format!("{scheme}://{host}")) {
            Ok(url) => Ok(Endpoint { url, is_mirror: false }),
            Err(error) => Err(Error(format!("registry {registry}: {error}"))),
        };
        let (secure, plain) = (own("https")?, own("http")?);
        let mirrors = self.mirrors.iter().filter(|mirror| mirror.registry == registry);
        let mut all: Vec<Endpoint> = mirrors
            .map(|Mirror { url, .. }| Endpoint { url: url.clone(), is_mirror: url.authority() != host })
            .collect();
        all.extend([secure].into_iter().chain(plain.is_loopback().then_some(plain)));
        Ok(all)
    }
}
