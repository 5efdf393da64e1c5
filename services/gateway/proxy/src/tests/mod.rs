//! Tests of a whole proxy, with clients and backends on loopback.

mod access;
mod changes;
mod failover;
mod harness;
mod limits;
mod ownership;
mod protocols;
mod routing;
mod sharing;
mod tls;
mod traffic;
