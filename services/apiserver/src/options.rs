//! Configuration of an apiserver.

use apiserver_verbs::ApiOptions;

use crate::audit::AuditLog;

/// Configuration of an apiserver.
#[derive(Clone, Debug)]
pub struct Options {
    pub api: ApiOptions,
    /// Requests that may run at once. Priority levels share them and [`Options::mutating_requests_max`].
    pub requests_max: u32,
    pub mutating_requests_max: u32,
    pub audit: Option<AuditLog>,
}

impl Default for Options {
    fn default() -> Self {
        Self { api: ApiOptions::default(), requests_max: 400, mutating_requests_max: 200, audit: None }
    }
}

impl From<ApiOptions> for Options {
    fn from(api: ApiOptions) -> Self {
        Self { api, ..Self::default() }
    }
}
