//! Connects the standard streams and the terminal to a process in a container.

use std::io::IsTerminal as _;

use anyhow::Context as _;
use api_client::Error;
use proto::forestay::node::v1::{
    Container, StreamRequest, StreamResponse, StreamStart, TerminalSize, stream_request::Input, stream_response::Output,
};
use tokio::{io::AsyncReadExt as _, sync::mpsc, task::JoinHandle};
use tonic::Streaming;

use crate::{
    output::Streams,
    platform::{Keyboard, RawTerminal, Window},
    session::Session,
};

/// Bound of the request queue: backpressure on reading standard input.
const QUEUED_MAX: usize = 16;

/// How a container's streams are connected.
#[derive(Clone, Copy, Debug, Default)]
pub struct StreamFlags {
    pub stdin: bool,
    pub tty: bool,
    pub quiet: bool,
}

/// Runs a command in a container, or attaches to its main process. Returns the exit code, if the connection
/// lasts as long.
pub async fn connect(
    session: &Session,
    target: Container,
    command: Option<Vec<String>>,
    flags: StreamFlags,
    streams: &mut Streams<'_>,
) -> anyhow::Result<Option<i32>> {
    let has_terminal = flags.tty && flags.stdin && std::io::stdin().is_terminal();
    if flags.tty && !has_terminal && !flags.quiet {
        writeln!(streams.err, "Unable to use a TTY - input is not a terminal or the right kind of file")?;
    }
    let start = StreamStart {
        target: Some(target),
        command: command.unwrap_or_default(),
        stdin: flags.stdin,
        stdout: true,
        stderr: !has_terminal,
        tty: has_terminal,
    };
    let (requests, mut answers) = open(session, start).await?;
    let terminal = if has_terminal { Some(RawTerminal::enter()?) } else { None };
    if has_terminal {
        tokio::spawn(send_sizes(requests.clone()));
    }
    let input = flags.stdin.then(|| match has_terminal {
        true => tokio::spawn(send_typed(requests.clone())),
        false => tokio::spawn(send_input(requests.clone())),
    });
    let mut code = None;
    while code.is_none() {
        let Some(answer) = answers.message().await.map_err(Error::from)? else { break };
        match answer.output {
            Some(Output::Stdout(bytes)) => {
                streams.out.raw().write_all(&bytes)?;
                streams.out.flush()?;
            }
            Some(Output::Stderr(bytes)) => streams.err.raw().write_all(&bytes)?,
            Some(Output::ExitCode(ended)) => code = Some(ended),
            None => {}
        }
    }
    // What is typed from now on is for others.
    input.inspect(JoinHandle::abort);
    drop((terminal, requests));
    Ok(code)
}

/// Opens the streams of a command, or those of the main process if there is no command.
///
/// # Errors
/// If the node refuses the request.
pub async fn open(
    session: &Session,
    start: StreamStart,
) -> anyhow::Result<(mpsc::Sender<StreamRequest>, Streaming<StreamResponse>)> {
    let attaches = start.command.is_empty();
    let (requests, queue) = mpsc::channel(QUEUED_MAX);
    requests.send(StreamRequest { input: Some(Input::Start(start)) }).await.context("cannot start the command")?;
    let queue = tokio_stream::wrappers::ReceiverStream::new(queue);
    let mut client = session.node_client()?;
    let answers = if attaches { client.attach(queue).await } else { client.exec(queue).await };
    Ok((requests, answers.map_err(Error::from)?.into_inner()))
}

async fn send_input(requests: mpsc::Sender<StreamRequest>) {
    let (mut input, mut buffer) = (tokio::io::stdin(), vec![0; 16 << 10]);
    loop {
        let sent = match input.read(&mut buffer).await {
            Ok(0) | Err(_) => {
                // An error means that the stream is closed.
                requests.send(StreamRequest { input: Some(Input::CloseStdin(true)) }).await.ok();
                return;
            }
            Ok(read) => {
                requests.send(StreamRequest { input: Some(Input::Stdin(buffer[..read].to_vec().into())) }).await
            }
        };
        if sent.is_err() {
            return;
        }
    }
}

/// Sends what is typed. A read that waits for input could not be ended, and would take what is typed after the command: so
/// this reads only what is there.
async fn send_typed(requests: mpsc::Sender<StreamRequest>) {
    let Ok(mut keyboard) = Keyboard::open() else { return send_input(requests).await };
    while let Some(typed) = keyboard.read().await {
        if requests.send(StreamRequest { input: Some(Input::Stdin(typed.into())) }).await.is_err() {
            return;
        }
    }
    requests.send(StreamRequest { input: Some(Input::CloseStdin(true)) }).await.ok();
}

/// Sends the size of the terminal now and whenever it changes.
async fn send_sizes(requests: mpsc::Sender<StreamRequest>) {
    let Ok(mut window) = Window::watch() else { return };
    loop {
        if let Some((width, height)) = window.size() {
            let size = TerminalSize { width: width.into(), height: height.into() };
            if requests.send(StreamRequest { input: Some(Input::Resize(size)) }).await.is_err() {
                return;
            }
        }
        tokio::select! {
            () = window.resized() => {}
            () = requests.closed() => return,
        }
    }
}
