//! Changes to the kernel's virtual services, destinations and settings.

use std::{fmt, net::SocketAddr};

use crate::{
    attributes::Outgoing,
    destination::Destination,
    message::Request,
    service::{Service, Target},
    settings::{Daemon, Part, Timeouts},
};

/// Attribute numbers of a message.
pub(crate) mod number {
    pub const SERVICE: u16 = 1;
    pub const DESTINATION: u16 = 2;
    pub const DAEMON: u16 = 3;
}

/// A change to the kernel's IPVS state.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Change {
    AddService(Service),
    /// Changes a service's configuration. Its destinations and connections remain.
    SetService(Service),
    /// Also deletes its destinations. Existing connections end with their next packet.
    DeleteService(Target),
    AddDestination(Target, Destination),
    SetDestination(Target, Destination),
    DeleteDestination(Target, SocketAddr),
    /// Resets the counters of one service, or of all.
    Zero(Option<Target>),
    /// Deletes all services.
    Flush,
    SetTimeouts(Timeouts),
    StartDaemon(Daemon),
    StopDaemon(Part),
}

impl Change {
    pub(crate) fn request(&self) -> Request {
        let of_service = |service: &Outgoing| {
            let mut out = Outgoing::default();
            out.nested(number::SERVICE, service);
            out
        };
        let of_destination = |target: &Target, destination: &Outgoing| {
            let mut out = of_service(&target.attributes());
            out.nested(number::DESTINATION, destination);
            out
        };
        let of_daemon = |daemon: &Outgoing| {
            let mut out = Outgoing::default();
            out.nested(number::DAEMON, daemon);
            out
        };
        let (command, attributes) = match self {
            Self::AddService(service) => (1, of_service(&service.attributes())),
            Self::SetService(service) => (2, of_service(&service.attributes())),
            Self::DeleteService(target) => (3, of_service(&target.attributes())),
            Self::AddDestination(target, destination) => (5, of_destination(target, &destination.attributes())),
            Self::SetDestination(target, destination) => (6, of_destination(target, &destination.attributes())),
            Self::DeleteDestination(target, address) => (7, of_destination(target, &Destination::key(*address))),
            Self::StartDaemon(daemon) => (9, of_daemon(&daemon.attributes())),
            Self::StopDaemon(part) => (10, of_daemon(Outgoing::default().u32(1, part.number()))),
            Self::SetTimeouts(timeouts) => (12, timeouts.attributes()),
            Self::Zero(target) => (16, target.map(|target| of_service(&target.attributes())).unwrap_or_default()),
            Self::Flush => (17, Outgoing::default()),
        };
        Request { command, attributes }
    }

    /// Whether it concerns a destination.
    pub(crate) fn is_of_destination(&self) -> bool {
        matches!(self, Self::AddDestination(..) | Self::SetDestination(..) | Self::DeleteDestination(..))
    }
}

/// As a verb phrase: "add the service 10.96.0.1:80 TCP".
impl fmt::Display for Change {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::AddService(service) => write!(out, "add the service {} ({})", service.target, service.scheduler),
            Self::SetService(service) => write!(out, "change the service {} ({})", service.target, service.scheduler),
            Self::DeleteService(target) => write!(out, "delete the service {target}"),
            Self::AddDestination(target, destination) => {
                write!(out, "add the destination {} to the service {target}", destination.address)
            }
            Self::SetDestination(target, destination) => {
                write!(out, "change the destination {} of the service {target}", destination.address)
            }
            Self::DeleteDestination(target, address) => {
                write!(out, "delete the destination {address} from the service {target}")
            }
            Self::Zero(Some(target)) => write!(out, "zero the counters of the service {target}"),
            Self::Zero(None) => out.write_str("zero all counters"),
            Self::Flush => out.write_str("delete all services"),
            Self::SetTimeouts(_) => out.write_str("set timeouts"),
            Self::StartDaemon(daemon) => write!(out, "start the {} daemon on {}", daemon.part, daemon.interface),
            Self::StopDaemon(part) => write!(out, "stop the {part} daemon"),
        }
    }
}
