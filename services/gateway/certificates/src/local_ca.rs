//! The CA for private names. People install it in browsers, so it is constrained to those names.

use api_client::Client;
use gateway_table::managed::{LOCAL_CA_KEY, LOCAL_CA_NAME, LOCAL_CA_NAMESPACE, LOCAL_ISSUER, Record};
use process_runtime::tls::generate_key;
use proto::k8s::core::v1::{ConfigMap, Secret};
use rcgen::{
    BasicConstraints, CertificateParams, CidrSubnet, DistinguishedName, DnType, ExtendedKeyUsagePurpose,
    GeneralSubtree, IsCa, Issuer, KeyPair, KeyUsagePurpose, NameConstraints,
};
use time::{Duration, OffsetDateTime};

use crate::{error::Error, plan::PRIVATE_DOMAINS, secrets};

const PRIVATE_KEY: &str = "ca.key";
const CA_LIFETIME: Duration = Duration::days(20 * 365);
const LIFETIME: Duration = Duration::days(90);
const CLOCK_SKEW: Duration = Duration::HOUR;

/// Creates the CA unless it exists, and publishes its certificate.
pub async fn ensure(client: &Client) -> Result<(), Error> {
    let mut secret = secrets::load(client, LOCAL_CA_NAME).await?;
    if secret.data.is_empty() {
        secret = secrets::store(client, secret, generate(OffsetDateTime::now_utc())?).await?;
    }
    let data = [(LOCAL_CA_KEY.to_owned(), secrets::text(&secret, LOCAL_CA_KEY).to_owned())].into();
    match client.get::<ConfigMap>(LOCAL_CA_NAMESPACE, LOCAL_CA_NAME).await {
        Err(error) if error.is_not_found() => {
            let metadata = Some(secrets::metadata(LOCAL_CA_NAMESPACE, LOCAL_CA_NAME));
            client.create(&ConfigMap { metadata, data, ..ConfigMap::default() }).await?
        }
        stored => client.update(&ConfigMap { data, ..stored? }).await?,
    };
    Ok(())
}

fn parameters(
    names: Vec<String>,
    subject: &str,
    now: OffsetDateTime,
    lifetime: Duration,
) -> Result<CertificateParams, rcgen::Error> {
    let mut parameters = CertificateParams::new(names)?;
    parameters.distinguished_name = DistinguishedName::new();
    parameters.distinguished_name.push(DnType::CommonName, subject);
    (parameters.not_before, parameters.not_after) = (now - CLOCK_SKEW, now + lifetime);
    parameters.extended_key_usages = vec![ExtendedKeyUsagePurpose::ServerAuth];
    Ok(parameters)
}

fn generate(now: OffsetDateTime) -> Result<Vec<(&'static str, String)>, rcgen::Error> {
    let key = generate_key()?;
    let mut parameters =
        parameters(Vec::new(), &format!("Forestay local CA {}", now.unix_timestamp()), now, CA_LIFETIME)?;
    // The CA stays valid if the clock was ahead when it was created.
    parameters.not_before = now - Duration::days(365);
    parameters.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
    parameters.key_usages = vec![KeyUsagePurpose::KeyCertSign];
    parameters.name_constraints = Some(NameConstraints {
        permitted_subtrees: PRIVATE_DOMAINS.iter().map(|&domain| GeneralSubtree::DnsName(domain.to_owned())).collect(),
        excluded_subtrees: [CidrSubnet::V4([0; 4], [0; 4]), CidrSubnet::V6([0; 16], [0; 16])]
            .map(GeneralSubtree::IpAddress)
            .into(),
    });
    Ok(vec![(LOCAL_CA_KEY, parameters.self_signed(&key)?.pem()), (PRIVATE_KEY, key.serialize_pem())])
}

/// The chain ends with the CA's certificate, which shows when the CA has been replaced.
pub fn sign(ca: &Secret, host: &str, now: OffsetDateTime) -> Result<Record, Error> {
    let ca_pem = secrets::text(ca, LOCAL_CA_KEY);
    let issuer = KeyPair::from_pem(secrets::text(ca, PRIVATE_KEY))
        .and_then(|key| Issuer::from_ca_cert_pem(ca_pem, key))
        .map_err(|_| Error::InvalidSecret(LOCAL_CA_NAME.to_owned()))?;
    let key = generate_key()?;
    let mut parameters = parameters(vec![host.to_owned()], "Forestay gateway", now, LIFETIME)?;
    parameters.key_usages = vec![KeyUsagePurpose::DigitalSignature];
    parameters.is_ca = IsCa::ExplicitNoCa;
    parameters.use_authority_key_identifier_extension = true;
    Ok(Record {
        host: host.to_owned(),
        chain_pem: parameters.signed_by(&key, &issuer)?.pem() + ca_pem,
        key_pem: key.serialize_pem(),
        issuer: LOCAL_ISSUER.to_owned(),
        issued: now.unix_timestamp(),
        expires: parameters.not_after.unix_timestamp(),
        ..Record::default()
    })
}
