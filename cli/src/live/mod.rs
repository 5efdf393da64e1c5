//! `stay top` in a terminal: the cluster as it changes, with why, logs, YAML and a shell a key away.
//!
//! Keys and news of the cluster are [`Input`]s of the [`State`], which says what is to be done; `view` draws it. Both are
//! pure. The loop here connects them with the terminal, the watch and the requests.

mod chooser;
mod document;
mod item;
mod keys;
mod requests;
mod rollout;
mod source;
mod state;
mod table;
mod terminal;
#[cfg(test)]
mod terminal_tests;
#[cfg(test)]
mod tests;
mod text;
mod view;

use std::{pin::pin, time::Duration};

use futures::future::LocalBoxFuture;
use process_runtime::shutdown::{Shutdown, Tasks};
use proto::forestay::node::v1::Container;
use ratatui::crossterm::event::Event;
use tokio::{
    sync::mpsc,
    time::{Instant, MissedTickBehavior, interval, sleep_until, timeout},
};

use crate::{
    failure,
    output::Streams,
    platform,
    remote_command::{StreamFlags, connect},
    session::Session,
};
use requests::Requests;
use source::Source;
use state::{Command, Input, Response, State};
pub use terminal::is_present;
use terminal::{Screen, UserTerminal};

/// The shortest time between two pictures, unless a key was pressed.
const PICTURE_INTERVAL: Duration = Duration::from_millis(100);
/// Answers that wait to be shown. More wait at their senders.
const QUEUED_MAX: usize = 64;
/// How long the view may stand still while another namespace is opened, or a kind is listed.
const WATCH_TIMEOUT: Duration = Duration::from_secs(10);
/// bash where there is one, else sh.
const SHELL: [&str; 3] = ["sh", "-c", "command -v bash >/dev/null && exec bash || exec sh"];
/// Exit codes of a command that is not there, or cannot be run.
const NOT_RUN: [i32; 2] = [126, 127];

/// Prints the objects of a type in a namespace, as `stay get` does.
pub type Table = for<'a> fn(&'a Session, &'a str, &'a str) -> LocalBoxFuture<'a, anyhow::Result<String>>;

/// Runs until the user quits. Returns the exit code.
///
/// # Errors
/// The server does not answer, or the user may not watch anything.
pub async fn run(session: &Session, table: Table, streams: &mut Streams<'_>) -> anyhow::Result<u8> {
    // First, so that its error is printed as that of any command.
    let view = View::open(session, table).await?;
    view.run(&mut UserTerminal::open()?, streams).await
}

struct View<'a> {
    session: &'a Session,
    table: Table,
    /// A panic in one of the tasks triggers it.
    shutdown: Shutdown,
    tasks: Tasks,
    inputs: mpsc::Sender<Input>,
    queue: mpsc::Receiver<Input>,
    source: Source,
}

impl<'a> View<'a> {
    async fn open(session: &'a Session, table: Table) -> anyhow::Result<Self> {
        let shutdown = Shutdown::new();
        let tasks = Tasks::of(&shutdown);
        let (inputs, queue) = mpsc::channel(QUEUED_MAX);
        let (client, namespace) = (session.client()?, session.namespace());
        let source = Source::open(&client, &namespace, (&tasks, &shutdown), inputs.clone()).await?;
        Ok(Self { session, table, shutdown, tasks, inputs, queue, source })
    }

    async fn run(mut self, screen: &mut impl Screen, streams: &mut Streams<'_>) -> anyhow::Result<u8> {
        let server = self.session.config()?.servers.first().cloned().unwrap_or_default();
        let namespace = self.session.explicit_namespace().unwrap_or_default();
        let mut state = State::new(&server, namespace, screen.size()?, now());
        state.update(self.watching());
        let source = self.session.diagnosis_source()?;
        let mut requests = Requests::new(source, (&self.tasks, &self.shutdown), self.inputs.clone());
        let mut signals = pin!(platform::termination()?);
        let mut seconds = interval(Duration::from_secs(1));
        seconds.set_missed_tick_behavior(MissedTickBehavior::Delay);
        let mut next_picture = Instant::now();
        loop {
            let input = tokio::select! {
                code = &mut signals => return Ok(code),
                () = self.shutdown.triggered() => {
                    self.tasks.check()?;
                    return Ok(0);
                }
                () = sleep_until(next_picture), if state.is_changed() => {
                    state.prepare();
                    screen.draw(&state)?;
                    next_picture = Instant::now() + PICTURE_INTERVAL;
                    continue;
                }
                event = screen.event() => {
                    next_picture = Instant::now();
                    match event {
                        Some(Event::Key(key)) => Input::Key(key),
                        Some(Event::Resize(width, height)) => Input::Size(width, height),
                        Some(_) => continue,
                        None => return Ok(0),
                    }
                }
                changes = self.source.changes() => Input::Changes(changes),
                Some(input) = self.queue.recv() => input,
                _ = seconds.tick() => Input::Time(now()),
            };
            let mut commands = state.update(input);
            commands.extend(state.update(Input::Connection(self.source.connection(state.connection, now()))));
            for command in commands {
                match command {
                    Command::Quit => return Ok(0),
                    Command::RunShell(container) => {
                        screen.leave();
                        let message = tokio::select! {
                            code = &mut signals => return Ok(code),
                            message = self.run_shell(container, streams) => message,
                        };
                        screen.enter()?;
                        let (width, height) = screen.size()?;
                        state.update(Input::Size(width, height));
                        state.update(Input::Message(message));
                    }
                    Command::Watch(namespace) => {
                        let input = self.watch(&namespace).await;
                        state.update(input);
                    }
                    Command::List { document, kind, namespace } => {
                        requests.stop();
                        let answer = Response::Lines(text::lines(&self.list(&kind, &namespace).await));
                        state.update(Input::Response { document, answer });
                    }
                    request => requests.start(request),
                }
            }
        }
    }

    fn watching(&self) -> Input {
        Input::Watching { namespace: self.source.namespace.clone(), unreadable: self.source.unreadable.clone() }
    }

    /// Watches another namespace. If that fails, the present watch goes on.
    async fn watch(&mut self, namespace: &str) -> Input {
        let Ok(client) = self.session.client() else { return self.watching() };
        let opening = Source::open(&client, namespace, (&self.tasks, &self.shutdown), self.inputs.clone());
        match timeout(WATCH_TIMEOUT, opening).await {
            Ok(Ok(source)) => {
                self.source = source;
                self.watching()
            }
            Ok(Err(error)) => Input::Message(failure::of_server(&error, "")),
            Err(_) => Input::Message("The server is not responding".to_owned()),
        }
    }

    async fn list(&self, kind: &str, namespace: &str) -> String {
        match timeout(WATCH_TIMEOUT, (self.table)(self.session, kind, namespace)).await {
            Ok(table) => table.unwrap_or_else(|error| failure::describe(&error)),
            Err(_) => "The server is not responding".to_owned(),
        }
    }

    /// Returns what is to be said about its end.
    async fn run_shell(&self, container: Container, streams: &mut Streams<'_>) -> String {
        let Container { namespace, pod, container: name, .. } = container.clone();
        let command = SHELL.map(str::to_owned).to_vec();
        let flags = StreamFlags { stdin: true, tty: true, quiet: false };
        let has_none = format!(
            "Container {name:?} has no shell: run stay debug -it {pod} -n {namespace} --image=busybox --target={name}"
        );
        match connect(self.session, container, Some(command), flags, streams).await {
            Ok(Some(code)) if NOT_RUN.contains(&code) => has_none,
            Ok(Some(_)) => String::new(),
            Ok(None) => "The connection to the container was closed".to_owned(),
            Err(error) if format!("{error:#}").contains("executable file not found") => has_none,
            Err(error) => failure::describe(&error),
        }
    }
}

fn now() -> i64 {
    process_runtime::clock::system().now().as_second()
}
