//! A history as text: a line for each fault, and for each change with the fields that it changed.

use proto::codec::{proto_to_value, schema};
use serde_json::Value;

use super::recorder::{Entry, Record};
use crate::history::{Change, Stored};

/// Fields that say little, at great length.
const OMITTED: [&str; 3] = ["managedFields", "containerStatuses", "tolerations"];
const LINE_CHARACTERS_MAX: usize = 700;

/// All faults, and the last changes of the objects whose keys contain one of `keys`.
pub fn history(record: &Record, keys: &[String], changes_max: usize) -> String {
    let (mut lines, mut left) = (Vec::new(), changes_max);
    let is_shown = |change: &&Change| keys.iter().any(|key| change.key.contains(key.as_str()));
    for entry in record.entries.iter().rev() {
        match entry {
            Entry::Note(time, text) => lines.push(format!("{:8.3} -- {text}", time.as_secs_f64())),
            Entry::Transaction(transaction) => {
                let (time, revision) = (transaction.time.as_secs_f64(), transaction.revision);
                let writer = record.writers.get(&revision).map_or("", String::as_str);
                for change in transaction.changes.iter().filter(is_shown).take(left) {
                    left -= 1;
                    lines.push(format!("{time:8.3} {revision} {writer} {:.LINE_CHARACTERS_MAX$}", describe(change)));
                }
            }
        }
    }
    lines.reverse();
    lines.join("\n")
}

fn describe(change: &Change) -> String {
    let key = change.key.trim_start_matches("/registry/");
    let Some(after) = &change.after else { return format!("removes {key}") };
    let mut fields = Vec::new();
    differences("", &change.before.as_deref().map_or(Value::Null, json), &json(after), &mut fields);
    format!("{} {key}: {}", if change.before.is_some() { "changes" } else { "creates" }, fields.join(" "))
}

fn json(stored: &Stored) -> Value {
    let message = schema().kind(&stored.api_version, &stored.kind);
    message.and_then(|message| proto_to_value(message, &stored.raw, None).ok()).unwrap_or_default()
}

fn differences(name: &str, before: &Value, after: &Value, fields: &mut Vec<String>) {
    match after {
        _ if before == after || OMITTED.contains(&name) => {}
        Value::Object(new) => {
            let old = before.as_object().into_iter().flat_map(|old| old.keys());
            for name in new.keys().chain(old.filter(|name| !new.contains_key(*name))) {
                differences(name, &before[name], &after[name], fields);
            }
        }
        Value::Array(conditions) if name == "conditions" => {
            let is_new = |condition: &&Value| before.as_array().is_none_or(|old| !old.contains(*condition));
            for new in conditions.iter().filter(is_new) {
                let [kind, status, reason] = ["type", "status", "reason"].map(|name| new[name].as_str().unwrap_or(""));
                fields.push(format!("{kind}={status}({reason})"));
            }
        }
        _ => fields.push(format!("{name}={after}").replace('"', "")),
    }
}
