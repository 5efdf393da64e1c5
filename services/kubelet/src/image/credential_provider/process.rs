//! Runs a plugin.

use std::{io, path::Path, process::Stdio, time::Duration};

use kubelet_host::{duration::go_duration, process_group::ProcessGroup};
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    process::{Child, Command},
};

use super::config::ProviderConfig;

pub const TIMEOUT: Duration = Duration::from_secs(60);
const OUTPUT_BYTES_MAX: u64 = 1 << 20;

/// The plugin's standard output. Follows `ExecPlugin`, but drops standard error, where a plugin may print passwords.
pub async fn run(program: &Path, config: &ProviderConfig, request: &str) -> io::Result<Vec<u8>> {
    let mut command = Command::new(program);
    command.args(&config.args).envs(config.env.clone());
    command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::null());
    let mut running = ProcessGroup::spawn(&mut command)?;
    match tokio::time::timeout(TIMEOUT, converse(&mut running.0, request)).await {
        Ok(output) => output,
        Err(_) => Err(io::Error::other(format!("killed: no response within {}", go_duration(TIMEOUT)))),
    }
}

async fn converse(child: &mut Child, request: &str) -> io::Result<Vec<u8>> {
    if let Some(mut stdin) = child.stdin.take() {
        // The request fits into the pipe, and a plugin need not read it.
        let _ = stdin.write_all(request.as_bytes()).await;
    }
    let mut output = Vec::new();
    if let Some(stdout) = child.stdout.take() {
        stdout.take(OUTPUT_BYTES_MAX + 1).read_to_end(&mut output).await?;
    }
    if output.len() as u64 > OUTPUT_BYTES_MAX {
        return Err(io::Error::other(format!(
            "the plugin was killed because it produced more than {OUTPUT_BYTES_MAX} bytes of output"
        )));
    }
    let status = child.wait().await?;
    if !status.success() {
        let request = request.trim_end();
        return Err(io::Error::other(format!(
            "{status}; to see the plugin's error output, run it with the input {request}"
        )));
    }
    Ok(output)
}
