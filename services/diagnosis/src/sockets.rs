//! The ports on which a pod listens, as its node's kernel reports them.

use std::{collections::BTreeSet, net::IpAddr};

use proto::{forestay::node::v1::Endpoint, k8s::core::v1::Pod};

use crate::{snapshot::Snapshot, steps::listed};

#[derive(Clone, Copy)]
pub struct Listeners<'a>(&'a [Endpoint]);

impl<'a> Listeners<'a> {
    /// Returns `None` if they are not known.
    pub fn of(snapshot: &'a Snapshot, pod: &Pod, protocol: &str) -> Option<Self> {
        let found = snapshot.observation(pod).filter(|found| found.has_sockets)?;
        match protocol {
            "TCP" => Some(Self(&found.listening_tcp)),
            "UDP" => Some(Self(&found.listening_udp)),
            _ => None,
        }
    }

    fn on(self, port: i32) -> impl Iterator<Item = &'a Endpoint> {
        self.0.iter().filter(move |socket| i64::from(socket.port) == i64::from(port))
    }

    pub fn is_empty(self) -> bool {
        self.0.is_empty()
    }

    /// Whether the port is open on any address, including loopback.
    pub fn has(self, port: i32) -> bool {
        self.on(port).next().is_some()
    }

    /// Whether the port is open to other pods.
    pub fn accepts(self, port: i32) -> bool {
        self.on(port).any(|socket| socket.address.parse::<IpAddr>().is_ok_and(|ip| !ip.is_loopback()))
    }

    pub fn ports(self) -> BTreeSet<u32> {
        self.0.iter().map(|socket| socket.port).collect()
    }

    /// "listens on 80, 443"
    pub fn summary(self) -> String {
        let ports: Vec<String> = self.ports().iter().map(u32::to_string).collect();
        if ports.is_empty() {
            "is not listening on any port".to_owned()
        } else {
            format!("listens on {}", listed(&ports))
        }
    }
}
