//! The HTTP client for servers that are not part of Forestay: registries, S3, OpenID Connect issuers and webhooks.
//!
//! Those servers are usually tested with Go's client, so this one follows its rules for certificates, proxies and response
//! headers. Errors never contain a URL, because its query may be a credential. See docs/design/0057.
#![cfg_attr(test, allow(clippy::unwrap_used))]

mod body;
mod certificates;
mod client;
mod connector;
mod error;
mod headers;
mod proxy;
mod retry;
#[cfg(test)]
mod tests;

pub use body::{next_chunk, read_body};
pub use certificates::{ClientCertificate, ClientIdentity, system_roots};
pub use client::{Client, Options, Response};
pub use connector::{Dial, Route, Stream};
pub use error::{BoxError, Error, ErrorKind, within};
pub use headers::{basic_auth, retry_after};
pub use process_runtime::tls::Trust;
pub use proxy::{Proxies, is_loopback};
pub use retry::{Backoff, RetryPolicy, is_transient};
pub use url::{Origin, Url};
