//! `stay rollout undo`: restores the pod template of an earlier revision.

use std::collections::BTreeMap;

use anyhow::{Context as _, bail};
use objects::{annotation, label::POD_TEMPLATE_HASH};
use proto::{
    forestay::api::v1::patch_request::Type,
    k8s::{apps::v1::Deployment, core::v1::PodTemplateSpec, meta::v1::ObjectMeta},
};
use serde_json::json;

use super::{
    Workloads,
    history::{Revision, revisions, template_text},
};
use crate::{
    failure::Failures,
    flags::{DryRun, PatchFlags},
    output::{PrintFlags, ResourceObject, ResultPrinter, Streams},
    resource,
    selection::ObjectRef,
    session::{Session, write_options},
};

/// Annotations that belong to the Deployment, not to a revision.
const NOT_RESTORED: [&str; 6] = [
    annotation::LAST_APPLIED,
    annotation::REVISION,
    annotation::REVISION_HISTORY,
    annotation::DESIRED_REPLICAS,
    annotation::MAX_REPLICAS,
    "deprecated.deployment.rollback.to",
];

/// Roll back to an earlier revision
#[derive(Debug, clap::Args)]
pub struct Undo {
    #[command(flatten)]
    pub workloads: Workloads,
    /// Revision to roll back to; 0 selects the previous revision
    #[arg(long, default_value_t = 0, allow_negative_numbers = true)]
    pub to_revision: i64,
    #[command(flatten)]
    pub patch_flags: PatchFlags,
    #[command(flatten)]
    pub print_flags: PrintFlags,
}

impl Undo {
    pub async fn run(self, session: &Session, streams: &mut Streams<'_>) -> anyhow::Result<()> {
        let mut failures = Failures::default();
        let mut printer = ResultPrinter::new(&self.print_flags, self.patch_flags.dry_run);
        for workload in self.workloads.read(session, streams, &mut failures).await? {
            let meta = workload.meta()?;
            if meta.annotations.contains_key(annotation::LAST_APPLIED) {
                writeln!(
                    streams.err,
                    "Warning: resource {}/{} was previously managed with 'stay apply'. Rolling back will not update the {} \
                     annotation, which may cause unexpected behavior on future 'stay apply' operations. Consider using 'stay \
                     apply' with your previous configuration file instead.",
                    workload.info.resource.plural,
                    meta.name,
                    annotation::LAST_APPLIED
                )?;
            }
            match self.undo(session, &workload).await {
                Ok(result) => printer.print(streams, &workload, &result)?,
                Err(error) => failures.report(streams, &error)?,
            }
        }
        failures.into_result()
    }

    /// Restores a revision; returns what was done.
    async fn undo(&self, session: &Session, workload: &ResourceObject) -> anyhow::Result<String> {
        let (revisions, meta) = (revisions(session, workload).await?, workload.meta()?);
        let revision = choose(&revisions, self.to_revision, workload, &meta)?;
        let value = workload.value()?;
        let is_deployment = super::is_deployment(&value);
        if self.patch_flags.dry_run == DryRun::Client {
            let start = if is_deployment { "" } else { "will roll back to " };
            return Ok(format!("{start}{}", template_text(&revision.template)?.trim_end()));
        }
        if is_deployment && workload.object.decode_as::<Deployment>()?.spec.is_some_and(|spec| spec.paused) {
            bail!("you cannot rollback a paused deployment; resume it first with 'stay rollout resume' and try again");
        }
        let template: PodTemplateSpec =
            resource::decode_part("k8s.api.core.v1.PodTemplateSpec", &value["spec"]["template"])?;
        if without_hash(template) == without_hash(revision.template.clone()) {
            return Ok(format!("skipped rollback (current template already matches revision {})", revision.number));
        }
        let (kind, patch) = if is_deployment {
            (Type::Json, of_deployment(revision, &meta)?)
        } else {
            (Type::Strategic, revision.patch.clone())
        };
        let options = write_options(self.patch_flags.dry_run, &self.patch_flags.field_manager);
        let restored = session.patch(ObjectRef::of(workload)?.target, kind, patch, options).await;
        restored.with_context(|| format!("failed restoring revision {}", revision.number))?;
        Ok("rolled back".to_owned())
    }
}

/// The requested revision, or the one before the latest.
fn choose<'a>(
    revisions: &'a [Revision],
    number: i64,
    workload: &ResourceObject,
    meta: &ObjectMeta,
) -> anyhow::Result<&'a Revision> {
    if number != 0 {
        let found = revisions.iter().find(|revision| revision.number == number);
        return found.with_context(|| format!("unable to find specified revision {number} in history"));
    }
    match revisions {
        [.., previous, _] => Ok(previous),
        _ if workload.info.resource.kind == "Deployment" => {
            bail!("no rollout history found for deployment {:?}", meta.name)
        }
        _ => bail!("no last revision to roll back to"),
    }
}

fn without_hash(mut template: PodTemplateSpec) -> PodTemplateSpec {
    template.metadata.get_or_insert_default().labels.remove(POD_TEMPLATE_HASH);
    template
}

/// The JSON patch that restores template and annotations of a Deployment.
fn of_deployment(revision: &Revision, meta: &ObjectMeta) -> anyhow::Result<Vec<u8>> {
    let mut template = revision.object.value()?["spec"]["template"].take();
    if let Some(labels) = template.pointer_mut("/metadata/labels").and_then(|labels| labels.as_object_mut()) {
        labels.shift_remove(POD_TEMPLATE_HASH);
    }
    let is_own = |key: &str| NOT_RESTORED.contains(&key);
    let own = meta.annotations.iter().filter(|(key, _)| is_own(key));
    let restored = revision.annotations.iter().filter(|(key, _)| !is_own(key));
    let annotations: BTreeMap<&String, &String> = own.chain(restored).collect();
    let patch = json!([
        {"op": "replace", "path": "/spec/template", "value": template},
        {"op": "add", "path": "/metadata/annotations", "value": annotations},
    ]);
    Ok(patch.to_string().into_bytes())
}
