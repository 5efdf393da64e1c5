//! `forestay sandbox advance`, and the socket in a sandbox's folder that it asks. Only the sandbox's user can enter that
//! folder.
//!
//! A request is a number of milliseconds, of 8 bytes. The answer is the new time, or [`REFUSED`] and why.

use std::{
    io,
    os::unix::net,
    path::{Path, PathBuf},
    time::Duration,
};

use anyhow::{Context, Result, bail, ensure};
use clap::Args;
use forestay_data_dir::socket_path::at_socket;
use process_runtime::clock;
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::{UnixListener, UnixStream},
    time::timeout,
};

const SOCKET: &str = "clock.sock";
const REFUSED: &str = "refused: ";
const REQUEST_TIMEOUT: Duration = Duration::from_secs(5);
/// The sandbox's certificates last longer.
const YEARS_MAX: u64 = 5;

#[derive(Args)]
pub struct AdvanceFlags {
    /// Amount of time to skip, such as 90s or 30d
    #[arg(value_name = "DURATION", value_parser = user_time::duration::parse)]
    by: Duration,
    /// Path to the sandbox's kubeconfig
    #[arg(long, env = "KUBECONFIG", value_name = "FILE")]
    kubeconfig: PathBuf,
}

/// Returns the sandbox's new time.
pub async fn ask(AdvanceFlags { by, kubeconfig }: &AdvanceFlags) -> Result<String> {
    let folder = std::path::absolute(kubeconfig)?.with_file_name("");
    let stream = at_socket(&folder, SOCKET, |path| net::UnixStream::connect(path));
    let stream =
        stream.with_context(|| format!("{} is not the kubeconfig of a running sandbox", kubeconfig.display()))?;
    stream.set_nonblocking(true)?;
    let (mut stream, mut answer) = (UnixStream::from_std(stream)?, String::new());
    stream.write_u64(by.as_millis().try_into()?).await?;
    stream.read_to_string(&mut answer).await?;
    ensure!(!answer.is_empty(), "the sandbox has exited");
    if let Some(reason) = answer.strip_prefix(REFUSED) {
        bail!("{reason}");
    }
    Ok(answer)
}

/// To be called before the cluster starts.
pub fn listen(folder: &Path) -> io::Result<UnixListener> {
    clock::allow_advancing();
    at_socket(folder, SOCKET, |path| UnixListener::bind(path))
}

/// Answers one request at a time, until the listener fails.
pub async fn serve(listener: UnixListener) -> io::Error {
    loop {
        let mut stream = match listener.accept().await {
            Ok((stream, _)) => stream,
            Err(error) => return error,
        };
        if let Ok(Ok(milliseconds)) = timeout(REQUEST_TIMEOUT, stream.read_u64()).await {
            // The other side may be gone.
            let _ = stream.write_all(advance(Duration::from_millis(milliseconds)).as_bytes()).await;
        }
    }
}

fn advance(by: Duration) -> String {
    if clock::ahead().unsigned_abs() + by > Duration::from_secs(YEARS_MAX * 365 * 24 * 3600) {
        return format!(
            "{REFUSED}a sandbox can skip at most {YEARS_MAX} years in total: use a shorter duration, or start a new sandbox"
        );
    }
    clock::advance(by);
    format!("{:.0}", clock::now())
}
