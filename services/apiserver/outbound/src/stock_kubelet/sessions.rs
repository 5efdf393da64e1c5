//! Copies between a gRPC stream and a SPDY session. Dropping the responses ends the session.

use futures::{
    StreamExt,
    stream::{self, BoxStream},
};
use proto::forestay::node::v1::{
    PortForwardRequest, PortForwardResponse, StreamRequest, StreamResponse, stream_request::Input,
    stream_response::Output,
};
use spdy::{
    command::{self, Failure, Streams},
    port_forward,
};
use tokio_util::task::AbortOnDropHandle;
use tonic::{Status, Streaming};

pub type Responses<T> = BoxStream<'static, Result<T, Status>>;

pub fn of_command(
    (mut sender, receiver): (command::Sender, command::Receiver),
    mut requests: Streaming<StreamRequest>,
    streams: Streams,
) -> Responses<StreamResponse> {
    let sending = AbortOnDropHandle::new(tokio::spawn(async move {
        let (mut has_stdin, side) = (streams.stdin, |side: u32| u16::try_from(side).unwrap_or(u16::MAX));
        while let Ok(Some(request)) = requests.message().await {
            match request.input {
                Some(Input::Stdin(bytes)) if has_stdin => sender.stdin(&bytes).await?,
                Some(Input::CloseStdin(true)) if std::mem::take(&mut has_stdin) => sender.close_stdin().await?,
                Some(Input::Resize(size)) if streams.tty => sender.resize(side(size.width), side(size.height)).await?,
                _ => {}
            }
        }
        if has_stdin { sender.close_stdin().await } else { Ok(()) }
    }));
    let responses = stream::unfold(Some((receiver, sending)), async |session| {
        let (mut receiver, sending) = session?;
        let (output, session) = match receiver.next().await {
            Some(command::Output::Stdout(bytes)) => (Ok(Output::Stdout(bytes)), Some((receiver, sending))),
            Some(command::Output::Stderr(bytes)) => (Ok(Output::Stderr(bytes)), Some((receiver, sending))),
            None => (receiver.exit_code().map(Output::ExitCode), None),
        };
        let response = output.map(|output| StreamResponse { output: Some(output) }).map_err(|failure| match failure {
            Failure::Cut => Status::unavailable(failure.to_string()),
            Failure::Reported(message) => Status::internal(message),
        });
        Some((response, session))
    });
    responses.boxed()
}

pub fn of_port(
    (mut sender, receiver): (port_forward::Sender, port_forward::Receiver),
    first: PortForwardRequest,
    rest: Streaming<PortForwardRequest>,
) -> Responses<PortForwardResponse> {
    let sending = AbortOnDropHandle::new(tokio::spawn(async move {
        let mut requests = stream::iter([Ok(first)]).chain(rest);
        while let Some(Ok(request)) = requests.next().await {
            sender.send(&request.payload).await?;
            if request.close {
                break;
            }
        }
        sender.close().await
    }));
    let responses = stream::try_unfold((receiver, sending), async |(mut receiver, sending)| {
        let payload = receiver.next().await.map_err(|error| Status::unavailable(error.to_string()))?;
        Ok(payload.map(|payload| (PortForwardResponse { payload }, (receiver, sending))))
    });
    responses.boxed()
}
