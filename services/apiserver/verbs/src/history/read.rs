//! Lists changes, shows objects as they were, and erases the changes of one.

use std::collections::{BTreeMap, BTreeSet};

use apiserver_admission::versions::has_webhook;
use apiserver_auth::attributes::{Attributes, Decision};
use apiserver_kinds::{RegisteredResource, conversion::Convert};
use apiserver_request::{
    RequestContext, StoredObject, Target,
    state::RequestState,
    status_error::{Result, StatusError, qualified},
    verbs::Verb,
};
use apiserver_storage::{
    Entry,
    history::{ObjectKey, Row},
    keys,
};
use objects::meta::is_deleting;
use prost::Message;
use proto::{
    codec::{ResourceInfo, value_to_proto},
    envelope,
    forestay::api::v1::{ListChangesResponse, change::Operation},
};
use serde_json::Value;

use super::{
    GROUP, RESOURCE,
    lineage::Visibility,
    past::Past,
    prune::CHANGES_PER_OBJECT_MAX,
    record::{change_by, declared, is_made_by_machine, is_never_recorded, target_of, unpack},
};
use crate::Api;

const PAGE_DEFAULT: usize = 100;
const PAGE_MAX: usize = 1000;
/// A page of changes ends with the revision that reaches this size.
const PAGE_BYTES: usize = 2 << 20;
/// Of past objects, and of a plan.
const ANSWER_BYTES_MAX: usize = 32 << 20;

/// `deployments.apps shop/web`
pub(super) fn shown(object: &ObjectKey) -> String {
    let target = target_of(object);
    let [dot, slash] =
        [(&target.group, "."), (&target.namespace, "/")].map(|(part, mark)| if part.is_empty() { "" } else { mark });
    format!("{}{dot}{} {}{slash}{}", target.resource, target.group, target.namespace, target.name)
}

pub(super) fn check_size(bytes: usize) -> Result<()> {
    if bytes <= ANSWER_BYTES_MAX {
        return Ok(());
    }
    let message =
        format!("the response would exceed {ANSWER_BYTES_MAX} bytes: request a single namespace, resource or object");
    Err(StatusError::new(413, "RequestEntityTooLarge", message))
}

/// Whether pruning may have removed changes after `time` from the rows of one object: changes of running state, or declarations.
pub(super) fn is_cut_after(rows: &[Row], time: i64, of_state: bool) -> bool {
    let counted = || rows.iter().filter(|row| row.is_state == of_state);
    counted().count() >= CHANGES_PER_OBJECT_MAX && counted().all(|row| row.time > time)
}

/// By object, oldest first.
pub(super) fn by_object(mut rows: Vec<Row>) -> BTreeMap<ObjectKey, Vec<Row>> {
    rows.sort_unstable_by_key(|row| row.revision);
    let mut all = BTreeMap::<_, Vec<_>>::new();
    rows.into_iter().for_each(|row| all.entry(row.object.clone()).or_default().push(row));
    all
}

/// The rows of one object from the first after `time` on. The clocks of masters differ, so only revisions give the order.
pub(super) fn after(rows: &[Row], time: i64) -> &[Row] {
    &rows[rows.iter().position(|row| row.time > time).unwrap_or(rows.len())..]
}

impl Api {
    /// # Errors
    /// 400 for a part that no key can have, 403.
    pub(super) async fn authorize_history(&self, user: &RequestContext, verb: Verb, scope: &ObjectKey) -> Result<()> {
        let ObjectKey { namespace, group, plural, name } = scope;
        let attributes = Attributes {
            verb: verb.as_str(),
            group: GROUP,
            version: "v1",
            resource: RESOURCE,
            namespace,
            ..Default::default()
        };
        self.authorize_attributes(user, &attributes).await?;
        match [namespace, group, plural, name].into_iter().find(|part| part.contains('/')) {
            Some(part) => Err(StatusError::bad_request(format!("{part:?} is not a valid name: it contains a slash"))),
            None if plural.is_empty() && !(name.is_empty() && group.is_empty()) => {
                Err(StatusError::bad_request("a name or group requires a resource"))
            }
            None => Ok(()),
        }
    }

    /// The right to list its resource, or with a name to get it.
    pub(super) async fn authorize_reading(&self, user: &RequestContext, object: &ObjectKey) -> Result<()> {
        let ObjectKey { namespace, group, plural: resource, name } = object;
        let verb = if name.is_empty() { Verb::List } else { Verb::Get }.as_str();
        match self
            .authorizer
            .authorize(user, &Attributes { verb, group, resource, namespace, name, ..Default::default() })
            .await?
        {
            Decision::Allow => Ok(()),
            Decision::AllowOnNode(_) => {
                Err(StatusError::new(403, "Forbidden", "a node may not read the history of pods"))
            }
        }
    }

    pub(super) async fn may_read_history(&self, user: &RequestContext, object: &ObjectKey) -> bool {
        self.authorize_history(user, Verb::List, object).await.is_ok()
            && self.authorize_reading(user, object).await.is_ok()
    }

    /// # Errors
    /// 410 if the history of `scope` does not reach back to `time`.
    pub(super) async fn check_history_reaches(&self, scope: &ObjectKey, time: i64) -> Result<()> {
        let start = self.history_start(scope).await?;
        if time >= start {
            return Ok(());
        }
        let [start, time] = [start, time].map(|time| jiff::Timestamp::from_millisecond(time).unwrap_or_default());
        Err(StatusError::expired(format!(
            "the history begins at {start}, which is after {time:.0}: specify a later time"
        )))
    }

    async fn history_start(&self, scope: &ObjectKey) -> Result<i64> {
        let is_cluster_scoped = !scope.is("", "namespaces")
            && self.find(&scope.group, &scope.plural).is_some_and(|info| !info.resource.namespaced);
        let namespace = (is_cluster_scoped || !scope.namespace.is_empty()).then_some(scope.namespace.as_str());
        let later = self.objects.namespace_starts(namespace).await?;
        let start = self.objects.history_start().await?.ok_or_else(|| {
            StatusError::expired("history is disabled in this cluster: set --history-retention on its masters")
        })?;
        Ok(later.iter().map(|start| start.time).fold(start, i64::max))
    }

    /// The newest changes of `scope` from the time `since` on, and before a revision unless that is 0. Unless `scope` names an object,
    /// only the last change of each object's running state is listed.
    ///
    /// # Errors
    /// 400, 403, 410 if no history is kept.
    pub async fn list_changes(
        &self,
        user: &RequestContext,
        scope: &ObjectKey,
        since: i64,
        before: u64,
        limit: usize,
    ) -> Result<ListChangesResponse> {
        self.authorize_history(user, Verb::List, scope).await?;
        if !scope.plural.is_empty() {
            self.authorize_reading(user, scope).await?;
        }
        let limit = if limit == 0 { PAGE_DEFAULT } else { limit.min(PAGE_MAX) };
        let (start, revision) = (self.history_start(scope).await?, self.objects.revision().await?);
        let mut answer =
            ListChangesResponse { start, keeps_secret_values: self.keeps_secret_values(), ..Default::default() };
        let (mut rows, mut newest, mut has_more) =
            (self.objects.history_rows(&scope.selection_prefix(), revision), Vec::new(), false);
        let (mut rights, mut visibility) = (BTreeMap::new(), Visibility::new(self, user, revision));
        let is_wanted = |row: &Row| {
            scope.selects(&row.object) && row.time >= since && (before == 0 || row.revision.unsigned_abs() < before)
        };
        let mut last_state = None;
        loop {
            let mut page = match rows.next().await? {
                Some(page) if scope.name.is_empty() => without_superseded_state(page, &mut last_state),
                Some(page) => page,
                None if last_state.is_some() => Vec::from_iter(last_state.take()),
                None => break,
            };
            page.retain(is_wanted);
            for row in visibility.filter(page).await? {
                let name = if row.object.is("", "namespaces") { row.object.name.clone() } else { String::new() };
                let resource = ObjectKey { name, ..row.object.clone() };
                if scope.plural.is_empty() && !rights.contains_key(&resource) {
                    rights.insert(resource.clone(), self.authorize_reading(user, &resource).await.is_ok());
                }
                newest.extend(rights.get(&resource).is_none_or(|may| *may).then_some(row));
            }
            newest.sort_by_key(|row| -row.revision);
            let last = newest.get(limit - 1).map_or(0, |row| row.revision);
            has_more |= newest.last().is_some_and(|row| row.revision < last);
            newest.retain(|row| row.revision >= last);
        }
        let (mut records, mut bytes) = (self.objects.history_records(&newest), 0);
        while let Some((row, record)) = records.next().await? {
            if bytes > PAGE_BYTES
                && answer.changes.last().is_some_and(|last| last.revision != row.revision.unsigned_abs())
            {
                has_more = true;
                break;
            }
            let change = unpack(row, &record);
            bytes += change.encoded_len();
            check_size(bytes)?;
            answer.changes.push(change);
        }
        answer.next_revision = answer.changes.last().filter(|_| has_more).map_or(0, |last| last.revision);
        Ok(answer)
    }

    /// The objects of `target` as they were declared at `time`, and what is not known about them.
    ///
    /// # Errors
    /// 400, 403, 404 if a named object did not exist, 410, 413.
    pub async fn past_objects(
        &self,
        user: &RequestContext,
        target: Target<'_>,
        time: i64,
    ) -> Result<(Vec<StoredObject>, Vec<String>)> {
        let named = &target.resource.resource;
        // A RoleBinding must not authorize reading a cluster-scoped resource.
        let target = Target { namespace: if named.namespaced { target.namespace } else { "" }, ..target };
        let scope = ObjectKey::new(target.namespace, &named.group, &named.plural, target.name);
        self.authorize_history(user, Verb::List, &scope).await?;
        self.authorize_reading(user, &scope).await?;
        let registered = self.catalog.of(target.resource).filter(|registered| !is_never_recorded(registered.info));
        let registered = &*registered.ok_or_else(|| {
            StatusError::bad_request(format!("history is not recorded for {}", qualified(target.resource)))
        })?;
        let (info, revision) = (registered.info, self.objects.revision().await?);
        let is_selected = |row: &Row| scope.selects(&row.object);
        let rows = self.objects.history_rows(&scope.selection_prefix(), revision).filter(is_selected).await?;
        let mut changed = by_object(Visibility::new(self, user, revision).filter(rows).await?);
        self.check_history_reaches(&scope, time).await?;
        let (mut present, machine_made) = self.declared_entries(registered, &target, revision).await?;
        let mut warnings = Vec::from_iter((!machine_made.is_empty()).then(|| {
            format!(
                "omitted {} {} created by controllers or nodes: their history is not kept",
                machine_made.len(),
                qualified(info)
            )
        }));
        changed.retain(|object, _| !machine_made.contains(object));
        let (mut objects, mut bytes) = (Vec::new(), 0);
        for object in changed.keys().chain(present.keys()).cloned().collect::<BTreeSet<_>>() {
            let rows = changed.remove(&object).unwrap_or_default();
            let mut entry = present.remove(&object);
            if entry.take_if(|entry| envelope::metadata(&entry.raw).is_ok_and(|meta| is_deleting(&meta))).is_some() {
                warnings.push(format!(
                    "{} is treated as deleted, but is still terminating and remains in effect",
                    shown(&object)
                ));
            }
            let mut past = Past::of(self.declared_of(registered, entry).await?);
            let later = Vec::from_iter(after(&rows, time).iter().rev().cloned());
            let mut records = self.objects.history_records(&later);
            while let Some((row, record)) = records.next().await? {
                let change = unpack(row, &record);
                past.revert(&change);
                if has_webhook(registered)
                    && change.operation() != Operation::Create
                    && change.api_version != info.api_version()
                {
                    past.gap.get_or_insert("it was changed through another API version: request that version");
                }
            }
            if past.object.is_some() && (is_cut_after(&rows, time, false) || is_cut_after(&rows, time, true)) {
                past.gap.get_or_insert("it has changed too often since then");
            }
            if !past.conflicts.is_empty() {
                past.gap.get_or_insert("it has changes that were not recorded");
            }
            past.empty_lost_values();
            warnings.extend(past.warning().map(|why| format!("{} may have been different: {why}", shown(&object))));
            if let Some(value) = &past.object {
                objects.push(encoded(info, value)?.converted_to(target.resource)?);
                bytes += objects.last().map_or(0, |last| last.raw.len());
                check_size(bytes)?;
            }
        }
        if objects.is_empty() && warnings.is_empty() && !target.name.is_empty() {
            return Err(StatusError::not_found(target.resource, target.name));
        }
        Ok((objects, warnings))
    }

    /// The declared objects, and apart from them those that machines make.
    async fn declared_entries(
        &self,
        registered: &RegisteredResource,
        target: &Target<'_>,
        revision: i64,
    ) -> Result<(BTreeMap<ObjectKey, Entry>, BTreeSet<ObjectKey>)> {
        let (info, mut entries, mut machine_made, mut bytes) = (registered.info, BTreeMap::new(), BTreeSet::new(), 0);
        let mut add = |entry: &Entry| {
            let Ok(meta) = envelope::metadata(&entry.raw) else { return };
            let object = ObjectKey::new(&meta.namespace, &info.resource.group, &info.resource.plural, &meta.name);
            if is_made_by_machine(info, &meta) {
                machine_made.insert(object);
                return;
            }
            bytes += entry.raw.len();
            entries.extend((bytes <= ANSWER_BYTES_MAX).then(|| (object, entry.clone())));
        };
        if target.name.is_empty() {
            self.objects.for_each(&keys::prefix(info, target.namespace), revision, add).await?;
        } else if let Some(entry) =
            self.objects.get_at(&keys::object(info, target.namespace, target.name), revision).await?
        {
            add(&entry);
        }
        check_size(bytes).map(|()| (entries, machine_made))
    }

    pub(super) async fn declared_of(
        &self,
        registered: &RegisteredResource,
        entry: Option<Entry>,
    ) -> Result<Option<Value>> {
        let Some(entry) = entry else { return Ok(None) };
        declared(registered.info, &self.in_version(registered, entry).await?.raw).map(Some)
    }

    /// Removes the changes of one object, and returns their number. A record of that comes first, so that no reader misses it.
    ///
    /// # Errors
    /// 400 unless one object is named, 403.
    pub async fn erase_history(&self, state: &RequestState, object: &ObjectKey) -> Result<u64> {
        self.authorize_history(state, Verb::DeleteCollection, object).await?;
        if object.name.is_empty() {
            return Err(StatusError::bad_request(
                "history can be erased for only one object at a time: specify its resource and name",
            ));
        }
        self.authorize_reading(state, object).await?;
        state.notes.annotate(format!("{GROUP}/erased"), shown(object));
        let revision = self.objects.revision().await?;
        let rows = self.rows_of(object, revision).await?;
        let rows = Visibility::new(self, state, revision).filter(rows).await?;
        if rows.is_empty() {
            return Ok(0);
        }
        let (key, record) = self.new_record(state, object, change_by(state, Operation::Erase), false, None, 0);
        self.objects.add_to_history(&key, record).await?;
        let keys: Vec<String> = rows.into_iter().map(|row| row.key).collect();
        self.objects.remove_from_history(&keys).await.map(|()| keys.len() as u64)
    }
}

/// Drops all but the last change of each object's running state. `last` carries that of the page's final object to the next page.
fn without_superseded_state(page: Vec<Row>, last: &mut Option<Row>) -> Vec<Row> {
    let mut kept = Vec::new();
    for row in page {
        kept.extend(last.take_if(|last| last.object != row.object));
        if !row.is_state {
            kept.push(row);
        } else if last.as_ref().is_none_or(|last| last.revision < row.revision) {
            *last = Some(row);
        }
    }
    kept
}

pub(super) fn encoded(info: &'static ResourceInfo, object: &Value) -> Result<StoredObject> {
    let raw = value_to_proto(info.message, object).map_err(StatusError::internal)?.bytes;
    Ok(StoredObject::new(info, 0, raw.into()))
}
