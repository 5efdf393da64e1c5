//! Encodes requests and decodes answers as netlink messages.

use std::io;

use netlink_packet_core::{
    DecodeError, EmitWriter, Emitable, EncodeError, NetlinkHeader, NetlinkMessage, NetlinkPayload,
    ParseableParametrized,
};
use netlink_packet_generic::{GenlFamily, GenlHeader, GenlMessage};

use crate::{
    attributes::{Incoming, Outgoing},
    error::Error,
};

/// A request to the kernel.
#[derive(Clone, Debug)]
pub struct Request {
    pub command: u8,
    pub attributes: Outgoing,
}

impl GenlFamily for Request {
    fn family_name() -> &'static str {
        "IPVS"
    }

    fn command(&self) -> u8 {
        self.command
    }

    fn outbound_version() -> u8 {
        1
    }
}

impl Emitable for Request {
    fn emit_value(&self, out: &mut EmitWriter<'_>) -> Result<(), EncodeError> {
        self.attributes.emit_value(out)
    }
}

/// An answer of the kernel, with its attributes not yet parsed.
#[derive(Clone, Debug)]
pub struct Answer {
    command: u8,
    attributes: Vec<u8>,
}

impl Answer {
    pub fn attributes(&self) -> Result<Incoming<'_>, Error> {
        Incoming::parse("an answer", &self.attributes)
    }
}

/// The parser needs a family, although answers of the controller family have this type too.
impl GenlFamily for Answer {
    fn family_name() -> &'static str {
        Request::family_name()
    }

    fn command(&self) -> u8 {
        self.command
    }

    fn outbound_version() -> u8 {
        Request::outbound_version()
    }
}

impl ParseableParametrized<[u8], GenlHeader> for Answer {
    fn parse_with_param(bytes: &[u8], header: GenlHeader) -> Result<Self, DecodeError> {
        Ok(Self { command: header.cmd, attributes: bytes.to_vec() })
    }
}

/// Appends a request to a datagram.
///
/// # Errors
/// Returns an error if an attribute exceeds 64 KiB.
pub fn write<T>(request: T, family: u16, flags: u16, sequence: u32, datagram: &mut Vec<u8>) -> io::Result<()>
where
    T: GenlFamily + Emitable,
{
    let mut header = NetlinkHeader::default();
    (header.flags, header.sequence_number) = (flags, sequence);
    let mut message = GenlMessage::from_payload(request);
    message.set_resolved_family_id(family);
    let message = NetlinkMessage::new(header, NetlinkPayload::InnerMessage(message));
    message.emit(datagram).map_err(|error| io::Error::new(io::ErrorKind::InvalidInput, error))
}

/// Splits a datagram into its messages.
///
/// # Errors
/// Where a message is truncated or malformed.
pub fn read(datagram: &[u8]) -> Result<Vec<NetlinkMessage<GenlMessage<Answer>>>, Error> {
    let (mut rest, mut messages) = (datagram, Vec::new());
    while !rest.is_empty() {
        let message = NetlinkMessage::<GenlMessage<Answer>>::deserialize(rest);
        let message = message.map_err(|error| Error::Malformed(error.to_string()))?;
        let length = usize::try_from(message.header.length).unwrap_or(usize::MAX);
        rest = rest.get(length.next_multiple_of(4)..).unwrap_or_default();
        messages.push(message);
    }
    Ok(messages)
}
