//! `stay rollout history`: the revisions of a workload's pod template.
//!
//! A Deployment keeps them in its ReplicaSets, StatefulSets and DaemonSets in ControllerRevisions, whose data
//! is a patch of the template.

use std::collections::BTreeMap;

use anyhow::{anyhow, bail};
use api_client::Selection;
use model::patch;
use objects::{
    annotation::{CHANGE_CAUSE, REVISION},
    meta::is_controlled_by,
};
use proto::{
    Object,
    k8s::{
        apps::v1::{ControllerRevision, ReplicaSet},
        core::v1::PodTemplateSpec,
        meta::v1::ObjectMeta,
    },
};

use super::Workloads;
use crate::{
    failure::Failures,
    output::{self, PrintFlags, ResourceObject, Streams, description::Description},
    resource::{self, line_name, qualified_kind},
    session::Session,
    verb::{describe::pod_template, logs::selector_of},
};

/// Show the revision history of a workload
#[derive(Debug, clap::Args)]
pub struct History {
    #[command(flatten)]
    pub workloads: Workloads,
    /// Show the pod template of this revision
    #[arg(long, default_value_t = 0)]
    pub revision: u32,
    #[command(flatten)]
    pub print_flags: PrintFlags,
}

/// One revision of a workload.
pub struct Revision {
    pub number: i64,
    pub template: PodTemplateSpec,
    /// The annotations of the ReplicaSet or the ControllerRevision.
    pub annotations: BTreeMap<String, String>,
    /// What `-o` prints: the ReplicaSet, or the workload as of this revision.
    pub object: ResourceObject,
    /// For StatefulSets and DaemonSets: the strategic merge patch that restores the template.
    pub patch: Vec<u8>,
}

impl History {
    pub async fn run(self, session: &Session, streams: &mut Streams<'_>) -> anyhow::Result<()> {
        let mut failures = Failures::default();
        for workload in self.workloads.read(session, streams, &mut failures).await? {
            if let Err(error) = self.print(session, &workload, streams).await {
                failures.report(streams, &error)?;
            }
        }
        failures.into_result()
    }

    async fn print(
        &self,
        session: &Session,
        workload: &ResourceObject,
        streams: &mut Streams<'_>,
    ) -> anyhow::Result<()> {
        let mut revisions = revisions(session, workload).await?;
        if self.revision > 0 {
            revisions.retain(|revision| revision.number == i64::from(self.revision));
            if revisions.is_empty() {
                bail!("unable to find the specified revision");
            }
        }
        if let Some(format) = &self.print_flags.output {
            for (at, revision) in revisions.iter().enumerate() {
                output::separate(streams.out, format, at == 0)?;
                output::print_one(streams.out, format, &revision.object, self.print_flags.show_managed_fields)?;
            }
            return Ok(());
        }
        let name = format!("{}/{}", line_name(workload.info), workload.meta()?.name);
        match revisions.first() {
            None => writeln!(streams.out, "{name} \nNo rollout history found.")?,
            Some(revision) if self.revision > 0 => {
                let template = template_text(&revision.template)?;
                writeln!(streams.out, "{name} with revision #{}\n{template}", revision.number)?;
            }
            Some(_) => writeln!(streams.out, "{name} \n{}", table(&revisions)?)?,
        }
        Ok(())
    }
}

fn table(revisions: &[Revision]) -> anyhow::Result<String> {
    let mut description = Description::default();
    description.line(0, ["REVISION", "CHANGE-CAUSE"]);
    for revision in revisions {
        let cause = revision.annotations.get(CHANGE_CAUSE).map_or("<none>", String::as_str);
        description.line(0, [revision.number.to_string(), cause.to_owned()]);
    }
    text(&description)
}

/// A pod template as `describe` shows it.
pub fn template_text(template: &PodTemplateSpec) -> anyhow::Result<String> {
    let mut description = Description::default();
    pod_template(&mut description, template);
    text(&description)
}

fn text(description: &Description) -> anyhow::Result<String> {
    let mut text = Vec::new();
    description.print(&mut text)?;
    Ok(String::from_utf8(text)?)
}

/// The revision of a Deployment or of one of its ReplicaSets.
pub fn revision_number(meta: &ObjectMeta) -> Option<i64> {
    meta.annotations.get(REVISION)?.parse().ok()
}

/// All revisions of a workload, the oldest first.
///
/// # Errors
/// If the kind has no revisions, or they cannot be read.
pub async fn revisions(session: &Session, workload: &ResourceObject) -> anyhow::Result<Vec<Revision>> {
    let kind = qualified_kind(workload.info);
    let of_deployment = match kind.as_str() {
        "Deployment.apps" => true,
        "StatefulSet.apps" | "DaemonSet.apps" => false,
        _ => bail!("no history viewer has been implemented for {kind:?}"),
    };
    let (meta, labels) = (workload.meta()?, selector_of(workload)?);
    let selection = Selection { labels, ..Default::default() };
    let client = session.client()?;
    let mut revisions: BTreeMap<i64, Revision> = BTreeMap::new();
    if of_deployment {
        let (sets, _) = client.list::<ReplicaSet>(&meta.namespace, selection).await?;
        let owned = |set: &ReplicaSet| set.metadata.as_ref().is_some_and(|set| is_controlled_by(set, &meta.uid));
        let owned = sets.into_iter().filter(owned).map(|set| of_replica_set(&set));
        revisions.extend(owned.collect::<anyhow::Result<Vec<_>>>()?.into_iter().flatten());
    } else {
        let (stored, _) = client.list::<ControllerRevision>(&meta.namespace, selection).await?;
        let owned =
            |one: &ControllerRevision| one.metadata.as_ref().is_some_and(|one| is_controlled_by(one, &meta.uid));
        for revision in stored.into_iter().filter(owned) {
            revisions.insert(revision.revision, of_controller_revision(workload, revision)?);
        }
    }
    Ok(revisions.into_values().collect())
}

/// None for a ReplicaSet that has no revision yet.
fn of_replica_set(set: &ReplicaSet) -> anyhow::Result<Option<(i64, Revision)>> {
    let meta = set.metadata.clone().unwrap_or_default();
    let Some(number) = revision_number(&meta) else { return Ok(None) };
    let template = set.spec.clone().unwrap_or_default().template.unwrap_or_default();
    let info = resource::lookup("replicasets.apps")?;
    let object = ResourceObject { info, object: Object::of(set) };
    Ok(Some((number, Revision { number, template, annotations: meta.annotations, object, patch: Vec::new() })))
}

fn of_controller_revision(workload: &ResourceObject, stored: ControllerRevision) -> anyhow::Result<Revision> {
    let meta = stored.metadata.unwrap_or_default();
    let patch = stored.data.unwrap_or_default().raw;
    let unreadable = || anyhow!("unable to parse history {}", meta.name);
    let value = patch::strategic(workload.info.message, &workload.value()?, &patch).map_err(|_| unreadable())?;
    let template = resource::decode_part("k8s.api.core.v1.PodTemplateSpec", &value["spec"]["template"])?;
    let object = ResourceObject::of_value(workload.info, &value)?;
    Ok(Revision { number: stored.revision, template, annotations: meta.annotations, object, patch })
}
