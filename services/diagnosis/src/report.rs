//! [`Diagnosis`]: the answer, as data for programs and as text for people.

use std::fmt;

use serde::{Deserialize, Serialize};
use shell_command::{Command, command};

pub use crate::object_ref::ObjectRef;
use crate::{
    history::{ShownChange, local_time},
    verdict::Verdict,
};

/// Why an object does not work.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct Diagnosis {
    /// The object that was asked about.
    pub object: ObjectRef,
    pub verdict: Verdict,
    /// What is known about its requests. `None` if no server was examined.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub requests: Option<Verdict>,
    /// One or two sentences. Empty: nothing is wrong.
    pub cause: String,
    /// From the object to the cause.
    pub steps: Vec<Step>,
    /// The best one first.
    pub remedies: Vec<Remedy>,
    /// What the user may not read. The cause may lie there.
    pub unreadable: Vec<String>,
    /// The change that caused the problem, if one did.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub changes: Vec<ShownChange>,
    /// Until when it was ready, in milliseconds since 1970. Only beside changes.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub ready_until: Option<i64>,
    /// Findings that may be harmless, and obstacles to the undo.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub warnings: Vec<String>,
    /// The workload's last failed pod that has been deleted.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub deleted_pods: Vec<FailedPod>,
}

/// A pod that failed and was deleted. Its node retains the logs.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct FailedPod {
    pub name: String,
    pub uid: String,
    /// In milliseconds since 1970.
    pub deleted: i64,
    pub cause: String,
}

/// What was found at one object.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct Step {
    pub object: ObjectRef,
    pub finding: String,
    pub is_problem: bool,
    /// Messages of the cluster, word for word.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub evidence: Vec<String>,
}

/// What to do.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct Remedy {
    pub text: String,
    /// Words in capitals are for the user to replace. Empty where no single command does it.
    #[serde(skip_serializing_if = "String::is_empty")]
    command: String,
}

impl Remedy {
    pub fn new(text: impl AsRef<str>, command: impl Into<Command>) -> Self {
        Self { text: text.as_ref().replace(char::is_control, " "), command: command.into().to_string() }
    }

    /// Something to do for which there is no single command.
    pub fn advice(text: impl AsRef<str>) -> Self {
        Self::new(text, Command::default())
    }

    /// The command, quoted for a shell.
    pub fn command(&self) -> &str {
        &self.command
    }
}

impl Diagnosis {
    /// Whether something is wrong. A pod that has just been created has a cause, and no problem.
    pub fn is_problem(&self) -> bool {
        self.verdict == Verdict::Failing
    }

    /// An incomplete check does not show that the object works.
    pub(crate) fn with_unreadable(self, unreadable: Vec<String>) -> Self {
        let verdict = if unreadable.is_empty() { self.verdict } else { self.verdict.max(Verdict::Unknown) };
        Self { verdict, unreadable, ..self }
    }
}

impl fmt::Display for Remedy {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.command.as_str() {
            "" => out.write_str(&self.text),
            command => write!(out, "{}: {command}", self.text),
        }
    }
}

impl fmt::Display for Diagnosis {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut warnings = self.warnings.iter();
        match Some(&self.cause).filter(|cause| !cause.is_empty()).or_else(|| warnings.next()) {
            Some(first) => writeln!(out, "{first}")?,
            None if self.unreadable.is_empty() && self.requests == Some(Verdict::Unknown) => writeln!(
                out,
                "No problem was found with {} in its status, ports or logs, but no successful request was observed.",
                self.object
            )?,
            None if self.unreadable.is_empty() => writeln!(out, "Nothing is wrong with {}.", self.object)?,
            None => writeln!(out, "No problem was found with {}, but the check is incomplete.", self.object)?,
        }
        let width = self.steps.iter().map(|step| step.object.to_string().len()).max().unwrap_or_default();
        if width > 0 {
            writeln!(out)?;
        }
        for step in &self.steps {
            let mark = if step.is_problem { '!' } else { ' ' };
            writeln!(out, "{mark} {:width$}  {}", step.object.to_string(), step.finding)?;
            for line in &step.evidence {
                writeln!(out, "  {:width$}    {line}", "")?;
            }
        }
        if let Some(time) = self.ready_until {
            write!(out, "\nIt was ready until {}.", local_time(time))?;
        }
        for change in &self.changes {
            write!(out, "\nAt {}, {}", local_time(change.time), change.sentence())?;
            match change.details().as_str() {
                "" => writeln!(out, ".")?,
                details => write!(out, ":\n{details}")?,
            }
            writeln!(out, "{}", undo_advice(change))?;
        }
        for warning in warnings {
            writeln!(out, "\nWarning: {warning}")?;
        }
        for FailedPod { name, deleted, cause, .. } in &self.deleted_pods {
            writeln!(out, "\nAn earlier pod failed, and was deleted at {}. {cause}", local_time(*deleted))?;
            writeln!(out, "Read its log: {}", command!("stay logs --deleted {} -n {}", name, self.object.namespace))?;
        }
        if !self.remedies.is_empty() {
            writeln!(out, "\nRemedies:")?;
        }
        for remedy in &self.remedies {
            writeln!(out, "- {remedy}")?;
        }
        if !self.unreadable.is_empty() {
            write_unreadable(out, &self.unreadable)?;
        }
        Ok(())
    }
}

/// How to undo a change. One that Helm made is undone with the rest of its operation.
pub fn undo_advice(change: &ShownChange) -> String {
    match (&change.helm, change.object.namespace.as_str()) {
        (Some(helm), _) => {
            format!("Undo the whole {helm}: {}", command!("stay undo {} -n {}", helm.change, helm.namespace))
        }
        (None, "") => format!("Undo: stay undo {}", change.revision),
        (None, namespace) => format!("Undo: {}", command!("stay undo {} -n {}", change.revision, namespace)),
    }
}

/// Says what is not known.
pub fn write_unreadable(out: &mut fmt::Formatter<'_>, unreadable: &[String]) -> fmt::Result {
    writeln!(
        out,
        "\nSome objects could not be read and may be the cause: {}",
        unreadable.join(", ").replace(char::is_control, " ")
    )
}
