//! The limits that docs/reference/gateway-proxy.md states.

use std::{num::NonZero, time::Duration};

/// The request or status line, and all headers.
pub const HEAD_BYTES_MAX: u32 = 32 * 1024;
/// Each read or write buffer.
pub const BUFFER_BYTES: usize = 32 * 1024;
pub const HEADERS_MAX: usize = 100;
pub const STREAMS_MAX: u32 = 100;
/// HTTP/2 receive windows for each stream.
pub const CLIENT_WINDOW_BYTES: u32 = 128 * 1024;
pub const BACKEND_WINDOW_BYTES: u32 = 64 * 1024;
/// The fixed costs, which `tests/bench/gateway --streams` compares with real memory. Data is charged by its size.
pub const KERNEL_SOCKET_BYTES: usize = 4 * 1024;
pub const SOCKET_BYTES: usize = KERNEL_SOCKET_BYTES + 1024;
pub const HTTP_BYTES: usize = 10 * 1024;
pub const HTTP2_BYTES: usize = 32 * 1024;
pub const TLS_BYTES: usize = 6 * 1024;
pub const REQUEST_BYTES: usize = 2 * 1024;
/// Added during a TLS handshake, and until a request has the headers of its response.
pub const WAITING_BYTES: usize = 12 * 1024;
/// File descriptors for listeners, logs and threads.
pub const OWN_FILES: u64 = 96;

#[derive(Clone, Debug)]
pub struct Options {
    /// The memory limit of the process, from which the limits on connections and requests are derived.
    pub memory_bytes_max: u64,
    pub workers: usize,
    /// Whether endpoints may be loopback addresses. Only for tests and benchmarks.
    pub allows_loopback: bool,
    pub timeouts: Timeouts,
}

#[derive(Clone, Copy, Debug)]
pub struct Timeouts {
    /// From accepting a connection to the end of the first request's headers, including the TLS handshake.
    pub first_request: Duration,
    /// From the last response to the end of the next request's headers.
    pub idle: Duration,
    /// The same, while the proxy drains.
    pub idle_draining: Duration,
    /// While the client neither sends its body nor reads the response.
    pub stalled: Duration,
    /// While a request or tunnel transfers nothing.
    pub silent: Duration,
    pub drain: Duration,
}

impl Default for Options {
    fn default() -> Self {
        Self {
            memory_bytes_max: 256 << 20,
            workers: std::thread::available_parallelism().map_or(1, NonZero::get).min(8),
            allows_loopback: false,
            timeouts: Timeouts {
                first_request: Duration::from_secs(10),
                idle: Duration::from_secs(75),
                idle_draining: Duration::from_secs(5),
                stalled: Duration::from_mins(1),
                silent: Duration::from_hours(1),
                drain: Duration::from_mins(10),
            },
        }
    }
}

impl Options {
    pub(crate) fn pooled_per_worker_max(&self) -> usize {
        self.one_for_every(512 * 1024) / self.workers.max(1)
    }

    pub(crate) fn expression_bytes_max(&self) -> usize {
        self.one_for_every(4)
    }

    fn one_for_every(&self, bytes: u64) -> usize {
        usize::try_from(self.memory_bytes_max / bytes).unwrap_or(usize::MAX)
    }
}
