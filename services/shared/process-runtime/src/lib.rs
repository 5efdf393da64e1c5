//! What any process of Forestay needs: graceful shutdown, certificates, a gRPC server, a clock, telemetry,
//! and the one table of ports and directories. It knows nothing of objects.
//!
//! `stay` also uses this crate on macOS and Windows, without the parts that only servers need.
#![cfg_attr(test, allow(clippy::unwrap_used))]

#[cfg(target_os = "linux")]
pub mod api_proxy;
pub mod clock;
pub mod connection_limit;
pub mod drain;
#[cfg(unix)]
pub mod file_descriptors;
#[cfg(target_os = "linux")]
pub mod file_watch;
pub mod grpc;
mod handshake_budget;
pub mod hpack;
mod log_fields;
pub mod long_running;
pub mod machine_probe;
pub mod memory_limit;
pub mod message_size;
pub mod name_service;
#[cfg(target_os = "linux")]
pub mod permissions;
pub mod ports_and_paths;
pub mod readiness;
pub mod recent_log;
pub mod reflection;
#[cfg(target_os = "linux")]
pub mod sd_notify;
pub mod shutdown;
pub mod telemetry;
pub mod tick;
pub mod tls;
#[cfg(target_os = "linux")]
pub mod wall_clock;
pub mod write_coalescing;
