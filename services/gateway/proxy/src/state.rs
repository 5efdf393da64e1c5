//! What the process, a worker thread and a client connection share with their requests.

use std::sync::{Arc, atomic::AtomicBool};

use http::HeaderValue;
use parking_lot::RwLock;

use crate::{
    access_log::AccessLog,
    budget::Budget,
    config::{Config, tls::Listener},
    connections::Connection,
    limits::Options,
    liveness::Liveness,
    meter::Meters,
    metrics::Metrics,
    password_queue::PasswordQueue,
    pool::Pool,
    rate_limit::RateLimiter,
};

pub struct Shared {
    pub options: Options,
    pub budget: Arc<Budget>,
    pub passwords: PasswordQueue,
    pub rates: RateLimiter,
    pub meters: Meters,
    pub liveness: Liveness,
    pub metrics: Metrics,
    pub log: AccessLog,
    pub is_draining: AtomicBool,
}

pub struct Worker {
    pub shared: Arc<Shared>,
    /// Requests take what they need and release the lock, so that long ones do not keep old tables in memory.
    pub config: RwLock<Arc<Config>>,
    pub pool: Pool,
}

pub struct Session {
    pub worker: Arc<Worker>,
    pub connection: Arc<Connection>,
    /// The listener's port, which may differ from the socket's.
    pub port: u16,
    /// The listener that the TLS handshake selected.
    pub tls: Option<Arc<Listener>>,
    pub peer_header: HeaderValue,
    pub port_header: HeaderValue,
}
