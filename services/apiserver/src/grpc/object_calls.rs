//! Serves the calls of `forestay.api.v1.Objects` without tonic's generated server.
//!
//! That server allocates two buffers of 8 KiB per call. A watch keeps one of them, at the size of its largest burst, and each node
//! has several watches. Here a buffer exists only until its messages are sent.

use std::{convert::Infallible, task::Poll};

use apiserver_request::{BODY_BYTES_MAX, status_error::StatusError};
use axum::body::Body;
use bytes::Bytes;
use futures::{Stream, StreamExt, future::BoxFuture, stream};
use http::{HeaderMap, HeaderValue, header};
use http_body_util::StreamBody;
use hyper::body::Frame;
use prost::Message;
use proto::forestay::api::v1::objects_server::Objects;
use tonic::{Request, Response, Status};

use super::{
    ObjectsService, RESPONSE_BYTES_MAX,
    framing::{Messages, PREFIX_BYTES, first_message},
    response::status,
};

/// The start of the path of each method.
pub(crate) const PATH_PREFIX: &str = "/forestay.api.v1.Objects/";
/// Messages that are ready together share a frame until it reaches this size.
const FRAME_BYTES: usize = 32 << 10;

type Method<M, R> = for<'a> fn(&'a ObjectsService, Request<M>) -> BoxFuture<'a, Result<Response<R>, Status>>;

/// Calls the method that the path names. The request must have passed the middleware.
pub(crate) fn serve(service: &ObjectsService, request: http::Request<Body>) -> BoxFuture<'_, http::Response<Body>> {
    match request.uri().path().strip_prefix(PATH_PREFIX).unwrap_or_default() {
        "Get" => call(service, request, |to, request| to.get(request), unary),
        "List" => call(service, request, |to, request| to.list(request), streamed),
        "Watch" => call(service, request, |to, request| to.watch(request), streamed),
        "Create" => call(service, request, |to, request| to.create(request), unary),
        "Update" => call(service, request, |to, request| to.update(request), unary),
        "UpdateStatus" => call(service, request, |to, request| to.update_status(request), unary),
        "Patch" => call(service, request, |to, request| to.patch(request), unary),
        "Delete" => call(service, request, |to, request| to.delete(request), unary),
        "DeleteCollection" => call(service, request, |to, request| to.delete_collection(request), unary),
        "Bind" => call(service, request, |to, request| to.bind(request), unary),
        "Resources" => call(service, request, |to, request| to.resources(request), unary),
        "Version" => call(service, request, |to, request| to.version(request), unary),
        _ => Box::pin(std::future::ready(Status::unimplemented("").into_http::<Body>())),
    }
}

fn call<M: Message + Default + Send + 'static, R: Send + 'static>(
    service: &ObjectsService,
    request: http::Request<Body>,
    method: Method<M, R>,
    body_of: fn(R) -> Body,
) -> BoxFuture<'_, http::Response<Body>> {
    Box::pin(async move {
        let called = match decode::<M>(request).await {
            Ok(request) => method(service, request),
            Err(error) => return status(error).into_http::<Body>(),
        };
        let (metadata, result, audit_hints) = match called.await {
            Ok(response) => response.into_parts(),
            Err(failure) => return failure.into_http::<Body>(),
        };
        let mut response = http::Response::new(body_of(result));
        *response.extensions_mut() = audit_hints;
        *response.headers_mut() = metadata.into_headers();
        response.headers_mut().insert(header::CONTENT_TYPE, HeaderValue::from_static("application/grpc"));
        response
    })
}

/// The middleware does not keep the decoded message, which may be much larger than its encoding while it waits for a seat.
async fn decode<M: Message + Default>(request: http::Request<Body>) -> Result<Request<M>, StatusError> {
    let (head, body) = request.into_parts();
    let (sent, _) = first_message(body, BODY_BYTES_MAX, Messages::One).await?;
    let message =
        M::decode(sent).map_err(|error| StatusError::bad_request(format!("cannot decode the request: {error}")))?;
    Ok(Request::from_http(http::Request::from_parts(head, message)))
}

fn unary<M: Message + Send + 'static>(message: M) -> Body {
    streamed(stream::iter([Ok::<M, Status>(message)]))
}

/// A body with the messages up to the first error, followed by trailers with the status.
fn streamed<M, S>(messages: S) -> Body
where
    M: Message + 'static,
    S: Stream<Item = Result<M, Status>> + Send + Unpin + 'static,
{
    let (mut messages, mut end) = (Some(messages), None::<Status>);
    let frames = stream::poll_fn(move |context| {
        let mut data: Vec<u8> = Vec::new();
        while data.len() < FRAME_BYTES {
            let Some(open) = &mut messages else { break };
            end = match open.poll_next_unpin(context) {
                Poll::Pending if data.is_empty() => return Poll::Pending,
                Poll::Pending => break,
                Poll::Ready(Some(next)) => next.and_then(|message| append(&message, &mut data)).err(),
                Poll::Ready(None) => Some(Status::ok("")),
            };
            if end.is_some() {
                messages = None;
            }
        }
        Poll::Ready(if data.is_empty() { end.take().map(trailers) } else { Some(Frame::data(Bytes::from(data))) })
    });
    Body::new(StreamBody::new(frames.map(Ok::<Frame<Bytes>, Infallible>)))
}

fn append(message: &impl Message, data: &mut Vec<u8>) -> Result<(), Status> {
    let length = message.encoded_len();
    if length > RESPONSE_BYTES_MAX {
        // The wording of tonic, which clients parse in `process_runtime::message_size`.
        return Err(Status::out_of_range(format!(
            "Error, encoded message length too large: found {length} bytes, the limit is: {RESPONSE_BYTES_MAX} bytes"
        )));
    }
    data.reserve(PREFIX_BYTES + length);
    data.push(0);
    data.extend_from_slice(&(length as u32).to_be_bytes());
    message.encode_raw(data);
    Ok(())
}

fn trailers(end: Status) -> Frame<Bytes> {
    let mut trailers = HeaderMap::new();
    end.add_header(&mut trailers).expect("the message and the details are encoded as ASCII text");
    Frame::trailers(trailers)
}

#[cfg(test)]
mod tests {
    use futures::FutureExt;
    use http_body_util::BodyExt;
    use tonic::Code;

    use super::*;

    fn next(body: &mut Body) -> Frame<Bytes> {
        body.frame().now_or_never().unwrap().unwrap().unwrap()
    }

    fn final_code(mut body: Body) -> Code {
        let trailers = next(&mut body).into_trailers().unwrap();
        assert!(body.frame().now_or_never().unwrap().is_none());
        Status::from_header_map(&trailers).unwrap().code()
    }

    #[test]
    fn ready_messages_share_a_frame_and_precede_the_error() {
        let mut body = streamed(stream::iter([Ok(1_u32), Ok(0), Err(Status::aborted("naïve\n")), Ok(3)]));
        assert_eq!(next(&mut body).into_data().unwrap(), &b"\0\0\0\0\x02\x08\x01\0\0\0\0\0"[..]);
        assert_eq!(final_code(body), Code::Aborted);
    }

    #[test]
    fn frames_of_an_endless_stream_are_bounded() {
        let mut body = streamed(stream::repeat(Ok::<u32, Status>(1)));
        assert_eq!(next(&mut body).into_data().unwrap().len(), FRAME_BYTES.next_multiple_of(7));
    }

    #[test]
    fn oversized_response_is_rejected() {
        assert_eq!(final_code(unary(vec![0_u8; RESPONSE_BYTES_MAX])), Code::OutOfRange);
    }
}
