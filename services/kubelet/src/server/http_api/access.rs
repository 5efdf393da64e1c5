//! Authentication and authorization of HTTP requests, as in Kubernetes' kubelet: by a certificate of the cluster's CA or a
//! bearer token, and by what the API server allows on `nodes`.

use std::time::Duration;

use api_client::Client;
use async_trait::async_trait;
use http::{HeaderMap, Method, StatusCode, header};
use moka::sync::Cache;
use process_runtime::grpc::{ConnectInfo, SYSTEM_MASTERS};
use prost::Message;
use proto::k8s::{
    authentication::v1::{TokenReview, TokenReviewSpec, UserInfo},
    authorization::v1::{ExtraValue, ResourceAttributes, SubjectAccessReview, SubjectAccessReviewSpec},
};
use sha2::{Digest, Sha256};
use tokio::sync::Semaphore;
use tracing::debug;

/// How long an answer of the API server is used.
const KEPT: Duration = Duration::from_secs(30);
/// Answers that are kept; more push out old ones.
const KEPT_MAX: u64 = 1000;
/// Concurrent TokenReviews. Anyone can cause them, and they count against this node's share of the API server.
const TOKEN_REVIEWS_MAX: usize = 4;

/// The questions that the API server answers.
#[async_trait]
pub trait Reviews: Send + Sync + 'static {
    /// Whose token this is; None if it is not valid.
    async fn user_of(&self, token: &str) -> Result<Option<UserInfo>, api_client::Error>;
    async fn is_allowed(&self, access: SubjectAccessReviewSpec) -> Result<bool, api_client::Error>;
}

#[async_trait]
impl Reviews for Client {
    async fn user_of(&self, token: &str) -> Result<Option<UserInfo>, api_client::Error> {
        let spec = TokenReviewSpec { token: token.to_owned(), ..Default::default() };
        let status = self.create(&TokenReview { spec: Some(spec), ..Default::default() }).await?.status;
        Ok(status.filter(|status| status.authenticated).and_then(|status| status.user))
    }

    async fn is_allowed(&self, access: SubjectAccessReviewSpec) -> Result<bool, api_client::Error> {
        let answer = self.create(&SubjectAccessReview { spec: Some(access), ..Default::default() }).await?;
        Ok(answer.status.is_some_and(|status| status.allowed && !status.denied))
    }
}

/// Why a request is refused: status code and text.
pub type AccessDenied = (StatusCode, String);

/// An answer of the API server. Both caches hold this type, so that their code is compiled once.
#[derive(Clone)]
enum Review {
    Token(Option<UserInfo>),
    Access { is_allowed: bool },
}

/// Decides who may send which request.
pub struct Access {
    node: String,
    reviews: Box<dyn Reviews>,
    token_reviews: Semaphore,
    /// By the digest of the token.
    users: Cache<Vec<u8>, Review>,
    /// By the encoded review.
    decisions: Cache<Vec<u8>, Review>,
}

impl Access {
    pub fn new(node: String, reviews: impl Reviews) -> Self {
        let cache = || Cache::builder().max_capacity(KEPT_MAX).time_to_live(KEPT).build();
        Self {
            node,
            reviews: Box::new(reviews),
            token_reviews: Semaphore::new(TOKEN_REVIEWS_MAX),
            users: cache(),
            decisions: cache(),
        }
    }

    /// # Errors
    /// 401 for an unknown user, 403 for one who may not do this, 500 if the API server does not say.
    pub async fn check(
        &self,
        connection: Option<&ConnectInfo>,
        headers: &HeaderMap,
        method: &Method,
        path: &str,
    ) -> Result<(), AccessDenied> {
        let user = match connection.and_then(|connection| connection.peer.as_ref()) {
            Some(peer) => UserInfo {
                username: peer.common_name.clone(),
                groups: peer.organizations.iter().cloned().chain(["system:authenticated".to_owned()]).collect(),
                ..Default::default()
            },
            None => self.user(headers).await.ok_or((StatusCode::UNAUTHORIZED, "Unauthorized".to_owned()))?,
        };
        // They get in while no API server answers, too.
        if user.groups.iter().any(|group| group == SYSTEM_MASTERS) {
            return Ok(());
        }
        let (verb, subresources) = (verb(method), subresources(path));
        for subresource in &subresources {
            let allowed = self.is_allowed(&user, verb, subresource).await.map_err(|error| {
                debug!(user = user.username, subresource, %error, "cannot authorize a request");
                let user = &user.username;
                let message = format!(
                    "Authorization error (user={user}, verb={verb}, resource=nodes, subresource={subresource})"
                );
                (StatusCode::INTERNAL_SERVER_ERROR, message)
            })?;
            if allowed {
                return Ok(());
            }
        }
        let (user, subresources) = (&user.username, subresources.join(" "));
        let message =
            format!("Forbidden (user={user}, verb={verb}, resource=nodes, subresource(s)=[{subresources}])\n");
        Err((StatusCode::FORBIDDEN, message))
    }

    /// The user whose bearer token the request has.
    async fn user(&self, headers: &HeaderMap) -> Option<UserInfo> {
        let value = headers.get(header::AUTHORIZATION)?.to_str().ok()?;
        let (scheme, token) = value.split_once(' ')?;
        let token = Some(token.trim()).filter(|token| !token.is_empty() && scheme.eq_ignore_ascii_case("bearer"))?;
        let key = Sha256::digest(token.as_bytes()).to_vec();
        if let Some(Review::Token(known)) = self.users.get(&key) {
            return known;
        }
        let _permit = self.token_reviews.acquire().await;
        match self.reviews.user_of(token).await {
            Ok(user) => {
                self.users.insert(key, Review::Token(user.clone()));
                user
            }
            Err(error) => {
                debug!(%error, "cannot review a token");
                None
            }
        }
    }

    async fn is_allowed(&self, user: &UserInfo, verb: &str, subresource: &str) -> Result<bool, api_client::Error> {
        let attributes = ResourceAttributes {
            verb: verb.to_owned(),
            version: "v1".to_owned(),
            resource: "nodes".to_owned(),
            subresource: subresource.to_owned(),
            name: self.node.clone(),
            ..Default::default()
        };
        let extra = user.extra.iter().map(|(key, value)| (key.clone(), ExtraValue { items: value.items.clone() }));
        let access = SubjectAccessReviewSpec {
            resource_attributes: Some(attributes),
            user: user.username.clone(),
            groups: user.groups.clone(),
            extra: extra.collect(),
            uid: user.uid.clone(),
            ..Default::default()
        };
        let key = access.encode_to_vec();
        if let Some(Review::Access { is_allowed }) = self.decisions.get(&key) {
            return Ok(is_allowed);
        }
        let is_allowed = self.reviews.is_allowed(access).await?;
        self.decisions.insert(key, Review::Access { is_allowed });
        Ok(is_allowed)
    }
}

fn verb(method: &Method) -> &'static str {
    match method.as_str() {
        "GET" => "get",
        "POST" => "create",
        "PUT" => "update",
        "PATCH" => "patch",
        "DELETE" => "delete",
        _ => "",
    }
}

/// The subresources of `nodes` of which one must be allowed.
fn subresources(path: &str) -> Vec<&'static str> {
    let is_below = |root: &str| path.strip_prefix(root).is_some_and(|rest| rest.is_empty() || rest.starts_with('/'));
    let special = [("/stats", "stats"), ("/metrics", "metrics"), ("/logs", "log")];
    if let Some((_, subresource)) = special.iter().find(|(root, _)| is_below(root)) {
        return vec![subresource];
    }
    let fine = [("/pods", "pods"), ("/healthz", "healthz"), ("/configz", "configz"), ("/runningpods", "pods")];
    let fine = fine.iter().find(|(root, _)| is_below(root)).map(|(_, subresource)| *subresource);
    fine.into_iter().chain(["proxy"]).collect()
}

#[cfg(test)]
pub mod tests {
    use std::sync::{
        Arc,
        atomic::{AtomicUsize, Ordering},
    };

    use process_runtime::tls::Peer;

    use super::*;

    /// Knows the token "prometheus", whose user may read metrics, and counts the questions.
    #[derive(Clone, Default)]
    pub struct FakeReviews(pub Arc<AtomicUsize>);

    #[async_trait]
    impl Reviews for FakeReviews {
        async fn user_of(&self, token: &str) -> Result<Option<UserInfo>, api_client::Error> {
            self.0.fetch_add(1, Ordering::Relaxed);
            let user = UserInfo { username: format!("system:serviceaccount:monitoring:{token}"), ..Default::default() };
            Ok((token == "prometheus").then_some(user))
        }

        async fn is_allowed(&self, access: SubjectAccessReviewSpec) -> Result<bool, api_client::Error> {
            self.0.fetch_add(1, Ordering::Relaxed);
            let attributes = access.resource_attributes.unwrap();
            assert_eq!((attributes.resource.as_str(), attributes.name.as_str()), ("nodes", "n1"));
            if access.user == "cut-off" {
                let status = api_client::error::failure(503, "ServiceUnavailable", "no master answers");
                return Err(api_client::Error::from_status(status));
            }
            Ok(attributes.verb == "get" && attributes.subresource == "metrics")
        }
    }

    #[test]
    fn each_path_needs_a_subresource_of_nodes() {
        for (path, expected) in [
            ("/metrics", "metrics"),
            ("/metrics/resource", "metrics"),
            ("/metricsx", "proxy"),
            ("/stats/summary", "stats"),
            ("/logs/", "log"),
            ("/pods", "pods proxy"),
            ("/healthz/ping", "healthz proxy"),
            ("/configz", "configz proxy"),
            ("/containerLogs/a/b/c", "proxy"),
            ("/", "proxy"),
        ] {
            assert_eq!(subresources(path).join(" "), expected, "{path}");
        }
    }

    #[tokio::test]
    async fn a_request_needs_a_known_user_with_permission() {
        let asked = FakeReviews::default();
        let access = Access::new("n1".into(), asked.clone());
        let check = async |user: &str, path: &str| {
            let (mut headers, mut connection) = (HeaderMap::new(), None);
            match user.split_once(' ') {
                Some(("certificate", name)) => {
                    let (common_name, group) = name.split_once('/').unwrap();
                    let peer = Peer { common_name: common_name.into(), organizations: vec![group.into()] };
                    let address = ([127, 0, 0, 1], 1).into();
                    connection = Some(ConnectInfo { address, peer: Some(peer), certificate: None });
                }
                _ => _ = headers.insert(header::AUTHORIZATION, user.parse().unwrap()),
            }
            let refused = access.check(connection.as_ref(), &headers, &Method::GET, path).await.err();
            let shown = refused.map_or("200".to_owned(), |(code, text)| format!("{} {text}", code.as_u16()));
            (shown.trim().to_owned(), asked.0.swap(0, Ordering::Relaxed))
        };
        let ok = |questions| ("200".to_owned(), questions);
        let unauthorized = |questions| ("401 Unauthorized".to_owned(), questions);
        assert_eq!(check("Bearer prometheus", "/metrics").await, ok(2));
        assert_eq!(check("Bearer prometheus", "/metrics/cadvisor").await, ok(0), "the answers are kept");
        assert_eq!(check("Bearer stranger", "/metrics").await, unauthorized(1));
        assert_eq!(check("Bearer stranger", "/metrics").await, unauthorized(0));
        assert_eq!(check("Basic abc", "/metrics").await, unauthorized(0));
        assert_eq!(check("", "/healthz").await, unauthorized(0));
        let (refused, questions) = check("Bearer prometheus", "/pods").await;
        let user = "system:serviceaccount:monitoring:prometheus";
        let expected = format!("403 Forbidden (user={user}, verb=get, resource=nodes, subresource(s)=[pods proxy])");
        assert_eq!((refused, questions), (expected, 2));
        assert_eq!(check("certificate jane/developers", "/metrics").await, ok(1));
        assert_eq!(check("certificate admin/system:masters", "/pods").await, ok(0));
        let (refused, _) = check("certificate cut-off/developers", "/metrics").await;
        assert!(refused.starts_with("500 Authorization error (user=cut-off"), "{refused}");
    }
}
