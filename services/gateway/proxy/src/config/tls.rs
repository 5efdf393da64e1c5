//! rustls configurations for listeners and backends.

use std::sync::{
    Arc, LazyLock,
    atomic::{AtomicU64, Ordering::Relaxed},
};

use gateway_table::{self as table, Protocol};
use rustls::{
    CertificateError, ClientConfig, DigitallySignedStruct, DistinguishedName, RootCertStore, ServerConfig,
    SignatureScheme,
    client::{
        Resumption,
        danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier},
        verify_server_cert_signed_by_trust_anchor, verify_server_name,
    },
    crypto::{self, CryptoProvider},
    pki_types::{CertificateDer, PrivateKeyDer, ServerName, UnixTime, pem::PemObject},
    server::{
        NoServerSessionStorage, ParsedCertificate, ResolvesServerCertUsingSni, WebPkiClientVerifier,
        danger::{ClientCertVerified, ClientCertVerifier},
    },
    sign::{CertifiedKey, SingleCertAndKey},
};

use super::{Invalid, index::patterns};

#[expect(deprecated, reason = "ring is the only provider; it has no post-quantum key exchange")]
pub(crate) static PROVIDER: LazyLock<Arc<CryptoProvider>> =
    LazyLock::new(|| Arc::new(crypto::ring::default_provider()));
static SYSTEM_CAS: LazyLock<Arc<RootCertStore>> = LazyLock::new(|| {
    let mut roots = RootCertStore::empty();
    roots.add_parsable_certificates(rustls_native_certs::load_native_certs().certs);
    Arc::new(roots)
});

pub struct Listener {
    pub source: table::Listener,
    /// Without a certificate. `None` if the settings are invalid.
    pub tls: Option<ServerConfig>,
}

pub(super) struct Certificate {
    pub key: Arc<CertifiedKey>,
    pub listeners: Vec<String>,
    pub patterns: Vec<Arc<str>>,
}

pub struct BackendTls {
    pub(super) source: table::BackendTls,
    /// Keeps connections that were verified under other settings apart in the pool.
    pub id: u64,
    pub config: Arc<ClientConfig>,
    pub server_name: Option<ServerName<'static>>,
}

impl Listener {
    /// `None` for a protocol of a later release.
    pub fn protocol(&self) -> Option<Protocol> {
        Protocol::try_from(self.source.protocol).ok()
    }
}

impl Certificate {
    pub fn new(source: table::Certificate) -> Result<Self, Invalid> {
        Ok(Self {
            key: certified_key(&source.key_pair)?,
            patterns: patterns(&source.hostnames),
            listeners: source.listeners,
        })
    }

    /// Unix seconds.
    pub fn expiry(&self) -> Option<i64> {
        let (_, leaf) = x509_parser::parse_x509_certificate(self.key.cert.first()?).ok()?;
        Some(leaf.validity().not_after.timestamp())
    }
}

fn certified_key(pair: &table::KeyPair) -> Result<Arc<CertifiedKey>, Invalid> {
    let chain = CertificateDer::pem_slice_iter(&pair.chain_pem).collect::<Result<_, _>>()?;
    // The parser's error may quote the key.
    let key = PrivateKeyDer::from_pem_slice(&pair.key_pem).map_err(|_| "the private key is not valid PEM")?;
    Ok(Arc::new(CertifiedKey::from_der(chain, key, &PROVIDER)?))
}

fn roots(pem: &[u8]) -> Result<Arc<RootCertStore>, Invalid> {
    let mut roots = RootCertStore::empty();
    for certificate in CertificateDer::pem_slice_iter(pem) {
        roots.add(certificate?)?;
    }
    Ok(Arc::new(roots))
}

pub(super) fn has_name(certificate: &CertificateDer<'_>, name: &str) -> bool {
    let (Ok(certificate), Ok(name)) = (ParsedCertificate::try_from(certificate), ServerName::try_from(name)) else {
        return false;
    };
    verify_server_name(&certificate, &name).is_ok()
}

pub(super) fn server_config(source: &table::Listener) -> Result<ServerConfig, Invalid> {
    let verifier: Arc<dyn ClientCertVerifier> = match &source.client_validation {
        None => WebPkiClientVerifier::no_client_auth(),
        Some(validation) if validation.insecure_fallback => Arc::new(AnyClient),
        Some(validation) => {
            WebPkiClientVerifier::builder_with_provider(roots(&validation.ca_pem)?, PROVIDER.clone()).build()?
        }
    };
    let mut config = ServerConfig::builder_with_provider(PROVIDER.clone())
        .with_safe_default_protocol_versions()?
        .with_client_cert_verifier(verifier)
        .with_cert_resolver(Arc::new(ResolvesServerCertUsingSni::new()));
    if source.protocol() == Protocol::Https {
        config.alpn_protocols = vec![b"h2".to_vec(), b"http/1.1".to_vec(), b"http/1.0".to_vec()];
    }
    config.session_storage = Arc::new(NoServerSessionStorage {});
    // A resumed session would skip the validation of a client certificate that has expired since.
    if source.client_validation.is_none() {
        config.ticketer = crypto::ring::Ticketer::new()?;
    }
    Ok(config)
}

impl BackendTls {
    pub(super) fn new(source: table::BackendTls, is_http2: bool) -> Result<Self, Invalid> {
        static NEXT_ID: AtomicU64 = AtomicU64::new(0);
        let verifier = BackendVerifier {
            roots: match (source.skip_verification, source.system_cas) {
                (true, _) => None,
                (false, true) => Some(SYSTEM_CAS.clone()),
                (false, false) => Some(roots(&source.ca_pem)?),
            },
            dns_names: source.dns_names.clone(),
            uris: source.uris.clone(),
        };
        let mut config = ClientConfig::builder_with_provider(PROVIDER.clone())
            .with_safe_default_protocol_versions()?
            .dangerous()
            .with_custom_certificate_verifier(Arc::new(verifier))
            .with_no_client_auth();
        if let Some(pair) = &source.client_certificate {
            config.client_auth_cert_resolver = Arc::new(SingleCertAndKey::from(certified_key(pair)?));
        }
        if is_http2 {
            config.alpn_protocols = vec![b"h2".to_vec()];
        }
        config.resumption = Resumption::disabled();
        let server_name =
            (!source.server_name.is_empty()).then(|| source.server_name.clone().try_into()).transpose()?;
        Ok(Self { source, id: NEXT_ID.fetch_add(1, Relaxed), config: Arc::new(config), server_name })
    }
}

/// Both verifiers leave handshake signatures to rustls. If every certificate is accepted, a signature proves nothing, and
/// checking it would reject X.509 v1 certificates, which rustls cannot parse.
macro_rules! verify_signatures {
    () => {
        fn verify_tls12_signature(
            &self,
            message: &[u8],
            certificate: &CertificateDer<'_>,
            signed: &DigitallySignedStruct,
        ) -> Result<HandshakeSignatureValid, rustls::Error> {
            if self.accepts_all() {
                return Ok(HandshakeSignatureValid::assertion());
            }
            crypto::verify_tls12_signature(message, certificate, signed, &PROVIDER.signature_verification_algorithms)
        }

        fn verify_tls13_signature(
            &self,
            message: &[u8],
            certificate: &CertificateDer<'_>,
            signed: &DigitallySignedStruct,
        ) -> Result<HandshakeSignatureValid, rustls::Error> {
            if self.accepts_all() {
                return Ok(HandshakeSignatureValid::assertion());
            }
            crypto::verify_tls13_signature(message, certificate, signed, &PROVIDER.signature_verification_algorithms)
        }

        fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
            PROVIDER.signature_verification_algorithms.supported_schemes()
        }
    };
}

/// A BackendTLSPolicy can require other names than the one that is sent as SNI.
#[derive(Debug)]
struct BackendVerifier {
    /// `None` accepts every certificate.
    roots: Option<Arc<RootCertStore>>,
    dns_names: Vec<String>,
    uris: Vec<String>,
}

impl BackendVerifier {
    fn accepts_all(&self) -> bool {
        self.roots.is_none()
    }
}

impl ServerCertVerifier for BackendVerifier {
    fn verify_server_cert(
        &self,
        leaf: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        server_name: &ServerName<'_>,
        _ocsp: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, rustls::Error> {
        let Some(roots) = &self.roots else { return Ok(ServerCertVerified::assertion()) };
        let parsed = ParsedCertificate::try_from(leaf)?;
        let algorithms = PROVIDER.signature_verification_algorithms.all;
        verify_server_cert_signed_by_trust_anchor(&parsed, roots, intermediates, now, algorithms)?;
        if self.dns_names.is_empty() && self.uris.is_empty() {
            return verify_server_name(&parsed, server_name).map(|()| ServerCertVerified::assertion());
        }
        let names = webpki::EndEntityCert::try_from(leaf).map_err(|_| CertificateError::BadEncoding)?;
        let is_named =
            self.dns_names.iter().any(|name| has_name(leaf, name) || names.valid_dns_names().any(|own| own == name))
                || self.uris.iter().any(|uri| names.valid_uri_names().any(|own| own == uri));
        if is_named { Ok(ServerCertVerified::assertion()) } else { Err(CertificateError::NotValidForName.into()) }
    }

    verify_signatures!();
}

/// Requests a client certificate, but accepts any or none.
#[derive(Debug)]
struct AnyClient;

impl AnyClient {
    fn accepts_all(&self) -> bool {
        true
    }
}

impl ClientCertVerifier for AnyClient {
    fn client_auth_mandatory(&self) -> bool {
        false
    }

    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        &[]
    }

    fn verify_client_cert(
        &self,
        _: &CertificateDer<'_>,
        _: &[CertificateDer<'_>],
        _: UnixTime,
    ) -> Result<ClientCertVerified, rustls::Error> {
        Ok(ClientCertVerified::assertion())
    }

    verify_signatures!();
}
