//! Extends the undo of a restart to the changes that the restart put into effect (design 0113).

use std::collections::BTreeSet;

use apiserver_request::status_error::Result;
use apiserver_storage::{
    history::{ObjectKey, Row},
    keys,
};
use proto::forestay::api::v1::{Change, change::Operation};
use serde_json::Value;

use super::{
    lineage::Visibility,
    read::shown,
    record::{parts_of, unpack},
    selection::{ATOMIC_APPLY, Selection},
    writer::is_controller,
};
use crate::Api;

/// Parts of the names of annotations whose only purpose is to replace pods.
const TRIGGERS: [&str; 7] = ["restart", "checksum", "hash", "reload", "redeploy", "rollme", "timestamp"];
/// Changes of configuration that are checked for being part of a release.
const CAUSES_MAX: usize = 64;
/// Each takes a scan of the history.
const RELEASES_MAX: usize = 4;

fn is_workload(object: &ObjectKey) -> bool {
    ["deployments", "statefulsets", "daemonsets"].iter().any(|plural| object.is("apps", plural))
}

fn is_of_release(row: &Row, change: &Change) -> bool {
    !row.tag.is_empty() || (change.program == ATOMIC_APPLY && row.command != 0)
}

/// Whether the changed fields replace the pods without changing their spec.
fn is_restart(parts: &[Value; 2]) -> bool {
    let templates = parts.each_ref().map(|part| &part["spec"]["template"]);
    let annotations = templates.iter().filter_map(|template| template["metadata"]["annotations"].as_object());
    let mut names = annotations.flatten().map(|(name, _)| name.to_lowercase());
    templates.iter().all(|template| template["spec"].is_null())
        && names.any(|name| TRIGGERS.iter().any(|trigger| name.contains(*trigger)))
}

/// Collects the ConfigMaps and Secrets in the variables and volumes of a pod spec.
fn add_sources(value: &Value, namespace: &str, found: &mut BTreeSet<ObjectKey>) {
    for item in value.as_array().into_iter().flatten() {
        add_sources(item, namespace, found);
    }
    for (field, inner) in value.as_object().into_iter().flatten() {
        let plural = match field.as_str() {
            "configMap" | "configMapRef" | "configMapKeyRef" => "configmaps",
            "secret" | "secretRef" | "secretKeyRef" => "secrets",
            _ => {
                add_sources(inner, namespace, found);
                continue;
            }
        };
        let name = inner["name"].as_str().or(inner["secretName"].as_str());
        found.extend(name.map(|name| ObjectKey::new(namespace, "", plural, name)));
    }
}

impl Api {
    /// Adds the causes of a restart to its selection. Returns other selections as they are.
    pub(super) async fn with_restart_causes(
        &self,
        visibility: &mut Visibility<'_>,
        mut selection: Selection,
        revision: i64,
    ) -> Result<Selection> {
        if selection.helm.is_some() || !selection.rows.iter().all(|row| is_workload(&row.object)) {
            return Ok(selection);
        }
        let (named, mut releases) = (selection.rows.clone(), 0);
        for restart in named.iter().take(CAUSES_MAX) {
            let change = self.change_of(restart).await?;
            if change.operation() != Operation::Update
                || !is_restart(&parts_of(&change))
                || !self.may_read_history(visibility.user, &restart.object).await
            {
                continue;
            }
            // They call the restart a part of a Helm operation, which is included now.
            selection.warnings.retain(|_| restart.tag.is_empty() || releases > 0);
            let causes = if is_of_release(restart, &change) {
                vec![restart.clone()]
            } else {
                self.configuration_changes(visibility, restart, revision).await?
            };
            for cause in self.parts_of_releases(visibility, &causes).await? {
                if releases == RELEASES_MAX || selection.rows[named.len()..].contains(&cause) {
                    continue;
                }
                releases += 1;
                let number = cause.revision.unsigned_abs();
                match self.select_change(visibility, &cause.object, number, true, revision).await {
                    Ok(release) => {
                        selection.rows.extend(release.rows);
                        selection.warnings.extend(release.warnings);
                        selection.is_release |= release.is_release;
                    }
                    // The user may not read the Helm release, but may revert its configuration.
                    Err(error) if error.code() == 400 => {
                        selection.warnings.push(format!("change {number} is only part of a Helm operation"));
                        selection.rows.extend(self.configuration_changes(visibility, restart, revision).await?);
                    }
                    Err(error) => return Err(error),
                }
            }
            selection.rows.extend(causes);
            let outcome = if selection.rows.iter().all(|row| named.contains(row)) {
                "and no change of configuration belongs to that restart: run `stay history` to find earlier changes"
            } else {
                "so the changes that it put into effect are also undone"
            };
            let workload = shown(&restart.object);
            selection.warnings.push(format!("change {} restarted {workload}, {outcome}", restart.revision));
        }
        let mut seen = BTreeSet::new();
        selection.rows.retain(|row| seen.insert(row.key.clone()));
        Ok(selection)
    }

    /// The rows that belong to an atomic apply or a Helm operation, unless an undo follows them.
    async fn parts_of_releases(&self, visibility: &Visibility<'_>, rows: &[Row]) -> Result<Vec<Row>> {
        let mut found = Vec::new();
        for row in &rows[rows.len().saturating_sub(CAUSES_MAX)..] {
            let change = self.change_of(row).await?;
            if change.undo {
                found.clear();
            } else if is_of_release(row, &change) && self.may_read_history(visibility.user, &row.object).await {
                found.push(row.clone());
            }
        }
        Ok(found)
    }

    /// The declared changes of a workload's ConfigMaps and Secrets between its previous rollout and a restart, oldest first.
    async fn configuration_changes(
        &self,
        visibility: &mut Visibility<'_>,
        restart: &Row,
        revision: i64,
    ) -> Result<Vec<Row>> {
        let ObjectKey { namespace, group, plural, name } = &restart.object;
        let Some(registered) = self.catalog.find(group, plural) else { return Ok(Vec::new()) };
        let entry = self.objects.get_at(&keys::object(registered.info, namespace, name), revision).await?;
        let (workload, mut sources) =
            (self.declared_of(&registered, entry).await?.unwrap_or_default(), BTreeSet::new());
        add_sources(&workload["spec"]["template"]["spec"], namespace, &mut sources);
        let previous = self.previous_rollout(restart, revision).await?.unwrap_or_default();
        let is_between = |row: &Row| {
            sources.contains(&row.object)
                && !row.is_state
                && (previous.revision + 1..=restart.revision).contains(&row.revision)
                && (row.command == 0 || row.command != previous.command)
        };
        let prefix = ObjectKey::new(namespace, "", "", "").selection_prefix();
        let rows = self.objects.history_rows(&prefix, revision).filter(is_between).await?;
        let mut rows = visibility.filter(rows).await?;
        rows.sort_unstable_by_key(|row| row.revision);
        let (mut records, mut found) = (self.objects.history_records(&rows), Vec::<Row>::new());
        while let Some((row, record)) = records.next().await? {
            let change = unpack(row, &record);
            // Pods cannot start without a source that was created just after their workload.
            let is_new = change.operation() == Operation::Create && found.iter().all(|one| one.object != row.object);
            if !is_new && !is_controller(&change.user) {
                found.push(row.clone());
            }
        }
        Ok(found)
    }

    /// The last change of the pod template before a restart.
    async fn previous_rollout(&self, restart: &Row, revision: i64) -> Result<Option<Row>> {
        let mut rows = self.rows_of(&restart.object, revision).await?;
        rows.retain(|row| row.revision < restart.revision);
        rows.reverse();
        let mut records = self.objects.history_records(&rows);
        while let Some((row, record)) = records.next().await? {
            let change = unpack(row, &record);
            if change.operation() != Operation::Update || !parts_of(&change)[1]["spec"]["template"].is_null() {
                return Ok(Some(row.clone()));
            }
        }
        Ok(None)
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn only_trigger_annotations_make_a_restart() {
        let restarts = |name: &str, spec: Value| {
            let template = json!({"metadata": {"annotations": {name: "1"}}, "spec": spec});
            is_restart(&[json!({}), json!({"spec": {"template": template}})])
        };
        assert!(restarts("kubectl.kubernetes.io/restartedAt", Value::Null));
        assert!(restarts("checksum/config", Value::Null));
        assert!(!restarts("prometheus.io/scrape", Value::Null));
        assert!(!restarts("checksum/config", json!({"containers": []})));
    }

    #[test]
    fn sources_include_variables_and_volumes() {
        let spec = json!({
            "initContainers": [{"env": [{"valueFrom": {"secretKeyRef": {"name": "b"}}}]}],
            "volumes": [{"secret": {"secretName": "c"}}, {"projected": {"sources": [{"configMap": {"name": "a"}}]}}],
        });
        let mut found = BTreeSet::new();
        add_sources(&spec, "shop", &mut found);
        assert_eq!(Vec::from_iter(found.iter().map(shown)), ["configmaps shop/a", "secrets shop/b", "secrets shop/c"]);
    }
}
