//! Certificates and mutual TLS: certificate authorities, identities, and rustls configurations.

mod authority;
mod channel;
mod credentials;
mod early_clients;
pub(crate) mod handshake;
mod pinned;
mod reload;
mod request;
mod signing;
mod silence;
mod succession;
mod transport;
mod trust;
mod trust_file;
mod unverified;
mod verifier;

use std::{fs, path::Path, sync::Arc};

use jiff::Timestamp;
use reload::{Files, ReloadingCertificate};
use rustls::{
    ClientConfig, RootCertStore, ServerConfig,
    client::verify_server_name,
    crypto::{CryptoProvider, ring},
    pki_types::{CertificateDer, PrivateKeyDer, ServerName, pem::PemObject},
    server::{ParsedCertificate, WebPkiClientVerifier, danger::ClientCertVerifier},
};
use trust_file::{ClientVerifier, ServerVerifier, TrustFile};

pub use authority::{Ca, Request, Subject, Usage, Validity, generate_key, write_private};
pub use channel::{
    ClientTls, ConnectError, Connector, Servers, authority, channel, channel_pinned, channel_to, endpoints,
    set_user_agent,
};
pub use credentials::{CredentialSource, RequestCredentials};
pub use pinned::{Fingerprint, Pinned, fingerprint, fingerprints};
pub use request::{AlternativeName, CertificateRequest, RequestError};
pub use succession::{Imported, Unfit, is_signed_by};
pub use transport::{Proxy, ProxyProtocol, Transport};
pub use trust::Trust;
pub use unverified::connect_unverified;

/// A certificate cannot be issued, read or used.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    #[error("cannot {action} {path}: {source}")]
    File { action: &'static str, path: String, source: std::io::Error },
    #[error("cannot issue a certificate for {subject}: {source}")]
    Issue { subject: String, source: rcgen::Error },
    #[error("cannot read {what}: {reason}")]
    Pem { what: &'static str, reason: String },
    #[error("the CA expired at {ended} and can no longer sign certificates")]
    AuthorityEnded { ended: String },
    #[error("cannot set up TLS: {0}")]
    Rustls(#[from] rustls::Error),
    #[error("invalid server address {address:?}: expected https://host:port")]
    Address { address: String },
}

/// The common name of the certificate that API servers show to kubelets. Kubelets know it by the group `system:masters`; every
/// other server refuses it, so that a request which is forwarded with it has no rights elsewhere.
pub const KUBELET_CLIENT: &str = "system:apiserver";

const PRIVATE_KEY: &str = "-----BEGIN PRIVATE KEY-----";

/// A certificate chain with its private key, in PEM format. A client may have other credentials instead.
#[derive(Clone, PartialEq, Eq)]
pub struct Identity {
    /// Empty without a certificate.
    pub cert_pem: String,
    pub key_pem: String,
    /// The files it was read from, which certificate rotation replaces.
    files: Option<Files>,
    trust_file: Option<Arc<TrustFile>>,
    credentials: Option<RequestCredentials>,
    transport: Option<Arc<Transport>>,
}

impl std::fmt::Debug for Identity {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Identity").field("key_pem", &"(secret)").finish_non_exhaustive()
    }
}

impl Identity {
    pub fn new(cert_pem: String, key_pem: String) -> Self {
        Self { cert_pem, key_pem, files: None, trust_file: None, credentials: None, transport: None }
    }

    /// A client without a certificate, which sends credentials with each request.
    pub fn from_credentials(credentials: RequestCredentials) -> Self {
        Self::new(String::new(), String::new()).with_credentials(credentials)
    }

    /// Sends credentials with each request, too.
    #[must_use]
    pub fn with_credentials(self, credentials: RequestCredentials) -> Self {
        Self { credentials: Some(credentials), ..self }
    }

    /// Has the channels of this client connect in another way than directly.
    #[must_use]
    pub fn with_transport(self, transport: Transport) -> Self {
        Self { transport: Some(Arc::new(transport)), ..self }
    }

    /// What [`Self::with_transport`] has set.
    pub fn transport(&self) -> Option<&Transport> {
        self.transport.as_deref()
    }

    /// The headers that authenticate a request which is sent now. There are none for a certificate, which the connection has.
    ///
    /// # Errors
    /// The credentials cannot be read, or have ended.
    pub async fn request_headers(&self) -> std::io::Result<http::HeaderMap> {
        match &self.credentials {
            Some(credentials) => credentials.headers().await,
            None => Ok(http::HeaderMap::new()),
        }
    }

    /// Reads an identity from files. When the files are replaced, new connections use the new certificate.
    ///
    /// # Errors
    /// A file cannot be read.
    pub fn read(certificate: &Path, key: &Path) -> Result<Self, Error> {
        let text = |path: &Path| {
            let failed = |source| Error::File { action: "read", path: path.display().to_string(), source };
            fs::read_to_string(path).map_err(failed)
        };
        let files = Some(Files { certificate: certificate.to_owned(), key: key.to_owned() });
        let mut cert_pem = text(certificate)?;
        // If the certificate file contains the key, use that one: the key file may be from before or after a rotation.
        let key_pem = match cert_pem.find(PRIVATE_KEY) {
            Some(at) => cert_pem.split_off(at),
            None => text(key)?,
        };
        Ok(Self { cert_pem, key_pem, files, trust_file: None, credentials: None, transport: None })
    }

    /// Names the file of the authorities that its holder trusts. Servers and clients that are configured with this identity
    /// and with authorities of that file follow the file when it is replaced. They resume no sessions, which are not verified.
    #[must_use]
    pub fn with_trust_file(self, path: &Path) -> Self {
        Self { trust_file: TrustFile::read(path.to_owned()).map(Arc::new), ..self }
    }

    fn trust_file_of(&self, ca_pem: &str) -> Option<&TrustFile> {
        self.trust_file.as_deref().filter(|file| file.is_source_of(ca_pem))
    }

    /// The present content of its files, or itself if it has no files or they cannot be read.
    #[must_use]
    pub fn renewed(&self) -> Self {
        let read = self.files.as_ref().and_then(|files| Self::read(&files.certificate, &files.key).ok());
        read.map_or_else(|| self.clone(), |read| Self { trust_file: self.trust_file.clone(), ..read })
    }

    /// The validity period of the certificate.
    ///
    /// # Errors
    /// There is no valid certificate.
    pub fn validity(&self) -> Result<Validity, Error> {
        Validity::of(&certificates(&self.cert_pem)?[0])
    }

    /// The certificate, as the other side of a connection sees it.
    ///
    /// # Errors
    /// There is no certificate.
    pub fn certificate(&self) -> Result<PeerCertificate, Error> {
        PeerCertificate::from_pem(&self.cert_pem)
    }

    /// Whether the certificate is valid for `host`, a DNS name or an IP address.
    pub fn is_valid_for(&self, host: &str) -> bool {
        certificates(&self.cert_pem).is_ok_and(|chain| PeerCertificate::new(&chain[0]).is_valid_for(host))
    }

    fn parts(&self) -> Result<(Vec<CertificateDer<'static>>, PrivateKeyDer<'static>), Error> {
        let key = PrivateKeyDer::from_pem_slice(self.key_pem.as_bytes())
            .map_err(|error| Error::Pem { what: "a private key", reason: error.to_string() })?;
        Ok((certificates(&self.cert_pem)?, key))
    }
}

/// Whether clients of a server need a certificate.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ClientAuth {
    /// Clients may connect without a certificate. If they send one, it must be valid.
    Optional,
    /// The handshake fails without a valid certificate.
    Required,
}

/// The TLS configuration of a server. `alpn` lists protocols by preference, such as `h2` and `http/1.1`.
///
/// # Errors
/// A certificate or key is invalid.
pub fn server_config(
    identity: &Identity,
    client_ca_pem: &str,
    client_auth: ClientAuth,
    alpn: &[&str],
) -> Result<Arc<ServerConfig>, Error> {
    server_config_of(identity, client_verifier_of(identity, client_ca_pem, client_auth)?, alpn)
}

/// Like [`server_config`] with [`ClientAuth::Optional`], but the handshake also accepts certificates whose validity has not
/// begun. The server must check [`Validity::begins`] for each request, and allow those clients nothing but a renewal.
///
/// # Errors
/// A certificate or key is invalid.
pub fn server_config_for_renewals(
    identity: &Identity,
    client_ca_pem: &str,
    alpn: &[&str],
) -> Result<Arc<ServerConfig>, Error> {
    let verifier = early_clients::EarlyClients(client_verifier_of(identity, client_ca_pem, ClientAuth::Optional)?);
    server_config_of(identity, Arc::new(verifier), alpn)
}

/// The TLS configuration of a server that asks for no client certificate.
///
/// # Errors
/// The certificate or key is invalid.
pub fn server_config_without_client_auth(identity: &Identity, alpn: &[&str]) -> Result<Arc<ServerConfig>, Error> {
    server_config_of(identity, WebPkiClientVerifier::no_client_auth(), alpn)
}

fn client_verifier_of(
    identity: &Identity,
    client_ca_pem: &str,
    client_auth: ClientAuth,
) -> Result<Arc<dyn ClientCertVerifier>, Error> {
    match identity.trust_file_of(client_ca_pem) {
        Some(file) => Ok(Arc::new(ClientVerifier::new(file, client_ca_pem, client_auth)?)),
        None => client_verifier(client_ca_pem, client_auth),
    }
}

fn client_verifier(client_ca_pem: &str, client_auth: ClientAuth) -> Result<Arc<dyn ClientCertVerifier>, Error> {
    let verifier = WebPkiClientVerifier::builder_with_provider(Arc::new(roots(client_ca_pem)?), provider());
    let verifier = match client_auth {
        ClientAuth::Optional => verifier.allow_unauthenticated(),
        ClientAuth::Required => verifier,
    };
    verifier.build().map_err(|error| Error::Pem { what: "the client CA", reason: error.to_string() })
}

fn server_config_of(
    identity: &Identity,
    verifier: Arc<dyn ClientCertVerifier>,
    alpn: &[&str],
) -> Result<Arc<ServerConfig>, Error> {
    let mut config = ServerConfig::builder_with_provider(provider())
        .with_safe_default_protocol_versions()?
        .with_client_cert_verifier(verifier)
        .with_cert_resolver(Arc::new(ReloadingCertificate::new(identity)?));
    if identity.trust_file.is_some() {
        config.session_storage = Arc::new(rustls::server::NoServerSessionStorage {});
        config.send_tls13_tickets = 0;
    }
    config.alpn_protocols = alpn.iter().map(|name| name.as_bytes().to_vec()).collect();
    Ok(Arc::new(config))
}

/// The TLS configuration of an HTTP/2 client.
///
/// # Errors
/// A certificate or key is invalid.
pub fn client_config(ca_pem: &str, identity: Option<&Identity>) -> Result<Arc<ClientConfig>, Error> {
    let trust_file = identity.and_then(|identity| identity.trust_file_of(ca_pem));
    let builder = match trust_file {
        Some(file) => verifier::client_builder(Box::new(ServerVerifier::new(file, ca_pem)?))?,
        None => ClientConfig::builder_with_provider(provider())
            .with_safe_default_protocol_versions()?
            .with_root_certificates(roots(ca_pem)?),
    };
    let mut config = match identity.filter(|identity| !identity.cert_pem.is_empty()) {
        Some(identity) => builder.with_client_cert_resolver(Arc::new(ReloadingCertificate::new(identity)?)),
        None => builder.with_no_client_auth(),
    };
    if trust_file.is_some() {
        config.resumption = rustls::client::Resumption::disabled();
    }
    config.alpn_protocols = vec![b"h2".to_vec()];
    Ok(Arc::new(config))
}

/// The subject of a verified certificate, or `None` if it cannot be parsed.
pub fn peer_subject(certificate: &[u8]) -> Option<Peer> {
    let (_, certificate) = x509_parser::parse_x509_certificate(certificate).ok()?;
    let subject = certificate.subject();
    let common_name = subject.iter_common_name().next()?.as_str().ok()?.to_owned();
    let organizations = subject.iter_organization().filter_map(|name| name.as_str().ok()).map(str::to_owned).collect();
    Some(Peer { common_name, organizations })
}

/// The subject of a client certificate: the user name and its groups.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Peer {
    pub common_name: String,
    pub organizations: Vec<String>,
}

/// The verified certificate of the other side of a connection.
#[derive(Clone, Debug)]
pub struct PeerCertificate(Arc<CertificateDer<'static>>);

impl PeerCertificate {
    pub fn new(certificate: &CertificateDer<'_>) -> Self {
        Self(Arc::new(certificate.clone().into_owned()))
    }

    /// The first certificate of a text. Nothing is verified.
    ///
    /// # Errors
    /// The text holds none.
    pub fn from_pem(pem: &str) -> Result<Self, Error> {
        Ok(Self::new(&certificates(pem)?[0]))
    }

    /// `None` if it cannot be read, or has no common name.
    pub fn subject(&self) -> Option<Peer> {
        peer_subject(&self.0)
    }

    /// `None` if it cannot be read.
    pub fn validity(&self) -> Option<Validity> {
        Validity::of(&self.0).ok()
    }

    /// Its serial number in hexadecimal digits, upper case and without leading zeros; `None` if it cannot be read.
    pub fn serial_number(&self) -> Option<String> {
        let (_, certificate) = x509_parser::parse_x509_certificate(&self.0).ok()?;
        Some(certificate.serial.to_str_radix(16).to_uppercase())
    }

    /// Its DNS names and IP addresses, in their order; `None` if it has no such extension.
    pub fn names(&self) -> Option<Vec<String>> {
        let (_, certificate) = x509_parser::parse_x509_certificate(&self.0).ok()?;
        let listed = certificate.subject_alternative_name().ok()??;
        let names =
            listed.value.general_names.iter().filter_map(|name| match request::alternative_name(name).ok()?? {
                AlternativeName::Dns(name) => Some(name),
                AlternativeName::Ip(address) => Some(address.to_string()),
                AlternativeName::Email(_) | AlternativeName::Uri(_) => None,
            });
        Some(names.collect())
    }

    /// Whether it is valid for `host`, a DNS name or an IP address.
    pub fn is_valid_for(&self, host: &str) -> bool {
        let (Ok(certificate), Ok(name)) = (ParsedCertificate::try_from(&*self.0), ServerName::try_from(host)) else {
            return false;
        };
        verify_server_name(&certificate, &name).is_ok()
    }

    /// When it expires; `None` if that cannot be read.
    pub fn ends(&self) -> Option<Timestamp> {
        Validity::of(&self.0).ok().map(|validity| validity.ends)
    }

    /// Whether servers may use it: its extended key usage includes `serverAuth`, or there is none.
    pub fn allows_server_auth(&self) -> bool {
        let Ok((_, certificate)) = x509_parser::parse_x509_certificate(&self.0) else { return false };
        match certificate.extended_key_usage() {
            Ok(Some(usage)) => usage.value.any || usage.value.server_auth,
            Ok(None) => true,
            Err(_) => false,
        }
    }
}

#[expect(deprecated, reason = "ring is the only provider; it has no post-quantum key exchange")]
fn provider() -> Arc<CryptoProvider> {
    Arc::new(ring::default_provider())
}

fn certificates(pem: &str) -> Result<Vec<CertificateDer<'static>>, Error> {
    let found: Result<Vec<_>, _> = CertificateDer::pem_slice_iter(pem.as_bytes()).collect();
    match found {
        Ok(chain) if !chain.is_empty() => Ok(chain),
        Ok(_) => Err(Error::Pem { what: "certificates", reason: "no certificate found".to_owned() }),
        Err(error) => Err(Error::Pem { what: "certificates", reason: error.to_string() }),
    }
}

fn roots(pem: &str) -> Result<RootCertStore, Error> {
    let mut store = RootCertStore::empty();
    for certificate in certificates(pem)? {
        store.add(certificate)?;
    }
    Ok(store)
}
