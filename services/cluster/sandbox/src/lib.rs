//! Clusters for tests: `forestay sandbox`, and the programs that controller-runtime's envtest starts.
//!
//! They run as any user, and read none of the machine's configuration. See docs/use/test-clusters.md.
#![cfg_attr(test, allow(clippy::unwrap_used))]
// Futures that call the store are nested more deeply than the default allows.
#![recursion_limit = "256"]

mod assets;
mod clock;
mod cluster;
mod copy;
mod etcd;
mod from_backup;
mod kube_apiserver;
mod sandbox;

use std::{env, ffi::OsString, path::Path};

use anyhow::{Result, ensure};
use clap::{Command, FromArgMatches, Parser, Subcommand, parser::ValueSource};
use process_runtime::{shutdown::Shutdown, telemetry};

#[derive(Subcommand)]
pub enum TestCommand {
    /// Run a disposable cluster with fake nodes. It runs in memory on a free port and does not require root
    Sandbox(sandbox::SandboxFlags),
    /// Create a directory for KUBEBUILDER_ASSETS, so that controller-runtime's envtest starts Forestay
    Envtest(assets::EnvtestFlags),
}

/// Runs this process as its name or its first argument asks, and returns the exit code. None if it is meant for something else.
pub async fn run_if_asked(grammar: fn() -> Command) -> Option<Result<u8>> {
    let arguments: Vec<OsString> = env::args_os().collect();
    // Envtest's templates leave empty arguments.
    let given = || arguments.iter().filter(|argument| !argument.is_empty());
    let ended = match Path::new(arguments.first()?).file_name()?.to_str()? {
        assets::ETCD => serve(|shutdown| etcd::run(Parser::parse_from(given()), shutdown)).await,
        assets::KUBE_APISERVER => serve(|shutdown| kube_apiserver::run(Parser::parse_from(given()), shutdown)).await,
        _ if TestCommand::has_subcommand(arguments.get(1)?.to_str()?) => Box::pin(run(grammar())).await,
        _ => return None,
    };
    Some(ended)
}

async fn serve<F: Future<Output = Result<()>>>(server: impl FnOnce(Shutdown) -> F) -> Result<u8> {
    telemetry::init(0);
    Box::pin(server(Shutdown::on_signals()?)).await.map(|()| 0)
}

async fn run(grammar: Command) -> Result<u8> {
    let matches = grammar.get_matches();
    let has_file = matches.value_source("config") == Some(ValueSource::CommandLine);
    ensure!(!has_file, "a test cluster does not use a configuration file: remove --config");
    // The output of the tests matters more.
    telemetry::init_at(["warn", "info", "debug"].get(usize::from(matches.get_count("verbose"))).unwrap_or(&"trace"));
    match TestCommand::from_arg_matches(&matches)? {
        TestCommand::Sandbox(flags) => sandbox::run(flags).await,
        TestCommand::Envtest(flags) => assets::write(&flags).map(|folder| println!("{}", folder.display())).map(|()| 0),
    }
}
