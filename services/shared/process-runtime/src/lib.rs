//! What any process of Forestay needs: graceful shutdown, certificates, a gRPC server, a clock, telemetry,
//! and the one table of ports and directories. It knows nothing of objects.
#![cfg_attr(test, allow(clippy::unwrap_used))]

pub mod api_proxy;
pub mod clock;
pub mod connection_limit;
pub mod drain;
pub mod file_descriptors;
pub mod grpc;
pub mod hpack;
pub mod long_running;
pub mod message_size;
pub mod name_service;
pub mod permissions;
pub mod ports_and_paths;
pub mod recent_log;
pub mod reflection;
pub mod sd_notify;
pub mod shutdown;
pub mod telemetry;
pub mod tls;
