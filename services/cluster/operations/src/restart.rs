//! Restarts this process in place: its roles stop in order, and the program is executed again with the same id and flags.
//!
//! It needs no service manager, and one that there is sees no exit. Pods and the rules of Services stay, and so do the
//! sockets at which pods reach this node. No connection, cache or lock outlives it.

use std::{
    collections::BTreeMap,
    convert::Infallible,
    env,
    ffi::{CString, OsStr},
    io,
    os::unix::process::CommandExt,
    path::PathBuf,
    process::Command,
    sync::{LazyLock, OnceLock},
    time::Duration,
};

use anyhow::{Context, Result, anyhow};
use process_runtime::shutdown::Shutdown;
use tokio::sync::watch;
use tracing::{info, warn};

/// How long the roles may take to stop. What they have acknowledged is on disk anyway.
const STOP_TIMEOUT: Duration = Duration::from_secs(40);

static REQUESTED: LazyLock<Shutdown> = LazyLock::new(Shutdown::new);
static REQUESTED_IN_TURN: LazyLock<watch::Sender<String>> = LazyLock::new(watch::Sender::default);
static HANDOVER: OnceLock<Handover> = OnceLock::new();

/// How the binary preserves sockets and configuration across a restart.
pub struct Handover {
    /// Called before the roles stop.
    pub begin: fn(),
    /// Adds the preserved state to the command that replaces this process.
    pub pass_to: fn(&mut Command),
}

pub fn set_handover(handover: Handover) {
    HANDOVER.get_or_init(|| handover);
}

/// Like [`request`], but a serving master first waits for the restart lock.
pub fn request_in_turn(reason: &str) {
    if REQUESTED_IN_TURN.send(reason.to_owned()).is_err() {
        request(reason);
    }
}

/// Waits for [`request_in_turn`], and returns the reason. Further requests are absorbed until the second value is dropped.
pub async fn until_requested_in_turn() -> (String, impl Send) {
    let mut requests = REQUESTED_IN_TURN.subscribe();
    // It cannot fail: the sender is static.
    let _ = requests.changed().await;
    let reason = requests.borrow().clone();
    (reason, requests)
}

/// Asks for a restart, and returns at once. A signal to stop wins over it. A master must hold the restart lock, or have
/// stopped voting.
pub fn request(reason: &str) {
    info!(reason, "restart requested");
    if let Some(handover) = HANDOVER.get() {
        (handover.begin)();
    }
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
    match execute(&same_command(&program)).with_context(|| format!("cannot restart {}", program.display()))? {}
}

/// Executes `command` in place of this process, under this process's name.
///
/// `Command::exec` first restores the default action of SIGPIPE. A thread that writes to a closed connection just then would
/// end the process without a word.
pub fn execute(command: &Command) -> io::Result<Infallible> {
    let text = |text: &OsStr| CString::new(text.as_encoded_bytes());
    let mut variables: BTreeMap<_, _> = env::vars_os().map(|(name, value)| (name, Some(value))).collect();
    variables.extend(command.get_envs().map(|(name, value)| (name.to_owned(), value.map(OsStr::to_owned))));
    let variables = variables.into_iter().filter_map(|(name, value)| Some([name, value?].join(OsStr::new("="))));
    let variables = variables.map(|variable| text(&variable)).collect::<Result<Vec<_>, _>>()?;
    let name = env::args_os().next().unwrap_or_default();
    let arguments = [&*name].into_iter().chain(command.get_args()).map(text).collect::<Result<Vec<_>, _>>()?;
    nix::unistd::execve(&text(command.get_program())?, &arguments, &variables).map_err(Into::into)
}

/// The program that runs. Its path may lead to another one by now: a package, or a sandboxed master, can replace the file.
pub fn own_program() -> PathBuf {
    "/proc/self/exe".into()
}

/// Names the process after its first argument, for `pgrep` and the journal. The kernel names it after the path that was
/// executed, which may be one in /proc. To be called on the main thread.
pub fn keep_name() {
    let first = PathBuf::from(env::args_os().next().unwrap_or_default());
    if let Some(name) = first.file_name().and_then(|name| CString::new(name.as_encoded_bytes()).ok()) {
        let _ = nix::sys::prctl::set_name(&name);
    }
}

/// `program` with the arguments and the configuration of this process, and the sockets that it hands over.
pub fn same_command(program: &std::path::Path) -> Command {
    let mut arguments = env::args_os();
    let mut command = Command::new(program);
    command.arg0(arguments.next().unwrap_or_default()).args(arguments);
    if let Some(handover) = HANDOVER.get() {
        (handover.pass_to)(&mut command);
    }
    command
}

#[cfg(test)]
mod tests {
    use super::*;

    const IS_CHILD: &str = "FORESTAY_TEST_CHILD";

    #[test]
    fn a_closed_connection_cannot_end_a_restart() {
        if env::var_os(IS_CHILD).is_some() {
            let script = format!("kill -PIPE $$; echo survived $ADDED ${IS_CHILD} $REMOVED.");
            let Err(error) =
                execute(Command::new("/bin/sh").args(["-c", &script]).env("ADDED", "a=b").env_remove("REMOVED"));
            panic!("{error}");
        }
        let mut child = Command::new(own_program());
        child.arg("a_closed_connection_cannot_end_a_restart").env(IS_CHILD, "kept").env("REMOVED", "x");
        let said = String::from_utf8(child.output().unwrap().stdout).unwrap();
        assert!(said.ends_with("survived a=b kept .\n"), "{said}");
    }
}
