//! `stay apply --wait` without `--atomic`: the same verdict, but no rollback.

use anyhow::{Context as _, ensure};
use diagnosis::{
    ObjectRef,
    readiness::{self, Baseline, Options},
};

use super::Apply;
use crate::{flags::DryRun, manifest::Manifest, output::Streams, session::Session};

/// Workloads outside the release may use objects of these kinds.
const SHARED_KINDS: [&str; 5] = ["ConfigMap", "Secret", "Service", "ServiceAccount", "PersistentVolumeClaim"];

impl Apply {
    /// With `--prune` or `--force` alone, `--wait` has kubectl's meaning.
    pub(super) fn waits_for_workloads(&self) -> bool {
        self.deletion_flags.wait && (self.atomic || !(self.prune_flags.prune || self.deletion_flags.force))
    }

    pub(super) fn wait_options(&self) -> Options {
        let defaults = Options::default();
        Options {
            timeout: Some(self.deletion_flags.timeout).filter(|timeout| !timeout.is_zero()).unwrap_or(defaults.timeout),
            stable_for: self.stable_for.unwrap_or(defaults.stable_for),
            program: "stay apply",
            session: None,
        }
    }

    /// Returns `None` if the command does not wait.
    pub(super) async fn baseline(&self, session: &Session, manifests: &[Manifest]) -> anyhow::Result<Option<Baseline>> {
        if !self.waits_for_workloads() || self.write_flags.dry_run != DryRun::None {
            return Ok(None);
        }
        let (source, objects) = (session.diagnosis_source()?, Vec::from_iter(manifests.iter().map(reference)));
        Baseline::read(&source, &objects).await.map(Some).context("nothing was applied")
    }

    pub(super) async fn wait(
        &self,
        session: &Session,
        baseline: &Baseline,
        objects: &[ObjectRef],
        streams: &mut Streams<'_>,
    ) -> anyhow::Result<()> {
        let (source, options) = (session.diagnosis_source()?, self.wait_options());
        let mut progress = |line: &str| drop(writeln!(streams.err, "{line}"));
        let outcome = readiness::wait(source.clone(), objects, &options, &mut progress).await;
        let outcome = baseline.verify(&source, outcome, &options, &mut progress).await;
        ensure!(
            outcome.is_ready(),
            "the objects were applied, but {outcome}.\nTo revert them, find the change with `stay history` and pass it to `stay undo`"
        );
        if !outcome.workloads.is_empty() {
            progress(&format!("{outcome}."));
        }
        Ok(())
    }
}

/// Returns `None` for a shared object that did not change.
pub(super) fn awaited(manifest: &Manifest, done: &str) -> Option<ObjectRef> {
    Some(reference(manifest)).filter(|object| done != "unchanged" || !SHARED_KINDS.contains(&object.kind.as_str()))
}

fn reference(manifest: &Manifest) -> ObjectRef {
    let (info, target) = (manifest.info, manifest.target());
    ObjectRef {
        api_version: info.api_version(),
        kind: info.resource.kind.clone(),
        namespace: target.namespace,
        name: target.name,
    }
}
