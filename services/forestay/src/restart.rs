//! Restarts this process in place: its roles stop in order, and the program is executed again with the same id and flags.
//!
//! It needs no service manager, and one that there is sees no exit. Pods and the rules of Services stay, and so do the
//! sockets at which pods reach this node. No connection, cache or lock outlives it.

use std::{env, os::unix::process::CommandExt, path::PathBuf, process::Command, sync::LazyLock, time::Duration};

use anyhow::{Context, Result, anyhow};
use process_runtime::shutdown::Shutdown;
use proxy::handover;
use tracing::{info, warn};

use crate::config_file;

/// How long the roles may take to stop. What they have acknowledged is on disk anyway.
const STOP_TIMEOUT: Duration = Duration::from_secs(40);

static REQUESTED: LazyLock<Shutdown> = LazyLock::new(Shutdown::new);

/// Asks for a restart, and returns at once. A signal to stop wins over it.
pub fn request(reason: &str) {
    info!(reason, "restart requested");
    handover::begin();
    REQUESTED.trigger();
}

/// Runs `command`, which stops at the shutdown that it is given, and restarts the process if that was requested.
///
/// # Errors
/// Those of `command`, or the program cannot be executed.
pub async fn run<F: Future<Output = Result<()>>>(
    signals: &Shutdown,
    command: impl FnOnce(Shutdown) -> F,
) -> Result<()> {
    handover::inherit();
    let stop = signals.child();
    let overdue = async {
        REQUESTED.triggered().await;
        stop.trigger();
        tokio::time::sleep(STOP_TIMEOUT).await;
    };
    let ended = tokio::select! {
        ended = command(stop.clone()) => ended,
        () = overdue => Err(anyhow!("the roles did not stop within {STOP_TIMEOUT:?}")),
    };
    if signals.is_triggered() || !REQUESTED.is_triggered() {
        return ended;
    }
    if let Err(error) = ended {
        warn!(error = format!("{error:#}"), "did not stop cleanly");
    }
    info!("starting again");
    let program = own_program();
    Err(same_command(&program).exec()).with_context(|| format!("start {} again", program.display()))
}

/// The program that runs. Its path may lead to another one by now: a package, or a sandboxed master, can replace the file.
pub(crate) fn own_program() -> PathBuf {
    "/proc/self/exe".into()
}

/// Names the process after its first argument, for `pgrep` and the journal. The kernel names it after the path that was
/// executed, which may be one in /proc. To be called on the main thread.
pub fn keep_name() {
    let first = PathBuf::from(env::args_os().next().unwrap_or_default());
    if let Some(name) = first.file_name().and_then(|name| std::ffi::CString::new(name.as_encoded_bytes()).ok()) {
        let _ = nix::sys::prctl::set_name(&name);
    }
}

/// `program` with the arguments and the configuration of this process, and the sockets that it hands over.
pub(crate) fn same_command(program: &std::path::Path) -> Command {
    let mut arguments = env::args_os();
    let mut command = Command::new(program);
    command.arg0(arguments.next().unwrap_or_default()).args(arguments);
    handover::pass_to(&mut command);
    config_file::handover::pass_to(&mut command);
    command
}
