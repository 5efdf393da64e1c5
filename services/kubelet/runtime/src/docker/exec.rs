//! Exec and attach.

use std::{sync::Arc, time::Duration};

use async_trait::async_trait;
use bollard::{
    Docker as Engine,
    container::LogOutput,
    exec::{CreateExecOptions, ResizeExecOptions, StartExecOptions, StartExecResults},
    query_parameters::{AttachContainerOptions, InspectContainerOptions, ResizeContainerTTYOptions},
};
use futures::{Stream, StreamExt};
use tokio::time::{sleep, timeout};

use super::convert::runtime_error;
use crate::{EXEC_OUTPUT_BYTES_MAX, Error, ExecResult, Output, Session, SessionControl, Streams};

/// How long Docker may take to start a command, or to tell its exit code, beside the command's own time.
pub const DELAY_MAX: Duration = Duration::from_secs(30);
/// How often Docker is asked whether a command has started.
const START_POLL: Duration = Duration::from_millis(100);

fn output(chunk: Result<LogOutput, bollard::errors::Error>) -> Result<Output, Error> {
    chunk.map_err(runtime_error).map(|chunk| match chunk {
        LogOutput::StdErr { message } => Output::Stderr(message),
        LogOutput::StdOut { message } | LogOutput::StdIn { message } | LogOutput::Console { message } => {
            Output::Stdout(message)
        }
    })
}

fn outputs(
    chunk: impl Stream<Item = Result<LogOutput, bollard::errors::Error>> + Send + 'static,
) -> futures::stream::BoxStream<'static, Result<Output, Error>> {
    chunk.map(output).boxed()
}

/// Also returns Docker's id of the command.
pub async fn exec(
    engine: &Engine,
    id: &str,
    command: &[String],
    streams: &Streams,
) -> Result<(Session, String), Error> {
    let options = CreateExecOptions {
        attach_stdin: Some(streams.stdin),
        attach_stdout: Some(streams.stdout || streams.tty),
        attach_stderr: Some(streams.stderr && !streams.tty),
        tty: Some(streams.tty),
        cmd: Some(command.to_vec()),
        ..Default::default()
    };
    let exec = engine.create_exec(id, options).await.map_err(runtime_error)?.id;
    let start = StartExecOptions { detach: false, tty: streams.tty, output_capacity: None };
    match engine.start_exec(&exec, Some(start)).await.map_err(runtime_error)? {
        StartExecResults::Attached { output, input } => {
            let control = Arc::new(Control { engine: engine.clone(), target: Target::Exec(exec.clone()) });
            Ok((Session { output: outputs(output), input: streams.stdin.then_some(input), control }, exec))
        }
        StartExecResults::Detached => Err(Error::Refused("Docker started the command without attaching to it".into())),
    }
}

pub async fn attach(engine: &Engine, id: &str, streams: &Streams) -> Result<Session, Error> {
    let options = AttachContainerOptions {
        stream: true,
        stdin: streams.stdin,
        stdout: streams.stdout || streams.tty,
        stderr: streams.stderr && !streams.tty,
        ..Default::default()
    };
    let attached = engine.attach_container(id, Some(options)).await.map_err(runtime_error)?;
    Ok(Session {
        output: outputs(attached.output),
        input: streams.stdin.then_some(attached.input),
        control: Arc::new(Control { engine: engine.clone(), target: Target::Container(id.to_owned()) }),
    })
}

/// Waits for the command to finish, at most for `limit` after its start. Keeps only the beginning of its output.
pub async fn collect(engine: &Engine, session: &mut Session, exec: &str, limit: Duration) -> Result<ExecResult, Error> {
    let (chunks, control) = (&mut session.output, &session.control);
    let read = async move {
        let mut output = Vec::new();
        while let Some(chunk) = chunks.next().await {
            let (Output::Stdout(bytes) | Output::Stderr(bytes)) = chunk?;
            let remaining = EXEC_OUTPUT_BYTES_MAX - output.len();
            output.extend_from_slice(&bytes[..bytes.len().min(remaining)]);
        }
        Ok::<Vec<u8>, Error>(output)
    };
    let output = tokio::select! {
        biased;
        output = read => output?,
        () = overdue(Box::pin(started(engine, exec)), limit) => return Err(Error::Timeout { what: "the command", limit }),
    };
    let code = timeout(DELAY_MAX, control.exit_code()).await;
    let code =
        code.map_err(|_| Error::Unavailable(format!("the command did not return an exit code within {DELAY_MAX:?}")))??;
    Ok(ExecResult { exit_code: code, output })
}

/// Ends when a command's time is up. It counts from the start of the process, as in containerd's `execInternal`.
async fn overdue(start: impl Future<Output = ()>, limit: Duration) {
    let _ = timeout(DELAY_MAX, start).await;
    sleep(limit).await;
}

/// Ends once the command has a process, or will get none. Docker answers the call that starts it before that.
async fn started(engine: &Engine, exec: &str) {
    loop {
        sleep(START_POLL).await;
        let Ok(found) = engine.inspect_exec(exec).await else { return };
        if found.pid != Some(0) || found.exit_code.is_some() {
            return;
        }
    }
}

/// Kills a command that timed out. Docker would leave it running, and each further probe would start another.
pub async fn kill(engine: &Engine, container: &str, exec: &str) {
    let found = engine.inspect_exec(exec).await.ok().filter(|found| found.running == Some(true));
    let Some(pid) = found.and_then(|found| found.pid).and_then(|pid| i32::try_from(pid).ok()) else { return };
    if pid > 1 && super::support::is_process_of(container, pid.unsigned_abs()) {
        // The command leads its own process group. It may have ended in the meantime.
        let _ = nix::sys::signal::killpg(nix::unistd::Pid::from_raw(pid), nix::sys::signal::Signal::SIGKILL);
    }
}

enum Target {
    Exec(String),
    Container(String),
}

struct Control {
    engine: Engine,
    target: Target,
}

#[async_trait]
impl SessionControl for Control {
    async fn resize(&self, width: u16, height: u16) -> Result<(), Error> {
        let resized = match &self.target {
            Target::Exec(id) => self.engine.resize_exec(id, ResizeExecOptions { width, height }).await,
            Target::Container(id) => {
                let options = ResizeContainerTTYOptions { w: i32::from(width), h: i32::from(height) };
                self.engine.resize_container_tty(id, options).await
            }
        };
        resized.map_err(runtime_error)
    }

    async fn exit_code(&self) -> Result<i32, Error> {
        let code = match &self.target {
            Target::Exec(id) => self.engine.inspect_exec(id).await.map_err(runtime_error)?.exit_code,
            Target::Container(id) => {
                let found =
                    self.engine.inspect_container(id, None::<InspectContainerOptions>).await.map_err(runtime_error)?;
                found.state.and_then(|state| state.exit_code)
            }
        };
        Ok(code.and_then(|code| i32::try_from(code).ok()).unwrap_or_default())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_slow_start_does_not_count_as_the_time_of_the_command() {
        for (start, expected) in [(0, 5), (8, 13), (1000, 35)] {
            let began = tokio::time::Instant::now();
            overdue(sleep(Duration::from_secs(start)), Duration::from_secs(5)).await;
            assert_eq!(began.elapsed().as_secs(), expected);
        }
    }
}
