//! The live view as a whole: with a fake API server and node, and on a real terminal.

use std::{
    fs::File,
    io::{Read as _, Write as _},
    os::fd::OwnedFd,
    process::{Child, Command, Stdio},
    time::Duration,
};

use proto::k8s::core::v1::Pod;
use ratatui::{
    Terminal,
    backend::TestBackend,
    crossterm::event::{Event, KeyCode, KeyModifiers},
};
use rustix::{
    pty::{OpenptFlags, grantpt, openpt, ptsname, unlockpt},
    termios::{Termios, Winsize, tcgetattr, tcsetwinsize},
};
use tokio::sync::mpsc;

use super::{
    View,
    state::State,
    terminal::{Screen, UserTerminal},
    view,
};
use crate::{
    flags::Connection,
    output::Streams,
    verb::fixture::{Fixture, OutputBuffer},
};

const TABLE: super::Table = |session, word, namespace| Box::pin(crate::verb::get::table(session, word, namespace));
const POD: &str = "
apiVersion: v1
kind: Pod
metadata: {name: web, namespace: default}
spec: {nodeName: n1, containers: [{name: app, image: i}]}
status:
  phase: Running
  conditions: [{type: Ready, status: 'True'}]
  containerStatuses: [{name: app, ready: true, state: {running: {}}}]
";

/// Keeps all that was ever drawn.
struct TestScreen {
    drawn: OutputBuffer,
    keys: mpsc::UnboundedReceiver<char>,
}

impl Screen for TestScreen {
    fn size(&self) -> anyhow::Result<(u16, u16)> {
        Ok((120, 12))
    }

    fn draw(&mut self, state: &State) -> anyhow::Result<()> {
        let mut terminal = Terminal::new(TestBackend::new(120, 12))?;
        terminal.draw(|frame| view::draw(frame, state))?;
        Ok(write!(self.drawn, "{}", terminal.backend())?)
    }

    async fn event(&mut self) -> Option<Event> {
        let key = self.keys.recv().await?;
        let code = match key {
            '\x1b' => KeyCode::Esc,
            '\n' => KeyCode::Enter,
            key => KeyCode::Char(key),
        };
        Some(Event::Key(ratatui::crossterm::event::KeyEvent::new(code, KeyModifiers::NONE)))
    }

    fn leave(&mut self) {
        write!(self.drawn, "left").unwrap();
    }

    fn enter(&mut self) -> anyhow::Result<()> {
        Ok(write!(self.drawn, "entered")?)
    }
}

#[tokio::test]
async fn the_view_lives_on_watches_and_requests() {
    let fixture = Fixture::new().await;
    fixture.create(POD).await;
    let session = fixture.session(Connection::default());
    let (drawn, shell) = (OutputBuffer::default(), OutputBuffer::default());
    let (keys, pressed) = mpsc::unbounded_channel();
    let press = |text: &str| text.chars().for_each(|key| keys.send(key).unwrap());
    let mut screen = TestScreen { drawn: drawn.clone(), keys: pressed };
    let (mut out, mut err) = (crate::output::escaping::Escaping(shell.clone()), Vec::new());
    let mut streams = Streams { out: &mut out, err: &mut err };
    let view = View::open(&session, TABLE).await.unwrap();
    let person = async {
        drawn.wait_for("Running").await;
        press("l");
        drawn.wait_for("default/web/app follow=true").await;
        press("y");
        drawn.wait_for("  name: web").await;
        press("w");
        drawn.wait_for("Nothing is wrong with pod/web").await;
        press("s");
        shell.wait_for("exec bash").await;
        drawn.wait_for("entered").await;
        fixture.fake.hold_watches(true);
        drawn.wait_for("CONNECTION LOST").await;
        press("q");
        fixture.fake.edit::<Pod>("default", "web", |pod| pod.status.get_or_insert_default().phase = "Failed".into());
        fixture.fake.hold_watches(false);
        drawn.wait_for("!1").await;
        press("q");
    };
    let (code, ()) = tokio::join!(view.run(&mut screen, &mut streams), person);
    assert_eq!(code.unwrap(), 0);
}

#[tokio::test]
async fn the_view_scales_deletes_and_lists_other_kinds() {
    let fixture = Fixture::new().await;
    let others = "---\napiVersion: v1\nkind: ConfigMap\nmetadata: {name: settings}\n\
                  ---\napiVersion: apps/v1\nkind: Deployment\nmetadata: {name: cart}\nspec: {replicas: 1}\n";
    fixture.create(&format!("{POD}\n{others}")).await;
    let (session, drawn) = (fixture.session(Connection::default()), OutputBuffer::default());
    let (keys, pressed) = mpsc::unbounded_channel();
    let press = |text: &str| text.chars().for_each(|key| keys.send(key).unwrap());
    let mut screen = TestScreen { drawn: drawn.clone(), keys: pressed };
    let (mut out, mut err) = (Vec::new(), Vec::new());
    let mut streams = Streams { out: &mut out, err: &mut err };
    let view = View::open(&session, TABLE).await.unwrap();
    let person = async {
        drawn.wait_for("Running").await;
        press("dyes\n");
        drawn.wait_for("pod/web -n default is being deleted").await;
        press("2");
        drawn.wait_for("deployment/cart").await;
        press("r7\n");
        drawn.wait_for("0/7").await;
        press(":cm\n");
        drawn.wait_for("settings").await;
        press(":nonsense\n");
        drawn.wait_for("\"nonsense\"").await;
        press("qq");
    };
    let (code, ()) = tokio::join!(view.run(&mut screen, &mut streams), person);
    assert_eq!(code.unwrap(), 0);
    let left = session.client().unwrap().get::<Pod>("default", "web").await;
    assert!(left.is_err() || objects::pod::is_deleting(&left.unwrap()));
}

/// Names what the test does in a process of its own.
const PART: &str = "STAY_TEST_PART";
const SIZE: Winsize = Winsize { ws_row: 20, ws_col: 100, ws_xpixel: 0, ws_ypixel: 0 };

/// Runs this test again on a terminal of its own.
fn on_terminal(part: &str) -> (Child, File, Termios) {
    let master = openpt(OpenptFlags::RDWR | OpenptFlags::NOCTTY).unwrap();
    grantpt(&master).unwrap();
    unlockpt(&master).unwrap();
    let path = ptsname(&master, Vec::new()).unwrap().into_string().unwrap();
    let terminal: OwnedFd = File::options().read(true).write(true).open(path).unwrap().into();
    tcsetwinsize(&terminal, SIZE).unwrap();
    let before = tcgetattr(&terminal).unwrap();
    let stdio = || Stdio::from(terminal.try_clone().unwrap());
    let child = Command::new(std::env::current_exe().unwrap())
        .args(["--exact", "--nocapture", "live::terminal_tests::the_terminal_is_given_back_as_it_was"])
        .env(PART, part)
        .env("TERM", "xterm")
        .stdin(stdio())
        .stdout(stdio())
        .stderr(stdio())
        .spawn()
        .unwrap();
    (child, master.into(), before)
}

/// Reads until the text has arrived or, without one, until the process has closed the terminal.
fn read_until(master: &mut File, text: Option<&str>) -> String {
    let (mut output, mut buffer) = (Vec::new(), [0; 4096]);
    while let Ok(read @ 1..) = master.read(&mut buffer) {
        output.extend_from_slice(&buffer[..read]);
        if text.is_some_and(|text| String::from_utf8_lossy(&output).contains(text)) {
            break;
        }
    }
    String::from_utf8_lossy(&output).into_owned()
}

fn same(one: &Termios, other: &Termios) -> bool {
    (one.input_modes, one.output_modes, one.local_modes) == (other.input_modes, other.output_modes, other.local_modes)
}

#[test]
fn the_terminal_is_given_back_as_it_was() {
    const ENTER: &str = "\x1b[?1049h";
    const LEAVE: &str = "\x1b[?1049l";
    match std::env::var(PART).as_deref() {
        Ok("panic") => {
            let _screen = UserTerminal::open().unwrap();
            panic!("on purpose");
        }
        Ok(_) => return run_on_terminal(),
        Err(_) => {}
    }

    let (mut child, mut master, before) = on_terminal("panic");
    let output = read_until(&mut master, None);
    assert!(!child.wait().unwrap().success());
    let (entered, left) = (output.find(ENTER).unwrap(), output.find(LEAVE).unwrap());
    assert!(entered < left && left < output.find("on purpose").unwrap(), "{output:?}");
    assert!(same(&tcgetattr(&master).unwrap(), &before));

    let (mut child, mut master, before) = on_terminal("signal");
    let output = read_until(&mut master, Some("Running"));
    assert!(output.contains(ENTER) && !output.contains(LEAVE), "{output:?}");
    assert!(!same(&tcgetattr(&master).unwrap(), &before), "keys arrive one by one");
    let killed = Command::new("sh")
        .args(["-c", r#"kill "$@""#, "sh"])
        .args(["-TERM", &child.id().to_string()])
        .status()
        .unwrap();
    assert!(killed.success());
    let output = read_until(&mut master, None);
    assert!(output.contains(LEAVE), "{output:?}");
    assert!(child.wait().unwrap().success(), "{output:?}");
    assert!(same(&tcgetattr(&master).unwrap(), &before));
}

/// `stay top` until the signal.
fn run_on_terminal() {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
    runtime.block_on(async {
        let fixture = Fixture::new().await;
        fixture.create(POD).await;
        let running = fixture.run("top");
        let output = tokio::time::timeout(Duration::from_secs(20), running).await.expect("a signal ends it");
        assert_eq!(output, "exit code 143\n");
    });
}
