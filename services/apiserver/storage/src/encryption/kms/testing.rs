//! A KMS plugin over a real socket, for tests. What it calls encrypted is the secret backwards, behind the name of its key.

#![allow(clippy::unwrap_used)]

use std::{path::Path, sync::Arc};

use parking_lot::Mutex;
use tokio::net::UnixListener;
use tokio_stream::wrappers::UnixListenerStream;
use tonic::{Request, Response, Status, transport::Server};

use super::api::{
    DecryptRequest, DecryptResponse, EncryptRequest, EncryptResponse, StatusRequest, StatusResponse,
    key_management_service_server::{KeyManagementService, KeyManagementServiceServer},
};

/// Clones are the same plugin.
#[derive(Clone, Default)]
pub struct TestPlugin(Arc<Mutex<State>>);

#[derive(Default)]
struct State {
    key_id: String,
    failure: Option<String>,
    decrypted: usize,
}

impl TestPlugin {
    pub fn start(socket: &Path) -> Self {
        let plugin = Self::default();
        plugin.set_key("one");
        let listener = UnixListenerStream::new(UnixListener::bind(socket).unwrap());
        let server = Server::builder().add_service(KeyManagementServiceServer::new(plugin.clone()));
        tokio::spawn(server.serve_with_incoming(listener));
        plugin
    }

    pub fn set_key(&self, id: &str) {
        self.0.lock().key_id = id.to_owned();
    }

    pub fn fail(&self, why: &str) {
        self.0.lock().failure = Some(why.to_owned());
    }

    /// How many seeds it has decrypted.
    pub fn decrypted(&self) -> usize {
        self.0.lock().decrypted
    }
}

#[tonic::async_trait]
impl KeyManagementService for TestPlugin {
    async fn status(&self, _: Request<StatusRequest>) -> Result<Response<StatusResponse>, Status> {
        let state = self.0.lock();
        let healthz = state.failure.clone().unwrap_or_else(|| "ok".to_owned());
        Ok(Response::new(StatusResponse { version: "v2".into(), healthz, key_id: state.key_id.clone() }))
    }

    async fn encrypt(&self, request: Request<EncryptRequest>) -> Result<Response<EncryptResponse>, Status> {
        let EncryptRequest { plaintext, uid } = request.into_inner();
        let key_id = self.0.lock().key_id.clone();
        let mut ciphertext = key_id.clone().into_bytes();
        ciphertext.extend(plaintext.iter().rev());
        let annotations = [("request.example.com".to_owned(), uid.into_bytes())].into();
        Ok(Response::new(EncryptResponse { ciphertext, key_id, annotations }))
    }

    async fn decrypt(&self, request: Request<DecryptRequest>) -> Result<Response<DecryptResponse>, Status> {
        let DecryptRequest { ciphertext, key_id, annotations, .. } = request.into_inner();
        self.0.lock().decrypted += 1;
        let encrypted = ciphertext.strip_prefix(key_id.as_bytes()).filter(|_| annotations.len() == 1);
        let encrypted = encrypted.ok_or_else(|| Status::invalid_argument("of another key"))?;
        Ok(Response::new(DecryptResponse { plaintext: encrypted.iter().rev().copied().collect() }))
    }
}
