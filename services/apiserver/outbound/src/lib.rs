//! Connections that the API server opens: to kubelets, to the pods behind Services, and to webhooks.

#![cfg_attr(test, allow(clippy::unwrap_used))]

pub mod address;
pub mod backends;
pub mod kubelet_client;
mod kubelet_connection;
pub mod kubelet_stats;
pub mod service_client;
pub mod slow_calls;
mod stock_kubelet;
pub mod tunnels;
pub mod webhook;
