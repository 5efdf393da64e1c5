//! Requests to one repository of one registry, as the OCI distribution specification has them.

use std::{sync::Arc, time::Duration};

use parking_lot::Mutex;
use reqwest::{RequestBuilder, Response, StatusCode, Url, header};
use rustls::RootCertStore;
use serde::Deserialize;

use crate::{Error, documents, sources::Endpoint};

const CONNECT_TIMEOUT: Duration = Duration::from_secs(30);
/// A response may be silent for this long.
const READ_TIMEOUT: Duration = Duration::from_secs(60);
/// For all of a manifest, a configuration or a token.
const DOCUMENT_TIMEOUT: Duration = Duration::from_secs(120);
const REDIRECTS_MAX: usize = 10;
const ACCEPTED: &str = "application/vnd.oci.image.index.v1+json, application/vnd.oci.image.manifest.v1+json, \
    application/vnd.docker.distribution.manifest.list.v2+json, application/vnd.docker.distribution.manifest.v2+json, */*";

#[derive(Clone)]
pub struct Login {
    pub username: String,
    pub password: String,
}

#[derive(Clone)]
enum Authorization {
    None,
    Basic,
    Bearer(String),
}

pub struct Repository {
    client: reqwest::Client,
    endpoint: Endpoint,
    registry: String,
    path: String,
    login: Option<Login>,
    authorization: Mutex<Authorization>,
}

/// With its causes, and without its URL: that of a redirect may have a signature.
pub fn request_error(error: reqwest::Error) -> Error {
    let error = error.without_url();
    let causes = std::iter::successors(Some(&error as &dyn std::error::Error), |error| error.source());
    Error(causes.map(ToString::to_string).collect::<Vec<_>>().join(": "))
}

impl Repository {
    /// Proxies are those of `HTTPS_PROXY`, `HTTP_PROXY` and `NO_PROXY`.
    pub fn new(
        endpoint: Endpoint,
        authorities: RootCertStore,
        (registry, path): (&str, &str),
        login: Option<&Login>,
    ) -> Result<Self, Error> {
        let tls = rustls::ClientConfig::builder_with_provider(Arc::new(rustls::crypto::ring::default_provider()));
        let tls = tls.with_safe_default_protocol_versions().map_err(|error| Error(error.to_string()))?;
        let client = reqwest::Client::builder()
            .tls_backend_preconfigured(tls.with_root_certificates(authorities).with_no_client_auth())
            .user_agent(concat!("forestay/", env!("CARGO_PKG_VERSION")))
            .redirect(reqwest::redirect::Policy::none())
            .connect_timeout(CONNECT_TIMEOUT)
            .read_timeout(READ_TIMEOUT);
        Ok(Self {
            client: if endpoint.is_loopback() { client.no_proxy() } else { client }.build().map_err(request_error)?,
            login: login.filter(|_| !endpoint.is_mirror).cloned(),
            endpoint,
            registry: registry.to_owned(),
            path: path.to_owned(),
            authorization: Mutex::new(Authorization::None),
        })
    }

    /// The repository's name with its registry, also if this is a mirror.
    pub fn name(&self) -> String {
        format!("{}/{}", self.registry, self.path)
    }

    pub fn has_login(&self) -> bool {
        self.login.is_some()
    }

    /// A manifest or a configuration. `what` is "manifests/TAG" or "blobs/DIGEST".
    pub async fn document(&self, what: &str) -> Result<Vec<u8>, Error> {
        body(self.get(what, 0).await?).await
    }

    /// Asks for the content from an offset on. A server that cannot do that answers 200, with all of it.
    pub async fn get(&self, what: &str, offset: u64) -> Result<Response, Error> {
        let mut url = self.endpoint.url.clone();
        url.set_path(&format!("v2/{}/{what}", self.path));
        if self.endpoint.is_mirror {
            url.query_pairs_mut().append_pair("ns", &self.registry);
        }
        let authorize = |request: RequestBuilder| match self.authorization.lock().clone() {
            Authorization::None => request,
            Authorization::Basic => self.with_login(request),
            Authorization::Bearer(token) => request.bearer_auth(token),
        };
        let mut response = self.follow(&url, offset, &authorize).await?;
        if response.status() == StatusCode::UNAUTHORIZED && response.url().origin() == url.origin() {
            let authorization = self.answer(&response).await?;
            *self.authorization.lock() = authorization;
            response = self.follow(&url, offset, &authorize).await?;
        }
        successful(response).await
    }

    /// Follows redirects, and authorizes only the requests to the first server. reqwest would also authorize the second
    /// request to another one.
    async fn follow(
        &self,
        first: &Url,
        offset: u64,
        authorize: &(dyn Fn(RequestBuilder) -> RequestBuilder + Sync),
    ) -> Result<Response, Error> {
        let mut url = first.clone();
        for _ in 0..=REDIRECTS_MAX {
            let mut request = self.client.get(url.clone()).header(header::ACCEPT, ACCEPTED);
            if offset > 0 {
                request = request.header(header::RANGE, format!("bytes={offset}-"));
            }
            let request = if url.origin() == first.origin() { authorize(request) } else { request };
            let response = request.send().await.map_err(request_error)?;
            let location = response.headers().get(header::LOCATION).filter(|_| response.status().is_redirection());
            match location.and_then(|location| url.join(location.to_str().ok()?).ok()) {
                Some(next) => url = next,
                None => return Ok(response),
            }
        }
        Err(Error(format!("more than {REDIRECTS_MAX} redirects")))
    }

    fn with_login(&self, request: RequestBuilder) -> RequestBuilder {
        match &self.login {
            Some(Login { username, password }) => request.basic_auth(username, Some(password)),
            None => request,
        }
    }

    /// Answers the challenge of a 401.
    async fn answer(&self, refusal: &Response) -> Result<Authorization, Error> {
        let headers = refusal.headers().get_all(header::WWW_AUTHENTICATE);
        let bearer =
            (headers.iter().filter_map(|value| http_auth::parse_challenges(value.to_str().ok()?).ok()).flatten())
                .find(|challenge| challenge.scheme.eq_ignore_ascii_case("bearer"));
        let Some(bearer) = bearer else { return Ok(Authorization::Basic) };
        let parameter = |wanted: &str| {
            bearer.params.iter().find(|(name, _)| name.eq_ignore_ascii_case(wanted)).map(|it| it.1.to_unescaped())
        };
        let realm = parameter("realm").and_then(|realm| Url::parse(&realm).ok());
        let realm = realm.filter(|realm| realm.scheme() == "https" || self.endpoint.url.scheme() == "http");
        let mut realm = realm.ok_or_else(|| Error("the registry names no server with HTTPS for its tokens".into()))?;
        let scope = ("scope", format!("repository:{}:pull", self.path));
        realm
            .query_pairs_mut()
            .extend_pairs(parameter("service").map(|service| ("service", service)).into_iter().chain([scope]));

        #[derive(Deserialize)]
        struct Granted {
            token: Option<String>,
            access_token: Option<String>,
        }
        let granted = async {
            let response = self.follow(&realm, 0, &|request| self.with_login(request)).await?;
            let granted = serde_json::from_slice(&body(successful(response).await?).await?);
            let token = granted.ok().and_then(|it: Granted| it.token.filter(|it| !it.is_empty()).or(it.access_token));
            token.ok_or_else(|| Error("the answer has no token".into()))
        };
        granted.await.map(Authorization::Bearer).map_err(|error| Error(format!("failed to authorize: {error}")))
    }
}

/// Of a failure only what a registry says is quoted: the server may be none, and out of the pod's own reach.
async fn successful(response: Response) -> Result<Response, Error> {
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
        StatusCode::UNAUTHORIZED | StatusCode::FORBIDDEN => " (check the image's name, and the pod's imagePullSecrets)",
        _ => "",
    };
    Err(Error(format!("{status}{}{remedy}", reason.unwrap_or_default().replace(char::is_control, " "))))
}

async fn body(mut response: Response) -> Result<Vec<u8>, Error> {
    let read = async {
        let mut bytes = Vec::new();
        while let Some(chunk) = response.chunk().await.map_err(request_error)? {
            if bytes.len() + chunk.len() > documents::BYTES_MAX {
                return Err(Error(format!("the answer has more than {} MiB", documents::BYTES_MAX >> 20)));
            }
            bytes.extend_from_slice(&chunk);
        }
        Ok(bytes)
    };
    let late = |_| Error(format!("the answer took longer than {DOCUMENT_TIMEOUT:?}"));
    tokio::time::timeout(DOCUMENT_TIMEOUT, read).await.map_err(late)?
}
