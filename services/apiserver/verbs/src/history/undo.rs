//! Plans the writes that revert changes. The client sends them as any others, so they pass authorization and admission.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use apiserver_admission::versions::has_webhook;
use apiserver_kinds::RegisteredResource;
use apiserver_request::{
    GroupVersionKind, RequestContext,
    status_error::{Result, StatusError},
    verbs::Verb,
};
use apiserver_storage::{Entry, history::ObjectKey, keys};
use objects::{
    annotation::RESTORE_VOLUME,
    gitops,
    meta::{controller_of, is_deleting},
};
use prost::Message;
use proto::{
    envelope,
    forestay::api::v1::{BlockedClaim, Change, UndoPlan, UndoStep, change::Operation},
    k8s::meta::v1::ObjectMeta,
};
use serde_json::Value;

use super::{
    dependents::Dependents,
    helm_tag::release_record,
    lineage::Visibility,
    node_files::Listings,
    owners::{Owners, PastOwners},
    read::{check_size, encoded, shown},
    record::{is_made_by_machine, target_of, unpack},
    recreate::{self, Volume},
    rollback::Rollback,
    secrets::NOT_KEPT,
    selection::Selection,
    trail::{Named, Trail, Undone, is_definition},
    writer::holds_data,
    writes::{creation, deletion, update},
};
use crate::{
    Api,
    handlers::{ownership, transaction::rank},
};

/// Dependents that are named for one deleted object.
const DEPENDENTS_SHOWN_MAX: usize = 50;
const LEFT_TO_CONTROLLER: &str = "is left to the controller or node that manages it";

impl Api {
    /// # Errors
    /// 400, 403, 404 for a revision without changes, 409 while a namespace is being deleted, 410, 413.
    pub async fn plan_undo(
        &self,
        user: &RequestContext,
        scope: &ObjectKey,
        undone: Undone<'_>,
        is_forced: bool,
        excluded: &[ObjectKey],
    ) -> Result<UndoPlan> {
        self.authorize_history(user, Verb::List, scope).await?;
        let revision = self.objects.revision().await?;
        let mut visibility = Visibility::new(self, user, revision);
        let selection = match undone {
            Undone::After(_) => Selection::default(),
            Undone::Revision(wanted) => self.select_change(&mut visibility, scope, wanted, false, revision).await?,
            Undone::Command(wanted) => self.select_change(&mut visibility, scope, wanted, true, revision).await?,
            Undone::HelmRelease(name) => self.select_release(&mut visibility, &scope.namespace, name, revision).await?,
        };
        let selection = Box::pin(self.with_restart_causes(&mut visibility, selection, revision)).await?;
        let mut trails = match undone {
            Undone::After(time) => self.trails_after(&mut visibility, scope, time, revision).await?,
            _ => self.trails_of(&mut visibility, &selection, revision).await?,
        };
        trails.sort_by_key(|trail| !is_definition(&trail.object));
        let (dependents, synced, listings, plan) = Default::default();
        let mut planner = Planner { api: self, user, revision, dependents, synced, listings, plan };
        let (mut unreadable, mut bytes, mut reused_names) = (0, 0, BTreeSet::new());
        for trail in &trails {
            if !self.may_read_history(user, &trail.object).await {
                unreadable += 1;
                continue;
            }
            if excluded.iter().any(|pattern| pattern.selects(&trail.object)) {
                planner.plan.excluded.push(target_of(&trail.object));
                continue;
            }
            let lineage = visibility.lineage(&trail.object.namespace).await?;
            if trail.rows.iter().any(|row| trail.reverted.contains(&row.revision) && lineage.is_foreign(row)) {
                reused_names.insert(&trail.object.namespace);
                planner.plan.earlier_namespace = true;
            }
            let known = planner.plan.conflicts.len();
            let step = planner.step(trail).await?;
            bytes += step.as_ref().map_or(0, Message::encoded_len);
            bytes += planner.plan.conflicts[known..].iter().map(String::len).sum::<usize>();
            check_size(bytes)?;
            planner.plan.steps.extend(step);
        }
        let mut plan = planner.finish(selection).await?;
        plan.omissions.extend((unreadable > 0).then(|| {
            format!("skipped {unreadable} objects: you do not have permission to read them or their history")
        }));
        plan.warnings.extend(plan.left_alone.iter().chain(&plan.omissions).cloned());
        // A workload that is restored without its claim would start on an empty volume.
        if plan.blocked_claims.iter().any(|claim| !claim.replaced) {
            plan.steps.clear();
        }
        plan.steps.sort_by_key(|step| {
            step.change.as_ref().and_then(|change| change.target.as_ref()).map(|of| rank(&of.group, &of.resource))
        });
        if is_forced {
            plan.conflicts.iter_mut().for_each(|conflict| conflict.push_str(", and will be overwritten"));
        }
        plan.conflicts.extend(reused_names.iter().map(|name| {
            format!(
                "these changes belong to an earlier namespace named {name}, which had a different UID. Undoing them would expose the earlier namespace's objects to users of the current one and apply the earlier RoleBindings there. Delete the current namespace first, unless both namespaces have the same users"
            )
        }));
        if !is_forced && !plan.conflicts.is_empty() {
            plan.steps.iter_mut().for_each(|step| step.write = None);
        }
        Ok(plan)
    }

    /// In the version of the changes, since a webhook may give other versions other fields.
    async fn resource_of_trail(&self, trail: &Trail) -> Result<Option<Arc<RegisteredResource>>> {
        let ObjectKey { group, plural, .. } = &trail.object;
        let newest = self.catalog.find(group, plural);
        if !newest.as_deref().is_some_and(has_webhook) {
            return Ok(newest);
        }
        let (mut records, mut versions) = (self.objects.history_records(&trail.rows), BTreeSet::new());
        while let Some((row, record)) = records.next().await? {
            versions.extend(trail.reverted.contains(&row.revision).then(|| unpack(row, &record).api_version));
        }
        let only = versions.first().filter(|_| versions.len() == 1);
        Ok(only.and_then(|only| self.catalog.of(self.resource(group, only.rsplit('/').next()?, plural)?)))
    }

    async fn roll_back(&self, trail: &Trail, present: Option<Value>, owners: Owners) -> Result<Rollback> {
        let (mut rollback, mut records) = (Rollback::of(present, owners), self.objects.history_records(&trail.rows));
        while let Some((row, record)) = records.next().await? {
            if rollback.take(trail, row, &unpack(row, &record)).is_break() {
                break;
            }
        }
        Ok(rollback.finish())
    }
}

fn without_fields(change: Change) -> Change {
    Change { before: String::new(), after: String::new(), ownership: None, ..change }
}

fn is_claim(object: &ObjectKey) -> bool {
    object.is("", "persistentvolumeclaims")
}

fn is_storage(object: &ObjectKey) -> bool {
    is_claim(object) || object.is("", "persistentvolumes")
}

/// Whether a claim lacks the files of an earlier claim of its name.
fn has_other_files(present: &Value, earlier: &Value) -> bool {
    let volumes = [&present["spec"]["volumeName"], &present["metadata"]["annotations"][RESTORE_VOLUME]];
    earlier["spec"].get("volumeName").is_some_and(|volume| !volumes.contains(&volume))
}

/// Collects the plan of one undo.
struct Planner<'a> {
    api: &'a Api,
    user: &'a RequestContext,
    revision: i64,
    /// By namespace, read when the first object in it is deleted.
    dependents: BTreeMap<String, Dependents>,
    /// The objects in the plan that GitOps controllers manage.
    synced: BTreeMap<gitops::Manager, Vec<String>>,
    listings: Listings,
    plan: UndoPlan,
}

/// The owners of `object`, which replaces the `newest` state. That is a deleted one unless it has the same uid.
fn owners_of(registered: &RegisteredResource, past: &PastOwners, newest: &Value, object: &Value) -> Result<Owners> {
    let (gvk, old, new) =
        (GroupVersionKind::of(registered.info), encoded(registered.info, newest)?, encoded(registered.info, object)?);
    let changes = ownership::changes(gvk, registered.strategy.structural(), &old.raw, &new.raw)?;
    let owners = past.after_undo(&changes, gvk.api_version);
    if !past.is_incomplete {
        return Ok(owners);
    }
    let existing: &[u8] = if newest["metadata"]["uid"] == object["metadata"]["uid"] { &old.raw } else { b"" };
    let restored = ownership::changes(gvk, registered.strategy.structural(), existing, &new.raw)?.added;
    Ok(owners.with_guessed_applier(&restored, object, gvk.api_version))
}

impl Planner<'_> {
    /// Adds what concerns the plan as a whole.
    async fn finish(self, selection: Selection) -> Result<UndoPlan> {
        let Self { api, user, synced, mut plan, .. } = self;
        if let Some(first) = &selection.first
            && api.may_read_history(user, &first.object).await
        {
            plan.subject = Some(Change { helm: selection.helm, ..without_fields(api.change_of(first).await?) });
        }
        if plan.steps.is_empty() {
            return Ok(plan);
        }
        if plan.subject.as_ref().is_some_and(|subject| subject.undo) {
            plan.warnings.push("this reverts an earlier undo, so the original change takes effect again".to_owned());
        }
        plan.warnings.extend(selection.warnings);
        if !plan.deferred.is_empty() {
            plan.warnings.push(
                "custom objects need a second transaction, which clients before version 0.4 do not send".to_owned(),
            );
        }
        plan.warnings.extend(synced.iter().map(|(manager, objects)| match &objects[..] {
            [only] => manager.undo_warning(only),
            all => manager.undo_warning(&format!("{} of these objects", all.len())),
        }));
        Ok(plan)
    }

    fn note_gitops(&mut self, object: &ObjectKey, meta: &ObjectMeta) {
        if let Some(manager) = gitops::Manager::of(meta) {
            self.synced.entry(manager).or_default().push(shown(object));
        }
    }

    /// Plans for an object whose resource is not served. Definitions are planned before their objects.
    async fn defer(&mut self, trail: &Trail) -> Result<Option<UndoStep>> {
        let key = &trail.object;
        let definition = format!("{}.{}", key.plural, key.group);
        let is_restored = self.plan.steps.iter().filter_map(|step| step.change.as_ref()).any(|change| {
            change.operation() == Operation::Create
                && change
                    .target
                    .as_ref()
                    .is_some_and(|of| of.resource == "customresourcedefinitions" && of.name == definition)
        });
        let Some(newest) = trail.rows.first().filter(|_| is_restored) else {
            return Ok(self.omit(
                key,
                "is skipped until its CustomResourceDefinition serves the version in which it was changed",
            ));
        };
        if let Some(object) = self.api.roll_back(trail, None, Owners::default()).await?.past.object {
            let mut owners = object["metadata"]["ownerReferences"].as_array().into_iter().flatten();
            if owners.any(|owner| owner["controller"] == true) {
                return Ok(self.skip(key, LEFT_TO_CONTROLLER));
            }
        }
        self.plan.deferred.push(without_fields(self.api.change_of(newest).await?));
        Ok(None)
    }

    fn warn(&mut self, object: &ObjectKey, text: &str) {
        self.plan.warnings.push(format!("{} {text}", shown(object)));
    }

    /// Leaves an object out on purpose.
    fn skip(&mut self, object: &ObjectKey, text: &str) -> Option<UndoStep> {
        self.warn(object, text);
        None
    }

    /// Reports what should be reverted but cannot be, which makes the undo partial.
    fn omit(&mut self, object: &ObjectKey, text: &str) -> Option<UndoStep> {
        self.plan.omissions.push(format!("{} {text}", shown(object)));
        None
    }

    async fn volume_of(&mut self, key: &ObjectKey, claim: &Value) -> Result<Option<Volume>> {
        let volume = self.api.volume_of_deleted_claim(key, claim, &mut self.listings, self.revision).await?;
        self.plan.kept_files.extend(volume.as_ref().and_then(|volume| volume.kept_files(target_of(key))));
        Ok(volume)
    }

    /// Reports a deleted claim whose name is taken: by itself while it terminates, or by a claim that `replaced` it.
    async fn block_claim(
        &mut self,
        trail: &Trail,
        deleted: &Value,
        revision: u64,
        replaced: bool,
    ) -> Result<Option<UndoStep>> {
        let key = &trail.object;
        let volume = self.volume_of(key, deleted).await?;
        // Nobody should delete the new claim for files that may not return.
        if replaced && volume.as_ref().is_some_and(|volume| !volume.is_lost() && !volume.is_restorable()) {
            let text = "was replaced by another claim, and its node does not offer its files: see `stay volume list`";
            return Ok(self.omit(key, text));
        }
        let text = match (replaced, volume.as_ref().is_some_and(Volume::is_lost)) {
            (true, true) => {
                return Ok(self.omit(key, "was replaced by another claim, and its files cannot be restored"));
            }
            (true, false) if self.plan.earlier_namespace => {
                return Ok(self.omit(key, "was replaced by a claim in a new namespace with the same name"));
            }
            (true, false) => "was replaced by a claim with a different volume: stop its workload, delete the new claim",
            (false, true) => {
                "is still being deleted, and its files will be lost: set the reclaim policy of its volume to Retain, stop its workload"
            }
            (false, false) => {
                "is still being deleted, and a replacement pod would not get its files: stop its workload, wait until the claim is gone"
            }
        };
        self.plan.blocked_claims.push(BlockedClaim { target: Some(target_of(key)), revision, replaced });
        let next = if trail.named == Named::Release && !replaced {
            "repeat this undo".to_owned()
        } else {
            format!("undo change {revision}")
        };
        Ok(self.omit(key, &format!("{text}, then {next}")))
    }

    async fn step(&mut self, trail: &Trail) -> Result<Option<UndoStep>> {
        let (api, key, target) = (self.api, &trail.object, target_of(&trail.object));
        let Some(registered) = api.resource_of_trail(trail).await? else {
            return self.defer(trail).await;
        };
        let entry =
            api.objects.get_at(&keys::object(registered.info, &target.namespace, &key.name), self.revision).await?;
        let meta =
            entry.as_ref().map(|entry| envelope::metadata(&entry.raw)).transpose().map_err(StatusError::internal)?;
        // A terminating object counts as deleted, unless only changes after its deletion are reverted.
        let is_terminating = match trail.rows.last().filter(|_| meta.as_ref().is_some_and(is_deleting)) {
            Some(oldest) => !api.change_of(oldest).await?.terminating,
            None => false,
        };
        let present = api.declared_of(&registered, entry.clone().filter(|_| !is_terminating)).await?;
        let owners = meta.as_ref().map(|meta| Owners::of(&meta.managed_fields)).unwrap_or_default();
        let Rollback { past, owners, newest, mut conflicts, maintainer, deletion, .. } =
            api.roll_back(trail, present.clone(), owners).await?;
        let (newest, is_release_record) = (newest.unwrap_or_default(), release_record(key).is_some());
        if is_release_record && trail.named == Named::Release {
            // `helm test` rewrites the record.
            conflicts.retain(|what| !what.starts_with("data.") && !what.starts_with("metadata.labels.modifiedAt"));
        }
        if let Some(user) = maintainer.filter(|_| !is_storage(key)) {
            self.plan.left_alone.push(format!(
                "{}: the changes by {user} are not reverted because they appear to reflect autoscaling or an application's runtime state. To revert one, undo it by its change number",
                shown(key)
            ));
        }
        if let Some(gap) = past.gap.or(trail.is_cut.then_some("it has changed too often since then")) {
            return Ok(self.omit(key, &format!("is skipped: {gap}")));
        }
        // Nothing could bring back the values that this write would replace.
        let is_final =
            key.is("", "secrets") && present.is_some() && present != past.object && !api.keeps_secret_values();
        if is_final || !past.lost_keys.is_empty() || past.has_lost_annotations {
            let fate = if present.is_some() { "is left unchanged" } else { "cannot be restored" };
            let why =
                if api.keeps_secret_values() { "the values of Secrets were not kept at that time" } else { NOT_KEPT };
            let remedy = if is_release_record && present.is_some() { ". Use `helm rollback` instead" } else { "" };
            return Ok(self.omit(key, &format!("{fate}, since {why}{remedy}")));
        }
        let status = past.object.as_ref().and_then(|object| object["metadata"]["labels"]["status"].as_str());
        if is_release_record && present != past.object && status.is_some_and(|status| status.starts_with("pending-")) {
            self.warn(key, "is rolled back to an unfinished Helm operation, which blocks upgrades until that operation is also undone");
        }
        let step = match (present, past.object, entry) {
            (None, Some(deleted), _) if is_terminating && is_claim(key) => {
                self.block_claim(trail, &deleted, deletion, false).await?
            }
            (None, Some(_), _) if is_terminating => {
                let message =
                    format!("{} is still being deleted: wait for the deletion to finish, then undo it", shown(key));
                return Err(StatusError::new(409, "Conflict", message));
            }
            (None, None, _) if is_terminating && meta.as_ref().is_some_and(|meta| !meta.finalizers.is_empty()) => {
                self.omit(key, "was deleted, but stays in effect until its finalizers are removed")
            }
            (None, Some(object), _) => self.restore(trail, &registered, object, &owners, &newest).await?,
            (Some(present), None, Some(entry)) => self.delete(key, &registered, &present, &entry).await?,
            (Some(present), Some(earlier), _)
                if past.is_earlier_object && is_claim(key) && has_other_files(&present, &earlier) =>
            {
                self.block_claim(trail, &earlier, deletion, true).await?
            }
            (Some(_), Some(_), _) if past.is_earlier_object && recreate::is_immutable(key) => {
                self.skip(key, "has been recreated and is left unchanged")
            }
            (Some(present), Some(earlier), _) if is_storage(key) && present["spec"] != earlier["spec"] => {
                self.omit(key, "is left unchanged: an undo does not unbind or shrink storage, or change its policy")
            }
            (Some(present), Some(mut earlier), Some(entry)) => {
                if past.is_earlier_object {
                    recreate::as_state_of(key, &mut earlier, &present);
                }
                let restored = owners_of(&registered, &owners, &newest, &earlier)?;
                let has_other_owners = !owners.is_incomplete && !restored.differences(&owners.present).is_empty();
                (present != earlier || has_other_owners)
                    .then(|| update(&registered, target, &present, &earlier, &restored, &entry))
            }
            _ => None,
        };
        if let Some(meta) = meta.filter(|_| step.is_some()) {
            self.note_gitops(key, &meta);
        }
        self.plan
            .conflicts
            .extend(conflicts.iter().filter(|_| step.is_some()).map(|what| format!("{}: {what}", shown(key))));
        Ok(step)
    }

    async fn restore(
        &mut self,
        trail: &Trail,
        registered: &RegisteredResource,
        mut object: Value,
        owners: &PastOwners,
        deleted: &Value,
    ) -> Result<Option<UndoStep>> {
        let (key, meta) = (&trail.object, encoded(registered.info, &object)?.metadata()?);
        let is_implied = trail.named == Named::Nothing;
        // A lock that lasts as long as its pod would never be released without its owner.
        let is_of_pod = is_implied && meta.owner_references.iter().any(|owner| owner.kind == "Pod");
        if is_made_by_machine(registered.info, &meta)
            || (!holds_data(key) && (is_of_pod || controller_of(&meta).is_some()))
        {
            return Ok(self.skip(key, LEFT_TO_CONTROLLER));
        }
        if recreate::runs_once(key, &object) && (is_implied || trail.named == Named::Release) {
            return Ok(
                self.skip(key, "is skipped because it would run again: to restore it, undo its deletion separately")
            );
        }
        if is_claim(key)
            && let Some(volume) = self.volume_of(key, &object).await?
        {
            let outcome = recreate::unbind(&mut object, &volume);
            if !volume.is_restorable() {
                self.omit(key, &outcome);
            } else {
                self.warn(key, &outcome);
            }
        }
        for owner in recreate::as_new(key, &mut object) {
            self.warn(key, &format!("is restored without its owner {owner}"));
        }
        self.note_gitops(key, &meta);
        creation(registered, target_of(key), &object, &owners_of(registered, owners, deleted, &object)?).map(Some)
    }

    async fn delete(
        &mut self,
        key: &ObjectKey,
        registered: &RegisteredResource,
        present: &Value,
        entry: &Entry,
    ) -> Result<Option<UndoStep>> {
        if !self.dependents.contains_key(&key.namespace) {
            self.dependents.insert(key.namespace.clone(), self.api.dependents_in(&key.namespace, self.revision).await?);
        }
        let dependents = self.dependents[&key.namespace].of(present["metadata"]["uid"].as_str().unwrap_or_default());
        if dependents
            .iter()
            .chain([key])
            .any(|object| is_storage(object) || object.is("", "namespaces") || is_definition(object))
        {
            return Ok(self.skip(key, "did not exist before, but is not deleted because its contents would be lost"));
        }
        let mut names = Vec::new();
        for dependent in dependents.iter().take(DEPENDENTS_SHOWN_MAX) {
            if self.api.authorize_reading(self.user, dependent).await.is_ok() {
                names.push(shown(dependent));
            }
        }
        if names.len() < dependents.len() {
            names.push(format!("{} unlisted objects", dependents.len() - names.len()));
        }
        if !names.is_empty() {
            self.warn(key, &format!("owns objects that will be deleted with it: {}", names.join(", ")));
        }
        if dependents.iter().any(|object| object.is("", "secrets")) && !self.api.keeps_secret_values() {
            self.warn(key, &format!("owns Secrets that cannot be restored afterward: {NOT_KEPT}"));
        }
        Ok(Some(deletion(registered, target_of(key), present, entry)))
    }
}
