//! Windows 10 and later, whose console reads and writes VT sequences.

use std::{io, mem, os::windows::process::CommandExt as _, path::Path, process::Command, time::Duration};

use anyhow::Context as _;
use crossterm_winapi::{Console, ConsoleMode, Handle, InputRecord};
use tokio::{
    signal::windows::{ctrl_break, ctrl_c, ctrl_close},
    time::sleep,
};

pub const DEFAULT_EDITOR: &str = "notepad";

// Flags of `SetConsoleMode`.
const ENABLE_PROCESSED_INPUT: u32 = 0x1;
const ENABLE_LINE_INPUT: u32 = 0x2;
const ENABLE_ECHO_INPUT: u32 = 0x4;
const ENABLE_VIRTUAL_TERMINAL_INPUT: u32 = 0x200;
const ENABLE_VIRTUAL_TERMINAL_PROCESSING: u32 = 0x4;
const DISABLE_NEWLINE_AUTO_RETURN: u32 = 0x8;

// Tokio cannot wait for a console handle, so the console is polled.
const INPUT_INTERVAL: Duration = Duration::from_millis(10);
const SIZE_INTERVAL: Duration = Duration::from_millis(250);

/// Runs `editor` through the shell, because it may include arguments: `code --wait`.
pub fn editor_command(editor: &str, file: &Path) -> Command {
    let mut command = Command::new("cmd");
    // With /S, cmd removes only the outer quotes. The variable keeps it from running an editor in the current directory.
    command
        .raw_arg(format!(r#"/D /S /C "{editor} "{}"""#, file.display()))
        .env("NoDefaultCurrentDirectoryInExePath", "1");
    command
}

/// The command that opens a file in its default application.
pub fn opener() -> Option<&'static str> {
    Some("explorer")
}

/// Waits for a console event that ends the process. Returns the exit code of the corresponding Unix signal.
pub fn termination() -> anyhow::Result<impl Future<Output = u8>> {
    let listen = || io::Result::Ok((ctrl_close()?, ctrl_c()?, ctrl_break()?));
    let (mut hangup, mut interrupt, mut quit) = listen().context("cannot listen for console events")?;
    Ok(async move {
        tokio::select! {
            _ = hangup.recv() => 129,
            _ = interrupt.recv() => 130,
            _ = quit.recv() => 131,
        }
    })
}

/// Puts the console into raw mode; dropping it restores the previous modes.
pub struct RawTerminal {
    before: Vec<(ConsoleMode, u32)>,
}

impl RawTerminal {
    pub fn enter() -> anyhow::Result<Self> {
        let mut terminal = Self { before: Vec::new() };
        let cooked = ENABLE_PROCESSED_INPUT | ENABLE_LINE_INPUT | ENABLE_ECHO_INPUT;
        let output = ENABLE_VIRTUAL_TERMINAL_PROCESSING | DISABLE_NEWLINE_AUTO_RETURN;
        Handle::current_in_handle()
            .and_then(|input| terminal.change(input, |mode| (mode & !cooked) | ENABLE_VIRTUAL_TERMINAL_INPUT))
            .and_then(|()| terminal.change(Handle::current_out_handle()?, |mode| mode | output))
            .context("cannot set the console to raw mode; use Windows Terminal, or omit --tty")?;
        Ok(terminal)
    }

    fn change(&mut self, handle: Handle, change: impl FnOnce(u32) -> u32) -> io::Result<()> {
        let console = ConsoleMode::from(handle);
        let mode = console.mode()?;
        console.set_mode(change(mode))?;
        self.before.push((console, mode));
        Ok(())
    }
}

impl Drop for RawTerminal {
    fn drop(&mut self) {
        for (console, mode) in &self.before {
            console.set_mode(*mode).ok();
        }
    }
}

/// Input from a raw console, in UTF-8.
pub struct Keyboard {
    console: Console,
    /// UTF-16 code units that have not been returned yet.
    pending: Vec<u16>,
}

impl Keyboard {
    pub fn open() -> io::Result<Self> {
        Ok(Self { console: Handle::current_in_handle()?.into(), pending: Vec::new() })
    }

    /// Returns `None` once the console is closed. A cancelled call consumes no input.
    pub async fn read(&mut self) -> Option<Vec<u8>> {
        loop {
            for record in self.console.read_console_input().ok()? {
                if let InputRecord::KeyEvent(key) = record
                    && key.key_down
                    && key.u_char != 0
                {
                    self.pending.extend(std::iter::repeat_n(key.u_char, key.repeat_count.max(1).into()));
                }
            }
            // A high surrogate waits for the second half of its character.
            if !matches!(self.pending.last(), None | Some(0xD800..=0xDBFF)) {
                return Some(String::from_utf16_lossy(&mem::take(&mut self.pending)).into_bytes());
            }
            sleep(INPUT_INTERVAL).await;
        }
    }
}

/// Follows the size of the console.
pub struct Window((u16, u16));

impl Window {
    pub fn watch() -> io::Result<Self> {
        crossterm::terminal::size().map(Self)
    }

    /// Columns and rows.
    pub fn size(&self) -> Option<(u16, u16)> {
        Some(self.0)
    }

    pub async fn resized(&mut self) {
        let before = self.0;
        while self.0 == before {
            sleep(SIZE_INTERVAL).await;
            self.0 = crossterm::terminal::size().unwrap_or(before);
        }
    }
}
