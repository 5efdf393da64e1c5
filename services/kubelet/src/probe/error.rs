//! Why a probe or a hook has not succeeded.

use api_client::events::ProbeFailure;

#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub enum ProbeError {
    #[error("HTTP probe failed with statuscode: {0}")]
    HttpStatus(u16),
    #[error("{0}")]
    Timeout(String),
    /// The container failed the probe in another way.
    #[error("{0}")]
    Failed(String),
    /// The probe cannot run as it is written. As in Kubernetes, that says nothing about the container.
    #[error("{0}")]
    Unknown(String),
    /// The runtime did not answer, so the container was not probed.
    #[error("{0}")]
    RuntimeUnavailable(String),
}

impl ProbeError {
    /// The cause that the Event carries.
    pub fn failure(&self) -> ProbeFailure {
        match self {
            Self::HttpStatus(code) => ProbeFailure::HttpStatus(*code),
            Self::Timeout(_) => ProbeFailure::Timeout,
            Self::Failed(_) | Self::Unknown(_) | Self::RuntimeUnavailable(_) => ProbeFailure::Other,
        }
    }
}

impl From<String> for ProbeError {
    fn from(message: String) -> Self {
        Self::Failed(message)
    }
}
