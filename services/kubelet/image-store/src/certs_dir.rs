//! Reads `certs.d/HOST[:PORT]`: CAs in `*.crt` and client certificates in `*.cert` and `*.key` as in Docker, and `mirror-login`.

use std::{
    ffi::OsStr,
    fs,
    path::{Path, PathBuf},
};

use http_client::{Client, ClientCertificate, ClientIdentity, Options, Trust};
use rustls::pki_types::{CertificateDer, pem::PemObject};

use crate::{Error, Login, file_error, sources::Endpoint};

/// How this node connects to one endpoint.
pub struct HostAccess {
    pub client: Client,
    /// The node's login for the host, when that serves as a mirror.
    pub mirror_login: Option<Login>,
}

/// Blocks.
pub fn read(directories: &[PathBuf], endpoint: &Endpoint) -> Result<HostAccess, Error> {
    let (mut roots, mut certificates, mut mirror_login) = (http_client::system_roots(), Vec::new(), None);
    for path in files(directories, endpoint) {
        let invalid = |reason: String| Error(format!("{}: {reason}", path.display()));
        match path.extension().and_then(OsStr::to_str) {
            Some("crt") => {
                for certificate in CertificateDer::pem_slice_iter(&content(&path)?) {
                    roots.push(certificate.map_err(|error| invalid(error.to_string()))?);
                }
            }
            Some("cert") => {
                // Like containerd, look for the key in the same file if it has none of its own.
                let key = Some(path.with_extension("key")).filter(|key| key.exists()).unwrap_or_else(|| path.clone());
                let pair = ClientCertificate::from_pem(&content(&path)?, &content(&key)?);
                let hint = "NAME.cert is a client certificate and requires a matching NAME.key; a CA certificate belongs in NAME.crt";
                certificates.push(pair.map_err(|error| invalid(format!("{error} ({hint})")))?);
            }
            None if path.ends_with("mirror-login") && mirror_login.is_none() => {
                let text = String::from_utf8(content(&path)?).unwrap_or_default();
                let login = text.trim_end_matches(['\r', '\n']).split_once(':');
                let (username, password) = login.ok_or_else(|| invalid("expected USER:PASSWORD".into()))?;
                mirror_login = Some(Login { username: username.to_owned(), password: password.to_owned() });
            }
            _ => {}
        }
    }
    let options = Options { identity: ClientIdentity::OneOf(certificates), ..Options::new(Trust::Certificates(roots)) };
    Ok(HostAccess { client: Client::new(options)?, mirror_login })
}

fn files(directories: &[PathBuf], endpoint: &Endpoint) -> Vec<PathBuf> {
    let (url, mut files) = (&endpoint.url, Vec::new());
    // A URL drops its default port, which the directory's name may have.
    let default_port = url.port_or_known_default().filter(|_| url.port().is_none());
    let names = [Some(url.authority().to_owned()), default_port.map(|port| format!("{}:{port}", url.authority()))];
    for directory in directories {
        for name in names.iter().flatten() {
            let start = files.len();
            files.extend(fs::read_dir(directory.join(name)).into_iter().flatten().flatten().map(|entry| entry.path()));
            files[start..].sort();
        }
    }
    files
}

fn content(path: &Path) -> Result<Vec<u8>, Error> {
    // trusted: written by the node's administrator
    fs::read(path).map_err(file_error(path))
}
