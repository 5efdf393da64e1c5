//! Calls of CRI, with their time limits and errors.

use std::{
    path::{Path, PathBuf},
    time::Duration,
};

use kubelet_host::grpc;
use prost::Message;
use tonic::{Code, Status, transport::Channel};

use crate::Error;

/// Kubernetes' `runtimeRequestTimeout`.
pub const CALL_TIMEOUT: Duration = Duration::from_secs(120);

pub const RUNTIME: &str = "runtime.v1.RuntimeService";
pub const IMAGES: &str = "runtime.v1.ImageService";

#[derive(Clone)]
pub struct Client {
    pub socket: PathBuf,
    pub channel: Channel,
}

impl Client {
    /// Connects at the first call, and again after each outage.
    pub fn new(socket: &Path) -> Self {
        Self { socket: socket.to_owned(), channel: grpc::client::connect(socket) }
    }

    pub async fn runtime<A: Message + Default>(&self, method: &'static str, request: impl Message) -> Result<A, Error> {
        self.call(RUNTIME, method, request, CALL_TIMEOUT).await
    }

    pub async fn images<A: Message + Default>(&self, method: &'static str, request: impl Message) -> Result<A, Error> {
        self.call(IMAGES, method, request, CALL_TIMEOUT).await
    }

    pub async fn call<A: Message + Default>(
        &self,
        service: &str,
        method: &'static str,
        request: impl Message,
        limit: Duration,
    ) -> Result<A, Error> {
        let answer = tokio::time::timeout(limit, grpc::client::unary(&self.channel, service, method, request)).await;
        answer.map_err(|_| Error::Timeout { what: method, limit })?.map_err(|status| self.error(&status))
    }

    pub fn error(&self, status: &Status) -> Error {
        let (socket, message) = (self.socket.display(), status.message().to_owned());
        // Only errors of the connection have a source.
        if let Some(mut cause) = std::error::Error::source(status) {
            while let Some(deeper) = cause.source() {
                cause = deeper;
            }
            return Error::Unavailable(format!("{socket}: {cause}: is containerd running?"));
        }
        match status.code() {
            Code::NotFound => Error::NotFound(message),
            Code::AlreadyExists => Error::Conflict(message),
            Code::Unavailable => Error::Unavailable(format!("{socket}: {message}")),
            Code::Unimplemented if message.starts_with("unknown service") => Error::Unavailable(format!(
                "{socket} does not serve CRI ({message}): remove \"cri\" from disabled_plugins in \
                 /etc/containerd/config.toml, restart containerd, and check its log"
            )),
            _ => Error::Refused(message),
        }
    }
}

/// For calls that remove or stop: what is gone is no error.
pub fn unless_gone<A>(answer: Result<A, Error>) -> Result<(), Error> {
    answer.map(drop).or_else(|error| if error.is_not_found() { Ok(()) } else { Err(error) })
}
