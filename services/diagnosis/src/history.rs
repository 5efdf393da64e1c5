//! Changes of the history as people read them.

use std::{collections::BTreeMap, fmt, time::Duration};

use api_client::{Client, Error, Target};
use jiff::{Timestamp, tz::TimeZone};
use objects::annotation::LAST_APPLIED;
use proto::forestay::api::v1::{Change, HelmOperation, ListChangesRequest, change::Operation};
use serde::{Deserialize, Serialize};
use serde_json::Value;
use similar::{
    ChangeTag,
    algorithms::{Capture, Compact, Replace, myers},
};

use crate::object_ref::ObjectRef;

pub const SECRETS_NOT_KEPT: &str =
    "the values of Secrets are not kept unless the masters run with --secrets-encryption --history-secret-values";
/// Lines that are shown beside those that have changed.
const CONTEXT: usize = 4;
/// A diff of two long texts that takes longer is only less short.
const DIFF_TIMEOUT: Duration = Duration::from_secs(1);

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct ShownChange {
    /// 0 for one that is only planned.
    pub revision: u64,
    /// In milliseconds since 1970.
    pub time: i64,
    /// "alice", or "admin as alice"
    pub user: String,
    pub program: String,
    /// "created", "changed", "deleted"
    pub verb: String,
    pub object: ObjectRef,
    /// Lines of YAML, each after `-`, `+` or a space.
    pub diff: Vec<String>,
    /// What the diff lacks.
    pub note: String,
    /// It reverts earlier changes.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub undo: bool,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub helm: Option<ShownHelm>,
    /// In an undo plan: `NAMESPACE/RESOURCE[.GROUP]/NAME`.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub id: String,
}

/// The Helm operation that made a change.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct ShownHelm {
    pub namespace: String,
    pub release: String,
    /// "install", "upgrade", "rollback" or "uninstall"
    pub action: String,
    /// As in `helm history`.
    pub revision: u32,
    /// "succeeded", "failed" or "unfinished"
    pub outcome: String,
    /// The number by which the whole operation is undone.
    pub change: u64,
}

impl From<HelmOperation> for ShownHelm {
    fn from(HelmOperation { namespace, release, action, release_revision, outcome, change }: HelmOperation) -> Self {
        Self { namespace, release, action, revision: release_revision, outcome, change }
    }
}

impl fmt::Display for ShownHelm {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(out, "helm {} of release {} (revision {}", self.action, self.release, self.revision)?;
        if self.outcome == "succeeded" { write!(out, ")") } else { write!(out, ", {})", self.outcome) }
    }
}

impl ShownChange {
    pub fn of(change: &Change, shows_secrets: bool) -> Self {
        let Target { resource, namespace, name, .. } = change.target.clone().unwrap_or_default();
        let is_withheld = !change.withheld_keys.is_empty() || change.withheld_annotations;
        let is_masked = change.api_version == "v1" && change.kind == "Secret" && (is_withheld || !shows_secrets);
        let [before, after] = [(&change.before, "*** (before)"), (&change.after, "*** (after)")]
            .map(|(json, mask)| yaml(json, is_masked.then_some(mask)));
        let verb = match change.operation() {
            Operation::Create => "created",
            Operation::Update => "changed",
            Operation::Delete => "deleted",
            Operation::Erase => "erased the history of",
            Operation::Unknown => "wrote",
        };
        let note = match change.operation() {
            Operation::Unknown => "this record cannot be decrypted",
            _ if change.too_large => "the change was too large to store",
            _ if is_withheld => "the values of Secrets are not kept",
            _ if change.terminating => "the object had already been deleted but was still terminating",
            Operation::Update if change.before == "{}" && change.after == "{}" => "only field ownership changed",
            _ => "",
        };
        let kind = if change.kind.is_empty() { resource } else { change.kind.clone() };
        let Change { user, impersonator, .. } = change;
        Self {
            revision: change.revision,
            time: change.time,
            user: if impersonator.is_empty() { user.clone() } else { format!("{impersonator} as {user}") },
            program: change.program.clone(),
            verb: verb.to_owned(),
            object: ObjectRef { api_version: change.api_version.clone(), kind, namespace, name },
            diff: diff(&before, &after),
            note: note.to_owned(),
            undo: change.undo,
            helm: change.helm.clone().map(ShownHelm::from),
            id: String::new(),
        }
    }

    /// Whether Helm stores a revision of a release in this object.
    pub fn is_release_record(&self) -> bool {
        ["Secret", "ConfigMap"].contains(&self.object.kind.as_str())
            && self.object.name.starts_with("sh.helm.release.v1.")
    }

    /// "alice ran kubectl apply in shop"
    pub fn command_sentence(&self) -> String {
        let Self { user, program, object: ObjectRef { namespace, .. }, .. } = self;
        let place = if namespace.is_empty() { String::new() } else { format!(" in {namespace}") };
        if self.undo {
            format!("{user} undid changes{place} with {program}")
        } else {
            format!("{user} ran {program}{place}")
        }
    }

    /// "alice changed configmap/settings in shop with kubectl edit"
    pub fn sentence(&self) -> String {
        let part = |word: &str, text: &str| if text.is_empty() { String::new() } else { format!(" {word} {text}") };
        let Self { user, verb, object, program, .. } = self;
        format!(
            "{} {verb} {object}{}{}",
            if user.is_empty() { "somebody" } else { user },
            part("in", &object.namespace),
            part("with", program)
        )
    }

    /// The diff and the note, indented.
    pub fn details(&self) -> String {
        let note = Some(&self.note).filter(|note| !note.is_empty()).map(|note| format!("({note})"));
        self.diff.iter().cloned().chain(note).flat_map(|line| ["    ".to_owned(), line, "\n".to_owned()]).collect()
    }
}

impl fmt::Display for ShownChange {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(out, "{}  {}  {}\n{}", self.revision, local_time(self.time), self.sentence(), self.details())
    }
}

/// "1 created, 2 changed". An object counts once, by its last change.
pub fn count_by_verb(changes: &[ShownChange]) -> String {
    let verbs = BTreeMap::from_iter(changes.iter().map(|change| (&change.object, change.verb.as_str())));
    let counts =
        ["created", "changed", "deleted"].map(|verb| (verbs.values().filter(|own| **own == verb).count(), verb));
    let parts =
        Vec::from_iter(counts.iter().filter(|(count, _)| *count > 0).map(|(count, verb)| format!("{count} {verb}")));
    if parts.is_empty() { "no objects changed".to_owned() } else { parts.join(", ") }
}

/// "2026-01-31 09:30:15 CET (23h ago)"; `now` is in seconds.
pub fn time_and_age(millis: i64, now: i64) -> String {
    format!("{} ({} ago)", zoned_time(millis), model::table::span((now - millis / 1000).max(0)))
}

/// "2026-01-31 09:30:15 CET"
pub fn zoned_time(millis: i64) -> String {
    let zone = user_time::zone::local().unwrap_or(TimeZone::UTC);
    Timestamp::from_millisecond(millis).unwrap_or(Timestamp::MAX).to_zoned(zone).strftime("%F %T %Z").to_string()
}

/// "2026-01-31 09:30:15"
pub fn local_time(millis: i64) -> String {
    let zone = user_time::zone::local().unwrap_or(TimeZone::UTC);
    Timestamp::from_millisecond(millis).unwrap_or_default().to_zoned(zone).strftime("%F %T").to_string()
}

/// Without the annotation of `apply`, which repeats the object, and without what only the server sets.
fn yaml(json: &str, mask: Option<&str>) -> String {
    let Ok(mut object @ Value::Object(_)) = serde_json::from_str::<Value>(json) else { return String::new() };
    for (pointer, names) in
        [("/metadata/annotations", &[LAST_APPLIED][..]), ("/metadata", &["uid", "creationTimestamp"]), ("", &[])]
    {
        let Some(fields) = object.pointer_mut(pointer).and_then(Value::as_object_mut) else { continue };
        let is_emptied = |name: &str, value: &Value| {
            ["annotations", "metadata"].contains(&name) && value.as_object().is_some_and(serde_json::Map::is_empty)
        };
        fields.retain(|name, value| !names.contains(&name.as_str()) && !is_emptied(name, value));
    }
    // Deployment tools copy the values of a Secret into its annotations.
    for pointer in ["/data", "/metadata/annotations"] {
        if let (Some(mask), Some(fields)) = (mask, object.pointer_mut(pointer).and_then(Value::as_object_mut)) {
            fields.values_mut().for_each(|value| *value = mask.into());
        }
    }
    object.sort_all_objects();
    let text = objects::yaml::to_string(&object);
    // A field that is empty on one side is the same field.
    text.lines()
        .filter(|line| *line != "{}")
        .flat_map(|line| [line.strip_suffix(" {}").filter(|key| key.ends_with(':')).unwrap_or(line), "\n"])
        .collect()
}

fn diff(before: &str, after: &str) -> Vec<String> {
    let [before, after] = [before, after].map(|text| text.split_inclusive('\n').collect::<Vec<&str>>());
    // `TextDiff` selects its algorithm at run time, which would add all of them to the binary.
    let mut edits = Compact::new(Replace::new(Capture::new()), &before, &after);
    let deadline = Some(std::time::Instant::now() + DIFF_TIMEOUT);
    let Ok(()) = myers::diff_deadline(&mut edits, &before, 0..before.len(), &after, 0..after.len(), deadline);
    let mut lines = Vec::new();
    for group in similar::group_diff_ops(edits.into_inner().into_inner().into_ops(), CONTEXT) {
        lines.extend((!lines.is_empty()).then(|| "  ...".to_owned()));
        for line in group.iter().flat_map(|operation| operation.iter_changes(&before, &after)) {
            let sign = match line.tag() {
                ChangeTag::Equal => ' ',
                ChangeTag::Delete => '-',
                ChangeTag::Insert => '+',
            };
            lines.push(format!("{sign} {}", line.value().trim_end_matches('\n')));
        }
    }
    lines
}

/// Whether an undo can restore Secrets that are changed or deleted now.
///
/// # Errors
/// Returns an error if the cluster keeps no history, or the user may not read it in this namespace.
pub async fn keeps_secret_values(client: &Client, namespace: &str) -> Result<bool, Error> {
    let target = Some(Target { namespace: namespace.to_owned(), ..Target::default() });
    let request = ListChangesRequest { target, since: i64::MAX, limit: 1, ..Default::default() };
    Ok(client.history().list(request).await?.into_inner().keeps_secret_values)
}

/// One of the cluster's own.
pub fn is_controller(user: &str) -> bool {
    ["system:kube-", "system:node:", "system:serviceaccount:kube-system:"].iter().any(|prefix| user.starts_with(prefix))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_diff_shows_neither_a_secret_nor_the_annotation_that_repeats_it() {
        let part = |value: &str| {
            serde_json::json!({"metadata": {"annotations": {LAST_APPLIED: value}}, "data": {"word": value}}).to_string()
        };
        let (api_version, kind) = ("v1".to_owned(), "Secret".to_owned());
        let change = Change {
            operation: Operation::Update.into(),
            api_version,
            kind,
            before: part("b2xk"),
            after: part("bmV3"),
            ..Default::default()
        };
        assert_eq!(ShownChange::of(&change, true).diff, ["  data:", "-   word: b2xk", "+   word: bmV3"]);
        assert_eq!(
            ShownChange::of(&change, false).diff,
            ["  data:", "-   word: '*** (before)'", "+   word: '*** (after)'"]
        );
    }
}
