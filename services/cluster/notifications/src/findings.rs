//! The problems that checks find, each with a stable identity and a bounded size.

use std::collections::BTreeSet;

use diagnosis::{Diagnosis, ObjectRef, Remedy, Verdict};
use health::{Problem, Severity};
use serde::{Deserialize, Serialize};
use sha2::{Digest as _, Sha256};
use shell_command::Command;

const TEXT_BYTES_MAX: usize = 500;

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct Finding {
    pub id: String,
    /// As `deployment/web`. Empty for the problems that doctor finds.
    pub object: String,
    pub namespace: String,
    pub is_error: bool,
    pub cause: String,
    pub remedy: String,
    /// Whether the text is known to quote nothing that a container has printed. False in the records of 0.4.
    pub is_redacted: bool,
    /// Requests were seen to fail, so only a successful one resolves the problem.
    pub needs_success: bool,
}

/// The result of one check.
#[derive(Default)]
pub struct Observation {
    pub findings: Vec<Finding>,
    /// The machines that could not be examined.
    pub unreachable: Vec<String>,
    /// Why the objects could not be diagnosed.
    pub diagnosis_error: Option<String>,
    /// A failed read or an unreachable node may hide the problems of some objects.
    pub is_partial: bool,
    /// Some problems outside of namespaces may be hidden.
    pub is_cluster_partial: bool,
    /// The namespaces that were not checked completely.
    pub unchecked: BTreeSet<String>,
    /// The IDs of the objects for which no successful request was observed.
    pub unverified: BTreeSet<String>,
}

impl Finding {
    /// Removes text that was recorded while logs were included. Doctor reads no logs.
    pub fn redact(&mut self) {
        if !self.is_redacted && !self.object.is_empty() {
            (self.cause, self.remedy) = ("The cause is omitted because it may quote a log.".to_owned(), String::new());
        }
    }

    pub fn subject(&self) -> String {
        match (self.object.as_str(), self.namespace.as_str()) {
            ("", _) => "cluster".to_owned(),
            (object, "") => object.to_owned(),
            (object, namespace) => format!("{object} in {namespace}"),
        }
    }
}

impl Observation {
    /// Whether the absence of a problem means that it is gone.
    pub fn covers(&self, finding: &Finding) -> bool {
        let mut words = finding.cause.split([' ', ':', ',', ';']);
        let is_hidden = finding.object.is_empty() && words.any(|word| self.unreachable.iter().any(|name| name == word));
        let namespace = finding.object.strip_prefix("namespace/").unwrap_or(&finding.namespace);
        let is_unverified = finding.needs_success && self.unverified.contains(&finding.id);
        self.diagnosis_error.is_none() && !is_unverified && !is_hidden && !self.unchecked.contains(namespace)
    }

    /// Whether a problem may have been overlooked.
    pub fn may_hide(&self, finding: &Finding) -> bool {
        (self.is_partial && !finding.object.is_empty()) || (self.is_cluster_partial && finding.namespace.is_empty())
    }
}

/// Both `doctor` and `why` examine nodes and claims.
pub fn is_duplicate(new: &Finding, known: &[Finding]) -> bool {
    let prefixes = match new.object.split_once('/') {
        Some(("node", name)) => ["is", "has"].map(|verb| format!("node {name} {verb} ")),
        Some(("persistentvolumeclaim", name)) => {
            ["uses", "has"].map(|verb| format!("claim {}/{name} {verb} ", new.namespace))
        }
        _ => return false,
    };
    known.iter().any(|known| known.object.is_empty() && prefixes.iter().any(|prefix| known.cause.starts_with(prefix)))
}

/// A part of the check has failed. `command` does the same without the master's limits.
pub fn of_failure(namespace: &str, what: &str, error: &anyhow::Error, command: Command) -> Finding {
    Finding {
        id: id(&format!("unchecked {namespace} {what}")),
        object: if namespace.is_empty() { String::new() } else { format!("namespace/{namespace}") },
        namespace: namespace.to_owned(),
        is_error: true,
        cause: one_line(&format!("The master cannot check {what}: {error:#}.")),
        remedy: Remedy::new("Run the check on your own machine", command).to_string(),
        is_redacted: true,
        needs_success: false,
    }
}

pub fn of_problem(problem: &Problem) -> Finding {
    Finding {
        id: id(&problem.topic()),
        is_error: problem.severity == Severity::Error,
        cause: one_line(&problem.what),
        remedy: one_line(&problem.remedy),
        ..Finding::default()
    }
}

/// The cause is not part of the identity: it changes with each restart and pod name.
pub fn of_diagnosis(found: &Diagnosis, is_redacted: bool) -> Finding {
    let (object, namespace) = (found.object.to_string(), found.object.namespace.clone());
    Finding {
        id: id_of(&found.object),
        object,
        namespace,
        is_error: found.is_problem(),
        needs_success: found.requests == Some(Verdict::Failing),
        cause: one_line(&found.cause),
        remedy: found.remedies.first().map(remedy_line).unwrap_or_default(),
        is_redacted,
    }
}

/// A truncated command could lose its namespace, so a long one is omitted.
fn remedy_line(remedy: &Remedy) -> String {
    let whole = remedy.to_string();
    one_line(if whole.len() <= TEXT_BYTES_MAX { &whole } else { &remedy.text })
}

pub fn id_of(object: &ObjectRef) -> String {
    id(&format!("{}/{object}", object.namespace))
}

fn id(identity: &str) -> String {
    hex::encode(&Sha256::digest(identity)[..8])
}

/// Causes quote logs, which must not be able to imitate further lines of a message.
pub fn one_line(text: &str) -> String {
    let kept = &text[..text.floor_char_boundary(TEXT_BYTES_MAX)];
    let line = kept.replace(|character: char| character.is_control() || character.is_whitespace(), " ");
    if kept.len() < text.len() { line + "…" } else { line }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn failed_requests_are_not_resolved_by_silence() {
        let failing = Diagnosis { requests: Some(Verdict::Failing), ..Diagnosis::default() };
        let silent = Observation { unverified: [id_of(&failing.object)].into(), ..Observation::default() };
        assert!(!silent.covers(&of_diagnosis(&failing, true)));
        assert!(silent.covers(&of_diagnosis(&Diagnosis::default(), true)));
        assert!(Observation::default().covers(&of_diagnosis(&failing, true)));
    }

    #[test]
    fn finding_stored_by_0_4_loses_its_log_text() {
        let stored =
            r#"{"id":"1","object":"pod/a","namespace":"b","isError":true,"cause":"hunter2","remedy":"hunter2"}"#;
        let mut finding: Finding = serde_json::from_str(stored).unwrap();
        finding.redact();
        assert!(finding.object == "pod/a" && !format!("{finding:?}").contains("hunter2"));
    }
}
