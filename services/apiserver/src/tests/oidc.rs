//! Users of an OpenID Connect issuer, which the test runs on loopback.

use std::{convert::Infallible, time::Duration};

use apiserver_auth::{
    authentication::AuthenticationOptions,
    tokens::{discovery, oidc::OidcOptions, signing_keys::SigningKeys},
};
use futures::FutureExt;
use http::{Request, Response};
use hyper::service::service_fn;
use hyper_util::rt::TokioIo;
use process_runtime::tls::{self, Ca, ClientAuth, Subject};
use serde_json::{Value, json};
use tokio::net::TcpListener;
use tokio_rustls::TlsAcceptor;

use super::*;

/// Starts an issuer that is busy at first, and redirects to its keys. Returns its URL, the authority of its certificate, and its keys.
async fn issuer() -> (String, String, SigningKeys) {
    let ca = Ca::create("issuer").unwrap();
    let identity = ca.issue(&Subject::server("issuer", ["127.0.0.1"]), Duration::from_secs(3600)).unwrap();
    let config = tls::server_config(&identity, ca.cert_pem(), ClientAuth::Optional, &["http/1.1"]).unwrap();
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("https://{}", listener.local_addr().unwrap());
    let keys = SigningKeys::new(Arc::new(MemoryStore::new()));
    keys.load(process_runtime::clock::system().now()).await.unwrap();
    let (issuer, published) = (url.clone(), keys.clone());
    let is_busy = Arc::new(std::sync::atomic::AtomicBool::new(true));
    tokio::spawn(async move {
        loop {
            let stream = TlsAcceptor::from(config.clone()).accept(listener.accept().await.unwrap().0).await.unwrap();
            let (issuer, keys, is_busy) = (issuer.clone(), published.clone(), is_busy.clone());
            let service = service_fn(move |request: Request<hyper::body::Incoming>| {
                let document = match request.uri().path() {
                    "/keys" => discovery::public_keys(&keys.current()),
                    "/.well-known/openid-configuration" => {
                        discovery::configuration(&issuer, &format!("{issuer}/moved"), &keys.current())
                    }
                    _ => Value::Null,
                };
                let response = match request.uri().path() {
                    _ if is_busy.swap(false, std::sync::atomic::Ordering::Relaxed) => Response::builder().status(503),
                    "/moved" => Response::builder().status(302).header("location", "/keys"),
                    _ => Response::builder(),
                };
                async move {
                    Ok::<_, Infallible>(response.header("connection", "close").body(document.to_string()).unwrap())
                }
            });
            let _ = hyper::server::conn::http1::Builder::new().serve_connection(TokioIo::new(stream), service).await;
        }
    });
    (url, ca.cert_pem().to_owned(), keys)
}

#[tokio::test]
async fn a_user_of_the_issuer_logs_in_with_the_groups_of_the_token() {
    let (issuer_url, ca_pem, keys) = issuer().await;
    let oidc = OidcOptions {
        issuer_url: issuer_url.clone(),
        client_id: "cluster".into(),
        username_claim: "email".into(),
        username_prefix: None,
        groups_claim: "groups".into(),
        groups_prefix: "oidc:".into(),
        required_claims: Default::default(),
        signing_algs: vec!["ES256".into()],
        ca_pem: Some(ca_pem),
    };
    oidc.check().unwrap();
    let authentication = AuthenticationOptions { oidc: Some(oidc), ..Default::default() };
    let cluster = cluster_with(crate::ApiOptions { authentication, ..Default::default() }.into()).await;
    let expires = cluster.api().now_seconds() + 600;
    let claims = |audience: &str| json!({ "iss": issuer_url, "aud": audience, "exp": expires, "email": "jane@example.com", "groups": ["devs"] });
    let key = keys.current();
    let token = |audience: &str| key.signing().unwrap().sign(&claims(audience)).unwrap();
    // A client that disconnects does not cancel the fetch of the keys.
    assert!(cluster.api().authentication.verify_token(&token("cluster"), cluster.api()).now_or_never().is_none());
    let jane = cluster.api().authentication.verify_token(&token("cluster"), cluster.api()).await.unwrap().user.clone();
    assert_eq!(jane.user, "jane@example.com");
    assert_eq!(jane.groups, ["oidc:devs", "system:authenticated"]);
    assert_eq!(cluster.api().authentication.verify_token(&token("mail"), cluster.api()).await.unwrap_err().code(), 401);
    // The issuer has not signed this.
    let other = SigningKeys::new(Arc::new(MemoryStore::new()));
    other.load(process_runtime::clock::system().now()).await.unwrap();
    let forged = other.current().signing().unwrap().sign(&claims("cluster")).unwrap();
    assert_eq!(cluster.api().authentication.verify_token(&forged, cluster.api()).await.unwrap_err().code(), 401);
}
