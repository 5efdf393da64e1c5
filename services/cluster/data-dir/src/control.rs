//! The control socket of a running master, in its data directory: how `forestay backup` and `forestay recover` reach
//! it while its API does not serve. Only the master's own user and root can use it, and it serves one request at a
//! time.
//!
//! A request and its answer are one line each. A snapshot file follows its answer.

use std::{
    fs::{self, Permissions},
    io::{self, BufRead, Write},
    os::unix::{fs::PermissionsExt, net},
    path::{Path, PathBuf},
    time::Duration,
};

use forestay_machine::{
    calls::{apiserver_ready, has_quorum},
    local_machine::LocalMachine,
};
use nix::unistd::geteuid;
use raft_store::Member;
use tokio::{
    io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader},
    net::{UnixListener, UnixStream},
    time::timeout,
};
use tracing::{info, warn};

use crate::{
    error::{Error, Result, cannot, failed},
    socket_path::at_socket,
};

const SOCKET: &str = "control.sock";
const REQUEST_BYTES_MAX: u64 = 64;
const REQUEST_TIMEOUT: Duration = Duration::from_secs(5);
const READY_TIMEOUT: Duration = Duration::from_secs(60);
/// How long either side waits for the other one's next bytes. Applying a long log takes its time.
const IO_TIMEOUT: Duration = Duration::from_secs(300);

/// Answered with [`QUORUM`], with [`CLOSED`], or with [`SNAPSHOT`] and the revision.
const EXPORT: &str = "export";
const RESTART: &str = "restart";
const AWAIT_API: &str = "await-api";
const QUORUM: &str = "quorum";
const CLOSED: &str = "closed";
const SNAPSHOT: &str = "snapshot ";
const DONE: &str = "done";

/// The listening side. The socket is removed on drop.
pub struct ControlSocket {
    listener: Option<UnixListener>,
    path: PathBuf,
}

impl ControlSocket {
    /// A master runs without the socket, too.
    pub fn bind(data_dir: &Path) -> Self {
        let path = data_dir.join(SOCKET);
        // Of a process that was killed.
        let _ = fs::remove_file(&path);
        let bound = at_socket(data_dir, SOCKET, |short| {
            let listener = UnixListener::bind(short)?;
            fs::set_permissions(short, Permissions::from_mode(0o600)).map(|()| listener)
        });
        if let Err(error) = &bound {
            warn!(path = %path.display(), %error, "cannot create the control socket: if quorum is lost, stop this master before running `forestay backup` or `recover`");
        }
        Self { listener: bound.ok(), path }
    }

    /// Answers requests until one asks for a restart.
    pub async fn serve_until_restart(&self, local: &LocalMachine) {
        let Some(listener) = &self.listener else { return std::future::pending().await };
        loop {
            let answered = async { answer(listener.accept().await?.0, local).await };
            match answered.await {
                Ok(request) if request == RESTART => return,
                Ok(_) => {}
                Err(error) => {
                    warn!(error = format!("{error:#}"), "a request on the control socket failed");
                    // The error may be that no file descriptor is free.
                    tokio::time::sleep(Duration::from_secs(1)).await;
                }
            }
        }
    }
}

impl Drop for ControlSocket {
    fn drop(&mut self) {
        let _ = fs::remove_file(&self.path);
    }
}

/// Returns the request that was answered.
async fn answer(mut stream: UnixStream, local: &LocalMachine) -> Result<String> {
    let user = stream.peer_cred()?.uid();
    if user != 0 && user != geteuid().as_raw() {
        return Err(Error::ForeignUser(user));
    }
    let mut request = String::new();
    timeout(REQUEST_TIMEOUT, BufReader::new((&mut stream).take(REQUEST_BYTES_MAX)).read_line(&mut request))
        .await
        .map_err(io::Error::other)??;
    let request = request.trim_end().to_owned();
    info!(request, user, "received a request on the control socket");
    let answer = match (request.as_str(), &local.store) {
        (EXPORT, None) => CLOSED,
        (EXPORT, Some(store)) if has_quorum(store).await => QUORUM,
        (EXPORT, Some(store)) => {
            let (store, stream) = (store.clone(), stream.into_std()?);
            tokio::task::spawn_blocking(move || send_export(&store, stream)).await??;
            return Ok(request);
        }
        (RESTART, _) => DONE,
        (AWAIT_API, _) => match timeout(READY_TIMEOUT, apiserver_ready(local)).await {
            Ok(Ok(())) => DONE,
            Ok(Err(_)) | Err(_) => "the master's API is not responding",
        },
        _ => "this master does not support the request",
    };
    stream.write_all(format!("{answer}\n").as_bytes()).await?;
    Ok(request)
}

fn send_export(store: &Member, mut stream: net::UnixStream) -> io::Result<()> {
    stream.set_nonblocking(false)?;
    stream.set_write_timeout(Some(IO_TIMEOUT))?;
    match store.export() {
        Ok(export) => {
            writeln!(stream, "{SNAPSHOT}{}", export.revision)?;
            export.write_to(&mut stream)
        }
        Err(error) => writeln!(stream, "{error:#}"),
    }
}

/// What a master answers when it is asked for an export.
pub enum ExportAnswer {
    /// No master listens, or it has closed its store.
    NoStore,
    /// It has a quorum: its API gives the snapshot.
    Quorum,
    Snapshot {
        revision: i64,
        file: io::BufReader<net::UnixStream>,
    },
}

/// Returns the answer and what follows it; `None` if no master listens. Blocks.
fn ask(data_dir: &Path, request: &str) -> Result<Option<(String, io::BufReader<net::UnixStream>)>> {
    let mut stream = match at_socket(data_dir, SOCKET, |short| net::UnixStream::connect(short)) {
        Err(error) if matches!(error.kind(), io::ErrorKind::NotFound | io::ErrorKind::ConnectionRefused) => {
            return Ok(None);
        }
        connected => connected.map_err(cannot("connect to", &data_dir.join(SOCKET)))?,
    };
    stream.set_read_timeout(Some(IO_TIMEOUT))?;
    stream.write_all(format!("{request}\n").as_bytes())?;
    let (mut rest, mut answer) = (io::BufReader::new(stream), String::new());
    rest.read_line(&mut answer).map_err(failed("no response from the running master"))?;
    if answer.is_empty() {
        return Err(Error::ConnectionClosed);
    }
    Ok(Some((answer.trim_end().to_owned(), rest)))
}

/// # Errors
/// Where the master does not answer, or cannot export.
pub fn request_export(data_dir: &Path) -> Result<ExportAnswer> {
    let Some((answer, file)) = ask(data_dir, EXPORT)? else { return Ok(ExportAnswer::NoStore) };
    match (answer.as_str(), answer.strip_prefix(SNAPSHOT).and_then(|revision| revision.parse().ok())) {
        (CLOSED, _) => Ok(ExportAnswer::NoStore),
        (QUORUM, _) => Ok(ExportAnswer::Quorum),
        (_, Some(revision)) => Ok(ExportAnswer::Snapshot { revision, file }),
        (_, None) => Err(Error::RequestFailed(answer)),
    }
}

/// Makes a running master close its store and start again. Returns whether one runs.
///
/// # Errors
/// Where it does not answer.
pub fn request_restart(data_dir: &Path) -> Result<bool> {
    request(data_dir, RESTART)
}

/// Waits until the API of a running master answers. Returns whether one runs.
///
/// # Errors
/// Where that takes too long.
pub fn await_api(data_dir: &Path) -> Result<bool> {
    request(data_dir, AWAIT_API)
}

fn request(data_dir: &Path, request: &str) -> Result<bool> {
    match ask(data_dir, request)? {
        Some((answer, _)) if answer != DONE => Err(Error::RequestFailed(answer)),
        answer => Ok(answer.is_some()),
    }
}
