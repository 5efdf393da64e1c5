//! `forestay`: the server.

// The futures of the roles are nested more deeply than the default allows.
#![recursion_limit = "256"]

mod c_allocator;
mod rust_allocator;

use anyhow::Result;
use clap::{CommandFactory as _, FromArgMatches as _, Parser, Subcommand};
use forestay::{
    check::{self, CheckFlags},
    commands::{
        self,
        keys::{self, KeysFlags},
        revocations::{self, RevocationsFlags},
        settings::{self, SettingsFlags},
        signing_keys::{self, SigningKeysFlags},
        token,
    },
    local_cluster, master, node, one_shot,
    reset::reset,
    role::ProcessContext,
    up, witness,
};
use forestay_backup::{
    flags::{BackupFlags, ExtractFlags, ListFlags, RestoreFlags},
    manual::backup,
    recovery::recover,
    restore::restore,
};
use forestay_config::{
    command_flags::{
        MasterFlags, MembersFlags, NodeFlags, RecoverFlags, ResetFlags, TokenFlags, UpFlags, WithSettings, WitnessFlags,
    },
    config_file::{self, CommandLine, ConfigFileFlag, ConfigFlags},
    help,
    roles::Role,
    settings::Settings,
};
use forestay_machine::local_machine::LocalMachine;
use forestay_membership::{
    addresses::reconnect::{self, ReconnectFlags},
    members::members,
};
use forestay_migration::{ExportFlags, ImportFlags};
use forestay_operations::restart;
use forestay_rollouts::{
    shared_settings,
    upgrade::launcher::{self, Purpose},
};
use forestay_sandbox::TestCommand;
use futures::FutureExt as _;
use process_runtime::{
    file_descriptors, name_service, permissions, sd_notify,
    shutdown::{self, Shutdown},
    telemetry,
};
use raft_store::allocator::Allocator;

/// mimalloc, as in the store's own binary: requests move many small allocations between threads.
#[global_allocator]
static ALLOCATOR: subprocess::Limited<Allocator> = subprocess::Limited(Allocator);

/// Forestay: Kubernetes in Rust. Run each role as a separate process, or all roles in one process with `up`.
#[derive(Parser)]
#[command(name = "forestay", version, arg_required_else_help = true)]
struct Program<C: Subcommand> {
    /// Increase log verbosity: -v for debug messages, -vv for trace messages
    #[arg(short, long, global = true, action = clap::ArgAction::Count)]
    verbose: u8,
    #[command(flatten)]
    _file: ConfigFileFlag,
    #[command(subcommand)]
    command: C,
}

type Arguments = Program<Command>;

#[derive(Subcommand)]
enum Service {
    /// Run or join a cluster on this machine: all roles in this process, or several masters and nodes as child processes
    Up(Box<UpFlags>),
    /// Run a master, one instance of the control plane: store, API server, controllers, scheduler
    Master(Box<MasterFlags>),
    /// Run a node: kubelet, service proxy, and a local API proxy with failover between the masters
    Node(Box<NodeFlags>),
    /// Run a witness, which adds a third vote to two masters without storing their data
    Witness(Box<WitnessFlags>),
}

#[derive(Subcommand)]
enum Command {
    #[command(flatten)]
    Service(Service),
    /// Start, reconfigure or uninstall this machine's systemd services
    #[command(name = "service")]
    Systemd(Box<forestay_service::ServiceFlags>),
    /// Check whether this machine can run Forestay, and print each problem with its fix
    Check(Box<CheckFlags>),
    /// Create, list and delete join tokens
    Token(Box<TokenFlags>),
    /// Show a command's effective configuration on this machine, and the source of each value
    Config(Box<ConfigFlags>),
    /// List and change the settings shared by all machines in the cluster
    Settings(Box<SettingsFlags>),
    /// Show and rotate the certificate authorities and the key that encrypts Secrets
    Keys(Box<KeysFlags>),
    /// Revoke client certificates, and list or remove revocations
    Revocations(Box<RevocationsFlags>),
    /// List, rotate and remove the keys that sign service account tokens
    SigningKeys(Box<SigningKeysFlags>),
    /// Back up the cluster's objects, CAs and flags to a new directory or S3. Also works without a quorum and on a
    /// stopped master
    Backup(Box<WithSettings<BackupFlags>>),
    /// List the backups in a directory or in S3
    Backups(Box<WithSettings<ListFlags>>),
    /// Print objects from a backup as manifests, including the values of Secrets. To restore them, pipe the output to
    /// `stay apply -f -`
    Extract(Box<WithSettings<ExtractFlags>>),
    /// Recover a cluster that has lost its quorum, using this master's data. The master may be running or stopped
    Recover(Box<RecoverFlags>),
    /// Restore a cluster from a backup with this machine as its first master, or restore claim data
    Restore(Box<WithSettings<RestoreFlags>>),
    /// Import the objects, CAs and keys of a kubeadm or k3s cluster, with this machine as its first master
    Import(Box<WithSettings<ImportFlags>>),
    /// Export the cluster as an etcd snapshot and a pki directory for use with Kubernetes
    Export(Box<WithSettings<ExportFlags>>),
    /// List the masters and the witness, or remove one from the cluster
    Members(Box<MembersFlags>),
    /// Point this machine's master, node or witness at the masters' new addresses. Works whether it is running or
    /// stopped
    Reconnect(Box<WithSettings<ReconnectFlags>>),
    /// Create this machine's certificates, for roles that run as separate processes
    Init(Box<Settings>),
    /// Run the store
    RaftStore(Box<Settings>),
    /// Run the API server
    Apiserver(Box<Settings>),
    /// Run the controllers
    Controllers(Box<Settings>),
    /// Run the scheduler
    Scheduler(Box<Settings>),
    /// Run the kubelet
    Kubelet(Box<Settings>),
    /// Run the service proxy
    Proxy(Box<Settings>),
    /// Remove what a stopped node left behind: containers, network, Service rules, and all data except volumes, backups
    /// and upgraded builds
    Reset(Box<ResetFlags>),
    #[command(flatten)]
    Test(TestCommand),
}

const HELP: manual::Help = manual::Help {
    groups: &[
        ("Run a cluster", "up master node witness service check sandbox"),
        ("Cluster management", "token members config settings reconnect reset"),
        ("Backup and migration", "backup backups restore extract recover import export"),
        ("Keys and certificates", "keys revocations signing-keys"),
        ("Separate roles", "init raft-store apiserver controllers scheduler kubelet proxy"),
    ],
    common_flags: "init join token masters nodes from to to-time claims volume to-node replace overwrite dry-run data-dir \
                   node-name bind-address advertise-address server api-port tls-san runtime proxy-mode pod-cidr \
                   service-cidr backup-dir node-labels behind-nat backup-key-file s3-endpoint",
};

/// The grammar with summaries and groups of commands, if this process may have to print them.
fn grammar_with_help() -> Option<clap::Command> {
    HELP.grammar_for(&std::env::args_os().collect::<Vec<_>>(), grammar)
}

fn grammar() -> clap::Command {
    help::hide_unused_flags(Arguments::command())
}

/// Omits the other commands if the first argument names a service. Each command has its own copy of all shared flags, and
/// building them delays startup.
fn grammar_for(first_argument: &str) -> clap::Command {
    if Service::has_subcommand(first_argument) { Program::<Service>::command() } else { Arguments::command() }
}

fn main() {
    rust_allocator::allow_huge_pages_in_children();
    gateway_node::child::exit_if_asked();
    name_service::configure(cfg!(target_feature = "crt-static"));
    console::exit_if_asked();
    forestay_notifications::exit_if_asked();
    match forestay::async_runtime::builder().build() {
        Ok(runtime) => runtime.block_on(async {
            tokio::select! {
                ended = run() => shutdown::exit(ended),
                never = rust_allocator::keep_trimmed() => match never {},
            }
        }),
        Err(error) => shutdown::exit(Err(anyhow::Error::new(error).context("cannot start worker threads"))),
    }
}

async fn run() -> Result<()> {
    manual::exit_if_asked(grammar);
    launcher::exit_if_probed(|| config_file::upgrade::check_parent(Program::<Service>::command))?;
    restart::keep_name();
    restart::set_handover(restart::Handover {
        begin: proxy::handover::begin,
        pass_to: |next| {
            proxy::handover::pass_to(next);
            config_file::handover::pass_to(next);
        },
    });
    c_allocator::configure();
    process_runtime::tick::enable();
    // Before the umask and the limits change: the command of a sandbox inherits them.
    if let Some(code) = forestay_sandbox::run_if_asked(|| grammar_with_help().unwrap_or_else(grammar)).await {
        shutdown::exit_with(code?);
    }
    permissions::keep_files_private();
    let own_grammar = || {
        let first = std::env::args_os().nth(1).unwrap_or_default();
        grammar_with_help().unwrap_or_else(|| grammar_for(&first.to_string_lossy()))
    };
    let line = config_file::command_line(own_grammar).inspect_err(|error| {
        launcher::retry_with_current_build();
        if let Some(usage) = error.downcast_ref::<clap::Error>() {
            usage.exit();
        }
    })?;
    let arguments = Arguments::from_arg_matches(&line.matches).unwrap_or_else(|error| error.exit());
    match (&arguments.command, arguments.verbose) {
        // Their temporary stores would log like a master's.
        (Command::Import(_) | Command::Export(_) | Command::Extract(_), 0) => telemetry::init_at("warn"),
        (_, verbose) => telemetry::init(verbose),
    }
    file_descriptors::raise_open_files();
    let shutdown = Shutdown::on_signals()?;
    tokio::spawn(sd_notify::keep_alive(shutdown.clone()));
    tokio::spawn(c_allocator::keep_trimmed());
    proxy::handover::inherit();
    if let Some((purpose, data_dir)) = purpose(&arguments.command).zip(launcher::data_dir(&line.matches)) {
        launcher::launch(purpose, data_dir, &shutdown).await?;
    }
    if matches!(arguments.command, Command::Systemd(_)) {
        // A rollback must finish, even after a signal.
        return Box::pin(run_command(arguments.command, &line, shutdown)).await;
    }
    if !is_server(&arguments.command) {
        return one_shot::run(&shutdown, Box::pin(run_command(arguments.command, &line, shutdown.clone()))).await;
    }
    restart::run(&shutdown, |shutdown| {
        Box::pin(run_command(arguments.command, &line, shutdown).inspect(shared_settings::end_trial))
    })
    .await
}

/// Servers shut down gracefully at a signal. All other commands are interrupted.
fn is_server(command: &Command) -> bool {
    matches!(
        command,
        Command::Service(_)
            | Command::RaftStore(_)
            | Command::Apiserver(_)
            | Command::Controllers(_)
            | Command::Scheduler(_)
            | Command::Kubelet(_)
            | Command::Proxy(_)
    )
}

/// The parent process of `up --masters` has none: each of its children picks its own build.
fn purpose(command: &Command) -> Option<Purpose> {
    match command {
        Command::Service(Service::Up(flags)) => {
            (flags.masters == 1 && flags.nodes.is_none()).then_some(Purpose::Master)
        }
        Command::Service(Service::Master(_)) => Some(Purpose::Master),
        Command::Service(Service::Node(_)) => Some(Purpose::Node),
        Command::Service(Service::Witness(_)) => Some(Purpose::Witness),
        _ => Some(Purpose::Tool),
    }
}

async fn run_command(command: Command, line: &CommandLine, shutdown: Shutdown) -> Result<()> {
    let is_misplaced = match &command {
        Command::Service(Service::Up(flags)) => flags.settings.remote.behind_nat,
        Command::Service(Service::Master(flags)) => flags.settings.remote.behind_nat,
        Command::Service(Service::Witness(flags)) => flags.settings.remote.behind_nat,
        Command::Kubelet(settings) => settings.remote.behind_nat,
        _ => false,
    };
    anyhow::ensure!(!is_misplaced, "--behind-nat works only with `forestay node`: remove the flag");
    let (role, settings) = match command {
        Command::Service(Service::Up(flags)) if flags.masters == 1 && flags.nodes.is_none() => {
            return Box::pin(forestay::machine::run(flags.settings, flags.joining, shutdown)).await;
        }
        Command::Service(Service::Up(flags)) => return local_cluster::up(*flags, shutdown).await,
        Command::Service(Service::Master(flags)) => return master::master(*flags, shutdown).await,
        Command::Service(Service::Node(flags)) => return node::node(*flags, shutdown).await,
        Command::Service(Service::Witness(flags)) => return witness::witness(*flags, shutdown).await,
        Command::Check(flags) => return Box::pin(check::run(*flags)).await,
        Command::Systemd(flags) => return Box::pin(forestay_service::run(*flags, shutdown)).await,
        Command::Token(flags) => return print(token::run(*flags).await),
        Command::Config(flags) => return print(flags.run(line)),
        Command::Settings(flags) => return print(settings::run(*flags).await),
        Command::Keys(flags) => return print(keys::run(*flags).await),
        Command::Revocations(flags) => return print(revocations::run(*flags).await),
        Command::SigningKeys(flags) => return print(signing_keys::run(*flags).await),
        Command::Backup(flags) => return print(backup(&flags.settings.backup_options(), flags.flags).await),
        Command::Backups(flags) => {
            return print(forestay_backup::list(flags.settings.backup_options(), flags.flags).await);
        }
        Command::Extract(flags) => {
            let (options, providers) =
                (flags.settings.backup_options(), flags.settings.requests.encryption_provider_config.clone());
            return print(Box::pin(forestay_backup::extract(options, flags.flags, providers)).await);
        }
        Command::Recover(flags) => {
            return print(recover(&flags.settings.local(), flags.force, &flags.powered_off).await);
        }
        Command::Restore(flags) => {
            let WithSettings { settings, flags } = *flags;
            let configure = |local: &LocalMachine, flags: &str| settings.restored_master(local, flags);
            return print(restore(settings.backup_options(), flags, &configure).await);
        }
        Command::Import(flags) => return print(Box::pin(commands::import(*flags)).await),
        Command::Export(flags) => return print(Box::pin(commands::export(*flags)).await),
        Command::Members(flags) => {
            return print(members(&flags.settings.local(), flags.at.as_deref(), flags.remove.as_deref()).await);
        }
        Command::Reconnect(flags) => return print(reconnect::run(&flags.settings.local(), &flags.flags)),
        Command::Init(settings) => return up::init(&settings),
        Command::Reset(flags) => return reset(&flags).await,
        Command::Test(_) => anyhow::bail!("`sandbox` and `envtest` must come first: put flags after them"),
        Command::RaftStore(settings) => (Role::RaftStore, settings),
        Command::Apiserver(settings) => (Role::Apiserver, settings),
        Command::Controllers(settings) => (Role::Controllers, settings),
        Command::Scheduler(settings) => (Role::Scheduler, settings),
        Command::Kubelet(settings) => (Role::Kubelet, settings),
        Command::Proxy(settings) => (Role::Proxy, settings),
    };
    settings.check(&role.ports(&settings))?;
    ProcessContext::new(*settings).run(&role, shutdown).await
}

fn print(output: Result<String>) -> Result<()> {
    output.map(|text| print!("{text}"))
}

#[cfg(test)]
mod tests {
    use clap::{Arg, Args, CommandFactory, FromArgMatches, Parser, Subcommand};
    use compatibility::commands::{check, released};

    use super::{Arguments, Command, HELP, Settings, TestCommand, grammar, grammar_for};

    /// The flags that the help of a command lists, in its order.
    fn shown(command: &str) -> Vec<String> {
        let line = format!("forestay {command} --help");
        let help = grammar().try_get_matches_from(line.split(' ')).expect_err("help ends the parsing").to_string();
        let flags = help.lines().filter_map(|line| line.strip_prefix("      --")?.split([' ', '[']).next());
        flags.map(str::to_owned).collect()
    }

    #[test]
    fn help_shows_only_the_flags_of_the_command() {
        assert_eq!(shown("backup")[..5], ["to", "data-dir", "bind-address", "server", "api-port"]);
        assert_eq!(shown("signing-keys list"), ["data-dir", "bind-address", "server", "api-port"]);
        let has = |command: &str, flag: &str| shown(command).iter().any(|shown| shown == flag);
        assert!(has("master", "audit-log-path") && !has("master", "max-pods"));
        assert!(has("node", "max-pods") && !has("node", "audit-log-path"));
    }

    #[test]
    fn help_leaves_out_no_shared_flag_and_no_command() {
        let mut all = Vec::new();
        let has_shared_flags = |name: &str| name != "service" && !TestCommand::has_subcommand(name);
        for command in grammar().get_subcommands().filter(|command| has_shared_flags(command.get_name())) {
            let action = command.get_subcommands().next().map_or("", |action| action.get_name());
            let flags = shown(format!("{command} {action}").trim_end());
            assert!(flags.iter().any(|flag| flag == "data-dir"), "add `{command}` to help::used_by");
            all.extend(flags);
        }
        for flag in Settings::augment_args(clap::Command::new("")).get_arguments().filter_map(Arg::get_long) {
            assert!(all.iter().any(|shown| shown == flag), "add --{flag} to help::used_by");
        }
    }

    #[test]
    fn flags_that_help_hides_are_still_read() {
        let line = ["forestay", "backup", "--to=/backup", "--node-name=m1", "--max-pods=7"];
        let matches = grammar().try_get_matches_from(line).expect("every command takes the shared flags");
        let Ok(Arguments { command: Command::Backup(flags), .. }) = Arguments::from_arg_matches(&matches) else {
            panic!("these are flags of a backup");
        };
        assert_eq!((flags.settings.node_name().as_str(), flags.settings.kubelet.max_pods), ("m1", 7));
    }

    #[test]
    fn services_are_parsed_without_building_other_commands() {
        for name in ["up", "master", "node", "witness"] {
            let help = |program: clap::Command| {
                program
                    .try_get_matches_from(["forestay", name, "--help"])
                    .expect_err("help ends the parsing")
                    .to_string()
            };
            assert!(grammar_for(name).find_subcommand("backup").is_none());
            assert_eq!(help(grammar_for(name)), help(Arguments::command()));
        }
        let matches = grammar_for("up").try_get_matches_from(["forestay", "up", "-v"]).expect("-v is a global flag");
        let parsed = Arguments::from_arg_matches(&matches);
        assert!(matches!(parsed, Ok(Arguments { command: Command::Service(_), verbose: 1, .. })));
        assert!(grammar_for("--help").find_subcommand("backup").is_some());
    }

    #[test]
    fn short_help_of_every_command_fits_on_a_screen() {
        assert_eq!(HELP.problems(grammar()), Vec::<String>::new());
    }

    #[test]
    fn the_flag_reference_is_current() {
        expect_test::expect_file!["../../../docs/reference/flags-forestay.md"]
            .assert_eq(&manual::flag_reference(&grammar()));
    }

    #[test]
    fn command_lines_of_the_release_keep_working() {
        check(Arguments::command(), released::FORESTAY);
    }

    #[test]
    fn an_api_server_without_room_for_requests_does_not_start() {
        let checked = |flags: &[&str]| match Arguments::parse_from([&["forestay", "apiserver"], flags].concat()).command
        {
            Command::Apiserver(settings) => settings.check(&[]).map_err(|error| error.to_string()),
            _ => panic!("these are flags of the API server"),
        };
        let flags = ["--max-requests-inflight=0", "--max-mutating-requests-inflight=0"];
        let error = checked(&flags).expect_err("no request could run");
        assert!(error.contains("--max-mutating-requests-inflight are both 0"), "{error}");
        assert_eq!(checked(&flags[..1]), Ok(()));
    }
}
