//! `stay describe`: detailed, human-readable view of objects with their events.

use anyhow::bail;
use api_client::Selection;
use diagnosis::last_seen;
use model::table::span;
use proto::k8s::{
    core::v1::Event,
    intstr::IntOrString,
    meta::v1::{LabelSelector, ObjectMeta, Time},
};

use crate::{
    failure::Failures,
    flags::{Filenames, SelectorFlags, Validate},
    manifest,
    output::{ResourceObject, Streams, description::Description},
    selection,
    session::Session,
};

mod access;
mod any;
mod controllers;
mod data;
mod jobs;
mod kind;
mod namespace;
mod network;
mod node;
mod pod;
mod scaling;
mod storage;
mod workload;

pub use access::rule_rows;
pub use pod::template as pod_template;

/// Show detailed information about objects, including their events. Example: `stay describe pod web`
#[derive(Debug, clap::Args)]
pub struct Describe {
    /// Objects to describe, as TYPE, TYPE NAME-OR-PREFIX..., or TYPE/NAME...
    pub words: Vec<String>,
    #[command(flatten)]
    pub files: Filenames,
    #[command(flatten)]
    pub selector_flags: SelectorFlags,
    /// Show events related to the objects
    #[arg(long, num_args = 0..=1, require_equals = true, default_value_t = true, default_missing_value = "true")]
    pub show_events: bool,
}

impl Describe {
    pub async fn run(self, session: &Session, streams: &mut Streams<'_>) -> anyhow::Result<()> {
        let mut failures = Failures::default();
        let found = self.found(session, streams, &mut failures).await?;
        for (at, one) in found.iter().enumerate() {
            if at > 0 {
                writeln!(streams.out, "\n")?;
            }
            let mut description = Description::default();
            if kind::describe(session, one, &mut description).await? == kind::Events::Shown && self.show_events {
                events(session, one, &mut description).await?;
            }
            description.print(streams.out)?;
        }
        failures.into_result()
    }

    async fn found(
        &self,
        session: &Session,
        streams: &mut Streams<'_>,
        failures: &mut Failures,
    ) -> anyhow::Result<Vec<ResourceObject>> {
        let mut found = Vec::new();
        if !self.files.is_empty() {
            for manifest in manifest::read(&self.files, session, Validate::Ignore, streams.err).await? {
                match session.get(manifest.target()).await {
                    Ok(object) => found.push(ResourceObject { info: manifest.info, object }),
                    Err(error) => failures.report(streams, &error)?,
                }
            }
            return Ok(found);
        }
        let query = session.resource_query(&self.words).await?;
        for argument in query.arguments {
            let info = argument.info;
            let Some(name) = argument.name else {
                let (objects, _) = selection::list(session, info, &self.selector_flags).await?;
                found.extend(objects.into_iter().map(|object| ResourceObject { info, object }));
                continue;
            };
            match session.get(session.target(info, &name)).await {
                Ok(object) => found.push(ResourceObject { info, object }),
                Err(error) => {
                    // Without an exact match, the name is a prefix.
                    let before = found.len();
                    for object in selection::list(session, info, &self.selector_flags).await?.0 {
                        let one = ResourceObject { info, object };
                        if one.meta()?.name.starts_with(&name) {
                            found.push(one);
                        }
                    }
                    if found.len() == before {
                        failures.report(streams, &error)?;
                    }
                }
            }
        }
        if found.is_empty() && failures.is_empty() {
            match self.selector_flags.all_namespaces {
                true => writeln!(streams.err, "No resources found")?,
                false => writeln!(streams.err, "No resources found in {} namespace.", session.namespace())?,
            }
        }
        Ok(found)
    }
}

async fn events(session: &Session, found: &ResourceObject, description: &mut Description) -> anyhow::Result<()> {
    let meta = found.meta()?;
    let kind = &found.info.resource.kind;
    if meta.name.contains([',', '=']) {
        bail!("the name {:?} cannot be used in a request", meta.name);
    }
    let mut fields = format!("involvedObject.kind={kind},involvedObject.name={}", meta.name);
    if found.info.resource.namespaced {
        fields += &format!(",involvedObject.namespace={}", meta.namespace);
    }
    let selection = Selection { fields, ..Default::default() };
    // Events of cluster-scoped objects stand in the namespace `default`.
    let (mut events, _) = session.client()?.list::<Event>(&meta.namespace, selection).await?;
    // Skip events of an earlier object with the same name; events of nodes carry the name as uid.
    events.retain(|event| {
        let uid = event.involved_object.as_ref().map_or("", |object| object.uid.as_str());
        uid.is_empty() || uid == meta.uid || uid == meta.name
    });
    if events.is_empty() {
        description.line(0, ["Events:", "<none>"]);
        return Ok(());
    }
    events.sort_by_key(last_seen);
    description.heading(0, "Events");
    description.line(1, ["Type", "Reason", "Age", "From", "Message"]);
    description.line(1, ["----", "------", "----", "----", "-------"]);
    let now = now();
    for event in events {
        let age = span((now - last_seen(&event)).max(0));
        let first = event.first_timestamp.map(|time| time.seconds).filter(|_| event.count > 1);
        let age = match first {
            Some(first) => format!("{age} (x{} over {})", event.count, span((now - first).max(0))),
            None => age,
        };
        let from = event.source.as_ref().map(|source| source.component.clone()).filter(|from| !from.is_empty());
        let from = from.unwrap_or_else(|| event.reporting_component.clone());
        description.line(1, [event.r#type, event.reason, age, from, event.message.trim().replace('\n', " ")]);
    }
    Ok(())
}

fn now() -> i64 {
    process_runtime::clock::system().now().as_second()
}

/// Name, namespace, labels, annotations.
fn head(description: &mut Description, meta: &ObjectMeta) {
    description.field(0, "Name", &meta.name);
    description.field_if(0, "Namespace", &meta.namespace);
}

fn labels(description: &mut Description, meta: &ObjectMeta) {
    description.values(0, "Labels", pairs(&meta.labels, "="));
    let annotations: std::collections::BTreeMap<String, String> = meta
        .annotations
        .iter()
        // The last applied configuration is noise here.
        .filter(|(key, _)| *key != objects::annotation::LAST_APPLIED)
        .map(|(key, value)| (key.clone(), value.replace('\n', " ")))
        .collect();
    description.values(0, "Annotations", pairs(&annotations, ": "));
}

fn head_and_labels(description: &mut Description, meta: &ObjectMeta) {
    head(description, meta);
    labels(description, meta);
}

fn controlled_by(description: &mut Description, meta: &ObjectMeta) {
    if let Some(owner) = objects::meta::controller_of(meta) {
        description.field(0, "Controlled By", format!("{}/{}", owner.kind, owner.name));
    }
}

fn selector(selector: Option<&LabelSelector>) -> String {
    objects::selector::Labels::of(selector).map(|labels| labels.to_string()).unwrap_or_default()
}

/// `3` or `25%`
fn amount(value: Option<&IntOrString>) -> String {
    let value = value.cloned().unwrap_or_default();
    if value.r#type == 0 { value.int_val.to_string() } else { value.str_val }
}

/// Type, status and reason of each condition.
fn conditions<'a>(
    description: &mut Description,
    conditions: impl ExactSizeIterator<Item = (&'a String, &'a String, &'a String)>,
) {
    if conditions.len() > 0 {
        description.heading(0, "Conditions");
        description.titles(1, &["Type", "Status", "Reason"]);
    }
    for (kind, status, reason) in conditions {
        // kubectl's tables have this blank.
        description.line(1, [&format!("{kind} "), status, reason]);
    }
}

fn pairs(map: &std::collections::BTreeMap<String, String>, between: &str) -> Vec<String> {
    map.iter().map(|(key, value)| format!("{key}{between}{value}")).collect()
}

fn joined(map: &std::collections::BTreeMap<String, String>) -> String {
    or(&pairs(map, "=").join(","), "<none>").to_owned()
}

fn or<'a>(value: &'a str, absent: &'a str) -> &'a str {
    if value.is_empty() { absent } else { value }
}

/// "Mon, 02 Jan 2006 15:04:05 +0000"
fn timestamp(time: Option<&Time>) -> String {
    second(time.map_or(0, |time| time.seconds))
}

/// As [`timestamp`]; 1970's first second is none.
fn second(seconds: i64) -> String {
    match jiff::Timestamp::from_second(seconds) {
        Ok(time) if seconds != 0 => time.strftime("%a, %d %b %Y %H:%M:%S +0000").to_string(),
        _ => "<unset>".to_owned(),
    }
}

#[cfg(test)]
mod tests;
