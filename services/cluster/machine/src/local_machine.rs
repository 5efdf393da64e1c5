//! This machine's identity in its cluster, and how it reaches the API and the store.

use std::{
    net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr},
    path::{Path, PathBuf},
    str::FromStr,
    sync::Arc,
};

use anyhow::Result;
use api_client::Client;
use forestay_pki::certificates::{Certificates, Holder};
use objects::ip_family::{Cidrs, Family};
use process_runtime::{
    ports_and_paths::{self, Directories},
    tls::{self, ClientTls, Servers},
};
use tokio::sync::watch;
use tonic::transport::Channel;
use tracing::info;

use crate::{host, node_name};

/// Reads or checks something that can change while the process runs, such as a cluster-wide setting.
pub type Live<T> = Arc<dyn Fn() -> T + Send + Sync>;

/// What all cluster features know about this machine. A value that only one feature needs belongs in that feature's options.
#[derive(Clone)]
pub struct LocalMachine {
    pub data_dir: PathBuf,
    /// `None` selects the name in the data directory, or the host name.
    pub node_name: Option<String>,
    pub bind_address: IpAddr,
    pub advertise_address: Option<NodeAddresses>,
    /// Follows the machine's address if no flag pins it.
    pub detected_address: Option<watch::Sender<IpAddr>>,
    /// Determines the cluster's IP families.
    pub service_cidr: Cidrs,
    pub api_port: u16,
    pub store_peer_port: u16,
    /// URLs of API servers. If empty, clients connect to this machine.
    pub servers: Vec<String>,
    /// A changing list of API servers, which overrides `servers`.
    pub known_servers: Option<Servers>,
    /// The store, if it runs in this process.
    pub store: Option<raft_store::Member>,
    /// Whether this process is a master of `up --masters`.
    pub is_supervised: bool,
}

/// A machine's address, or one of each IP family.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NodeAddresses(pub Vec<IpAddr>);

#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub enum AddressesError {
    #[error("invalid address {part:?}: expected an IP address such as 10.0.0.7")]
    Invalid { part: String },
    #[error("{other} and {address} are in the same IP family: specify at most one IPv4 and one IPv6 address")]
    SameFamily { other: IpAddr, address: IpAddr },
}

impl FromStr for NodeAddresses {
    type Err = AddressesError;

    fn from_str(text: &str) -> Result<Self, AddressesError> {
        let mut addresses: Vec<IpAddr> = Vec::new();
        for part in text.split(',') {
            let address = part.parse().map_err(|_| AddressesError::Invalid { part: part.to_owned() })?;
            if let Some(other) = addresses.iter().find(|other| Family::of(**other) == Family::of(address)) {
                return Err(AddressesError::SameFamily { other: *other, address });
            }
            addresses.push(address);
        }
        Ok(Self(addresses))
    }
}

impl From<IpAddr> for NodeAddresses {
    fn from(address: IpAddr) -> Self {
        Self(vec![address])
    }
}

impl LocalMachine {
    /// A machine on loopback with the default ports.
    pub fn on_loopback(data_dir: &Path) -> Self {
        Self {
            data_dir: data_dir.to_owned(),
            node_name: None,
            bind_address: Ipv4Addr::LOCALHOST.into(),
            advertise_address: None,
            detected_address: None,
            service_cidr: "10.96.0.0/16".parse().expect("the literal is a CIDR"),
            api_port: ports_and_paths::API.default,
            store_peer_port: ports_and_paths::STORE_PEER.default,
            servers: Vec::new(),
            known_servers: None,
            store: None,
            is_supervised: false,
        }
    }

    pub fn directories(&self) -> Directories {
        Directories::below(&self.data_dir)
    }

    pub fn certificates(&self) -> Certificates {
        Certificates::of(&self.directories())
    }

    pub fn node_name(&self) -> String {
        self.node_name.clone().unwrap_or_else(|| node_name::of(&self.directories()))
    }

    /// The address by which other machines reach this one, of the cluster's default IP family if possible.
    pub fn advertise_address(&self) -> IpAddr {
        self.advertise_addresses()[0]
    }

    /// The same, and the address of the other IP family if it was given.
    pub fn advertise_addresses(&self) -> Vec<IpAddr> {
        let default = Family::of_network(self.service_cidr.first());
        let mut addresses = self.advertise_address.clone().map(|given| given.0).unwrap_or_default();
        if addresses.is_empty() {
            let bound = (!self.bind_address.is_unspecified()).then_some(self.bind_address);
            let detected = self.detected_address.as_ref().map(|detected| *detected.borrow());
            addresses.push(bound.or(detected).unwrap_or_else(|| host::advertised_address(default)));
        }
        addresses.sort_by_key(|address| Family::of(*address) != default);
        addresses
    }

    /// The advertised address as it changes; `None` if a flag pins it.
    pub fn address_changes(&self) -> Option<watch::Receiver<IpAddr>> {
        self.detected_address.as_ref().filter(|_| self.advertise_address.is_none()).map(watch::Sender::subscribe)
    }

    /// Waits until the advertised address is another one than it is at this call.
    pub fn until_moved(&self) -> impl Future<Output = ()> + use<> {
        let changes = self.address_changes();
        async move {
            if let Some(mut changes) = changes
                && changes.changed().await.is_ok()
            {
                return;
            }
            std::future::pending().await
        }
    }

    /// Calls `take` now, and whenever the advertised address has changed.
    pub async fn on_each_address(&self, take: impl Fn()) -> std::convert::Infallible {
        loop {
            let moved = self.until_moved();
            take();
            moved.await;
        }
    }

    /// The source address of this machine's own connections to Services. Pods cannot answer to loopback.
    pub fn source_address(&self) -> IpAddr {
        let advertised = self.advertise_address();
        match advertised.is_loopback() {
            true => host::advertised_address(Family::of_network(self.service_cidr.first())),
            false => advertised,
        }
    }

    /// Logs the advertised address if it was not given.
    pub fn report_address(&self) {
        let advertised = self.advertise_address();
        if advertised.is_loopback() {
            info!(address = %advertised, "listening on loopback: other machines cannot join or reach this one");
        } else if self.advertise_address.is_none() {
            info!(address = %advertised, "advertising this address to other machines; use --advertise-address to change it");
        }
    }

    /// The URL at which other masters reach this machine's store.
    pub fn peer_url(&self) -> String {
        format!("https://{}", SocketAddr::new(self.advertise_address(), self.store_peer_port))
    }

    /// The URL of this machine's API server.
    pub fn local_server(&self) -> String {
        let address =
            if self.bind_address.is_unspecified() { IpAddr::V4(Ipv4Addr::LOCALHOST) } else { self.bind_address };
        format!("https://{}", SocketAddr::new(address, self.api_port))
    }

    /// Where to listen. On 0.0.0.0 no client of IPv6 would be heard.
    pub fn listen(&self, port: u16) -> SocketAddr {
        let is_any = self.bind_address == IpAddr::V4(Ipv4Addr::UNSPECIFIED);
        let has_ipv6 = self.service_cidr.of(Family::IPv6).is_some() && host::hears_both_families();
        SocketAddr::new(if is_any && has_ipv6 { Ipv6Addr::UNSPECIFIED.into() } else { self.bind_address }, port)
    }

    /// The API servers that this machine's roles connect to.
    pub fn servers(&self) -> Vec<String> {
        if self.servers.is_empty() { vec![self.local_server()] } else { self.servers.clone() }
    }

    /// A client of the API server with the certificate of `holder`.
    ///
    /// # Errors
    /// Where the certificate is missing.
    pub fn client_as(&self, holder: &Holder) -> Result<Client> {
        Ok(Client::from_channel(self.channel_as(holder)?))
    }

    /// A connection to the masters with the certificate of `holder`.
    ///
    /// # Errors
    /// Where the certificate is missing.
    pub fn channel_as(&self, holder: &Holder) -> Result<Channel> {
        let certificates = self.certificates();
        let tls = ClientTls { ca_pem: certificates.cluster_ca()?, identity: Some(certificates.identity(holder)?) };
        let servers = match &self.known_servers {
            Some(servers) => servers.clone(),
            None if self.store.is_some() && self.servers.is_empty() => Servers::new(&self.servers())?.in_this_process(),
            None => Servers::new(&self.servers())?,
        };
        Ok(tls::channel_to(&servers, &tls)?)
    }
}
