//! A webhook of a test, on loopback.

use std::{sync::Arc, time::Duration};

use apiserver_outbound::webhook::WebhookServer;
use axum::Router;
use http_body_util::BodyExt;
use parking_lot::Mutex;
use process_runtime::tls::{Ca, ClientAuth, Subject, server_config};
use serde_json::Value;
use tokio::net::TcpListener;

use crate::tests::https::serve_https;

/// A running webhook, and what it was asked.
pub struct TestWebhook {
    pub server: WebhookServer,
    seen: Arc<Mutex<Vec<Value>>>,
}

impl TestWebhook {
    /// `answer` gets the body of each request, and returns a code and the answer's body.
    pub async fn start(answer: impl Fn(&Value) -> (u16, Value) + Send + Sync + 'static) -> Self {
        let ca = Ca::create("webhook").unwrap();
        let identity = ca.issue(&Subject::server("webhook", ["127.0.0.1"]), Duration::from_secs(3600)).unwrap();
        let config = server_config(&identity, ca.cert_pem(), ClientAuth::Required, &["http/1.1"]).unwrap();
        let client = ca.issue(&Subject::client("kube-apiserver", &[]), Duration::from_secs(3600)).unwrap();
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let url = format!("https://{}/review", listener.local_addr().unwrap());
        let (seen, answer) = (Arc::<Mutex<Vec<Value>>>::default(), Arc::new(answer));
        let log = seen.clone();
        let router = Router::new().fallback(async move |request: axum::extract::Request| {
            assert_eq!(request.uri(), "/review?timeout=30s");
            let body = request.into_body().collect().await.unwrap().to_bytes();
            let body: Value = serde_json::from_slice(&body).unwrap();
            let (code, answer) = answer(&body);
            log.lock().push(body);
            (http::StatusCode::from_u16(code).unwrap(), answer.to_string())
        });
        serve_https(listener, config, router);
        let server = WebhookServer { url, ca_pem: ca.cert_pem().to_owned(), identity: Some(client) };
        Self { server, seen }
    }

    /// The requests since the last call.
    pub fn take(&self) -> Vec<Value> {
        std::mem::take(&mut *self.seen.lock())
    }
}
