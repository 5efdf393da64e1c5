//! ACME renewal information (RFC 9773), with which a CA asks for an early renewal, for example before a revocation.

use gateway_table::managed::Record;
use instant_acme::CertificateIdentifier;
use serde_json::Value;
use x509_parser::extensions::ParsedExtension;

use crate::{
    acme::Transport,
    error::Error,
    plan::{DAY, HOUR},
};

/// Applies after an error, and if the CA sends no `Retry-After`.
pub const CHECK_INTERVAL: i64 = 6 * HOUR;

/// Returns the suggested time of renewal, or 0 if there is none, and the seconds until the next check.
pub async fn check(transport: &Transport, record: &Record) -> Result<(i64, i64), Error> {
    let (directory, _) = transport.get_json(&record.issuer).await?;
    let Some((base, id)) = directory["renewalInfo"].as_str().zip(identifier(&record.chain_pem)) else {
        return Ok((0, 7 * DAY));
    };
    let (response, delay) = transport.get_json(&format!("{}/{id}", base.trim_end_matches('/'))).await?;
    let time = time_in(&response["suggestedWindow"], &id.serial)
        .ok_or(Error::Protocol("suggested an invalid renewal window"))?;
    Ok((time, delay.unwrap_or(CHECK_INTERVAL).clamp(HOUR, DAY)))
}

/// The certificate that an order replaces. Retries omit it, because the CA may have rejected it.
pub fn replaced(record: &Record) -> Option<CertificateIdentifier<'static>> {
    let applies = record.suggested_renewal > 0 && record.attempts == 1 && record.issuer == record.attempted_issuer;
    identifier(&record.chain_pem).filter(|_| applies)
}

fn identifier(chain_pem: &str) -> Option<CertificateIdentifier<'static>> {
    let (_, pem) = x509_parser::pem::parse_x509_pem(chain_pem.as_bytes()).ok()?;
    let leaf = pem.parse_x509().ok()?;
    let key = leaf.extensions().iter().find_map(|extension| match extension.parsed_extension() {
        ParsedExtension::AuthorityKeyIdentifier(authority) => authority.key_identifier.as_ref(),
        _ => None,
    })?;
    Some(CertificateIdentifier::new(key.0.into(), leaf.raw_serial().into()))
}

/// The serial number spreads renewals over the window, and gives every check the same result.
fn time_in(window: &Value, serial: &str) -> Option<i64> {
    let bound = |name: &str| Some(proto::time::parse(window[name].as_str()?).ok()?.0);
    let (start, end) = (bound("start")?, bound("end")?);
    let offset = || serial.bytes().fold(0, |offset: i64, byte| (offset * 257 + i64::from(byte)) % (end - start));
    (start < end).then(|| (start + offset()).max(1))
}
