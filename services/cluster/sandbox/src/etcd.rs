//! The `etcd` that envtest starts: a store of one member, without TLS.

use std::path::PathBuf;

use anyhow::{Context, Result, ensure};
use clap::Parser;
use forestay_data_dir::store::{STORE_REQUEST_BYTES_MAX, store_failed};
use process_runtime::shutdown::Shutdown;
use raft_store::{Engine, Member, Options};
use tokio::net::{TcpListener, lookup_host};

/// How the names of the data directories begin that envtest makes itself, and removes when it stops.
const TEMPORARY: &str = "k8s_test_framework_";

/// Forestay's store, with the flags that envtest passes to etcd. `raft-store` takes etcd's other flags
#[derive(Parser)]
#[command(name = "etcd", version, args_override_self = true)]
pub struct Flags {
    /// Data directory. If it is an envtest temporary directory, the data stays in memory
    #[arg(long, value_name = "DIRECTORY")]
    data_dir: PathBuf,
    /// Loopback URL on which to serve clients, such as http://127.0.0.1:2379
    #[arg(long, value_name = "URL")]
    listen_client_urls: String,
    /// Has no effect: the store has only one member
    #[arg(long = "advertise-client-urls", value_name = "URLS")]
    _advertise_client_urls: Option<String>,
    /// Has no effect: the store has only one member
    #[arg(long = "listen-peer-urls", value_name = "URLS")]
    _listen_peer_urls: Option<String>,
    /// Has no effect: data on disk is always synced
    #[arg(long = "unsafe-no-fsync", value_name = "BOOL", num_args = 0..=1, require_equals = true)]
    _unsafe_no_fsync: Option<bool>,
}

/// The options of a store for one API server, in memory.
pub fn in_memory() -> Options {
    Options {
        engine: Engine::Memory,
        txn_ops_max: apiserver::storage::staging::OPERATIONS_MAX,
        request_bytes_max: STORE_REQUEST_BYTES_MAX,
        ..Options::default()
    }
}

pub async fn run(flags: Flags, shutdown: Shutdown) -> Result<()> {
    let Flags { data_dir, listen_client_urls: url, .. } = flags;
    let address = url.strip_prefix("http://").map(|address| address.trim_end_matches('/'));
    let address = address.with_context(|| format!("--listen-client-urls {url} must be a single http:// URL"))?;
    let addresses: Vec<_> =
        lookup_host(address).await.with_context(|| format!("cannot resolve --listen-client-urls {url}"))?.collect();
    ensure!(
        addresses.iter().all(|address| address.ip().is_loopback()),
        "--listen-client-urls {url} would allow access without authentication: use a loopback address such as 127.0.0.1"
    );
    let listener = TcpListener::bind(&addresses[..])
        .await
        .with_context(|| format!("cannot listen on --listen-client-urls {url}"))?;
    let is_temporary = data_dir.file_name().is_some_and(|name| name.to_string_lossy().starts_with(TEMPORARY));
    let options = if is_temporary { in_memory() } else { Options { engine: Engine::RocksDb, data_dir, ..in_memory() } };
    let member = Member::start(options).await.context("cannot open the store")?;
    let serving = async {
        // Envtest would ask for its health again only 100 ms later.
        member.until_leader_elected().await;
        member.serve(listener, None).await
    };
    tokio::select! {
        served = serving => served?,
        failure = member.stopped() => return Err(store_failed(failure)),
        () = shutdown.triggered() => {}
    }
    member.shutdown().await
}
