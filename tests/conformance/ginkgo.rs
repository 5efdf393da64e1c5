//! Calls of ginkgo, which runs the specs.

use std::{
    fs::{self, File},
    path::Path,
    process::{Command, Stdio},
};

use anyhow::Context;
use serde_json::Value;

use crate::{Flags, report::Results, verbose_log};

/// What one call wrote, without the paths of this machine.
pub struct Output {
    pub report: Value,
    log: String,
}

impl Output {
    /// From the report, or from the log if a crash has lost that.
    pub fn results(&self, planned: &Results) -> anyhow::Result<Results> {
        Results::of_run(&self.report).or_else(|error| {
            let logged = verbose_log::results(&self.log, planned);
            if logged.0.is_empty() {
                return Err(error);
            }
            println!("{error}; the results of {} specs are read from the log", logged.0.len());
            Ok(logged)
        })
    }
}

/// Runs ginkgo with these arguments, and adds its output to `log.txt` in `folder`.
pub fn run(flags: &Flags, words: &[String], kubeconfig: &Path, folder: &Path) -> anyhow::Result<Output> {
    let programs = &flags.programs;
    let (log_file, report_file) = (folder.join("log.txt"), folder.join("report.json"));
    // That of an earlier call must not pass for this one's.
    if report_file.exists() {
        fs::remove_file(&report_file)?;
    }
    let log = File::options().create(true).append(true).open(&log_file)?;
    let logged_before = usize::try_from(log.metadata()?.len())?;
    // Failed specs are results: the exit code says nothing more.
    Command::new(programs.join("ginkgo"))
        .args(["--no-color", "--json-report=report.json"])
        .arg(format!("--output-dir={}", folder.display()))
        .args(words)
        .arg(programs.join("e2e.test"))
        .arg("--")
        .arg(format!("-kubeconfig={}", kubeconfig.display()))
        .arg(format!("-kubectl-path={}", programs.join("kubectl").display()))
        // Without it, specs that need several nodes skip themselves.
        .arg(format!("-num-nodes={}", flags.nodes().len()))
        .args(["-provider=skeleton", "-minStartupPods=0", "-allowed-not-ready-nodes=-1"])
        .args(["-node-schedulable-timeout=20s", "-system-pods-startup-timeout=20s"])
        .args(["-disable-log-dump", "-dump-logs-on-failure=false"])
        .stdin(Stdio::null())
        .stdout(log.try_clone()?)
        .stderr(log)
        .status()?;
    let text = fs::read(&report_file).with_context(|| format!("no report; {} says why", log_file.display()))?;
    // Failure messages quote kubectl's command line.
    let without_paths = |text: &[u8]| {
        String::from_utf8_lossy(text)
            .replace(&*kubeconfig.to_string_lossy(), "KUBECONFIG")
            .replace(&*programs.join("kubectl").to_string_lossy(), "kubectl")
    };
    let log = without_paths(&fs::read(&log_file)?[logged_before..]);
    Ok(Output { report: serde_json::from_str(&without_paths(&text))?, log })
}
