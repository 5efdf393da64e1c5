//! Where the images of a registry are asked for, and who is trusted there.

use std::{fmt, fs, net::IpAddr, path::PathBuf, str::FromStr};

use reqwest::Url;
use rustls::{
    RootCertStore,
    pki_types::{CertificateDer, pem::PemObject},
};

use crate::Error;

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Sources {
    /// Tried in this order, before the registry itself.
    pub mirrors: Vec<Mirror>,
    /// Each may have `HOST[:PORT]/*.crt`: authorities that are trusted for this host, beside those of the machine.
    pub certificate_folders: Vec<PathBuf>,
}

/// "docker.io=https://mirror.example"
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Mirror {
    registry: String,
    url: Url,
}

impl FromStr for Mirror {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let is_plain = |url: &Url| {
            matches!(url.scheme(), "http" | "https") && url.as_str() == url.origin().ascii_serialization() + "/"
        };
        let (registry, url) = text.split_once('=').unwrap_or_default();
        match Url::parse(url).ok().filter(|url| is_plain(url) && !registry.is_empty() && !registry.contains('/')) {
            Some(url) => Ok(Self { registry: registry.to_owned(), url }),
            None => Err("name a registry and a server without a path, as in docker.io=https://mirror.example".into()),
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
    pub fn is_loopback(&self) -> bool {
        let host = self.url.host_str().unwrap_or_default().trim_matches(['[', ']']);
        host == "localhost" || host.parse::<IpAddr>().is_ok_and(|ip| ip.is_loopback())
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

    /// Reads the authorities for an endpoint.
    pub(crate) fn authorities(&self, endpoint: &Endpoint) -> Result<RootCertStore, Error> {
        let mut roots = RootCertStore::empty();
        if endpoint.url.scheme() == "http" && endpoint.is_loopback() {
            return Ok(roots);
        }
        roots.add_parsable_certificates(rustls_native_certs::load_native_certs().certs);
        let folders = self.certificate_folders.iter().map(|folder| folder.join(endpoint.url.authority()));
        let files = folders.flat_map(|folder| fs::read_dir(folder).into_iter().flatten().flatten());
        for path in files.map(|entry| entry.path()).filter(|path| path.extension().is_some_and(|it| it == "crt")) {
            let failed = |error: &dyn fmt::Display| Error(format!("{}: {error}", path.display()));
            for certificate in CertificateDer::pem_file_iter(&path).map_err(|error| failed(&error))? {
                roots.add(certificate.map_err(|error| failed(&error))?).map_err(|error| failed(&error))?;
            }
        }
        Ok(roots)
    }
}
