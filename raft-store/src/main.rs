//! The `raft-store` program: the store in a process of its own, with etcd's flags.
#![cfg_attr(test, allow(clippy::unwrap_used))]

mod config_file;
mod environment;
mod flags;
mod subcommands;

use std::{sync::Arc, time::Duration};

use anyhow::{Context, bail};
use clap::CommandFactory as _;
use flags::{Address, Flags};
use process_runtime::{
    file_descriptors, name_service, permissions, sd_notify,
    shutdown::{Shutdown, Tasks},
};
use raft_store::{Member, ServerConfig, allocator::Allocator};
use tokio::net::TcpListener;

/// Writes pass many small allocations between threads; libc's allocator needs 25% more time for them.
#[global_allocator]
static ALLOCATOR: Allocator = Allocator;

/// What is served on an address.
enum Endpoint {
    Clients,
    Metrics,
}

#[tokio::main]
async fn main() {
    process_runtime::shutdown::exit(run().await)
}

async fn run() -> anyhow::Result<()> {
    manual::exit_if_asked(Flags::command);
    name_service::configure(cfg!(target_feature = "crt-static"));
    permissions::keep_files_private();
    let flags = Flags::of_process()?;
    flags.log();
    file_descriptors::raise_open_files();
    if let Some(subcommand) = &flags.subcommand {
        return subcommand.run(&mut std::io::stdout());
    }
    let shutdown = Shutdown::on_signals().context("cannot listen for signals")?;
    tokio::spawn(sd_notify::keep_alive(shutdown.clone()));
    let options = flags.options()?;
    let mut listeners = Vec::new();
    for url in &flags.listen_client_urls.0 {
        listeners.push((listen(&flags, &Address::of_clients(url)?, url).await?, Endpoint::Clients));
    }
    for url in &flags.listen_metrics_urls.0 {
        listeners.push((listen(&flags, &Address::of_metrics(url)?, url).await?, Endpoint::Metrics));
    }
    let member = tokio::select! {
        member = Member::start(options) => member?,
        // Startup may be waiting for other members.
        () = shutdown.triggered() => return Ok(()),
    };
    let tasks = Tasks::new();
    for ((listener, tls), endpoint) in listeners {
        let (member, shutdown) = (member.clone(), shutdown.clone());
        tasks.spawn("serve", async move {
            let served = match endpoint {
                Endpoint::Clients => member.serve(listener, tls).await,
                Endpoint::Metrics => member.serve_metrics(listener, tls).await,
            };
            if let Err(error) = served {
                tracing::error!(error = format!("{error:#}"), "the server has failed; stopping this member");
                shutdown.trigger();
            }
        });
    }
    let joined = member.clone();
    let stop = shutdown.clone();
    tasks.spawn("readiness", async move {
        tokio::select! {
            () = joined.until_leader_elected() => sd_notify::ready(),
            () = stop.triggered() => {}
        }
    });
    let failure = tokio::select! {
        () = shutdown.triggered() => None,
        failure = member.stopped() => failure,
        () = member.until_removed() => {
            tracing::warn!("this member was removed from the cluster and is stopping; its data directory can be deleted");
            None
        }
    };
    shutdown.trigger();
    if let Some(failure) = failure {
        // The disk's contents are unknown after a failure, so nothing more is written. The next start checks them.
        bail!("consensus stopped: {failure}");
    }
    member.shutdown().await?;
    tasks.join(Duration::from_secs(5)).await;
    Ok(())
}

async fn listen(
    flags: &Flags,
    address: &Address,
    url: &str,
) -> anyhow::Result<(TcpListener, Option<Arc<ServerConfig>>)> {
    let tls = if address.secure { Some(flags.client_tls()?) } else { None };
    let listener = TcpListener::bind(&address.host).await.with_context(|| format!("cannot listen on {url}"))?;
    Ok((listener, tls))
}
