//! `forestay sandbox`: a cluster that lives as long as a command.

use std::{
    ffi::OsString,
    fs::{self, Permissions},
    io,
    net::Ipv4Addr,
    os::unix::{fs::PermissionsExt, process::ExitStatusExt},
    path::{Path, PathBuf},
    sync::Arc,
};

use anyhow::{Context, Result};
use clap::{Args, Subcommand};
use forestay_config::authentication_flags::AuthenticationFlags;
use forestay_data_dir::store::InProcessStore;
use forestay_pki::{certificates::Holder, kubeconfig};
use futures::{
    StreamExt,
    stream::{self, BoxStream, SelectAll},
};
use nix::{
    sys::signal::{Signal, kill},
    unistd::Pid,
};
use process_runtime::{
    ports_and_paths::CLUSTER_DOMAIN,
    shutdown::Shutdown,
    tls::{Ca, write_private},
};
use raft_store::Member;
use tokio::{
    net::TcpListener,
    process::Command,
    signal::unix::{self, SignalKind},
    sync::oneshot,
};

use crate::{
    clock,
    cluster::{Cluster, NODES_MAX, Nodes, Parts, issue},
    etcd, from_backup,
};

#[derive(Args)]
#[command(args_conflicts_with_subcommands = true)]
pub struct SandboxFlags {
    #[command(subcommand)]
    action: Option<Action>,
    /// Number of fake nodes
    #[arg(long, value_name = "N", default_value_t = 1, value_parser = clap::value_parser!(u16).range(..=NODES_MAX))]
    nodes: u16,
    /// Start with the objects and nodes in this backup, excluding Secret values
    #[arg(long, value_name = "FOLDER", conflicts_with = "nodes")]
    from: Option<PathBuf>,
    /// EncryptionConfiguration of the backed-up cluster, used to decrypt its objects
    #[arg(long, value_name = "FILE", requires = "from")]
    encryption_provider_config: Option<PathBuf>,
    /// Command to run with KUBECONFIG set; the sandbox exits with the command's exit code [default: print the
    /// kubeconfig's path and run until interrupted]
    #[arg(last = true, value_name = "COMMAND")]
    command: Vec<OsString>,
}

#[derive(Subcommand)]
enum Action {
    /// Advance the clock of a running sandbox and print its new time
    Advance(clock::AdvanceFlags),
}

/// The signals that would end this process before it has removed its folder.
struct Signals(SelectAll<BoxStream<'static, Signal>>);

impl Signals {
    /// Those that are ignored, as under `nohup`, stay so.
    fn listen() -> io::Result<Self> {
        let status = fs::read_to_string("/proc/self/status").unwrap_or_default();
        let ignored =
            status.lines().find_map(|line| u64::from_str_radix(line.strip_prefix("SigIgn:")?.trim(), 16).ok());
        let is_heeded = |signal: &Signal| ignored.unwrap_or(0) & (1 << (*signal as i32 - 1)) == 0;
        let listen = |signal: Signal| {
            let mut received = unix::signal(SignalKind::from_raw(signal as i32))?;
            Ok(stream::poll_fn(move |context| received.poll_recv(context)).map(move |()| signal).boxed())
        };
        let all = [Signal::SIGTERM, Signal::SIGINT, Signal::SIGHUP, Signal::SIGQUIT].into_iter();
        all.filter(is_heeded).map(listen).collect::<io::Result<_>>().map(Self)
    }

    async fn next(&mut self) -> Signal {
        match self.0.next().await {
            Some(signal) => signal,
            None => std::future::pending().await,
        }
    }
}

/// Whether the keys of a terminal send signals to this process, and so to its command.
fn is_in_foreground() -> bool {
    let stat = fs::read_to_string("/proc/self/stat").unwrap_or_default();
    let after_name: Vec<&str> = stat.rsplit(')').next().unwrap_or_default().split_whitespace().collect();
    matches!(after_name[..], [_state, _parent, group, _session, _terminal, foreground, ..] if group == foreground)
}

/// Returns the exit code.
pub async fn run(flags: SandboxFlags) -> Result<u8> {
    if let Some(Action::Advance(advance)) = &flags.action {
        return clock::ask(advance).await.map(|now| println!("{now}")).map(|()| 0);
    }
    let mut signals = Signals::listen()?;
    let folder =
        tempfile::Builder::new().prefix("forestay-sandbox-").permissions(Permissions::from_mode(0o700)).tempdir();
    let folder = folder.context("cannot create a temporary directory: set TMPDIR to a writable directory")?;
    let kubeconfig = folder.path().join("kubeconfig");
    let clock = clock::listen(folder.path()).context("cannot listen for `forestay sandbox advance` requests")?;
    let cluster = Box::pin(create(&flags, folder.path(), &kubeconfig)).await?;
    let (is_ready, ready) = oneshot::channel();
    let work = async {
        tokio::select! {
            Ok(()) = ready => {}
            signal = signals.next() => return Ok(killed_by(signal as i32)),
        }
        let Some((program, arguments)) = flags.command.split_first() else {
            io::Write::write_all(&mut io::stdout(), format!("{}\n", kubeconfig.display()).as_bytes())?;
            signals.next().await;
            return Ok(0);
        };
        let mut command = Command::new(program);
        // In a pod, many programs prefer the in-cluster configuration to KUBECONFIG.
        command.env_remove("KUBERNETES_SERVICE_HOST").env_remove("KUBERNETES_SERVICE_PORT");
        let ended = wait_for(command.args(arguments).env("KUBECONFIG", &kubeconfig), &mut signals).await;
        ended.with_context(|| format!("cannot run {}", program.display()))
    };
    tokio::select! {
        ended = Box::pin(cluster.run(is_ready, Shutdown::new())) => ended.and(Err(anyhow::anyhow!("the cluster has stopped"))),
        failed = clock::serve(clock) => Err(failed).context("cannot serve `forestay sandbox advance` requests"),
        code = work => code,
    }
}

async fn create(flags: &SandboxFlags, folder: &Path, kubeconfig: &Path) -> Result<Cluster> {
    let listener =
        TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await.context("cannot listen on the loopback interface")?;
    let (authority, server) = (Ca::create("forestay-sandbox")?, format!("https://{}", listener.local_addr()?));
    let admin = issue(&authority, &Holder::Admin)?;
    write_private(kubeconfig, &kubeconfig::render(&server, &[], authority.cert_pem(), &admin))?;
    let authentication = AuthenticationFlags::default().options(CLUSTER_DOMAIN, authority.cert_pem())?;
    let member = Member::start(etcd::in_memory()).await.context("cannot open the store")?;
    member.until_leader_elected().await;
    let mut options = apiserver::ApiOptions { authentication, ..Default::default() };
    let nodes = match &flags.from {
        None => Nodes::numbered(flags.nodes),
        Some(backup) => {
            let loaded = from_backup::load(backup, flags.encryption_provider_config.clone(), folder, &member).await;
            let (nodes, service_cidr) =
                loaded.with_context(|| format!("cannot read the --from backup {}", backup.display()))?;
            options.service_cidr = service_cidr.unwrap_or(options.service_cidr);
            options.default_storage_class = false;
            nodes
        }
    };
    Cluster::new(Parts {
        options: options.into(),
        store: Arc::new(InProcessStore(member)),
        listener,
        serving: issue(&authority, &Holder::ApiServer)?,
        authority: Arc::new(authority),
        nodes: Some(nodes),
        folder: folder.to_owned(),
    })
}

/// Signals are for the command: it may need the cluster to clean up.
async fn wait_for(command: &mut Command, signals: &mut Signals) -> io::Result<u8> {
    let mut child = command.kill_on_drop(true).spawn()?;
    loop {
        let signal = tokio::select! {
            status = child.wait() => {
                let status = status?;
                let code = status.code().and_then(|code| u8::try_from(code).ok());
                return Ok(code.or(status.signal().map(killed_by)).unwrap_or(1));
            }
            signal = signals.next() => signal,
        };
        let has_it = matches!(signal, Signal::SIGINT | Signal::SIGQUIT) && is_in_foreground();
        if let Some(id) = child.id().and_then(|id| i32::try_from(id).ok()).filter(|_| !has_it) {
            // It may just have ended.
            let _ = kill(Pid::from_raw(id), signal);
        }
    }
}

/// As a shell reports it.
fn killed_by(signal: i32) -> u8 {
    u8::try_from(128 + signal).unwrap_or(1)
}
