//! The steps of an ACME order with an HTTP-01 challenge (RFC 8555).

use std::{
    path::PathBuf,
    sync::{
        Arc,
        atomic::{AtomicI64, Ordering::Relaxed},
    },
    time::Duration,
};

use api_client::Client;
use bytes::Bytes;
use futures::future::BoxFuture;
use gateway_table::managed::{Record, secret_name};
use http::Request;
use http_client::Trust;
use instant_acme::{
    Account, AuthorizationStatus, BodyWrapper, BytesResponse, CertificateIdentifier, ChallengeType, HttpClient,
    Identifier, NewAccount, NewOrder, Order, OrderStatus, RetryPolicy,
};
use process_runtime::tls::generate_key;
use rcgen::{CertificateParams, DistinguishedName, KeyPair};

use crate::{error::Error, plan::DAY, secrets};

const RESPONSE_BYTES_MAX: usize = 256 * 1024;
const REQUEST_TIMEOUT: Duration = Duration::from_secs(30);
const POLLING: RetryPolicy = RetryPolicy::new().backoff(1.5).timeout(Duration::from_mins(2));
const UNKNOWN_ACCOUNT: &str = "urn:ietf:params:acme:error:accountDoesNotExist";

#[derive(Clone, Debug)]
pub struct Options {
    /// Whether the operator has accepted the CA's terms of service. Until then, the CA is never contacted.
    pub accept_terms: bool,
    pub email: Option<String>,
    /// The URL of the ACME directory.
    pub directory: String,
    /// The CAs that the ACME server's own certificate is checked against, instead of the system's.
    pub ca_file: Option<PathBuf>,
}

/// The HTTP client of one order.
#[derive(Clone)]
pub struct Transport {
    client: http_client::Client,
    /// The longest `Retry-After` of an error response, in seconds. instant-acme does not report it.
    retry_after: Arc<AtomicI64>,
}

impl Transport {
    pub async fn new(options: &Options, retry_after: Arc<AtomicI64>) -> Result<Self, Error> {
        let trust = match &options.ca_file {
            Some(path) => {
                let invalid = |reason| Error::CaFile { path: path.clone(), reason };
                let pem = tokio::fs::read_to_string(path).await.map_err(|error| invalid(error.to_string()))?;
                Trust::from_pem(&pem).map_err(|error| invalid(error.to_string()))?
            }
            None => Trust::Certificates(http_client::system_roots()),
        };
        // instant-acme panics on an invalid URL.
        options.directory.parse::<http::Uri>().map_err(instant_acme::Error::from)?;
        Ok(Self { client: http_client::Client::new(http_client::Options::new(trust))?, retry_after })
    }

    /// Returns an unauthenticated resource, and its `Retry-After` in seconds.
    pub async fn get_json(&self, url: &str) -> Result<(serde_json::Value, Option<i64>), Error> {
        let request = Request::get(url).header(http::header::USER_AGENT, "forestay").body(Bytes::new());
        let request = request.map_err(|_| Error::Protocol("has an invalid URL"))?;
        let response = http_client::within(REQUEST_TIMEOUT, self.client.fetch(request, RESPONSE_BYTES_MAX)).await?;
        if !response.status().is_success() {
            return Err(Error::Protocol("responded with an error status"));
        }
        let delay = http_client::retry_after(response.headers()).and_then(|delay| i64::try_from(delay.as_secs()).ok());
        Ok((serde_json::from_slice(response.body()).map_err(instant_acme::Error::from)?, delay))
    }
}

impl HttpClient for Transport {
    fn request(
        &self,
        request: Request<BodyWrapper<Bytes>>,
    ) -> BoxFuture<'static, Result<BytesResponse, instant_acme::Error>> {
        let Self { client, retry_after } = self.clone();
        let exchange = async move {
            let (parts, body) = client.send(request).await?.into_parts();
            if let Some(delay) = http_client::retry_after(&parts.headers).filter(|_| !parts.status.is_success()) {
                retry_after.fetch_max(i64::try_from(delay.as_secs()).unwrap_or(i64::MAX).min(7 * DAY), Relaxed);
            }
            let body = http_client::read_body(body, RESPONSE_BYTES_MAX).await?;
            Ok(BytesResponse { parts, body: Box::new(body) })
        };
        Box::pin(async move {
            http_client::within(REQUEST_TIMEOUT, exchange)
                .await
                .map_err(|error| instant_acme::Error::Other(Box::new(error)))
        })
    }
}

/// Places an order with the stored account, which is registered first if necessary.
pub async fn place_order(
    client: &Client,
    options: &Options,
    transport: Transport,
    host: &str,
    replaced: Option<CertificateIdentifier<'static>>,
) -> Result<Order, Error> {
    let name = format!("acme-account-{}", secret_name(&options.directory));
    let mut secret = secrets::load(client, &name).await?;
    let contact = options.email.as_ref().filter(|email| !email.is_empty()).map(|email| format!("mailto:{email}"));
    let contacts = Vec::from_iter(contact.as_deref());
    let builder = Account::builder_with_http(Box::new(transport));
    let stored = secrets::text(&secret, "credentials").to_owned();
    let (account, credentials) = if stored.is_empty() {
        let new = NewAccount {
            contact: &contacts,
            terms_of_service_agreed: options.accept_terms,
            only_return_existing: false,
        };
        let (account, credentials) = builder.create(&new, options.directory.clone(), None).await?;
        (account, Some(serde_json::to_string(&credentials).map_err(instant_acme::Error::from)?))
    } else {
        let credentials = serde_json::from_str(&stored).map_err(|_| Error::InvalidSecret(name))?;
        let account = builder.from_credentials(credentials).await?;
        let mut changed = None;
        if secrets::text(&secret, "contact") != contacts.concat() {
            match account.update_contacts(&contacts).await {
                Ok(()) => changed = Some(stored),
                Err(error) => tracing::warn!(%error, "cannot change the email address of the ACME account"),
            }
        }
        (account, changed)
    };
    if let Some(credentials) = credentials {
        secret =
            secrets::store(client, secret, vec![("credentials", credentials), ("contact", contacts.concat())]).await?;
    }
    let names = [Identifier::Dns(host.to_owned())];
    let mut request = NewOrder::new(&names);
    if let Some(replaced) = replaced {
        request = request.replaces(replaced);
    }
    let order = account.new_order(&request).await;
    if matches!(&order, Err(instant_acme::Error::Api(problem)) if problem.r#type.as_deref() == Some(UNKNOWN_ACCOUNT)) {
        // The next attempt registers again.
        secrets::store(client, secret, Vec::new()).await?;
    }
    Ok(order?)
}

/// Proves control of the host, unless the CA remembers a proof. `publish` serves the key authorization.
pub async fn authorize<F>(order: &mut Order, publish: impl FnOnce(String) -> F) -> Result<(), Error>
where
    F: Future<Output = Result<(), Error>>,
{
    let mut authorizations = order.authorizations();
    if let Some(mut authorization) = authorizations.next().await.transpose()?
        && matches!(authorization.status, AuthorizationStatus::Pending)
    {
        let mut challenge =
            authorization.challenge(ChallengeType::Http01).ok_or(Error::Protocol("offers no HTTP-01 challenge"))?;
        publish(challenge.key_authorization().as_str().to_owned()).await?;
        challenge.set_ready().await?;
    }
    let status = order.poll_ready(&POLLING).await;
    if matches!(status, Ok(OrderStatus::Ready)) {
        return Ok(());
    }
    // Only the challenge says why it failed.
    let mut authorizations = order.authorizations();
    if let Some(Ok(mut authorization)) = authorizations.next().await
        && let Ok(state) = authorization.refresh().await
        && let Some(detail) = state.challenges.iter().find_map(|challenge| challenge.error.as_ref()?.detail.clone())
    {
        return Err(Error::Validation(detail));
    }
    status?;
    Err(Error::Protocol("rejected the order without a reason"))
}

/// Obtains the certificate for a new key. The record lacks the issuer and the time of issue.
pub async fn finalize(order: &mut Order, host: &str) -> Result<Record, Error> {
    let key = generate_key()?;
    let mut parameters = CertificateParams::new([host.to_owned()])?;
    parameters.distinguished_name = DistinguishedName::new();
    let request = parameters.serialize_request(&key)?;
    order.finalize_csr(request.der()).await?;
    let chain_pem = order.poll_certificate(&POLLING).await?;
    let expires = expiry(&chain_pem, &key).ok_or(Error::Protocol("returned an invalid certificate"))?;
    Ok(Record { host: host.to_owned(), chain_pem, key_pem: key.serialize_pem(), expires, ..Record::default() })
}

fn expiry(chain_pem: &str, key: &KeyPair) -> Option<i64> {
    let (_, pem) = x509_parser::pem::parse_x509_pem(chain_pem.as_bytes()).ok()?;
    let leaf = pem.parse_x509().ok()?;
    let expires = leaf.validity().not_after.timestamp().min(u32::MAX.into());
    (*leaf.public_key().subject_public_key.data == *key.public_key_raw()).then_some(expires)
}
