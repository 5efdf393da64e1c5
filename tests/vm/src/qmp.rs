//! A client for QEMU's monitor protocol (QMP).

use std::path::Path;

use anyhow::{Context as _, bail, ensure};
use serde_json::{Value, json};
use tokio::{
    io::{AsyncBufReadExt, AsyncWriteExt, BufReader},
    net::UnixStream,
};

pub(crate) async fn connect(socket: &Path) -> anyhow::Result<BufReader<UnixStream>> {
    let mut qmp = BufReader::new(UnixStream::connect(socket).await.context("connect to QEMU's monitor")?);
    execute(&mut qmp, json!({"execute": "qmp_capabilities"})).await?;
    Ok(qmp)
}

/// Executes a command and returns its result.
pub(crate) async fn execute(qmp: &mut BufReader<UnixStream>, command: Value) -> anyhow::Result<Value> {
    qmp.write_all(format!("{command}\n").as_bytes()).await?;
    loop {
        let mut line = String::new();
        ensure!(qmp.read_line(&mut line).await? > 0, "QEMU closed its monitor");
        let mut message: Value = serde_json::from_str(&line).context("parse a message of QEMU")?;
        if let Some(error) = message.get("error") {
            bail!("{command}: {error}");
        }
        // Other messages are the greeting and events.
        if let Some(result) = message.get_mut("return") {
            return Ok(result.take());
        }
    }
}
