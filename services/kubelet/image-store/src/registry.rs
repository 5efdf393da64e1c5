//! Requests to one repository of one registry, as the OCI distribution specification has them.

use std::{
    collections::HashMap,
    sync::atomic::{AtomicBool, Ordering},
    time::Duration,
};

use http::{HeaderMap, HeaderValue, Method, Request, StatusCode, header};
use http_client::{Backoff, Client, ErrorKind, Origin, Response, RetryPolicy, Url, within};
use parking_lot::Mutex;
use serde::Deserialize;

use crate::{Digest, Error, Login, certs_dir::HostAccess, challenge, documents, sources::Endpoint};

/// A response may be silent for this long.
pub const READ_TIMEOUT: Duration = Duration::from_secs(60);
/// For all of a manifest, a configuration or a token.
const DOCUMENT_TIMEOUT: Duration = Duration::from_secs(120);
const RETRIES: RetryPolicy =
    RetryPolicy { first_delay: Duration::from_secs(1), attempts_max: 6, timeout: Duration::from_secs(65) };
/// Short, because the next endpoint may work.
const MIRROR_RETRIES: RetryPolicy =
    RetryPolicy { first_delay: Duration::from_millis(250), attempts_max: 3, timeout: Duration::from_secs(5) };
/// Per request. Each server in a chain of redirects may send one.
const CHALLENGES_MAX: usize = 3;
const ACCEPTED: &str = "application/vnd.oci.image.index.v1+json, application/vnd.oci.image.manifest.v1+json, \
    application/vnd.docker.distribution.manifest.list.v2+json, application/vnd.docker.distribution.manifest.v2+json, */*";

/// The value of `Authorization` for each server. No server sees that of another.
type Authorizations = HashMap<Origin, HeaderValue>;

pub struct Repository {
    client: Client,
    endpoint: Endpoint,
    registry: String,
    path: String,
    /// The pod's login for a registry, or the node's for a mirror.
    login: Option<Login>,
    authorizations: Mutex<Authorizations>,
    /// Connection failures are retried only after a response. Before that, the address is more likely wrong.
    has_responded: AtomicBool,
}

impl From<http_client::Error> for Error {
    fn from(error: http_client::Error) -> Self {
        Self(error.to_string())
    }
}

impl Repository {
    pub fn new(endpoint: Endpoint, access: HostAccess, (registry, path): (&str, &str), login: Option<&Login>) -> Self {
        Self {
            client: access.client,
            login: if endpoint.is_mirror { access.mirror_login } else { login.cloned() },
            endpoint,
            registry: registry.to_owned(),
            path: path.to_owned(),
            authorizations: Mutex::default(),
            has_responded: AtomicBool::new(false),
        }
    }

    /// The repository's name with its registry, also if this is a mirror.
    pub fn name(&self) -> String {
        format!("{}/{}", self.registry, self.path)
    }

    /// Whether requests may use a login that other pods lack.
    pub fn has_login(&self) -> bool {
        self.login.is_some() && !self.endpoint.is_mirror
    }

    /// Asks for a manifest's digest with HEAD, which Docker Hub does not count toward its rate limit. Returns `None` if it
    /// takes a GET to learn the digest or the reason for a failure.
    pub async fn resolve(&self, tag_or_digest: &str) -> Result<Option<Digest>, Error> {
        let response = self.request(Method::HEAD, &format!("manifests/{tag_or_digest}"), 0).await?;
        if !response.status().is_success() {
            return Ok(None);
        }
        let announced = response.headers().get("docker-content-digest").and_then(|value| value.to_str().ok());
        Ok([tag_or_digest].into_iter().chain(announced).find_map(|text| Digest::try_from(text.to_owned()).ok()))
    }

    /// A manifest or a configuration. `what` is "manifests/TAG" or "blobs/DIGEST".
    pub async fn document(&self, what: &str) -> Result<Vec<u8>, Error> {
        let mut backoff = self.backoff();
        loop {
            match body(self.get(what, 0).await?).await {
                Err(error) if error.is_transient() && backoff.wait(None).await => {}
                result => return Ok(result?),
            }
        }
    }

    /// Asks for the content from an offset on. A server that cannot do that answers 200, with all of it.
    pub async fn get(&self, what: &str, offset: u64) -> Result<Response, Error> {
        successful(self.request(Method::GET, what, offset).await?, &self.endpoint).await
    }

    /// Sends a request, and answers one challenge of each server on its way.
    async fn request(&self, method: Method, what: &str, offset: u64) -> Result<Response, Error> {
        let (mut url, (root, repository)) = (self.endpoint.url.clone(), self.endpoint.locate(&self.path));
        url.set_path(&format!("{root}/{repository}/{what}"));
        if self.endpoint.is_mirror {
            url.query_pairs_mut().append_pair("ns", &self.registry);
        }
        let mut authorizations = self.authorizations.lock().clone();
        let mut renewed = Authorizations::new();
        loop {
            let (server, response) = self.send(&method, &url, offset, &authorizations).await?;
            let may_answer = renewed.len() < CHALLENGES_MAX && !renewed.contains_key(&server.origin());
            if response.status() != StatusCode::UNAUTHORIZED || !may_answer {
                self.authorizations.lock().extend(renewed);
                return Ok(response);
            }
            let answer = self.answer(&server, response.headers(), &repository).await;
            let Some(answer) = answer.map_err(|error| Error(format!("failed to authorize: {error}")))? else {
                return Ok(response);
            };
            authorizations.insert(server.origin(), answer.clone());
            renewed.insert(server.origin(), answer);
        }
    }

    /// Answers the challenge of a 401. The target of a redirect gets only an anonymous token.
    async fn answer(&self, server: &Url, headers: &HeaderMap, repository: &str) -> Result<Option<HeaderValue>, Error> {
        let login = self.login.as_ref().filter(|_| server.origin() == self.endpoint.url.origin());
        let Some(url) = challenge::token_url(server, headers, repository)? else {
            return Ok(login.map(Login::basic_auth));
        };
        let authorizations = Authorizations::from_iter(login.map(|login| (url.origin(), login.basic_auth())));
        let (_, response) = self.send(&Method::GET, &url, 0, &authorizations).await?;
        if let Some(login) = login.filter(|_| matches!(response.status().as_u16(), 400 | 401 | 404 | 405)) {
            let grant = self.client.fetch(challenge::password_grant(&url, login)?, documents::BYTES_MAX);
            if let Some(granted) = within(READ_TIMEOUT, grant).await.ok().filter(|it| it.status().is_success()) {
                return challenge::bearer(granted.body()).map(Some);
            }
        }
        challenge::bearer(&body(successful(response, &self.endpoint).await?).await?).map(Some)
    }

    /// Follows redirects and retries transient failures. Returns the last URL and its response.
    async fn send(
        &self,
        method: &Method,
        url: &Url,
        offset: u64,
        authorizations: &Authorizations,
    ) -> Result<(Url, Response), Error> {
        let prepare = |url: &Url| {
            let mut request = Request::builder().method(method).header(header::ACCEPT, ACCEPTED);
            if offset > 0 {
                request = request.header(header::RANGE, format!("bytes={offset}-"));
            }
            if let Some(authorization) = authorizations.get(&url.origin()) {
                request = request.header(header::AUTHORIZATION, authorization);
            }
            Some(request)
        };
        let mut backoff = self.backoff();
        loop {
            let result = within(READ_TIMEOUT, self.client.follow(url.clone(), &prepare)).await;
            let has_responded = self.has_responded.fetch_or(result.is_ok(), Ordering::Relaxed);
            let (is_transient, delay) = match &result {
                Ok((_, response)) => {
                    (http_client::is_transient(response.status()), http_client::retry_after(response.headers()))
                }
                Err(error) if error.kind == ErrorKind::Unreachable => (has_responded, None),
                Err(error) => (error.is_transient(), None),
            };
            if !is_transient || !backoff.wait(delay).await {
                return Ok(result?);
            }
        }
    }

    fn backoff(&self) -> Backoff {
        Backoff::new(if self.endpoint.is_mirror { MIRROR_RETRIES } else { RETRIES })
    }
}

/// Of a failure only what a registry says is quoted: the server may be none, and out of the pod's own reach.
async fn successful(response: Response, endpoint: &Endpoint) -> Result<Response, Error> {
    #[derive(Deserialize)]
    struct Refusal {
        errors: Vec<Reason>,
    }
    #[derive(Deserialize)]
    struct Reason {
        message: String,
    }
    let status = response.status();
    if status.is_success() {
        return Ok(response);
    }
    let refusal = body(response).await.ok().and_then(|body| serde_json::from_slice::<Refusal>(&body).ok());
    let reason = refusal.and_then(|it| it.errors.into_iter().next()).map(|it| format!(": {:.300}", it.message));
    let remedy = match status {
        StatusCode::UNAUTHORIZED | StatusCode::FORBIDDEN if endpoint.is_mirror => {
            " (check the mirror's path and its mirror-login file on the node)"
        }
        StatusCode::UNAUTHORIZED | StatusCode::FORBIDDEN => " (check the image name and the pod's imagePullSecrets)",
        _ => "",
    };
    Err(Error(format!("{status}{}{remedy}", reason.unwrap_or_default().replace(char::is_control, " "))))
}

async fn body(response: Response) -> Result<Vec<u8>, http_client::Error> {
    within(DOCUMENT_TIMEOUT, http_client::read_body(response.into_body(), documents::BYTES_MAX)).await.map(Vec::from)
}
