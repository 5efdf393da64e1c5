//! `stay exec`: runs a command in a container, with a terminal if requested.

use anyhow::{Context as _, bail};
use api_client::Error;
use proto::forestay::node::v1::{
    Container, StreamRequest, StreamResponse, StreamStart, TerminalSize, stream_request::Input, stream_response::Output,
};
use rustix::termios::{self, OptionalActions, Termios};
use tokio::{
    io::{AsyncReadExt as _, Interest, unix::AsyncFd},
    signal::unix::{SignalKind, signal},
    sync::mpsc,
    task::JoinHandle,
};
use tonic::Streaming;

use super::logs::{PodFlags, address, container_of, pod_of};
use crate::{output::Streams, session::Session};

/// Run a command in a container: `stay exec -it web -- sh`
#[derive(Debug, clap::Args)]
pub struct Exec {
    /// POD, or TYPE/NAME of what has pods
    #[arg(value_name = "POD | TYPE/NAME")]
    pub target: String,
    /// In this container
    #[arg(short, long)]
    pub container: Option<String>,
    /// Pass standard input to the container
    #[arg(short = 'i', long, num_args = 0..=1, require_equals = true, default_value_t = false, default_missing_value = "true")]
    pub stdin: bool,
    /// Standard input is a TTY
    #[arg(short, long, num_args = 0..=1, require_equals = true, default_value_t = false, default_missing_value = "true")]
    pub tty: bool,
    /// Print only the output of the remote command
    #[arg(short, long, num_args = 0..=1, require_equals = true, default_value_t = false, default_missing_value = "true")]
    pub quiet: bool,
    #[command(flatten)]
    pub pod_flags: PodFlags,
    /// The command and its arguments, after --
    #[arg(last = true, required = true, value_name = "COMMAND")]
    pub command: Vec<String>,
}

/// Bound of the request queue: backpressure on reading standard input.
const QUEUED_MAX: usize = 16;

/// How a container's streams are connected.
#[derive(Clone, Copy, Debug, Default)]
pub struct StreamFlags {
    pub stdin: bool,
    pub tty: bool,
    pub quiet: bool,
}

impl Exec {
    /// Returns the exit code of the remote command.
    pub async fn run(self, session: &Session, streams: &mut Streams<'_>) -> anyhow::Result<u8> {
        let pod = pod_of(session, &self.target, self.pod_flags).await?;
        let meta = pod.metadata.clone().unwrap_or_default();
        if model::pod::is_terminal(&pod) {
            bail!("cannot exec into a container in a completed pod; current phase is {}", model::pod::phase(&pod));
        }
        let container = container_of(&pod, self.container.as_ref(), streams)?;
        let target = address(session, &meta.name, &meta.uid, &container);
        let flags = StreamFlags { stdin: self.stdin, tty: self.tty, quiet: self.quiet };
        match connect(session, target, Some(self.command), flags, streams).await? {
            Some(0) => Ok(0),
            Some(code) => {
                if !self.quiet {
                    writeln!(streams.err, "command terminated with exit code {code}")?;
                }
                // Exit codes fit into a byte; anything else is still a failure.
                Ok(u8::try_from(code).unwrap_or(1))
            }
            None => bail!("the connection to the container ended before the command did"),
        }
    }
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
    let has_terminal = flags.tty && flags.stdin && termios::isatty(rustix::stdio::stdin());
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
    requests.send(StreamRequest { input: Some(Input::Start(start)) }).await.context("start the command")?;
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
    let terminal = rustix::stdio::stdin();
    #[allow(unsafe_code, reason = "standard input stays open as long as the process runs")]
    let registered = unsafe { AsyncFd::register_with_interest(terminal, Interest::READABLE) };
    let Ok(input) = registered else { return send_input(requests).await };
    let mut buffer = vec![0; 16 << 10];
    while let Ok(mut ready) = input.readable().await {
        if rustix::io::ioctl_fionread(terminal) == Ok(0) && !ready.ready().is_read_closed() {
            ready.clear_ready();
            continue;
        }
        let (request, is_open) = match rustix::io::read(terminal, &mut buffer) {
            Ok(0) | Err(_) => (Input::CloseStdin(true), false),
            Ok(read) => (Input::Stdin(buffer[..read].to_vec().into()), true),
        };
        if requests.send(StreamRequest { input: Some(request) }).await.is_err() || !is_open {
            return;
        }
    }
}

/// Sends the size of the terminal now and on every SIGWINCH.
async fn send_sizes(requests: mpsc::Sender<StreamRequest>) {
    let Ok(mut changes) = signal(SignalKind::window_change()) else { return };
    loop {
        if let Ok(size) = termios::tcgetwinsize(rustix::stdio::stdout()) {
            let size = TerminalSize { width: size.ws_col.into(), height: size.ws_row.into() };
            if requests.send(StreamRequest { input: Some(Input::Resize(size)) }).await.is_err() {
                return;
            }
        }
        if changes.recv().await.is_none() {
            return;
        }
    }
}

/// Puts the terminal into raw mode; dropping it restores the previous mode.
struct RawTerminal {
    before: Termios,
}

impl RawTerminal {
    fn enter() -> anyhow::Result<Self> {
        let before = termios::tcgetattr(rustix::stdio::stdin()).context("read the terminal's settings")?;
        let mut raw = before.clone();
        raw.make_raw();
        termios::tcsetattr(rustix::stdio::stdin(), OptionalActions::Now, &raw).context("set the terminal to raw")?;
        Ok(Self { before })
    }
}

impl Drop for RawTerminal {
    fn drop(&mut self) {
        termios::tcsetattr(rustix::stdio::stdin(), OptionalActions::Now, &self.before).ok();
    }
}

#[cfg(test)]
mod tests {
    use expect_test::expect;

    use crate::verb::fixture::Fixture;

    #[tokio::test]
    async fn a_command_runs_and_its_exit_code_is_passed_on() {
        let fixture = Fixture::new().await;
        fixture
            .create("apiVersion: v1\nkind: Pod\nmetadata: {name: web}\nspec: {containers: [{name: a, image: i}, {name: b, image: i}]}\n")
            .await;
        fixture
            .check(
                "exec web -c b -- echo hello",
                expect![[r#"
            echo hello in b
            stderr: done
        "#]],
            )
            .await;
        fixture
            .check(
                "exec pod/web -- exit 7",
                expect![[r#"
            exit 7 in a
            stderr: Defaulted container "a" out of: a, b
            stderr: done
            stderr: command terminated with exit code 7
            exit code 7
        "#]],
            )
            .await;
        fixture
            .check(
                "exec nope -- sh",
                expect![[r#"
            stderr: Error from server (NotFound): pods "nope" not found
            exit code 1
        "#]],
            )
            .await;
    }
}
