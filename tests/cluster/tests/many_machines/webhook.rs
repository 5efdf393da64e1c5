//! A webhook and aggregated API behind a pod with `hostNetwork` and the label `app=hook`. The test serves in the pod's place, as
//! its image has no TLS.

use std::{convert::Infallible, net::Ipv4Addr, time::Duration};

use base64::{Engine, prelude::BASE64_STANDARD};
use bytes::Bytes;
use http_body_util::{BodyExt, Full};
use hyper::{body::Incoming, server::conn::http1, service::service_fn};
use hyper_util::rt::TokioIo;
use process_runtime::tls::{self, Ca, ClientAuth, Subject};
use serde_json::{Value, json};

/// To a new ResourceQuota, and to requests for the group example.com.
pub const ANSWER: &str = "greetings from the hook";

/// Returns the three objects that lead to it.
pub async fn serve(beside_process: u32, address: Ipv4Addr) -> String {
    let authority = serve_https(beside_process, address).await;
    let server =
        format!("caBundle: {}, service: {{namespace: default, name: hook}}", BASE64_STANDARD.encode(authority));
    format!(
        "apiVersion: v1
kind: Service
metadata: {{name: hook}}
spec: {{selector: {{app: hook}}, ports: [{{port: 443, targetPort: 9443}}]}}
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingWebhookConfiguration
metadata: {{name: hook}}
webhooks:
- name: hook.example.com
  admissionReviewVersions: [v1]
  sideEffects: None
  clientConfig: {{{server}}}
  rules: [{{apiGroups: [''], apiVersions: [v1], operations: [CREATE], resources: [resourcequotas]}}]
---
apiVersion: apiregistration.k8s.io/v1
kind: APIService
metadata: {{name: v1.example.com}}
spec: {{group: example.com, version: v1, groupPriorityMinimum: 100, versionPriority: 10, {server}}}
"
    )
}

/// Answers every request with a refusing AdmissionReview. Returns the server's authority.
async fn serve_https(beside_process: u32, address: Ipv4Addr) -> String {
    let authority = Ca::create("hook").unwrap();
    let identity = authority.issue(&Subject::server("hook", ["hook.default.svc"]), Duration::from_secs(3600)).unwrap();
    let config = tls::server_config(&identity, authority.cert_pem(), ClientAuth::Optional, &["http/1.1"]).unwrap();
    let config = rustls::ServerConfig::builder_with_provider(config.crypto_provider().clone())
        .with_safe_default_protocol_versions()
        .unwrap()
        .with_no_client_auth()
        .with_cert_resolver(config.cert_resolver.clone());
    let acceptor = tokio_rustls::TlsAcceptor::from(std::sync::Arc::new(config));
    let bind = move || std::net::TcpListener::bind((address, 9443));
    let listener = kubelet::runtime::namespace::NetworkNamespace::of_process(beside_process).run(bind).await.unwrap();
    listener.set_nonblocking(true).unwrap();
    let listener = tokio::net::TcpListener::from_std(listener).unwrap();
    tokio::spawn(async move {
        while let Ok((connection, _)) = listener.accept().await {
            if let Ok(connection) = acceptor.accept(connection).await {
                tokio::spawn(http1::Builder::new().serve_connection(TokioIo::new(connection), service_fn(refuse)));
            }
        }
    });
    authority.cert_pem().to_owned()
}

async fn refuse(request: http::Request<Incoming>) -> Result<http::Response<Full<Bytes>>, Infallible> {
    let review: Value =
        serde_json::from_slice(&request.into_body().collect().await.unwrap().to_bytes()).unwrap_or_default();
    let response = json!({"uid": review["request"]["uid"], "allowed": false, "status": {"message": ANSWER}});
    let review = json!({"apiVersion": "admission.k8s.io/v1", "kind": "AdmissionReview", "response": response});
    Ok(http::Response::builder().header("content-type", "application/json").body(review.to_string().into()).unwrap())
}
