//! Calls of ginkgo, which runs the specs.

use std::{
    fs::{self, File},
    path::Path,
    process::{Command, Stdio},
};

use anyhow::Context;
use serde_json::Value;

use crate::cluster::NODES;

/// Runs ginkgo with these flags, adds its output to `log.txt` in `folder`, and returns its report.
pub fn run(programs: &Path, flags: &[String], kubeconfig: &Path, folder: &Path) -> anyhow::Result<Value> {
    let (log_file, report_file) = (folder.join("log.txt"), folder.join("report.json"));
    // That of an earlier call must not pass for this one's.
    if report_file.exists() {
        fs::remove_file(&report_file)?;
    }
    let log = File::options().create(true).append(true).open(&log_file)?;
    // Failed specs are results: the exit code says nothing more.
    Command::new(programs.join("ginkgo"))
        .args(["--no-color", "--silence-skips", "--json-report=report.json"])
        .arg(format!("--output-dir={}", folder.display()))
        .args(flags)
        .arg(programs.join("e2e.test"))
        .arg("--")
        .arg(format!("-kubeconfig={}", kubeconfig.display()))
        .arg(format!("-kubectl-path={}", programs.join("kubectl").display()))
        // Without it, specs that need several nodes skip themselves.
        .arg(format!("-num-nodes={}", NODES.len()))
        .args(["-provider=skeleton", "-minStartupPods=0", "-allowed-not-ready-nodes=-1"])
        .args(["-node-schedulable-timeout=20s", "-system-pods-startup-timeout=20s"])
        .args(["-disable-log-dump", "-dump-logs-on-failure=false"])
        .stdin(Stdio::null())
        .stdout(log.try_clone()?)
        .stderr(log)
        .status()?;
    let text = fs::read(&report_file).with_context(|| format!("no report; {} says why", log_file.display()))?;
    Ok(serde_json::from_slice(&text)?)
}
