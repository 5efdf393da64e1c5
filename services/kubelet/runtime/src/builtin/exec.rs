//! Commands in a running container. The OCI runtime runs in the foreground, with our pipes or terminal.

use std::{
    ffi::OsString,
    fs, io,
    os::{fd::OwnedFd, unix::process::ExitStatusExt},
    path::PathBuf,
    pin::Pin,
    process::Stdio,
    sync::Arc,
    time::Duration,
};

use async_trait::async_trait;
use futures::{StreamExt, stream::BoxStream};
use kubelet_host::tasks;
use rustix::{
    process::Signal,
    pty::OpenptFlags,
    termios::{OptionalActions, Winsize},
};
use serde_json::{Value, json};
use tokio::{
    io::{AsyncRead, AsyncWrite},
    net::unix::pipe,
    process::Child,
    sync::{mpsc, watch},
};
use tokio_stream::wrappers::ReceiverStream;
use tokio_util::io::ReaderStream;

use super::{Shared, bundle, file_error, monitor::read_pid, programs, records, users};
use crate::{EXEC_OUTPUT_BYTES_MAX, Error, ExecResult, Output, Session, SessionControl, Streams};

const CHUNK_BYTES: usize = 32 << 10;
/// How long the output may be silent after the command's end. A process that it has left behind may keep it open.
const SILENCE_MAX: Duration = Duration::from_millis(500);
const COMMAND_PID: &str = "command.pid";
const RUNTIME_PID: &str = "runtime.pid";

struct Control {
    /// Has the files of this command; it is removed with the last handle.
    dir: PathBuf,
    terminal: Option<OwnedFd>,
    exit_code: watch::Sender<Option<i32>>,
}

impl Drop for Control {
    fn drop(&mut self) {
        // What stays goes with the container.
        let _ = files::file_tree::remove(&self.dir);
    }
}

impl Control {
    /// Signals the command and its children. False if it has not started yet.
    fn signal(&self, signal: Signal) -> bool {
        let Some(pid) = read_pid(&self.dir.join(COMMAND_PID)) else { return false };
        // Once it has ended, the id may be another's.
        if self.exit_code.borrow().is_none() {
            let _ = rustix::process::kill_process_group(pid, signal)
                .or_else(|_| rustix::process::kill_process(pid, signal));
        }
        true
    }
}

#[async_trait]
impl SessionControl for Control {
    async fn resize(&self, width: u16, height: u16) -> Result<(), Error> {
        let terminal = self.terminal.as_ref().ok_or_else(|| Error::Refused("the session has no terminal".into()))?;
        let size = Winsize { ws_row: height, ws_col: width, ws_xpixel: 0, ws_ypixel: 0 };
        rustix::termios::tcsetwinsize(terminal, size).map_err(|error| Error::Refused(error.to_string()))?;
        // It passes the size on. One that has not started yet reads it by itself.
        if let Some(pid) = read_pid(&self.dir.join(RUNTIME_PID)).filter(|_| self.exit_code.borrow().is_none()) {
            let _ = rustix::process::kill_process(pid, Signal::WINCH);
        }
        Ok(())
    }

    async fn exit_code(&self) -> Result<i32, Error> {
        let ended = self.exit_code.subscribe().wait_for(Option::is_some).await.ok().and_then(|code| *code);
        ended.ok_or_else(|| Error::Unavailable("the command did not return an exit code".into()))
    }
}

/// Both ends of a terminal that changes no input: the command's own terminal does that.
fn open_terminal() -> io::Result<(OwnedFd, OwnedFd)> {
    let flags = OpenptFlags::RDWR | OpenptFlags::NOCTTY | OpenptFlags::CLOEXEC;
    let ours = rustix::pty::openpt(flags)?;
    rustix::pty::unlockpt(&ours)?;
    let theirs = rustix::pty::ioctl_tiocgptpeer(&ours, flags)?;
    let mut settings = rustix::termios::tcgetattr(&theirs)?;
    // runc leaves it to this terminal to end lines with a carriage return.
    let output_modes = settings.output_modes;
    settings.make_raw();
    settings.output_modes = output_modes;
    rustix::termios::tcsetattr(&theirs, OptionalActions::Now, &settings)?;
    rustix::io::ioctl_fionbio(&ours, true)?;
    Ok((ours, theirs))
}

/// A terminal fails with EIO at its end.
fn chunks(from: impl AsyncRead + Send + 'static, wrap: fn(bytes::Bytes) -> Output) -> BoxStream<'static, Output> {
    ReaderStream::with_capacity(from, CHUNK_BYTES)
        .filter_map(move |chunk| std::future::ready(chunk.ok().map(wrap)))
        .boxed()
}

async fn forward(
    mut child: Child,
    mut output: BoxStream<'static, Output>,
    to: mpsc::Sender<Result<Output, Error>>,
    control: Arc<Control>,
) {
    let (exited, mut has_exited) = watch::channel(false);
    let wait = async {
        let status = child.wait().await.ok();
        let code = status.and_then(|status| status.code().or(status.signal().map(|signal| 128 + signal)));
        control.exit_code.send_replace(Some(code.unwrap_or(255)));
        exited.send_replace(true);
    };
    let copy = async {
        let to = to;
        loop {
            let silence = async {
                let _ = has_exited.wait_for(|has_exited| *has_exited).await;
                tokio::time::sleep(SILENCE_MAX).await;
            };
            let chunk = tokio::select! {
                chunk = output.next() => chunk,
                () = silence => None,
                () = to.closed() => None,
            };
            let Some(chunk) = chunk else { break };
            let _ = to.send(Ok(chunk)).await;
        }
        if to.is_closed() && control.terminal.is_some() {
            control.signal(Signal::HUP);
        }
        drop(to);
        // The runtime cannot end while its output is full.
        let rest = output.for_each(|_| std::future::ready(()));
        tokio::select! {
            () = rest => {}
            _ = has_exited.wait_for(|has_exited| *has_exited) => {}
        }
    };
    tokio::join!(wait, copy);
}

/// Gives a process a variable, unless it has one of this name.
fn set_default(process: &mut Value, name: &str, value: Option<&str>) {
    let is_it = |variable: &str| variable.split_once('=').is_some_and(|(known, _)| known == name);
    if let Some((env, value)) = process["env"].as_array_mut().zip(value)
        && !env.iter().filter_map(Value::as_str).any(is_it)
    {
        env.push(json!(format!("{name}={value}")));
    }
}

impl Shared {
    pub(super) fn exec(&self, id: &str, command: &[String], streams: &Streams) -> Result<Session, Error> {
        Ok(self.start_command(id, command, streams)?.0)
    }

    fn start_command(&self, id: &str, command: &[String], streams: &Streams) -> Result<(Session, Arc<Control>), Error> {
        let (runtime, bundle) = (self.running(id)?.runtime, self.container_dir(id));
        let dir = programs::run_dir(id).join(format!("exec-{:.16}", records::new_id()));
        let start = || {
            // trusted: written only by the kubelet
            let mut config: Value = serde_json::from_slice(&fs::read(bundle.join(bundle::CONFIG))?)?;
            let mut process = config["process"].take();
            (process["args"], process["terminal"]) = (json!(command), json!(streams.tty));
            // runc would set HOME, but crun does that only for a container's first process.
            // trusted: written only by the kubelet
            let home = fs::read_to_string(bundle.join(bundle::HOME)).ok();
            set_default(&mut process, "TERM", streams.tty.then_some("xterm"));
            set_default(&mut process, "HOME", home.as_deref());
            let (ours, theirs) = streams.tty.then(open_terminal).transpose()?.unzip();
            fs::create_dir(&dir)?;
            let control = Arc::new(Control { dir: dir.clone(), terminal: ours, exit_code: watch::Sender::new(None) });
            fs::write(dir.join("process.json"), process.to_string())?;

            // runc changes its folder before it reads these.
            let file = |flag: &str, name: &str| format!("--{flag}={}", dir.join(name).display());
            let words =
                ["exec".to_owned(), file("process", "process.json"), file("pid-file", COMMAND_PID), id.to_owned()];
            let words = runtime.flags().into_iter().chain(words).map(OsString::from);
            let words = [runtime.program.clone().into()].into_iter().chain(words).collect();
            let ids = config["linux"]["uidMappings"][0]["hostID"].as_u64().zip(process["user"]["uid"].as_u64());
            let pipes = ids.map(|(first, uid)| users::line_that_gives_pipes(first + uid)).unwrap_or_default();
            let line = format!(r#"{pipes}echo $$ >{RUNTIME_PID} && exec "$@""#);
            let mut run = programs::unrestricted(&self.host, &dir, &line, words);
            // Never the node's /dev/null: crun makes the command's user the owner of these streams.
            let stdio = || match &theirs {
                Some(terminal) => terminal.try_clone().map(Stdio::from),
                None => Ok(Stdio::piped()),
            };
            let child = run.stdin(stdio()?).stdout(stdio()?).stderr(stdio()?).spawn()?;
            Ok((connect(child, &control, streams)?, control))
        };
        start().map_err(file_error(&dir))
    }

    pub(super) async fn exec_wait(&self, id: &str, command: &[String], limit: Duration) -> Result<ExecResult, Error> {
        let streams = Streams { stdout: true, stderr: true, ..Default::default() };
        let (Session { mut output, .. }, control) = self.start_command(id, command, &streams)?;
        let killer = Killer(control.clone());
        let run = async {
            let mut kept = Vec::new();
            while let Some(Ok(Output::Stdout(bytes) | Output::Stderr(bytes))) = output.next().await {
                kept.extend(bytes.iter().take(EXEC_OUTPUT_BYTES_MAX - kept.len()));
            }
            Ok(ExecResult { exit_code: control.exit_code().await?, output: kept })
        };
        let ended: Result<ExecResult, Error> =
            tokio::time::timeout(limit, run).await.map_err(|_| Error::Timeout { what: "the command", limit })?;
        drop(killer);
        match ended? {
            ExecResult { exit_code: 1.., output } if !control.dir.join(COMMAND_PID).exists() => {
                Err(Error::Refused(format!("the command did not start: {}", String::from_utf8_lossy(&output).trim())))
            }
            ended => Ok(ended),
        }
    }
}

/// Kills a command that nobody waits for, as soon as it has started.
struct Killer(Arc<Control>);

impl Drop for Killer {
    fn drop(&mut self) {
        let control = self.0.clone();
        if control.exit_code.borrow().is_some()
            || control.signal(Signal::KILL)
            || tokio::runtime::Handle::try_current().is_err()
        {
            return;
        }
        tasks::spawn(async move {
            while tokio::time::timeout(SILENCE_MAX, control.exit_code()).await.is_err() && !control.signal(Signal::KILL)
            {
            }
        });
    }
}

fn connect(mut child: Child, control: &Arc<Control>, streams: &Streams) -> io::Result<Session> {
    let (output, stdin): (_, Option<Pin<Box<dyn AsyncWrite + Send>>>) = match &control.terminal {
        Some(terminal) => (
            chunks(pipe::Receiver::from_owned_fd_unchecked(terminal.try_clone()?)?, Output::Stdout),
            Some(Box::pin(pipe::Sender::from_owned_fd_unchecked(terminal.try_clone()?)?)),
        ),
        None => {
            let keep_if = |is_wanted: bool| move |_: &Output| std::future::ready(is_wanted);
            let stdout = child.stdout.take().map(|pipe| chunks(pipe, Output::Stdout).filter(keep_if(streams.stdout)));
            let stderr = child.stderr.take().map(|pipe| chunks(pipe, Output::Stderr).filter(keep_if(streams.stderr)));
            let both = futures::stream::select_all(stdout.into_iter().chain(stderr));
            (both.boxed(), child.stdin.take().map(|pipe| Box::pin(pipe) as _))
        }
    };
    // A pipe is closed only when it is dropped.
    let input = stdin.filter(|_| streams.stdin).map(|mut stdin| {
        let (input, mut written) = tokio::io::duplex(CHUNK_BYTES);
        let control = control.clone();
        tasks::spawn(async move {
            tokio::select! {
                _ = tokio::io::copy(&mut written, &mut stdin) => {}
                _ = control.exit_code() => {}
            }
        });
        Box::pin(input) as _
    });
    let (sender, receiver) = mpsc::channel(1);
    tasks::spawn(forward(child, output, sender, control.clone()));
    Ok(Session { output: ReceiverStream::new(receiver).boxed(), input, control: control.clone() })
}
