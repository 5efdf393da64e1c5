//! Plans the writes that revert changes. The client sends them as any others, so they pass authorization and admission.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use apiserver_admission::versions::has_webhook;
use apiserver_kinds::RegisteredResource;
use apiserver_request::{
    RequestContext,
    status_error::{Result, StatusError},
    verbs::Verb,
};
use apiserver_storage::{
    Entry,
    history::{ObjectKey, Row},
    keys,
};
use bytes::Bytes;
use objects::{meta::is_deleting, volume::local};
use prost::Message;
use proto::{
    Object, envelope,
    forestay::api::v1::{
        Change, CreateRequest, DeleteRequest, PatchRequest, Target, UndoPlan, UndoStep, Write, change::Operation,
        patch_request, write::Request,
    },
    k8s::{
        core::v1::PersistentVolume,
        meta::v1::{DeleteOptions, Preconditions},
    },
};
use serde_json::Value;

use super::{
    difference::{difference, merge_patch},
    past::Past,
    read::{after, by_object, check_size, encoded, is_cut_after, shown},
    record::{is_made_by_machine, is_person, target_of, unpack},
    recreate::{self, Volume},
};
use crate::{Api, handlers::transaction::rank};

/// Which changes are reverted.
#[derive(Clone, Copy)]
pub enum Undone {
    Revision(u64),
    /// Those of the command that made this revision.
    Command(u64),
    /// Those after this time, in milliseconds since 1970.
    After(i64),
}

/// The changes of one object from the first that is reverted on, oldest first.
struct Trail {
    object: ObjectKey,
    rows: Vec<Row>,
    records: Vec<Bytes>,
    reverted: BTreeSet<i64>,
    /// The user has not named the change: it has come with a namespace or a time.
    is_implied: bool,
}

impl Trail {
    fn changes(&self) -> impl DoubleEndedIterator<Item = (bool, Change)> {
        self.rows
            .iter()
            .zip(&self.records)
            .map(|(row, record)| (self.reverted.contains(&row.revision), unpack(row, record)))
    }
}

impl Api {
    /// # Errors
    /// 400, 403, 404 for a revision without changes, 409 while a namespace is being deleted, 410, 413.
    pub async fn plan_undo(
        &self,
        user: &RequestContext,
        scope: &ObjectKey,
        undone: Undone,
        is_forced: bool,
    ) -> Result<UndoPlan> {
        self.authorize_history(user, Verb::List, scope).await?;
        let (revision, mut plan, mut bytes) = (self.objects.revision().await?, UndoPlan::default(), 0);
        let trails = match undone {
            Undone::After(time) => self.trails_after(scope, time, revision).await?,
            Undone::Revision(wanted) => self.trails_of(scope, wanted, false, revision).await?,
            Undone::Command(wanted) => self.trails_of(scope, wanted, true, revision).await?,
        };
        let (mut unreadable, mut holders) = (0, BTreeMap::new());
        for mut trail in trails {
            let rights = async {
                self.authorize_history(user, Verb::List, &trail.object).await?;
                self.authorize_reading(user, &trail.object).await
            };
            if rights.await.is_err() {
                unreadable += 1;
                continue;
            }
            trail.records = self.objects.history_records(&trail.rows).await?;
            let namespace = &trail.object.namespace;
            if !holders.contains_key(namespace) {
                holders.insert(namespace.clone(), self.owners_of_claims(namespace, revision).await?);
            }
            let (known, holders) = (plan.conflicts.len(), &holders[namespace]);
            let step = self.undo_step(&trail, revision, holders, &mut plan).await?;
            bytes += step.as_ref().map_or(0, Message::encoded_len);
            bytes += plan.conflicts[known..].iter().map(String::len).sum::<usize>();
            check_size(bytes)?;
            plan.steps.extend(step);
        }
        plan.warnings.extend(
            (unreadable > 0).then(|| format!("left out {unreadable} objects: you may not read them, or their history")),
        );
        plan.steps.sort_by_key(|step| {
            step.change.as_ref().and_then(|change| change.target.as_ref()).map(|of| rank(&of.group, &of.resource))
        });
        if is_forced {
            plan.conflicts.iter_mut().for_each(|conflict| conflict.push_str(", and is overwritten"));
        } else if !plan.conflicts.is_empty() {
            plan.steps.iter_mut().for_each(|step| step.write = None);
        }
        Ok(plan)
    }

    async fn trails_after(&self, scope: &ObjectKey, time: i64, revision: i64) -> Result<Vec<Trail>> {
        if scope.namespace.is_empty() && scope.name.is_empty() {
            return Err(StatusError::bad_request(
                "going back to a time needs a namespace or an object: restore a backup for the whole cluster",
            ));
        }
        let rows = self
            .objects
            .history_rows(&scope.selection_prefix(), revision)
            .filter(|row| scope.selects(&row.object))
            .await?;
        self.check_history_reaches(time).await?;
        let mut trails = Vec::new();
        for (object, rows) in by_object(rows) {
            if is_cut_after(&rows, time) {
                return Err(StatusError::expired(
                    "an object has changed too often since then: name a later time, or the other objects",
                ));
            }
            let (rows, is_implied) = (after(&rows, time).to_vec(), scope.name.is_empty());
            let reverted: BTreeSet<i64> = rows.iter().map(|row| row.revision).collect();
            trails.extend((!rows.is_empty()).then(|| Trail {
                object,
                rows,
                records: Vec::new(),
                reverted,
                is_implied,
            }));
        }
        Ok(trails)
    }

    async fn trails_of(
        &self,
        scope: &ObjectKey,
        wanted: u64,
        is_whole_command: bool,
        revision: i64,
    ) -> Result<Vec<Trail>> {
        let all = || self.objects.history_rows(&ObjectKey::default().selection_prefix(), revision);
        let is_named =
            |row: &Row| row.revision.unsigned_abs() == wanted && (scope.name.is_empty() || scope.selects(&row.object));
        let mut named = all().filter(is_named).await?;
        let missing = || {
            StatusError::new(404, "NotFound", format!("the history has no change {wanted}: `stay history` lists them"))
        };
        let command = named.first().ok_or_else(missing)?.command;
        if is_whole_command && command == 0 {
            let message = format!(
                "the program that made change {wanted} does not tell its runs apart: go back to the time before it"
            );
            return Err(StatusError::bad_request(message));
        }
        if is_whole_command {
            named = all().filter(|row| row.command == command).await?;
        }
        let mut implied = Vec::new();
        for row in named.iter().filter(|row| row.object.is("", "namespaces")) {
            implied.extend(self.deleted_with(row, revision).await?);
        }
        let own: BTreeSet<ObjectKey> = named.iter().map(|row| row.object.clone()).collect();
        let reverted = by_object([named, implied].concat());
        let is_later = |row: &Row| reverted.get(&row.object).is_some_and(|first| first[0].revision <= row.revision);
        let trails = by_object(all().filter(is_later).await?).into_iter().map(|(object, rows)| {
            let reverted = reverted.get(&object).into_iter().flatten().map(|row| row.revision).collect();
            Trail { is_implied: !own.contains(&object), object, rows, records: Vec::new(), reverted }
        });
        Ok(trails.collect())
    }

    /// If this change has deleted a Namespace: the changes in it until it was created again.
    async fn deleted_with(&self, change: &Row, revision: i64) -> Result<Vec<Row>> {
        let record = self.objects.history_records(std::slice::from_ref(change)).await?.concat();
        if unpack(change, &record).operation() != Operation::Delete {
            return Ok(Vec::new());
        }
        let prefix = ObjectKey::new(&change.object.name, "", "", "").selection_prefix();
        let mut later =
            self.objects.history_rows(&prefix, revision).filter(|row| row.revision > change.revision).await?;
        let again = later.iter().filter(|row| row.object == change.object).map(|row| row.revision).min();
        later.retain(|row| again.is_none_or(|again| row.revision < again));
        Ok(later)
    }

    /// In the version of the changes, since a webhook may give other versions other fields.
    fn resource_of_trail(&self, trail: &Trail) -> Option<Arc<RegisteredResource>> {
        let ObjectKey { group, plural, .. } = &trail.object;
        let newest = self.catalog.find(group, plural)?;
        if !has_webhook(&newest) {
            return Some(newest);
        }
        let mut versions =
            trail.changes().filter(|(is_reverted, _)| *is_reverted).map(|(_, change)| change.api_version);
        let first = versions.next().filter(|first| versions.all(|other| other == *first))?;
        self.catalog.of(self.resource(group, first.rsplit('/').next()?, plural)?)
    }

    async fn undo_step(
        &self,
        trail: &Trail,
        revision: i64,
        holders: &BTreeSet<String>,
        plan: &mut UndoPlan,
    ) -> Result<Option<UndoStep>> {
        let (key, name, target) = (&trail.object, shown(&trail.object), target_of(&trail.object));
        let mut warn = |text: &str| plan.warnings.push(format!("{name} {text}"));
        let Some(registered) = self.resource_of_trail(trail) else {
            warn(
                "is left out: its resource is not served in the version of its changes. Undo the deletion of its definition first",
            );
            return Ok(None);
        };
        let entry = self.objects.get_at(&keys::object(registered.info, &target.namespace, &key.name), revision).await?;
        let meta =
            entry.as_ref().map(|entry| envelope::metadata(&entry.raw)).transpose().map_err(StatusError::internal)?;
        let is_terminating = meta.as_ref().is_some_and(is_deleting);
        let present = self.declared_of(&registered, entry.clone().filter(|_| !is_terminating)).await?;
        let Some((past, conflicts)) = go_back(trail, present.as_ref()) else { return Ok(None) };
        if let Some(gap) = past.gap {
            warn(&format!("is left out: {gap}"));
            return Ok(None);
        }
        // Nothing could bring back the values that this write would replace.
        let is_final =
            key.is("", "secrets") && present.is_some() && present != past.object && !self.keeps_secret_values();
        if is_final || !past.lost_keys.is_empty() {
            let fate = if present.is_some() { "is left as it is" } else { "cannot come back" };
            warn(&format!("{fate}, since the values of Secrets are not kept"));
            return Ok(None);
        }
        let is_storage = key.is("", "persistentvolumeclaims") || key.is("", "persistentvolumes");
        let step = match (present, past.object, entry) {
            (None, Some(_), _) if is_terminating => {
                return Err(StatusError::new(
                    409,
                    "Conflict",
                    format!("{name} is still being deleted: undo that once it is gone"),
                ));
            }
            (None, Some(mut object), _) => {
                if is_made_by_machine(registered.info, &encoded(registered.info, &object)?.metadata()?) {
                    warn("is left to the controller or node that makes it");
                    return Ok(None);
                }
                if key.is("batch", "jobs") && trail.is_implied {
                    warn("is left out, since it would run again: undo its deletion by itself for that");
                    return Ok(None);
                }
                recreate::as_new(key, &mut object)
                    .iter()
                    .for_each(|owner| warn(&format!("comes back without its owner {owner}")));
                if let Some(volume) =
                    object["spec"]["volumeName"].as_str().filter(|_| key.is("", "persistentvolumeclaims"))
                {
                    let volume = self.volume_of_deleted_claim(volume, revision).await?;
                    warn(&recreate::unbind(&mut object, &volume));
                }
                Some(creation(&registered, target, &object)?)
            }
            (Some(present), None, Some(entry)) => {
                let owns_claims = meta.is_some_and(|meta| holders.contains(&meta.uid));
                if is_storage
                    || owns_claims
                    || key.is("", "namespaces")
                    || key.is("apiextensions.k8s.io", "customresourcedefinitions")
                {
                    warn(
                        "did not exist before. It is left, since all that it holds would go with it: delete it yourself",
                    );
                    return Ok(None);
                }
                Some(deletion(&registered, target, &present, &entry))
            }
            (Some(_), Some(_), _) if past.is_earlier_object && recreate::is_immutable(key) => {
                warn("exists again, and is left as it is");
                return Ok(None);
            }
            (Some(present), Some(earlier), _) if is_storage && present["spec"] != earlier["spec"] => {
                warn("is left as it is: an undo does not unbind or shrink storage, or change its policy");
                return Ok(None);
            }
            (Some(present), Some(mut earlier), Some(entry)) => {
                if past.is_earlier_object {
                    recreate::as_state_of(key, &mut earlier, &present);
                }
                (present != earlier).then(|| update(&registered, target, &present, &earlier, &entry))
            }
            _ => None,
        };
        plan.conflicts.extend(conflicts.iter().filter(|_| step.is_some()).map(|what| format!("{name}: {what}")));
        Ok(step)
    }

    /// The uids of those whose deletion would delete a claim: its owners, and those of a StatefulSet that is one.
    async fn owners_of_claims(&self, namespace: &str, revision: i64) -> Result<BTreeSet<String>> {
        let mut owners = BTreeSet::new();
        for (group, plural) in [("", "persistentvolumeclaims"), ("apps", "statefulsets")] {
            let info = self.find(group, plural).ok_or_else(StatusError::unknown_resource)?;
            let add = |entry: &Entry| {
                let meta =
                    envelope::metadata(&entry.raw).ok().filter(|meta| group.is_empty() || owners.contains(&meta.uid));
                // The claim of an ephemeral volume is meant to go with its pod.
                let own = meta.into_iter().flat_map(|meta| meta.owner_references).filter(|owner| owner.kind != "Pod");
                owners.extend(own.map(|owner| owner.uid));
            };
            self.objects.for_each(&keys::prefix(info, namespace), revision, add).await?;
        }
        Ok(owners)
    }

    async fn volume_of_deleted_claim(&self, name: &str, revision: i64) -> Result<Volume> {
        let present = self.objects.read::<PersistentVolume>("", name).await?;
        let exists = present.is_some();
        let Some(volume) = (if exists { present } else { self.deleted_volume(name, revision).await? }) else {
            return Ok(Volume::Lost);
        };
        let is_retained = volume.spec.as_ref().is_some_and(|spec| spec.persistent_volume_reclaim_policy != "Delete");
        Ok(match (is_retained, local::node(&volume)) {
            (true, _) if exists => Volume::Retained,
            (true, _) => Volume::Abandoned,
            (false, Some(node)) => Volume::Folder { node: node.to_owned() },
            (false, None) => Volume::Lost,
        })
    }

    async fn deleted_volume(&self, name: &str, revision: i64) -> Result<Option<PersistentVolume>> {
        let key = ObjectKey::new("", "", "persistentvolumes", name);
        let rows = self.objects.history_rows(&key.prefix(), revision).filter(|row| row.object == key).await?;
        let Some(last) = rows.into_iter().max_by_key(|row| row.revision) else { return Ok(None) };
        let change = unpack(&last, &self.objects.history_records(std::slice::from_ref(&last)).await?.concat());
        let info = self.find("", &key.plural).ok_or_else(StatusError::unknown_resource)?;
        let Ok(object) = serde_json::from_str(&change.before) else { return Ok(None) };
        Ok(PersistentVolume::decode(encoded(info, &object)?.raw).ok())
    }
}

/// The object without the reverted changes, and what others have changed of it since. `None` if there is nothing to do.
fn go_back(trail: &Trail, present: Option<&Value>) -> Option<(Past, Vec<String>)> {
    let (mut past, mut conflicts, mut later_user) = (Past::of(present.cloned()), Vec::new(), None);
    for (is_reverted, change) in trail.changes().rev() {
        if !is_reverted {
            // Service accounts too, such as those of pipelines; but not Kubernetes' own controllers.
            let is_declared = is_person(&change.user)
                || (change.user.starts_with("system:serviceaccount:")
                    && !change.user.starts_with("system:serviceaccount:kube-system:"));
            later_user = later_user.or(is_declared.then_some(change.user));
            continue;
        }
        match (change.operation(), later_user.as_ref().filter(|_| past.object.is_some())) {
            // An earlier run of the same undo may have brought it back.
            (Operation::Delete, Some(_)) if trail.is_implied || trail.object.is("", "namespaces") => return None,
            (Operation::Delete, Some(user)) => conflicts.push(format!("{user} has created it again since")),
            (Operation::Create, Some(user)) => conflicts.push(format!("{user} has changed it since")),
            _ => {}
        }
        past.revert(&change);
    }
    let by = later_user.map(|user| format!(" (its last change is by {user})")).unwrap_or_default();
    let is_shown = |path: &&String| !path.ends_with(objects::annotation::LAST_APPLIED);
    conflicts.extend(past.conflicts.iter().filter(is_shown).map(|path| format!("{path} was changed since{by}")));
    Some((past, conflicts))
}

fn step(
    registered: &RegisteredResource,
    target: Target,
    operation: Operation,
    parts: [Option<&Value>; 2],
    request: impl FnOnce(Option<Target>) -> Request,
) -> UndoStep {
    let (info, [before, after]) = (registered.info, parts.map(|part| part.map(Value::to_string).unwrap_or_default()));
    let target = Some(Target { version: info.resource.version.clone(), ..target });
    let (api_version, kind) = (info.api_version(), info.resource.kind.clone());
    let change = Change {
        operation: operation.into(),
        target: target.clone(),
        api_version,
        kind,
        before,
        after,
        ..Change::default()
    };
    UndoStep { change: Some(change), write: Some(Write { request: Some(request(target)) }) }
}

fn creation(registered: &RegisteredResource, target: Target, object: &Value) -> Result<UndoStep> {
    let stored = encoded(registered.info, object)?;
    let sent = Some(Object::from_raw(stored.gvk.api_version, stored.gvk.kind, stored.gvk.arm, stored.raw));
    let request = |target| Request::Create(CreateRequest { target, object: sent, options: None });
    Ok(step(registered, target, Operation::Create, [None, Some(object)], request))
}

fn deletion(registered: &RegisteredResource, target: Target, present: &Value, entry: &Entry) -> UndoStep {
    let preconditions = Some(Preconditions { resource_version: Some(entry.revision.to_string()), uid: None });
    let options =
        Some(DeleteOptions { preconditions, propagation_policy: Some("Background".to_owned()), ..Default::default() });
    step(registered, target, Operation::Delete, [Some(present), None], |target| {
        Request::Delete(DeleteRequest { target, options })
    })
}

fn update(
    registered: &RegisteredResource,
    target: Target,
    present: &Value,
    earlier: &Value,
    entry: &Entry,
) -> UndoStep {
    let (mut before, mut after) = difference(present, earlier);
    let shown = [before.clone(), after.clone()];
    // `declared` hides annotations, which must stay if all others go.
    if before["metadata"].get("annotations").is_some() && after["metadata"].get("annotations").is_none() {
        after["metadata"]["annotations"] = Value::Object(serde_json::Map::new());
    }
    before["metadata"]["resourceVersion"] = "".into();
    after["metadata"]["resourceVersion"] = entry.revision.to_string().into();
    let (r#type, patch) = (patch_request::Type::Merge.into(), merge_patch(&before, &after).to_string().into());
    let request = |target| Request::Patch(PatchRequest { target, r#type, patch, ..Default::default() });
    step(registered, target, Operation::Update, [Some(&shown[0]), Some(&shown[1])], request)
}
