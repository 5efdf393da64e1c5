//! A cluster, and lines of the shell with `stay` and kubectl against it.

use std::{path::Path, process::Stdio};

use tests::{
    cluster::{Cluster, binary},
    eventually,
};
use tokio::{io::AsyncWriteExt, process::Command};

/// Runs a line of the shell. Returns what it prints, and `[exit N]` if it fails.
pub async fn run(kubeconfig: &Path, line: &str, input: &str) -> String {
    let path = format!("{}:{}", binary("stay").parent().unwrap().display(), std::env::var("PATH").unwrap());
    let mut command = Command::new("sh");
    command.args(["-c", &format!("({line}) 2>&1 || echo [exit $?]")]).env("PATH", path).env("TZ", "UTC");
    command.env("KUBECONFIG", kubeconfig).env("HOME", kubeconfig.parent().unwrap());
    let mut child = command.stdin(Stdio::piped()).stdout(Stdio::piped()).kill_on_drop(true).spawn().unwrap();
    child.stdin.take().unwrap().write_all(input.as_bytes()).await.unwrap();
    String::from_utf8(child.wait_with_output().await.unwrap().stdout).unwrap()
}

pub struct Shell(pub Cluster);

impl Shell {
    pub async fn start(flags: &[&str]) -> Option<Self> {
        if tests::machines::stock_kubelet::in_path("kubectl").is_none() {
            skips::skip("kubectl", "it is not in PATH");
            return None;
        }
        let shell = Self(Cluster::start(flags).await);
        shell.until("stay get serviceaccount default", "NAME").await;
        Some(shell)
    }

    /// A line that must print all of `expected`, and succeed unless that has its exit code.
    pub async fn with(&self, input: &str, line: &str, expected: &[&str]) -> String {
        let said = run(&self.0.kubeconfig(), line, input).await;
        let fails = expected.iter().any(|part| part.contains("[exit "));
        assert!(
            expected.iter().all(|part| said.contains(part)) && said.contains("[exit ") == fails,
            "{line}: not {expected:?}, but\n{said}"
        );
        said
    }

    pub async fn says(&self, line: &str, expected: &[&str]) -> String {
        self.with("", line, expected).await
    }

    pub async fn until(&self, line: &str, expected: &str) {
        eventually(&format!("{line} says {expected}"), async || {
            run(&self.0.kubeconfig(), line, "").await.contains(expected).then_some(())
        })
        .await;
    }
}
