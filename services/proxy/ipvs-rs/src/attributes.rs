//! Encodes and decodes netlink attributes by number and type.

use std::net::IpAddr;

use netlink_packet_core::{EmitWriter, Emitable, EncodeError, NLA_F_NESTED, Nla, NlasIterator, append_bytes};

use crate::error::Error;

pub const AF_INET: u16 = 2;
pub const AF_INET6: u16 = 10;

/// Attributes of a request.
#[derive(Clone, Debug, Default)]
pub struct Outgoing(Vec<Attribute>);

#[derive(Clone, Debug)]
enum Attribute {
    Bytes(u16, Vec<u8>),
    Nested(u16, Outgoing),
}

impl Nla for Attribute {
    fn kind(&self) -> u16 {
        match self {
            Self::Bytes(number, _) => *number,
            Self::Nested(number, _) => number | NLA_F_NESTED,
        }
    }

    fn emit_value(&self, out: &mut EmitWriter<'_>) -> Result<(), EncodeError> {
        match self {
            Self::Bytes(_, value) => append_bytes(out, value),
            Self::Nested(_, inner) => inner.emit_value(out)?,
        }
        Ok(())
    }
}

impl Emitable for Outgoing {
    fn emit_value(&self, out: &mut EmitWriter<'_>) -> Result<(), EncodeError> {
        self.0.emit_value(out)
    }
}

impl Outgoing {
    pub fn bytes(&mut self, number: u16, value: impl Into<Vec<u8>>) -> &mut Self {
        self.0.push(Attribute::Bytes(number, value.into()));
        self
    }

    pub fn u8(&mut self, number: u16, value: u8) -> &mut Self {
        self.bytes(number, [value])
    }

    pub fn u16(&mut self, number: u16, value: u16) -> &mut Self {
        self.bytes(number, value.to_ne_bytes())
    }

    /// Ports are in network byte order.
    pub fn port(&mut self, number: u16, value: u16) -> &mut Self {
        self.bytes(number, value.to_be_bytes())
    }

    pub fn u32(&mut self, number: u16, value: u32) -> &mut Self {
        self.bytes(number, value.to_ne_bytes())
    }

    /// Strings are terminated with NUL.
    pub fn text(&mut self, number: u16, value: &str) -> &mut Self {
        self.bytes(number, [value.as_bytes(), &[0]].concat())
    }

    /// Addresses of both families have sixteen bytes.
    pub fn address(&mut self, number: u16, address: IpAddr) -> &mut Self {
        let bytes = match address {
            IpAddr::V4(ip) => [&ip.octets()[..], &[0; 12]].concat(),
            IpAddr::V6(ip) => ip.octets().to_vec(),
        };
        self.bytes(number, bytes)
    }

    pub fn nested(&mut self, number: u16, inner: &Self) -> &mut Self {
        self.0.push(Attribute::Nested(number, inner.clone()));
        self
    }
}

/// Attributes of an answer.
#[derive(Clone, Debug)]
pub struct Incoming<'a> {
    /// What they describe, for error messages.
    of: &'static str,
    values: Vec<(u16, &'a [u8])>,
}

impl<'a> Incoming<'a> {
    /// # Errors
    /// Where an attribute is truncated.
    pub fn parse(of: &'static str, bytes: &'a [u8]) -> Result<Self, Error> {
        let attributes = NlasIterator::new(bytes).map_err(|error| Error::Malformed(format!("{of}: {error}")))?;
        Ok(Self { of, values: attributes.map(|attribute| (attribute.kind_bare(), attribute.value())).collect() })
    }

    pub fn get(&self, number: u16) -> Option<&'a [u8]> {
        self.values.iter().find(|(found, _)| *found == number).map(|(_, value)| *value)
    }

    /// A required attribute.
    pub fn bytes(&self, number: u16) -> Result<&'a [u8], Error> {
        self.get(number).ok_or_else(|| Error::Malformed(format!("{} without attribute {number}", self.of)))
    }

    pub fn nested(&self, number: u16, of: &'static str) -> Result<Incoming<'a>, Error> {
        Incoming::parse(of, self.bytes(number)?)
    }

    pub fn array<const N: usize>(&self, number: u16) -> Result<[u8; N], Error> {
        let bytes = self.bytes(number)?;
        bytes.get(..N).and_then(|bytes| bytes.try_into().ok()).ok_or_else(|| {
            let (of, length) = (self.of, bytes.len());
            Error::Malformed(format!("{of} with {length} bytes in attribute {number}, expected {N}"))
        })
    }

    pub fn u8(&self, number: u16) -> Result<u8, Error> {
        self.array(number).map(u8::from_ne_bytes)
    }

    pub fn u16(&self, number: u16) -> Result<u16, Error> {
        self.array(number).map(u16::from_ne_bytes)
    }

    pub fn port(&self, number: u16) -> Result<u16, Error> {
        self.array(number).map(u16::from_be_bytes)
    }

    pub fn u32(&self, number: u16) -> Result<u32, Error> {
        self.array(number).map(u32::from_ne_bytes)
    }

    pub fn u64(&self, number: u16) -> Result<u64, Error> {
        self.array(number).map(u64::from_ne_bytes)
    }

    pub fn text(&self, number: u16) -> Result<String, Error> {
        let text = self.bytes(number)?.split(|byte| *byte == 0).next().unwrap_or_default();
        Ok(String::from_utf8_lossy(text).into_owned())
    }

    pub fn address(&self, number: u16, family: u16) -> Result<IpAddr, Error> {
        match family {
            AF_INET => self.array::<4>(number).map(IpAddr::from),
            AF_INET6 => self.array::<16>(number).map(IpAddr::from),
            _ => Err(Error::Malformed(format!("{} with address family {family}", self.of))),
        }
    }
}
