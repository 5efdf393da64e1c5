//! `stay cluster logs`: writes the logs of machines and pods to a directory.

use std::{fs, path::Path};

use anyhow::{Context as _, Result, ensure};

use super::{engine::Engine, plan::Topology};
use crate::session::Session;

/// The machines' logs come from Docker, so they are available even if the cluster is down.
pub async fn export(engine: &Engine, cluster: &Topology, directory: &Path, session: &Session) -> Result<()> {
    fs::create_dir_all(directory).with_context(|| format!("cannot create {}", directory.display()))?;
    for machine in &cluster.machines {
        write(directory, &machine.name, &engine.log(&machine.name, "all").await)?;
    }
    if let Err(error) = export_pods(engine, cluster, directory).await {
        session.warn(format!("cannot export the logs of pods: {error:#}"));
    }
    Ok(())
}

async fn export_pods(engine: &Engine, cluster: &Topology, directory: &Path) -> Result<()> {
    let master = cluster.masters().find(|master| master.is_running).context("no master is running")?;
    let stay = async |line: &str| {
        let command: Vec<&str> = ["stay", "--request-timeout=10s"].into_iter().chain(line.split(' ')).collect();
        engine.exec(&master.name, &command).await
    };
    write(directory, "events", &stay("get events -A").await?)?;
    let pods = stay("get pods -A -o wide").await?;
    write(directory, "pods", &pods)?;
    for row in pods.lines().skip(1) {
        let mut columns = row.split_whitespace();
        let (Some(namespace), Some(pod)) = (columns.next(), columns.next()) else { continue };
        let line = format!("logs -n {namespace} {pod} --all-containers --prefix --timestamps --ignore-errors");
        let log = stay(&line).await.unwrap_or_else(|error| format!("{error:#}\n"));
        write(directory, &format!("{namespace}_{pod}"), &log)?;
    }
    Ok(())
}

/// Names come from the containers, and must not lead out of the directory.
fn write(directory: &Path, name: &str, text: &str) -> Result<()> {
    ensure!(!name.contains(['/', '\\', ':']), "invalid name {name:?}");
    let path = directory.join(format!("{name:.240}.log"));
    fs::write(&path, text).with_context(|| format!("cannot write {}", path.display()))
}
