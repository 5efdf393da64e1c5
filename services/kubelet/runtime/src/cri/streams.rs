//! Exec and attach at the runtime's streaming server.

use std::{
    io,
    sync::{Arc, OnceLock},
    time::Duration,
};

use async_trait::async_trait;
use futures::StreamExt;
use http::Uri;
use kubelet_host::tasks;
use spdy::{
    client::{self, Target},
    command::{self, Failure, Receiver, Sender},
};
use tokio::{
    io::{AsyncReadExt, DuplexStream},
    net::TcpStream,
    sync::watch,
};
use tokio_util::task::AbortOnDropHandle;

use crate::{Error, Output, Session, SessionControl, Streams};

const OPEN_TIMEOUT: Duration = Duration::from_secs(30);
const CHUNK_BYTES: usize = 32 << 10;

/// The streams that a runtime gives for the wanted ones: a terminal has no separate errors.
pub fn possible(wanted: &Streams) -> Streams {
    Streams { stdout: wanted.stdout || wanted.tty, stderr: wanted.stderr && !wanted.tty, ..wanted.clone() }
}

/// Opens the session at the URL that the runtime has given for these streams.
pub async fn open(url: &str, streams: &Streams) -> Result<Session, Error> {
    let opened = tokio::time::timeout(OPEN_TIMEOUT, connect(url, streams)).await;
    let opened = opened.map_err(|_| Error::Timeout { what: "the runtime's streaming server", limit: OPEN_TIMEOUT })?;
    let (sender, receiver) =
        opened.map_err(|error| Error::Refused(format!("cannot connect to the runtime's streaming server: {error}")))?;
    let (input, stdin) = tokio::io::duplex(CHUNK_BYTES);
    let (size, sizes) = watch::channel((0, 0));
    let stdin = streams.stdin.then_some(stdin);
    // It fails once the command has ended.
    let sender = AbortOnDropHandle::new(tasks::spawn(async move { _ = send(sender, stdin, sizes).await }));
    let control = Arc::new(Control { size, has_terminal: streams.tty, exit_code: OnceLock::new(), _sender: sender });
    let output = futures::stream::unfold((receiver, control.clone()), async |(mut receiver, control)| {
        let output = match receiver.next().await {
            Some(command::Output::Stdout(bytes)) => Output::Stdout(bytes),
            Some(command::Output::Stderr(bytes)) => Output::Stderr(bytes),
            None => {
                control.exit_code.get_or_init(|| receiver.exit_code());
                return None;
            }
        };
        Some((Ok(output), (receiver, control)))
    });
    Ok(Session { output: output.boxed(), input: streams.stdin.then(|| Box::pin(input) as _), control })
}

async fn connect(url: &str, streams: &Streams) -> Result<(Sender, Receiver), client::Error> {
    let url: Uri = url.parse().map_err(io::Error::other)?;
    let (Some("http"), Some(authority)) = (url.scheme_str(), url.authority()) else {
        return Err(io::Error::other("only plain HTTP is supported: set enable_tls_streaming to false").into());
    };
    let stream = TcpStream::connect(authority.as_str()).await?;
    stream.set_nodelay(true)?;
    let (Streams { stdin, stdout, stderr, tty }, target) =
        (streams.clone(), Target { authority: authority.as_str(), path: url.path() });
    command::open(stream, target, command::Streams { stdin, stdout, stderr, tty }).await
}

async fn send(
    mut sender: Sender,
    mut stdin: Option<DuplexStream>,
    mut sizes: watch::Receiver<(u16, u16)>,
) -> io::Result<()> {
    let mut chunk = vec![0; CHUNK_BYTES];
    loop {
        let read = async {
            match &mut stdin {
                Some(stdin) => stdin.read(&mut chunk).await,
                None => std::future::pending().await,
            }
        };
        tokio::select! {
            read = read => match read? {
                0 => {
                    stdin = None;
                    sender.close_stdin().await?;
                }
                size => sender.stdin(&chunk[..size]).await?,
            },
            changed = sizes.changed() => {
                changed.map_err(io::Error::other)?;
                let (width, height) = *sizes.borrow_and_update();
                sender.resize(width, height).await?;
            }
        }
    }
}

struct Control {
    size: watch::Sender<(u16, u16)>,
    has_terminal: bool,
    /// Set at the end of the output.
    exit_code: OnceLock<Result<i32, Failure>>,
    _sender: AbortOnDropHandle<()>,
}

#[async_trait]
impl SessionControl for Control {
    async fn resize(&self, width: u16, height: u16) -> Result<(), Error> {
        if !self.has_terminal {
            return Err(Error::Refused("the session has no terminal".to_owned()));
        }
        self.size.send_replace((width, height));
        Ok(())
    }

    async fn exit_code(&self) -> Result<i32, Error> {
        self.exit_code.get().cloned().unwrap_or(Err(Failure::Cut)).map_err(|failure| match failure {
            Failure::Cut => Error::Unavailable(failure.to_string()),
            Failure::Reported(message) => Error::Refused(message),
        })
    }
}
