//! Certificate requests (PKCS #10). Whatever checks, shows or signs a request reads it here, so all see the same one. Pure.

use std::net::IpAddr;

use x509_parser::{
    certification_request::X509CertificationRequest,
    extensions::{GeneralName, ParsedExtension},
    oid_registry::OID_X509_SERIALNUMBER,
    prelude::FromDer,
    x509::AttributeTypeAndValue,
};

const LABEL: &str = "CERTIFICATE REQUEST";
const BEGIN: &[u8] = b"-----BEGIN";
const FIRST_LINE: &[u8] = b"-----BEGIN CERTIFICATE REQUEST-----";

/// Why a text is no certificate request.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum RequestError {
    #[error("PEM block type must be CERTIFICATE REQUEST")]
    NoBlock,
    #[error("must be one PEM block, not {0}: send only the certificate request")]
    SeveralBlocks(usize),
    #[error("x509: malformed certificate request: {0}")]
    Malformed(String),
    #[error("x509: invalid signature: {0}")]
    Signature(String),
    #[error("the subject's {0} is not valid UTF-8: create the request with `openssl req -utf8`")]
    NoText(&'static str),
}

/// A subjectAltName.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum AlternativeName {
    Dns(String),
    Email(String),
    Ip(IpAddr),
    Uri(String),
}

/// A request that its own key has signed. It has all that a certificate takes from it, and nothing changes that.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CertificateRequest {
    common_names: Vec<String>,
    organizations: Vec<String>,
    organizational_units: Vec<String>,
    serial_numbers: Vec<String>,
    names: Vec<AlternativeName>,
    /// The distinguished name in DER, from which the attributes above were read.
    pub(super) subject: Vec<u8>,
    /// The SubjectPublicKeyInfo in DER.
    pub(super) public_key: Vec<u8>,
}

impl CertificateRequest {
    /// Reads a text with exactly one PEM block. Other text may surround it, as `openssl req -text` prints it.
    ///
    /// # Errors
    /// The text has no such block or several, or the block is no request that its own key has signed.
    pub fn parse(text: &[u8]) -> Result<Self, RequestError> {
        let der = only_block(text)?;
        let (rest, request) =
            X509CertificationRequest::from_der(&der).map_err(|error| RequestError::Malformed(error.to_string()))?;
        if !rest.is_empty() {
            return Err(RequestError::Malformed("trailing data".to_owned()));
        }
        request.verify_signature().map_err(|error| RequestError::Signature(error.to_string()))?;
        let info = &request.certification_request_info;
        let shown = |value: &AttributeTypeAndValue<'_>| value.as_str().unwrap_or("?").to_owned();
        Ok(Self {
            common_names: texts(info.subject.iter_common_name(), "common name")?,
            organizations: texts(info.subject.iter_organization(), "organization")?,
            organizational_units: info.subject.iter_organizational_unit().map(shown).collect(),
            serial_numbers: info.subject.iter_by_oid(&OID_X509_SERIALNUMBER).map(shown).collect(),
            names: alternative_names(&request)?,
            subject: info.subject.as_raw().to_vec(),
            public_key: info.subject_pki.raw.to_vec(),
        })
    }

    /// The user that a client certificate would name. `None` for several common names: programs differ in which one counts.
    pub fn user(&self) -> Option<&str> {
        match self.common_names.as_slice() {
            [only] => Some(only),
            _ => None,
        }
    }

    pub fn common_names(&self) -> &[String] {
        &self.common_names
    }

    /// The groups of a user.
    pub fn organizations(&self) -> &[String] {
        &self.organizations
    }

    pub fn organizational_units(&self) -> &[String] {
        &self.organizational_units
    }

    /// Of the subject, not of the certificate.
    pub fn serial_numbers(&self) -> &[String] {
        &self.serial_numbers
    }

    /// Names of other kinds are left out, here and in the certificate.
    pub fn names(&self) -> &[AlternativeName] {
        &self.names
    }
}

/// The content of the one block. Parsers differ in where a block may begin, so every `-----BEGIN` counts, wherever it is.
fn only_block(text: &[u8]) -> Result<Vec<u8>, RequestError> {
    let mut starts = text.windows(BEGIN.len()).enumerate().filter(|(_, bytes)| *bytes == BEGIN).map(|(at, _)| at);
    let start = starts.next().ok_or(RequestError::NoBlock)?;
    match starts.count() {
        0 => {}
        more => return Err(RequestError::SeveralBlocks(more + 1)),
    }
    let (before, block) = text.split_at(start);
    if before.last().is_some_and(|byte| *byte != b'\n') || !block.starts_with(FIRST_LINE) {
        return Err(RequestError::NoBlock);
    }
    let block = pem::parse(block).ok().filter(|block| block.tag() == LABEL).ok_or(RequestError::NoBlock)?;
    Ok(block.into_contents())
}

/// Values that decide about rights: other programs may read an encoding that is unknown here.
fn texts<'a, 'der: 'a>(
    values: impl Iterator<Item = &'a AttributeTypeAndValue<'der>>,
    attribute: &'static str,
) -> Result<Vec<String>, RequestError> {
    values.map(|value| value.as_str().map(str::to_owned).map_err(|_| RequestError::NoText(attribute))).collect()
}

fn alternative_names(request: &X509CertificationRequest<'_>) -> Result<Vec<AlternativeName>, RequestError> {
    let mut names = Vec::new();
    for extension in request.requested_extensions().into_iter().flatten() {
        let ParsedExtension::SubjectAlternativeName(wanted) = extension else { continue };
        for name in &wanted.general_names {
            names.extend(alternative_name(name)?);
        }
    }
    Ok(names)
}

pub(super) fn alternative_name(name: &GeneralName<'_>) -> Result<Option<AlternativeName>, RequestError> {
    Ok(match name {
        GeneralName::DNSName(name) => Some(AlternativeName::Dns((*name).to_owned())),
        GeneralName::URI(name) => Some(AlternativeName::Uri((*name).to_owned())),
        GeneralName::RFC822Name(name) => Some(AlternativeName::Email((*name).to_owned())),
        GeneralName::IPAddress(bytes) => {
            let address = <[u8; 4]>::try_from(*bytes).map(IpAddr::from);
            let address = address.or_else(|_| <[u8; 16]>::try_from(*bytes).map(IpAddr::from));
            let malformed =
                |_| RequestError::Malformed(format!("an IP address has an invalid length of {} bytes", bytes.len()));
            Some(AlternativeName::Ip(address.map_err(malformed)?))
        }
        _ => None,
    })
}

#[cfg(test)]
mod tests {
    use rcgen::{CertificateParams, DnType, KeyPair};

    use super::*;

    fn request(user: &str) -> String {
        let mut params = CertificateParams::new(vec!["web.example".to_owned(), "10.0.0.7".to_owned()]).unwrap();
        params.distinguished_name.push(DnType::CommonName, user);
        params.distinguished_name.push(DnType::OrganizationName, "shop");
        params.serialize_request(&KeyPair::generate().unwrap()).unwrap().pem().unwrap()
    }

    fn user(text: &str) -> Result<String, RequestError> {
        CertificateRequest::parse(text.as_bytes()).map(|request| request.user().unwrap().to_owned())
    }

    #[test]
    fn a_request_is_read_with_its_subject_and_names() {
        let read = CertificateRequest::parse(request("ann").as_bytes()).unwrap();
        assert_eq!((read.user(), read.organizations()), (Some("ann"), ["shop".to_owned()].as_slice()));
        let names = [AlternativeName::Dns("web.example".into()), AlternativeName::Ip([10, 0, 0, 7].into())];
        assert_eq!(read.names(), names);
        let explained = format!("Certificate Request:\n    Data:\n{}\n", request("ann").replace('\n', "\r\n"));
        assert_eq!(user(&explained), Ok("ann".to_owned()));
    }

    #[test]
    fn anything_but_one_block_is_refused() {
        let (first, second) = (request("root"), request("ann"));
        for text in [format!(" {first}{second}"), format!("{second}{first}"), format!("{second}x{first}")] {
            assert_eq!(user(&text), Err(RequestError::SeveralBlocks(2)), "{text}");
        }
        for text in [format!(" {first}"), first.replace(" REQUEST", ""), first[..first.len() / 2].to_owned()] {
            assert_eq!(user(&text), Err(RequestError::NoBlock), "{text}");
        }
        let both = [first, second].map(|text| pem::parse(text).unwrap().into_contents()).concat();
        let trailing = Err(RequestError::Malformed("trailing data".to_owned()));
        assert_eq!(user(&pem::encode(&pem::Pem::new(LABEL, both))), trailing);
    }
}
