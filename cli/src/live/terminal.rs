//! [`Screen`]: the terminal of the user. It is given back as it was, also after a panic.

use std::{
    io::{self, IsTerminal, Stdout},
    panic,
    sync::{
        Once,
        atomic::{AtomicBool, Ordering},
    },
};

use anyhow::Context as _;
use futures::StreamExt as _;
use ratatui::{
    Terminal,
    backend::CrosstermBackend,
    crossterm::{
        cursor::Show,
        event::{Event, EventStream},
        execute,
        terminal::{Clear, ClearType, EnterAlternateScreen, LeaveAlternateScreen, disable_raw_mode, enable_raw_mode},
    },
};

use super::{state::State, view};

/// What the live view is shown on.
pub trait Screen {
    /// Width and height.
    fn size(&self) -> anyhow::Result<(u16, u16)>;
    fn draw(&mut self, state: &State) -> anyhow::Result<()>;
    /// The next key or size; none once the terminal is gone. It can be dropped at any time.
    async fn event(&mut self) -> Option<Event>;
    /// Leaves the terminal to another program, until [`Self::enter`].
    fn leave(&mut self);
    fn enter(&mut self) -> anyhow::Result<()>;
}

/// Whether a person sits at standard input and output.
pub fn is_present() -> bool {
    io::stdin().is_terminal()
        && io::stdout().is_terminal()
        && std::env::var_os("TERM").is_none_or(|name| name != "dumb")
}

/// Whether the terminal is in our mode.
static IS_ENTERED: AtomicBool = AtomicBool::new(false);

pub struct UserTerminal {
    terminal: Terminal<CrosstermBackend<Stdout>>,
    /// None while another program reads the terminal.
    events: Option<EventStream>,
}

impl UserTerminal {
    pub fn open() -> anyhow::Result<Self> {
        restore_on_panic();
        let terminal = Terminal::new(CrosstermBackend::new(io::stdout())).context("cannot open the terminal")?;
        let mut screen = Self { terminal, events: None };
        screen.enter()?;
        Ok(screen)
    }
}

impl Screen for UserTerminal {
    fn size(&self) -> anyhow::Result<(u16, u16)> {
        let size = self.terminal.size().context("cannot get the terminal size")?;
        Ok((size.width, size.height))
    }

    fn draw(&mut self, state: &State) -> anyhow::Result<()> {
        self.terminal.draw(|frame| view::draw(frame, state)).context("cannot write to the terminal")?;
        Ok(())
    }

    async fn event(&mut self) -> Option<Event> {
        match &mut self.events {
            Some(events) => events.next().await?.ok(),
            None => None,
        }
    }

    fn leave(&mut self) {
        self.events = None;
        restore();
    }

    fn enter(&mut self) -> anyhow::Result<()> {
        IS_ENTERED.store(true, Ordering::SeqCst);
        enable_raw_mode().context("cannot set the terminal to raw mode")?;
        execute!(io::stdout(), EnterAlternateScreen, Clear(ClearType::All)).context("cannot write to the terminal")?;
        // Everything is drawn anew. `Terminal::clear` would ask for the cursor, which not all terminals answer.
        self.terminal = Terminal::new(CrosstermBackend::new(io::stdout())).context("cannot open the terminal")?;
        self.events = Some(EventStream::new());
        Ok(())
    }
}

impl Drop for UserTerminal {
    fn drop(&mut self) {
        self.leave();
    }
}

/// Gives the terminal back, if it is in our mode.
fn restore() {
    if IS_ENTERED.swap(false, Ordering::SeqCst) {
        // A terminal that is gone needs nothing.
        let _ = execute!(io::stdout(), LeaveAlternateScreen, Show);
        let _ = disable_raw_mode();
    }
}

/// The message of a panic must not vanish with the alternate screen.
fn restore_on_panic() {
    static ONCE: Once = Once::new();
    ONCE.call_once(|| {
        let print = panic::take_hook();
        panic::set_hook(Box::new(move |info| {
            restore();
            print(info);
        }));
    });
}
