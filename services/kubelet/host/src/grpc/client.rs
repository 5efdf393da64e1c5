//! Connections to Unix sockets, and unary calls.

use std::path::Path;

use bytes::{Buf, BufMut, Bytes};
use futures::future::BoxFuture;
use http::uri::PathAndQuery;
use hyper_util::rt::TokioIo;
use prost::Message;
use tokio::net::UnixStream;
use tonic::{
    Request, Status,
    client::Grpc,
    codec::{Codec, DecodeBuf, Decoder, EncodeBuf, Encoder},
    transport::{Channel, Endpoint},
};

/// The largest answer, as in Kubernetes' client of CRI.
const ANSWER_BYTES_MAX: usize = 16 << 20;

/// A connection to the gRPC server at a Unix socket. It is made by the first call, and again after it broke.
pub fn connect(socket: &Path) -> Channel {
    let socket = socket.to_owned();
    let connector = tower::service_fn(move |_: http::Uri| {
        let socket = socket.clone();
        async move { UnixStream::connect(socket).await.map(TokioIo::new) }
    });
    Endpoint::from_static("http://localhost").connect_with_connector_lazy(connector)
}

/// Calls `method` of `service`, which is named with its package.
///
/// # Errors
/// The server's status, or that of the connection.
pub async fn unary<A: Message + Default>(
    channel: &Channel,
    service: &str,
    method: &str,
    request: impl Message,
) -> Result<A, Status> {
    let answer = send(channel.clone(), format!("/{service}/{method}"), request.encode_to_vec()).await?;
    A::decode(answer).map_err(|error| Status::internal(error.to_string()))
}

fn send(channel: Channel, path: String, request: Vec<u8>) -> BoxFuture<'static, Result<Bytes, Status>> {
    Box::pin(async move {
        let path = PathAndQuery::try_from(path).map_err(|error| Status::internal(error.to_string()))?;
        let mut grpc = Grpc::new(channel).max_decoding_message_size(ANSWER_BYTES_MAX);
        grpc.ready().await.map_err(|error| Status::unavailable(error.to_string()))?;
        Ok(grpc.unary(Request::new(request), path, BytesCodec).await?.into_inner())
    })
}

/// Passes encoded messages through.
struct BytesCodec;

impl Codec for BytesCodec {
    type Encode = Vec<u8>;
    type Decode = Bytes;
    type Encoder = Self;
    type Decoder = Self;

    fn encoder(&mut self) -> Self {
        Self
    }

    fn decoder(&mut self) -> Self {
        Self
    }
}

impl Encoder for BytesCodec {
    type Item = Vec<u8>;
    type Error = Status;

    fn encode(&mut self, message: Vec<u8>, buffer: &mut EncodeBuf<'_>) -> Result<(), Status> {
        buffer.put_slice(&message);
        Ok(())
    }
}

impl Decoder for BytesCodec {
    type Item = Bytes;
    type Error = Status;

    fn decode(&mut self, buffer: &mut DecodeBuf<'_>) -> Result<Option<Bytes>, Status> {
        Ok(Some(buffer.copy_to_bytes(buffer.remaining())))
    }
}
