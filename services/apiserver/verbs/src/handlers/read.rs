//! get and list. Stored bytes are returned as they are; only the resourceVersion is inserted.
//!
//! List pagination: all pages are read at the revision of the first one, which the continue token carries. A page with many
//! objects is read in parts, so that no list is in memory as a whole.

use std::sync::Arc;

use apiserver_kinds::{Filter, RegisteredResource, conversion::Convert};
use apiserver_request::{
    ListOptions, ObjectList, RequestContext, StoredObject, Target,
    status_error::{Result, StatusError},
    verbs::Verb,
};
use apiserver_storage::{ContinueToken, Entry, keys};
use futures::future::BoxFuture;
use proto::codec::ResourceInfo;

use crate::handlers::{Api, pod_view::PodView};

/// Objects read at once at first, while their size is not known.
const FIRST_READ: i64 = 500;
/// Most objects read at once.
const READ_MAX: i64 = 2000;
/// A part of a list ends with the object that reaches this size, at the latest.
const PART_BYTES: usize = 4 << 20;

impl Api {
    /// Reads one object or subresource.
    ///
    /// # Errors
    /// 403, 404.
    pub fn get<'a>(&'a self, context: &'a RequestContext, target: Target<'a>) -> BoxFuture<'a, Result<StoredObject>> {
        Box::pin(async move {
            target.check_object_verb(Verb::Get)?;
            if super::component::is_component_status(target.resource) {
                return self.get_component_status(context, target).await;
            }
            if super::resource_metrics::is_measured(target.resource) {
                return self.get_resource_metrics(context, target).await;
            }
            let registered = &*self.registered(&target)?;
            let decision = self.authorize(context, Verb::Get, &target).await?;
            let entry = self.entry(registered, target.namespace, target.name).await?;
            decision.check(target.resource, target.name, &entry.raw)?;
            if target.subresource == "scale" {
                return self.get_scale(registered, &entry);
            }
            entry.object(registered.info)?.converted_to(target.resource)
        })
    }

    pub(super) async fn entry(&self, registered: &RegisteredResource, namespace: &str, name: &str) -> Result<Entry> {
        let key = keys::object(registered.info, namespace, name);
        let entry = self.objects.get(&key).await?.ok_or_else(|| StatusError::not_found(registered.info, name))?;
        self.in_version(registered, entry).await
    }

    /// Lists objects of a resource, at one revision. Of a long list this is the first part; [`ListRest`] reads on.
    ///
    /// # Errors
    /// 400 for an invalid selector or continue token, 403, 410 if the requested revision is compacted.
    pub fn list<'a>(
        &'a self,
        context: &'a RequestContext,
        target: Target<'a>,
        options: ListOptions,
    ) -> BoxFuture<'a, Result<ObjectList>> {
        Box::pin(async move {
            target.check_object_verb(Verb::List)?;
            if super::component::is_component_status(target.resource) {
                return self.list_component_statuses(context, target, &options).await;
            }
            if super::resource_metrics::is_measured(target.resource) {
                return self.list_resource_metrics(context, target, &options).await;
            }
            let registered = &*self.registered(&target)?;
            let filter = Filter::compile(target.resource, registered, &options.selection)?;
            self.authorize_selection(context, Verb::List, &target, &options.selection).await?;
            let view = PodView::of(context, target.resource, &options.selection)?;
            shown_as(self.list_stored(registered, &target, &filter, &options, FIRST_READ).await?, target.resource, view)
        })
    }

    /// As [`Api::list`], after the caller has authorized the request.
    pub(super) async fn list_authorized(
        &self,
        registered: &RegisteredResource,
        target: &Target<'_>,
        options: &ListOptions,
    ) -> Result<ObjectList> {
        let filter = Filter::compile(target.resource, registered, &options.selection)?;
        self.list_stored(registered, target, &filter, options, FIRST_READ).await
    }

    fn list_stored<'a>(
        &'a self,
        registered: &'a RegisteredResource,
        target: &'a Target<'a>,
        filter: &'a Filter,
        options: &'a ListOptions,
        first_read: i64,
    ) -> BoxFuture<'a, Result<ObjectList>> {
        Box::pin(async move {
            let namespace = effective_namespace(target, filter);
            let prefix = keys::prefix(registered.info, namespace);
            let name = if target.name.is_empty() { filter.required_name().unwrap_or_default() } else { target.name };
            if !name.is_empty() && (!namespace.is_empty() || !registered.info.resource.namespaced) {
                return self.list_one(registered, namespace, name, filter, options).await;
            }
            let (mut after, mut revision) = start(options, &prefix)?;
            if revision == 0 && options.revision > 0 && !options.exact {
                self.check_revision(options.revision).await?;
            }
            let mut on_node = match (after.is_empty(), options.exact) {
                (true, false) => self.pods_on_node(registered, namespace, filter).await?,
                _ => None,
            };
            let is_full = |listed: &ObjectList| options.limit > 0 && listed.items.len() as i64 == options.limit;
            let (mut listed, mut listed_bytes, mut read_max) = (ObjectList::default(), 0, first_read);
            loop {
                let missing = options.limit - listed.items.len() as i64;
                let limit = if options.limit > 0 && filter.is_everything() { missing.min(read_max) } else { read_max };
                let page = match on_node.take() {
                    Some(pods) => pods.read(&self.objects).await?,
                    None => self.objects.list_part(&prefix, &after, limit, revision).await.map_err(|error| {
                        if error.code() == 410 && !options.continue_.is_empty() {
                            expired_continue_token(&after[prefix.len()..])
                        } else {
                            error
                        }
                    })?,
                };
                revision = page.revision;
                let is_last = page.remaining == 0;
                let (count, mut read_bytes) = (page.entries.len(), 0);
                let mut left = count as i64;
                for entry in self.admission.cluster.version_converter().entries(registered, page.entries).await? {
                    left -= 1;
                    read_bytes += entry.raw.len();
                    if filter.matches_object(&entry.raw) {
                        listed_bytes += entry.raw.len();
                        listed.items.push(entry.object(registered.info)?);
                    }
                    after = entry.key;
                    if is_full(&listed) || listed_bytes >= PART_BYTES {
                        break;
                    }
                }
                if left == 0 && is_last {
                    break;
                }
                let next = next_read(listed_bytes, read_bytes / count.max(1), page.remaining + left);
                if is_full(&listed) || next == 0 {
                    let token = ContinueToken { revision, last: after.split_off(prefix.len()) }.encode();
                    if is_full(&listed) {
                        listed.continue_ = token;
                        listed.remaining = filter.is_everything().then_some(page.remaining + left);
                    } else {
                        listed.rest = token;
                    }
                    break;
                }
                read_max = next;
            }
            listed.revision = revision.unsigned_abs();
            Ok(listed)
        })
    }

    async fn list_one(
        &self,
        registered: &RegisteredResource,
        namespace: &str,
        name: &str,
        filter: &Filter,
        options: &ListOptions,
    ) -> Result<ObjectList> {
        let key = keys::object(registered.info, namespace, name);
        let revision = if options.exact { i64::try_from(options.revision).unwrap_or(0) } else { 0 };
        if revision == 0 && options.revision > 0 {
            self.check_revision(options.revision).await?;
        }
        // The key is read as a prefix, so the result may also be an object with a longer name.
        let page = self.objects.list(&key, "", 1, revision).await?;
        let entries = page.entries.into_iter().filter(|entry| entry.key == key).collect();
        let entries = self.admission.cluster.version_converter().entries(registered, entries).await?;
        let found = entries.into_iter().filter(|entry| filter.matches_object(&entry.raw));
        let items = found.map(|entry| entry.object(registered.info)).collect::<Result<Vec<_>>>()?;
        Ok(ObjectList { revision: page.revision.unsigned_abs(), items, ..ObjectList::default() })
    }

    /// # Errors
    /// 504 with the cause ResourceVersionTooLarge if the store has not reached the revision.
    pub async fn check_revision(&self, revision: u64) -> Result<()> {
        let head = self.objects.revision().await?.unsigned_abs();
        if head >= revision {
            return Ok(());
        }
        Err(StatusError::resource_version_too_large(format!("{revision}, current: {head}")))
    }
}

/// The number of objects to read next for a part of a list; 0 ends the part.
///
/// A part should end where a read ends. Otherwise the next part reads objects again, and the store counts all remaining keys again.
fn next_read(listed_bytes: usize, object_bytes: usize, remaining: i64) -> i64 {
    let room = (PART_BYTES.saturating_sub(listed_bytes) / object_bytes.max(1)) as i64;
    if remaining <= room {
        room.min(READ_MAX)
    } else if listed_bytes < PART_BYTES / 4 * 3 {
        // The margin is for objects that are larger than the previous ones.
        (room * 7 / 8).clamp(1, READ_MAX)
    } else {
        0
    }
}

/// In the requested version, with what the user may see.
fn shown_as(list: ObjectList, requested: &'static ResourceInfo, view: PodView) -> Result<ObjectList> {
    let items = list.items.into_iter().map(|item| view.reduce(&item).unwrap_or(item).converted_to(requested));
    Ok(ObjectList { items: items.collect::<Result<_>>()?, ..list })
}

/// What follows the first part of a list. It is read when it is asked for.
#[derive(Clone)]
pub struct ListRest {
    api: Arc<Api>,
    registered: Arc<RegisteredResource>,
    requested: &'static ResourceInfo,
    namespace: String,
    filter: Filter,
    view: PodView,
    /// With the token of the next part; without one, nothing is left.
    options: ListOptions,
    /// The size of the next part's first read, in objects.
    first_read: i64,
}

impl ListRest {
    /// `options` are those of the first part.
    ///
    /// # Errors
    /// 404 if the resource was removed meanwhile.
    pub fn of(
        api: &Arc<Api>,
        user: &RequestContext,
        target: &Target<'_>,
        options: ListOptions,
        first: &ObjectList,
    ) -> Result<Option<Self>> {
        if first.rest.is_empty() {
            return Ok(None);
        }
        let registered = api.registered(target)?;
        let filter = Filter::compile(target.resource, &registered, &options.selection)?;
        let (api, requested, namespace) = (api.clone(), target.resource, target.namespace.to_owned());
        let view = PodView::of(user, requested, &options.selection)?;
        let mut rest = Self { api, registered, requested, namespace, filter, view, options, first_read: FIRST_READ };
        rest.go_on_after(first);
        Ok(Some(rest))
    }

    fn go_on_after(&mut self, part: &ObjectList) {
        self.options.continue_.clone_from(&part.rest);
        self.first_read = (part.items.len() as i64 / 2).clamp(1, READ_MAX);
        if self.options.limit > 0 {
            self.options.limit -= part.items.len() as i64;
        }
    }

    /// Whether the client wants a page with so many objects at most.
    pub fn is_limited(&self) -> bool {
        self.options.limit > 0
    }

    pub fn is_at_end(&self) -> bool {
        self.options.continue_.is_empty()
    }

    /// The next part; `None` after the last one.
    ///
    /// # Errors
    /// 410 if the revision was compacted: the client has taken too long.
    pub async fn next(&mut self) -> Result<Option<ObjectList>> {
        if self.is_at_end() {
            return Ok(None);
        }
        let target = Target { resource: self.requested, namespace: &self.namespace, name: "", subresource: "" };
        let part =
            self.api.list_stored(&self.registered, &target, &self.filter, &self.options, self.first_read).await?;
        self.go_on_after(&part);
        shown_as(part, self.requested, self.view).map(Some)
    }
}

/// The target's namespace, or the one that the field selector requires.
pub(super) fn effective_namespace<'a>(target: &Target<'a>, filter: &'a Filter) -> &'a str {
    if !target.namespace.is_empty() || !target.resource.resource.namespaced {
        return target.namespace;
    }
    filter.required_namespace().unwrap_or_default()
}

/// The key after which the page begins, and the revision to read (0: the newest).
fn start(options: &ListOptions, prefix: &str) -> Result<(String, i64)> {
    if !options.continue_.is_empty() {
        let token = ContinueToken::decode(&options.continue_)
            .ok_or_else(|| StatusError::bad_request("continue key is not valid: use the one from the previous page"))?;
        return Ok((format!("{prefix}{}", token.last), token.revision));
    }
    let exact = if options.exact { i64::try_from(options.revision).unwrap_or(i64::MAX) } else { 0 };
    Ok((String::new(), exact))
}

/// 410. The Status carries a token with which the client can continue at the newest revision.
fn expired_continue_token(last: &str) -> StatusError {
    let mut status = StatusError::expired(
        "The provided continue parameter is too old to display a consistent list result. Start a new list \
         without it, or use the continue token in this response to get the remaining items from a newer \
         snapshot.",
    )
    .into_status();
    status.metadata.get_or_insert_default().r#continue = ContinueToken { revision: 0, last: last.to_owned() }.encode();
    StatusError::from_status(status)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parts_end_where_a_read_ends() {
        for estimate in [200, 2_800, 40_000] {
            let mut listed_bytes = 0;
            while let count @ 1.. = next_read(listed_bytes, estimate, 150_000) {
                listed_bytes += count as usize * estimate * 11 / 10;
            }
            assert!((PART_BYTES / 4 * 3..PART_BYTES).contains(&listed_bytes), "{estimate}: {listed_bytes}");
        }
        assert_eq!(next_read(PART_BYTES - 1_000, 100, 10), 10, "a list that fits is not split");
        assert_eq!(next_read(PART_BYTES + 1, 0, 1), 0);
        assert_eq!(next_read(0, 2 * PART_BYTES, 5), 1);
    }
}
