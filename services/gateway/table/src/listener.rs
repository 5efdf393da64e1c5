//! Listeners and their certificates.

use std::{collections::BTreeMap, fmt};

use prost::{Enumeration, Message};

/// Of the listeners on a port, only the one with the most specific matching host name handles a request.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct Listener {
    #[prost(uint32, tag = "1")]
    pub port: u32,
    #[prost(enumeration = "Protocol", tag = "2")]
    pub protocol: i32,
    /// `shop.example.com`, `*.example.com`, or empty for all names.
    #[prost(string, tag = "3")]
    pub hostname: String,
    #[prost(message, optional, tag = "4")]
    pub client_validation: Option<ClientValidation>,
    /// Whether only the routes of the most specific matching host name are tried. Otherwise a request that matches none
    /// of them falls through to the routes of wildcards, and to those without a host name.
    #[prost(bool, tag = "5")]
    pub exclusive_hosts: bool,
    /// The owners of exact or wildcard names, whether or not these have routes. The most specific entry applies.
    #[prost(btree_map = "string, message", tag = "6")]
    pub reserved_hosts: BTreeMap<String, HostOwners>,
}

/// The only namespaces whose routes and certificates may serve a host name.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct HostOwners {
    #[prost(string, repeated, tag = "1")]
    pub namespaces: Vec<String>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Enumeration)]
#[repr(i32)]
pub enum Protocol {
    Http = 0,
    Https = 1,
    TlsPassthrough = 2,
    TlsTerminate = 3,
    Tcp = 4,
}

/// Validation of client certificates.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct ClientValidation {
    #[prost(bytes = "vec", tag = "1")]
    pub ca_pem: Vec<u8>,
    /// Whether clients with a missing or invalid certificate are served too.
    #[prost(bool, tag = "2")]
    pub insecure_fallback: bool,
}

/// A server certificate, and where it is presented.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct Certificate {
    #[prost(message, required, tag = "1")]
    pub key_pair: KeyPair,
    /// Keys of listeners.
    #[prost(string, repeated, tag = "2")]
    pub listeners: Vec<String>,
    /// The server names, exact or wildcard, for which it is presented, regardless of the names in the certificate.
    /// If empty, it is a default of its listeners; among several, one that is valid for the server name is preferred.
    #[prost(string, repeated, tag = "3")]
    pub hostnames: Vec<String>,
}

/// A certificate chain and its private key.
#[derive(Clone, PartialEq, Eq, Message)]
#[prost(skip_debug)]
pub struct KeyPair {
    #[prost(bytes = "vec", tag = "1")]
    pub chain_pem: Vec<u8>,
    #[prost(bytes = "vec", tag = "2")]
    pub key_pem: Vec<u8>,
}

impl fmt::Debug for KeyPair {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.debug_struct("KeyPair").finish_non_exhaustive()
    }
}
