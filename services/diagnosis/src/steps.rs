//! What an explanation collects on its way: findings, and at the end the cause.

use std::collections::BTreeSet;

use shell_command::Command;

use crate::{
    report::{Diagnosis, ObjectRef, Remedy, Step},
    verdict::Verdict,
};

/// Findings from the object that was asked about to the cause.
#[derive(Clone, Debug, Default)]
pub struct Steps {
    findings: Vec<Finding>,
    warnings: Vec<String>,
    requests: Option<Verdict>,
}

#[derive(Clone, Debug)]
struct Finding {
    step: Step,
    /// Whether it is a problem if the cause is one: a workload that is starting is not ready, and nothing is wrong.
    follows_cause: bool,
}

/// Why an object does not work.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Cause {
    pub text: String,
    pub remedies: Vec<Remedy>,
    /// Nothing is wrong: it passes by itself, or was meant so.
    pub is_normal: bool,
}

/// The finding for a missing object. The history is searched for its deletion.
pub const ABSENT: &str = "does not exist";
pub const SCALED_TO_ZERO: &str = "is scaled to 0";
/// Characters of a cluster's message that are shown.
const MESSAGE_CHARS_MAX: usize = 400;
/// Names that the text has of one kind, or of one finding.
const NAMES_MAX: usize = 5;
/// The longest name of an object.
const NAME_BYTES_MAX: usize = 253;

impl Steps {
    /// Adds an object that works.
    pub fn ok(&mut self, object: ObjectRef, finding: impl Into<String>) {
        self.add(object, finding.into(), false);
    }

    /// Adds an object that does not work.
    pub fn problem(&mut self, object: ObjectRef, finding: impl Into<String>) {
        self.add(object, finding.into(), true);
    }

    fn add(&mut self, object: ObjectRef, finding: String, follows_cause: bool) {
        self.findings.push(Finding { step: Step { object, finding, ..Step::default() }, follows_cause });
    }

    /// Adds a message of the cluster to the last finding.
    pub fn evidence(&mut self, message: &str) {
        let Some(last) = self.findings.last_mut() else { return };
        for line in message.lines().map(str::trim).filter(|line| !line.is_empty()) {
            let text = shortened(line, MESSAGE_CHARS_MAX);
            if !last.step.evidence.contains(&text) {
                last.step.evidence.push(text);
            }
        }
    }

    /// Whether there is a finding about the object already: following it again would not end.
    pub fn has(&self, object: &ObjectRef) -> bool {
        self.findings.iter().any(|found| found.step.object == *object)
    }

    /// The number of objects of a kind that have findings.
    pub fn count(&self, kind: &str) -> usize {
        let objects = self.findings.iter().map(|found| &found.step.object).filter(|object| object.kind == kind);
        objects.collect::<BTreeSet<_>>().len()
    }

    /// The last object that was found to be missing.
    pub fn absent(&self) -> Option<&ObjectRef> {
        self.findings.iter().rfind(|found| found.step.finding == ABSENT).map(|found| &found.step.object)
    }

    pub fn ends_with(&self, finding: &str) -> bool {
        self.findings.last().is_some_and(|last| last.step.finding == finding)
    }

    /// Records what one source knows about requests.
    pub fn requests(&mut self, verdict: Verdict) {
        self.requests = self.requests.into_iter().chain([verdict]).max_by_key(|it| it.weight());
    }

    pub fn request_verdict(&self) -> Verdict {
        self.requests.unwrap_or_default()
    }

    /// Records something that may be harmless.
    pub fn warn(&mut self, sentence: impl AsRef<str>) {
        let sentence = printable(sentence.as_ref());
        if !self.warnings.contains(&sentence) {
            self.warnings.push(sentence);
        }
    }

    /// Keeps the findings of `explain` only if it finds a problem.
    pub fn attempt(&mut self, explain: impl FnOnce(&mut Self) -> Option<Cause>) -> Option<Cause> {
        let known = self.findings.len();
        let cause = explain(self).filter(|cause| !cause.is_normal);
        if cause.is_none() {
            self.findings.truncate(known);
        }
        cause
    }

    pub fn into_diagnosis(self, object: ObjectRef, cause: Option<Cause>) -> Diagnosis {
        let is_problem = cause.as_ref().is_some_and(|cause| !cause.is_normal);
        let step = |found: Finding| Step {
            finding: printable(&found.step.finding),
            is_problem: found.follows_cause && is_problem,
            ..found.step
        };
        let verdict = match self.requests {
            _ if is_problem && self.findings.iter().any(|found| found.follows_cause) => Verdict::Failing,
            _ if !self.warnings.is_empty() => Verdict::Warning,
            Some(Verdict::Working) => Verdict::Working,
            None if cause.is_none() && !self.findings.is_empty() => Verdict::Working,
            _ => Verdict::Unknown,
        };
        let cause = cause.unwrap_or_default();
        Diagnosis {
            object,
            verdict,
            requests: self.requests,
            cause: printable(&cause.text),
            steps: self.findings.into_iter().map(step).collect(),
            remedies: cause.remedies,
            warnings: self.warnings,
            ..Diagnosis::default()
        }
    }
}

/// A terminal would follow control characters, and messages of the cluster may have some.
pub fn printable(text: &str) -> String {
    text.chars().map(|char| if char.is_control() { ' ' } else { char }).collect()
}

/// The beginning of a message.
pub fn shortened(message: &str, chars_max: usize) -> String {
    let mut chars = message.chars();
    let text = printable(&chars.by_ref().take(chars_max).collect::<String>());
    if chars.next().is_some() { text + "..." } else { text }
}

/// A message of the cluster as part of a sentence.
pub fn quoted(message: &str) -> String {
    shortened(message.trim().trim_end_matches('.'), MESSAGE_CHARS_MAX)
}

/// `1 pod` or `3 pods`.
pub fn counted(count: impl ToString, noun: &str) -> String {
    let count = count.to_string();
    format!("{count} {noun}{}", if count == "1" { "" } else { "s" })
}

/// "a, b, c, d, e and 2 more"
pub fn listed(names: &[impl AsRef<str>]) -> String {
    let shown = names.iter().take(NAMES_MAX).map(AsRef::as_ref).collect::<Vec<_>>().join(", ");
    match names.len().saturating_sub(NAMES_MAX) {
        0 => shown,
        more => format!("{shown} and {more} more"),
    }
}

/// The name that was most likely meant.
pub fn similar<'a>(wanted: &str, names: impl Iterator<Item = &'a str>) -> Option<&'a str> {
    let distance = |name: &&str| strsim::damerau_levenshtein(&name.to_lowercase(), &wanted.to_lowercase());
    let is_near =
        |name: &&str| distance(name) <= (wanted.len() / 3).min(2) || name.contains(wanted) || wanted.contains(*name);
    // The distance takes time and memory in the product of both lengths.
    names.filter(|name| name.len().max(wanted.len()) <= NAME_BYTES_MAX).filter(is_near).min_by_key(distance)
}

impl Cause {
    pub fn new(text: impl Into<String>) -> Self {
        Self { text: text.into(), ..Self::default() }
    }

    /// A state that passes by itself, or was meant so.
    pub fn normal(text: impl Into<String>) -> Self {
        Self { text: text.into(), is_normal: true, ..Self::default() }
    }

    /// The cause lies in something that the user may not read.
    pub fn unreadable(object: &ObjectRef, what: &str) -> Self {
        Self::new(format!("Cannot diagnose {object}: you do not have permission to read its {what}."))
            .advise(format!("Request permission to read {what}, or ask someone who has that permission"))
    }

    /// Puts the underlying cause, if one is known, before this symptom.
    #[must_use]
    pub fn because(mut self, reason: Option<Self>) -> Self {
        let Some(reason) = reason else { return self };
        self.remedies.retain(|remedy| !reason.remedies.contains(remedy));
        reason.followed_by(self.text).with(self.remedies)
    }

    /// Puts a sentence before the cause.
    #[must_use]
    pub fn after(self, sentence: impl AsRef<str>) -> Self {
        Self { text: format!("{} {}", sentence.as_ref(), self.text), ..self }
    }

    /// Puts a sentence after the cause, which may end with a message.
    #[must_use]
    pub fn followed_by(self, sentence: impl AsRef<str>) -> Self {
        let text = self.text.strip_suffix('.').unwrap_or(&self.text);
        Self { text: format!("{text}. {}", sentence.as_ref()), ..self }
    }

    /// Adds something to do for which there is no single command.
    #[must_use]
    pub fn advise(mut self, text: impl Into<String>) -> Self {
        self.remedies.push(Remedy::advice(text.into()));
        self
    }

    /// Adds a command, and what it is for.
    #[must_use]
    pub fn run(mut self, text: impl Into<String>, command: impl Into<Command>) -> Self {
        self.remedies.push(Remedy::new(text.into(), command));
        self
    }

    #[must_use]
    pub fn with(mut self, remedies: impl IntoIterator<Item = Remedy>) -> Self {
        self.remedies.extend(remedies);
        self
    }
}
