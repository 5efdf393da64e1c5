//! Plugins of kubeconfig files (`client.authentication.k8s.io`): programs that log a user in and print the credentials.

use std::{
    io::IsTerminal,
    path::Path,
    process::{Command, Stdio},
};

use jiff::Timestamp;
use serde_json::{Value, json};

const GROUP: &str = "client.authentication.k8s.io/";
/// The environment variable that tells a plugin for what it is run.
const INFO: &str = "KUBERNETES_EXEC_INFO";

/// A program that prints credentials.
pub(crate) struct ExecPlugin {
    command: String,
    arguments: Vec<String>,
    environment: Vec<(String, String)>,
    api_version: String,
    interactive_mode: String,
    install_hint: String,
    /// The cluster, if the plugin wants to know it.
    cluster: Option<Value>,
}

/// What a plugin has printed.
#[derive(Clone, Default)]
pub(crate) struct ExecCredential {
    pub token: String,
    pub expires: Option<Timestamp>,
    /// Certificate and key, both in PEM.
    pub certificate: Option<(String, String)>,
}

impl ExecPlugin {
    /// Reads the field `exec` of a kubeconfig's user. Relative paths begin in `folder`.
    ///
    /// # Errors
    /// Names the field that is missing or wrong.
    pub(crate) fn read(exec: &Value, cluster: &Value, folder: &Path) -> Result<Self, String> {
        let text = |value: &Value, field: &str| value[field].as_str().unwrap_or_default().to_owned();
        let (command, api_version) = (text(exec, "command"), text(exec, "apiVersion"));
        if command.is_empty() {
            return Err("the user's exec section does not specify a command".to_owned());
        }
        if !matches!(api_version.strip_prefix(GROUP), Some("v1" | "v1beta1")) {
            return Err(format!(
                "the user's exec section has apiVersion {api_version:?}, but only {GROUP}v1 and {GROUP}v1beta1 are supported"
            ));
        }
        let list = |field: &str| exec[field].as_array().cloned().unwrap_or_default();
        let command = if command.contains(std::path::is_separator) {
            folder.join(command).display().to_string()
        } else {
            command
        };
        Ok(Self {
            command,
            arguments: list("args").iter().filter_map(Value::as_str).map(str::to_owned).collect(),
            environment: list("env").iter().map(|entry| (text(entry, "name"), text(entry, "value"))).collect(),
            api_version,
            interactive_mode: text(exec, "interactiveMode"),
            install_hint: text(exec, "installHint"),
            cluster: (exec["provideClusterInfo"] == true).then(|| cluster.clone()),
        })
    }

    /// Runs the program, and waits for it.
    ///
    /// # Errors
    /// If it is missing, fails, or prints no credentials.
    pub(crate) fn run(&self) -> Result<ExecCredential, String> {
        let is_terminal = std::io::stdin().is_terminal();
        if self.interactive_mode == "Always" && !is_terminal {
            return Err(format!("{} needs a terminal to log in, but standard input is not a terminal", self.command));
        }
        let is_interactive = is_terminal && self.interactive_mode != "Never";
        let mut spec = json!({ "interactive": is_interactive });
        if let Some(cluster) = &self.cluster {
            spec["cluster"] = cluster.clone();
        }
        let info = json!({ "apiVersion": self.api_version, "kind": "ExecCredential", "spec": spec });
        let finished = Command::new(&self.command)
            .args(&self.arguments)
            .envs(self.environment.iter().cloned())
            .env(INFO, info.to_string())
            .stdin(if is_interactive { Stdio::inherit() } else { Stdio::null() })
            .stderr(Stdio::inherit())
            .output();
        let finished = finished.map_err(|error| {
            let hint = if self.install_hint.is_empty() { String::new() } else { format!("\n\n{}", self.install_hint) };
            format!("cannot run the credential plugin {}: {error}{hint}", self.command)
        })?;
        if !finished.status.success() {
            return Err(format!("the credential plugin {} failed: {}", self.command, finished.status));
        }
        self.parse(&finished.stdout)
    }

    fn parse(&self, printed: &[u8]) -> Result<ExecCredential, String> {
        let wrong = |problem: &str| format!("{} printed {problem}", self.command);
        let printed: Value = serde_json::from_slice(printed).map_err(|_| wrong("no valid ExecCredential JSON"))?;
        if printed["apiVersion"] != self.api_version.as_str() {
            return Err(wrong(&format!(
                "apiVersion {}, but the kubeconfig expects {}",
                printed["apiVersion"], self.api_version
            )));
        }
        let text = |field: &str| printed["status"][field].as_str().unwrap_or_default().to_owned();
        let (token, certificate, key) = (text("token"), text("clientCertificateData"), text("clientKeyData"));
        if certificate.is_empty() != key.is_empty() {
            return Err(wrong("a certificate or its key, but not both"));
        }
        if token.is_empty() && certificate.is_empty() {
            return Err(wrong("neither a token nor a certificate"));
        }
        let expires = match text("expirationTimestamp").as_str() {
            "" => None,
            time => Some(time.parse().map_err(|_| wrong(&format!("an invalid expirationTimestamp {time:?}")))?),
        };
        Ok(ExecCredential { token, expires, certificate: (!key.is_empty()).then_some((certificate, key)) })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn run(script: &str) -> Result<ExecCredential, String> {
        let exec = json!({
            "apiVersion": "client.authentication.k8s.io/v1",
            "command": "sh",
            "args": ["-c", script],
            "env": [{ "name": "TOKEN", "value": "abc" }],
            "interactiveMode": "Never",
        });
        ExecPlugin::read(&exec, &Value::Null, Path::new(""))?.run()
    }

    #[test]
    fn a_plugin_prints_a_token_with_its_end() {
        // The version is taken from what the plugin is told.
        let script = r#"v=${KUBERNETES_EXEC_INFO#*apiVersion\":\"}; v=${v%%\"*}
            echo "{\"apiVersion\":\"$v\",\"status\":{\"token\":\"$TOKEN\",\"expirationTimestamp\":\"2030-01-01T00:00:00Z\"}}""#;
        let credential = run(script).unwrap();
        assert_eq!(credential.token, "abc");
        assert_eq!(credential.expires.unwrap().to_string(), "2030-01-01T00:00:00Z");
    }

    #[test]
    fn what_a_plugin_does_wrong_is_told() {
        let problem = |script: &str| run(script).err().unwrap();
        assert!(problem("exit 3").contains("exit status: 3"));
        assert_eq!(problem("echo hello"), "sh printed no valid ExecCredential JSON");
        let empty = r#"echo '{"apiVersion":"client.authentication.k8s.io/v1","status":{}}'"#;
        assert_eq!(problem(empty), "sh printed neither a token nor a certificate");
        assert!(problem(r#"echo '{"apiVersion":"v1"}'"#).contains("the kubeconfig expects"));
        let exec = json!({ "apiVersion": "v1", "command": "x" });
        assert!(ExecPlugin::read(&exec, &Value::Null, Path::new("")).err().unwrap().contains("apiVersion \"v1\""));
    }
}
