//! Picks the program at each start: this one, the build of the last upgrade, or a new build under a guard.

use std::{
    env,
    fs::File,
    path::{Path, PathBuf},
    process::{self, Command},
};

use anyhow::{Context, Result};
use forestay_data_dir::{
    builds::{self, Builds, Selection, Stage, Trial},
    witness_files::Files,
};
use forestay_operations::restart;
use nix::fcntl::{Flock, FlockArg};
use process_runtime::{ports_and_paths, shutdown::Shutdown};
use tracing::{info, warn};

use super::{
    guard::{self, Ending},
    privilege::{self, Program},
};

/// The argument at which a build that can take part in upgrades prints the version of its store's state machine.
pub(super) const PROBE: &str = "--upgrade-probe";
/// The line of the probe's output that announces support for sized and replicated volumes.
pub(super) const IMAGE_VOLUMES: &str = "image-volumes";

/// What a command is to the builds of its data directory.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Purpose {
    /// Also `forestay up` in one process.
    Master,
    Node,
    Witness,
    /// Any other command: it runs the build that has written the data, unless that is confined to a sandbox.
    Tool,
}

#[derive(Debug, PartialEq)]
enum Start<'a> {
    Here,
    Current(&'a str),
    Guard(&'a Trial),
    /// The trial did not end in order, and the new build may be the cause.
    Interrupted,
    /// The guard starts the next program, or each upgrade would add a process.
    ReturnToGuard,
}

fn decide<'a>(selection: &'a Selection, running: Option<&str>, is_guarded: bool) -> Start<'a> {
    match (selection.current.as_deref(), &selection.trial) {
        (_, Some(trial)) if is_guarded && trial.is_running() => Start::Here,
        _ if is_guarded => Start::ReturnToGuard,
        (Some(current), _) if running != Some(current) => Start::Current(current),
        (_, Some(trial)) if matches!(trial.stage, Stage::Requested | Stage::Kept) => Start::Guard(trial),
        (_, Some(trial)) if trial.stage == Stage::Started => Start::Interrupted,
        _ => Start::Here,
    }
}

/// Answers the probe of the running build.
///
/// # Errors
/// Returns the error of `check`, which stops the upgrade before any machine restarts.
pub fn exit_if_probed(check: impl FnOnce() -> Result<()>) -> Result<()> {
    if env::args_os().nth(1).is_some_and(|argument| argument == PROBE) {
        check()?;
        println!("store {}", raft_store::state_machine::MACHINE_VERSION);
        println!("{IMAGE_VOLUMES}");
        process::exit(0);
    }
    Ok(())
}

/// The `--data-dir` of any command.
pub fn data_dir(matches: &clap::ArgMatches) -> Option<&PathBuf> {
    let inner = matches.subcommand().and_then(|(_, inner)| data_dir(inner));
    inner.or_else(|| matches.try_get_one("data_dir").ok()?)
}

/// Returns if the command is to run in this program.
///
/// # Errors
/// Where the selected build cannot be started, or has failed under its guard after the upgrade.
pub async fn launch(purpose: Purpose, data_dir: &Path, signals: &Shutdown) -> Result<()> {
    let builds = builds_for(purpose, data_dir);
    let selection = selected(&builds)?;
    match decide(&selection, builds::running().as_deref(), env::var_os(guard::GUARDED).is_some()) {
        Start::Current(build) if purpose == Purpose::Tool => match execute(&builds, build) {
            Err(error) if matches!(error.downcast_ref(), Some(privilege::Error::LessPrivileged)) => {
                warn!(
                    installed = env!("CARGO_PKG_VERSION"),
                    build,
                    "falling back to the installed binary because the master's build, added by `stay upgrade`, runs only in the master's sandbox: if the installed binary is too old to read the data, use bin/forestay from that build's archive"
                );
                Ok(())
            }
            failed => failed,
        },
        _ if purpose == Purpose::Tool => Ok(()),
        Start::Here => Ok(()),
        Start::Current(build) => {
            info!(program = %builds.program(build).display(), "starting the build installed by the last upgrade");
            execute(&builds, build)
        }
        Start::ReturnToGuard => process::exit(guard::START_AGAIN),
        start @ (Start::Guard(_) | Start::Interrupted) => {
            // A second process by mistake must not end the trial. The lock of the data directory refuses it next.
            let Ok(_lock) = Flock::lock(File::open(&builds.root)?, FlockArg::LockExclusiveNonblock) else {
                return Ok(());
            };
            let problem = match start {
                Start::Guard(trial) => {
                    let ending = match Program::open(&builds.program(&trial.build)) {
                        Ok(program) => guard::run(&builds, trial, command(&program, &trial.build), signals).await,
                        Err(error) => Ending::Failed(format!("the new build failed to start: {error}")),
                    };
                    match ending {
                        Ending::Exit(ended) => process_runtime::shutdown::exit(ended),
                        Ending::StartAgain => return start_again(&builds),
                        Ending::Failed(problem) => problem,
                    }
                }
                _ => "the process or its machine stopped before the new build became healthy".to_owned(),
            };
            warn!(problem, "rolling back to the previous build");
            // This may make room on a full disk.
            builds.keep_newest_files(0);
            builds.set_stage(Stage::Failed, &problem)?;
            start_again(&builds)
        }
    }
}

/// For arguments that this program refuses: the build of the last upgrade may know them. Returns if there is none.
pub fn retry_with_current_build() {
    let arguments: Vec<String> = env::args_os().map(|argument| argument.to_string_lossy().into_owned()).collect();
    // That parent stays the installed program, as its children start from it.
    if arguments.iter().any(|argument| argument.starts_with("--masters") || argument.starts_with("--nodes")) {
        return;
    }
    let given = arguments.windows(2).find_map(|pair| {
        pair[1].strip_prefix("--data-dir=").or_else(|| (pair[0] == "--data-dir").then_some(pair[1].as_str()))
    });
    let data_dir = given.map(PathBuf::from).or_else(|| env::var_os("FORESTAY_DATA_DIR").map(PathBuf::from));
    let purpose = match arguments.get(1).map(String::as_str) {
        Some("node") => Purpose::Node,
        Some("witness") => Purpose::Witness,
        _ => Purpose::Tool,
    };
    let builds = builds_for(purpose, &data_dir.unwrap_or_else(|| ports_and_paths::DATA_DIR.into()));
    if let (None, Ok(Selection { current: Some(build), .. })) = (builds::running(), selected(&builds)) {
        // If that fails, the caller's error stands.
        let _ = execute(&builds, &build);
    }
}

fn builds_for(purpose: Purpose, data_dir: &Path) -> Builds {
    let of_master = Builds::of_master(data_dir);
    match purpose {
        Purpose::Master => of_master,
        Purpose::Tool if of_master.root.exists() => of_master,
        Purpose::Node | Purpose::Tool => Builds::of_node(data_dir),
        Purpose::Witness => Builds::of_witness(Files::in_data_dir(data_dir).folder()),
    }
}

fn selected(builds: &Builds) -> Result<Selection> {
    if !builds.root.exists() {
        return Ok(Selection::default());
    }
    if !(builds::is_in_safe_place(&builds.root) && builds.is_own()) {
        warn!(folder = %builds.root.display(), "ignoring builds that are writable by another user");
        return Ok(Selection::default());
    }
    let selection = builds.read()?;
    Ok(if is_superseded(&selection) { Selection::default() } else { selection })
}

/// Whether this program was installed after the last upgrade.
pub(super) fn is_superseded(selection: &Selection) -> bool {
    builds::running().is_none() && selection.installed.as_ref().is_some_and(|it| !it.is_at(&builds::installed_path()))
}

fn start_again(builds: &Builds) -> Result<()> {
    match builds.read()?.current.filter(|build| Some(build) != builds::running().as_ref()) {
        Some(build) => execute(builds, &build),
        None => match restart::execute(&restart::same_command(&restart::own_program()))
            .context("cannot start the previous build")? {},
    }
}

fn execute(builds: &Builds, build: &str) -> Result<()> {
    let start = || -> Result<()> {
        let program = Program::open(&builds.program(build))?;
        match restart::execute(&command(&program, build))? {}
    };
    start().with_context(|| {
        format!(
            "cannot start {} (remove {} to fall back to the installed binary)",
            builds.program(build).display(),
            builds.root.display()
        )
    })
}

fn command(program: &Program, build: &str) -> Command {
    let mut command = restart::same_command(&program.path());
    command.env(builds::BUILD, build).env(builds::INSTALLED, builds::installed_path());
    command
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn after_a_power_cut_only_a_build_that_was_healthy_is_tried_again() {
        let mut selection = Selection::default();
        selection.current.replace("old".to_owned());
        for stage in [Stage::Requested, Stage::Started, Stage::Kept, Stage::Failed, Stage::Reverted] {
            let trial = Trial { stage, ..Trial::default() };
            selection.trial = Some(trial.clone());
            let expected = match stage {
                Stage::Requested | Stage::Kept => Start::Guard(&trial),
                Stage::Started => Start::Interrupted,
                Stage::Failed | Stage::Reverted => Start::Here,
            };
            assert_eq!(decide(&selection, None, false), Start::Current("old"));
            assert_eq!(decide(&selection, Some("old"), false), expected);
        }
    }
}
