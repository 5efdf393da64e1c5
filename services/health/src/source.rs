//! The connections over which a cluster is examined.

use std::path::PathBuf;

use api_client::{Client, Config, Error, error::failure};
use bytes::Bytes;
use http::Request;
use http_body_util::{BodyExt as _, Limited};
use serde_json::Value;
use tonic::{Status, body::Body, transport::Channel};
use tower::ServiceExt as _;

/// The gRPC metadata key or query that asks a machine not to test its disk by writing to it.
pub const NO_SYNC_PROBE: &str = "no-sync-probe";
const RESPONSE_BYTES_MAX: usize = 4 << 20;

pub struct Source {
    /// For connections to individual masters.
    pub config: Config,
    pub channel: Channel,
    /// If this file is in a master's data directory, that master's disk is checked even while it is down.
    pub kubeconfig: Option<PathBuf>,
    /// Whether machines test their disks by writing to them, and the API server reads all objects.
    pub probes_disks: bool,
}

impl Source {
    pub fn client(&self) -> Client {
        Client::from_channel(self.channel.clone())
    }

    /// The body of a REST path, which need not be JSON.
    pub(crate) async fn get(&self, path: &str) -> Result<Bytes, Error> {
        let request = Request::get(path).body(Body::empty()).map_err(|error| Status::from_error(error.into()))?;
        let response = self.channel.clone().oneshot(request).await.map_err(|error| Status::from_error(error.into()))?;
        let code = response.status();
        let body = Limited::new(response.into_body(), RESPONSE_BYTES_MAX).collect().await;
        let body = body.map_err(Status::from_error)?.to_bytes();
        if code.is_success() {
            return Ok(body);
        }
        let (status, text) =
            (serde_json::from_slice::<Value>(&body).unwrap_or_default(), String::from_utf8_lossy(&body));
        let (reason, message) = (status["reason"].as_str(), status["message"].as_str());
        Err(Error::from_status(failure(
            code.as_u16().into(),
            reason.unwrap_or_default(),
            message.unwrap_or(text.trim()),
        )))
    }
}
