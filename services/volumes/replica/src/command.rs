//! Runs the programs of drbd-utils.

use std::path::PathBuf;
use std::process::Stdio;
use std::time::Duration;

use tokio::process::Command;

use crate::error::{Error, within};

/// Searches `PATH`, and then the system directories that it may lack.
pub fn find(program: &str) -> Option<PathBuf> {
    let path = std::env::var_os("PATH").unwrap_or_default();
    let directories = std::env::split_paths(&path).chain(["/usr/sbin", "/sbin"].map(PathBuf::from));
    directories.map(|directory| directory.join(program)).find(|file| file.is_file())
}

pub fn new(program: &str, arguments: &[&str]) -> Command {
    let mut command = Command::new(find(program).unwrap_or_else(|| program.into()));
    command.args(arguments).env("LC_ALL", "C").stdin(Stdio::null()).kill_on_drop(true);
    command
}

/// Returns the standard output.
pub async fn run(program: &str, arguments: &[&str], limit: Duration) -> Result<String, Error> {
    let operands: Vec<&str> = arguments.iter().copied().filter(|argument| !argument.starts_with("--")).collect();
    let command = format!("{program} {}", operands.join(" "));
    let output = within(limit, &format!("run {command}"), new(program, arguments).output()).await?;
    if output.status.success() {
        return Ok(String::from_utf8_lossy(&output.stdout).into_owned());
    }
    let message = String::from_utf8_lossy(&output.stderr).split_whitespace().collect::<Vec<_>>().join(" ");
    Err(Error::Command { command, output: format!("{message} ({})", output.status) })
}
