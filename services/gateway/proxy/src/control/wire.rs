//! Frames on the control socket: a 32-bit length, which carries any file descriptors, and a protobuf message.
//!
//! A node controls the proxy of the previous release during an upgrade, so this format only grows.

use std::{
    io::{self, IoSlice, IoSliceMut},
    mem::MaybeUninit,
    os::fd::{BorrowedFd, OwnedFd},
};

use gateway_table::Update;
use prost::{Message, Oneof};
use rustix::net::{
    RecvAncillaryBuffer, RecvAncillaryMessage, RecvFlags, SendAncillaryBuffer, SendAncillaryMessage, SendFlags,
    recvmsg, sendmsg,
};
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt, Interest},
    net::UnixStream,
};

/// Linux passes at most 253 descriptors in one message.
const SOCKETS_MAX: usize = 250;

#[derive(Message)]
pub struct Request {
    #[prost(oneof = "Command", tags = "1, 2, 3, 4, 5, 6, 7")]
    pub command: Option<Command>,
}

#[derive(Oneof)]
pub enum Command {
    #[prost(message, tag = "1")]
    Apply(Box<Update>),
    #[prost(message, tag = "2")]
    SetSockets(Ports),
    #[prost(message, tag = "3")]
    GetSockets(()),
    /// With the value of the `gateway` label.
    #[prost(string, tag = "4")]
    Metrics(String),
    #[prost(message, tag = "5")]
    Drain(()),
    #[prost(message, tag = "6")]
    TakeTraffic(()),
    /// With the route's `KIND/NAMESPACE/NAME`.
    #[prost(string, tag = "7")]
    Check(String),
}

/// The listener port of each attached descriptor.
#[derive(Message)]
pub struct Ports {
    #[prost(uint32, repeated, tag = "1")]
    pub ports: Vec<u32>,
}

#[derive(Message)]
pub struct Reply {
    #[prost(string, optional, tag = "1")]
    pub error: Option<String>,
    /// Problems, one in each line, or metrics.
    #[prost(string, tag = "2")]
    pub text: String,
    #[prost(message, required, tag = "3")]
    pub ports: Ports,
    /// Traffic reports, each after its length.
    #[prost(bytes = "vec", tag = "4")]
    pub reports: Vec<u8>,
}

pub async fn send(stream: &mut UnixStream, message: &impl Message, descriptors: &[BorrowedFd<'_>]) -> io::Result<()> {
    let payload = message.encode_to_vec();
    let length = u32::try_from(payload.len()).map_err(io::Error::other)?.to_be_bytes();
    let write = || {
        let mut space = [MaybeUninit::uninit(); rustix::cmsg_space!(ScmRights(SOCKETS_MAX))];
        let mut ancillary = SendAncillaryBuffer::new(&mut space);
        if !descriptors.is_empty() && !ancillary.push(SendAncillaryMessage::ScmRights(descriptors)) {
            return Err(io::Error::other(format!("a proxy cannot have more than {SOCKETS_MAX} sockets")));
        }
        Ok(sendmsg(&*stream, &[IoSlice::new(&length)], &mut ancillary, SendFlags::NOSIGNAL)?)
    };
    let sent = stream.async_io(Interest::WRITABLE, write).await?;
    stream.write_all(&length[sent..]).await?;
    stream.write_all(&payload).await
}

pub async fn receive<M: Message + Default>(stream: &mut UnixStream, bytes_max: u32) -> io::Result<(M, Vec<OwnedFd>)> {
    let (mut length, mut descriptors) = ([0; 4], Vec::new());
    let read = || {
        let mut space = [MaybeUninit::uninit(); rustix::cmsg_space!(ScmRights(SOCKETS_MAX))];
        let mut ancillary = RecvAncillaryBuffer::new(&mut space);
        let received = recvmsg(&*stream, &mut [IoSliceMut::new(&mut length)], &mut ancillary, RecvFlags::CMSG_CLOEXEC)?;
        for message in ancillary.drain() {
            if let RecvAncillaryMessage::ScmRights(rights) = message {
                descriptors.extend(rights);
            }
        }
        Ok(received.bytes)
    };
    let received = stream.async_io(Interest::READABLE, read).await?;
    stream.read_exact(&mut length[received..]).await?;
    let length = u32::from_be_bytes(length);
    if length > bytes_max {
        return Err(io::Error::other(format!("a message of {length} bytes exceeds the limit of {bytes_max}")));
    }
    let mut payload = vec![0; length as usize];
    stream.read_exact(&mut payload).await?;
    Ok((M::decode(payload.as_slice())?, descriptors))
}
