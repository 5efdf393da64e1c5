//! The passwords and TLS material in a Secret or ConfigMap. The latter is validated on first use.

use std::sync::OnceLock;

use gateway_table::KeyPair;
use rustls::{
    RootCertStore,
    client::verify_server_name,
    pki_types::{CertificateDer, PrivateKeyDer, ServerName, pem::PemObject},
    server::ParsedCertificate,
    sign::CertifiedKey,
};

use crate::passwords::Passwords;

/// Bounds what one object adds to a table. A bundle of all public CAs fits.
const CA_BYTES_MAX: usize = 256 << 10;
const KEY_PAIR_BYTES_MAX: usize = 32 << 10;

pub struct Credentials {
    pub passwords: Option<Box<Passwords>>,
    pair: KeyPair,
    ca_pem: Vec<u8>,
    expiry: OnceLock<Result<i64, &'static str>>,
    has_ca: OnceLock<bool>,
}

impl PartialEq for Credentials {
    fn eq(&self, other: &Self) -> bool {
        self.pair == other.pair && self.ca_pem == other.ca_pem && self.passwords == other.passwords
    }
}

impl Credentials {
    pub fn read<'a>(data: impl Fn(&str) -> Option<&'a [u8]>) -> Self {
        let [chain_pem, key_pem, ca_pem] =
            ["tls.crt", "tls.key", "ca.crt"].map(|key| data(key).unwrap_or_default().to_vec());
        Self {
            passwords: None,
            pair: KeyPair { chain_pem, key_pem },
            ca_pem,
            expiry: OnceLock::new(),
            has_ca: OnceLock::new(),
        }
    }

    /// Returns the key pair and its expiry in Unix seconds.
    pub fn key_pair(&self) -> Result<(&KeyPair, i64), &'static str> {
        self.expiry.get_or_init(|| validate(&self.pair)).map(|expiry| (&self.pair, expiry))
    }

    pub fn ca_pem(&self) -> Option<&[u8]> {
        let has_ca = self.has_ca.get_or_init(|| {
            self.ca_pem.len() <= CA_BYTES_MAX
                && matches!(RootCertStore::empty().add_parsable_certificates(certificates(&self.ca_pem)), (1.., 0))
        });
        has_ca.then_some(self.ca_pem.as_slice())
    }
}

/// Whether the certificate lists `host`, which may be a wildcard.
pub fn is_valid_for(pair: &KeyPair, host: &str) -> bool {
    let Ok(leaf) = CertificateDer::from_pem_slice(&pair.chain_pem) else { return false };
    let Ok(name) = ServerName::try_from(host.replace('*', "x")) else { return false };
    ParsedCertificate::try_from(&leaf).is_ok_and(|leaf| verify_server_name(&leaf, &name).is_ok())
}

fn certificates(pem: &[u8]) -> Vec<CertificateDer<'static>> {
    CertificateDer::pem_slice_iter(pem).collect::<Result<_, _>>().unwrap_or_default()
}

fn validate(pair: &KeyPair) -> Result<i64, &'static str> {
    if pair.chain_pem.len() + pair.key_pem.len() > KEY_PAIR_BYTES_MAX {
        return Err("tls.crt and tls.key exceed 32 KiB");
    }
    let chain = certificates(&pair.chain_pem);
    let leaf = chain.first().and_then(|leaf| x509_parser::parse_x509_certificate(leaf).ok());
    let expiry = leaf.ok_or("tls.crt does not contain a PEM certificate")?.1.validity().not_after.timestamp();
    let key = PrivateKeyDer::from_pem_slice(&pair.key_pem).map_err(|_| "tls.key does not contain a PEM private key")?;
    #[expect(deprecated, reason = "ring is the only provider; it has no post-quantum key exchange")]
    let provider = rustls::crypto::ring::default_provider();
    match CertifiedKey::from_der(chain, key, &provider) {
        Ok(_) => Ok(expiry),
        Err(rustls::Error::InconsistentKeys(_)) => Err("tls.key does not match tls.crt"),
        Err(rustls::Error::InvalidCertificate(_)) => Err("tls.crt is not a valid X.509 v3 certificate"),
        Err(_) => Err("tls.key must be an RSA (2048 to 4096 bits), P-256, P-384 or Ed25519 key"),
    }
}
