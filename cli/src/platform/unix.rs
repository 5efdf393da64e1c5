//! Linux and macOS.

use std::{env, io, os::fd::BorrowedFd, path::Path, process::Command};

use anyhow::Context as _;
use rustix::termios::{self, OptionalActions, Termios};
use tokio::{
    io::{Interest, unix::AsyncFd},
    signal::unix::{Signal, SignalKind, signal},
};

pub const DEFAULT_EDITOR: &str = "vi";

/// Runs `editor` through the shell, because it may include arguments: `code --wait`.
pub fn editor_command(editor: &str, file: &Path) -> Command {
    let mut command = Command::new("sh");
    command.arg("-c").arg(format!("{editor} \"$1\"")).arg("sh").arg(file);
    command
}

/// The command that opens a file in its default application, if there is a desktop.
pub fn opener() -> Option<&'static str> {
    if cfg!(target_os = "macos") {
        return Some("open");
    }
    let is_set = |name| env::var_os(name).is_some_and(|value| !value.is_empty());
    (is_set("DISPLAY") || is_set("WAYLAND_DISPLAY")).then_some("xdg-open")
}

/// Waits for a signal that ends the process. Returns the exit code that shells give it.
pub fn termination() -> anyhow::Result<impl Future<Output = u8>> {
    let listen = |kind| signal(kind).context("cannot listen for signals");
    let (mut hangup, mut interrupt) = (listen(SignalKind::hangup())?, listen(SignalKind::interrupt())?);
    let (mut quit, mut terminate) = (listen(SignalKind::quit())?, listen(SignalKind::terminate())?);
    Ok(async move {
        let number = tokio::select! {
            _ = hangup.recv() => 1,
            _ = interrupt.recv() => 2,
            _ = quit.recv() => 3,
            _ = terminate.recv() => 15,
        };
        128 + number
    })
}

/// Puts the terminal into raw mode; dropping it restores the previous mode.
pub struct RawTerminal {
    before: Termios,
}

impl RawTerminal {
    pub fn enter() -> anyhow::Result<Self> {
        let before = termios::tcgetattr(rustix::stdio::stdin()).context("cannot read the terminal's settings")?;
        let mut raw = before.clone();
        raw.make_raw();
        termios::tcsetattr(rustix::stdio::stdin(), OptionalActions::Now, &raw)
            .context("cannot set the terminal to raw mode")?;
        Ok(Self { before })
    }
}

impl Drop for RawTerminal {
    fn drop(&mut self) {
        termios::tcsetattr(rustix::stdio::stdin(), OptionalActions::Now, &self.before).ok();
    }
}

/// Input from a raw terminal.
pub struct Keyboard(AsyncFd<BorrowedFd<'static>>);

impl Keyboard {
    pub fn open() -> io::Result<Self> {
        #[allow(unsafe_code, reason = "standard input stays open as long as the process runs")]
        let registered = unsafe { AsyncFd::register_with_interest(rustix::stdio::stdin(), Interest::READABLE) };
        Ok(Self(registered?))
    }

    /// Returns `None` once the terminal is closed. A cancelled call consumes no input.
    pub async fn read(&mut self) -> Option<Vec<u8>> {
        let terminal = rustix::stdio::stdin();
        loop {
            let mut ready = self.0.readable().await.ok()?;
            if rustix::io::ioctl_fionread(terminal) == Ok(0) && !ready.ready().is_read_closed() {
                ready.clear_ready();
                continue;
            }
            let mut buffer = [0; 4 << 10];
            let count = rustix::io::read(terminal, &mut buffer).ok()?;
            return (count > 0).then(|| buffer[..count].to_vec());
        }
    }
}

/// Follows the size of the terminal.
pub struct Window(Signal);

impl Window {
    pub fn watch() -> io::Result<Self> {
        signal(SignalKind::window_change()).map(Self)
    }

    /// Columns and rows.
    pub fn size(&self) -> Option<(u16, u16)> {
        termios::tcgetwinsize(rustix::stdio::stdout()).ok().map(|size| (size.ws_col, size.ws_row))
    }

    pub async fn resized(&mut self) {
        self.0.recv().await;
    }
}
