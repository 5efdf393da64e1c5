//! Watches: opens watchers and converts their updates into etcd's responses.

use std::io;

use futures::{StreamExt, stream, stream::BoxStream};
use proto::etcdserverpb::{WatchCreateRequest, WatchResponse};
use tonic::Status;

use super::{Member, failed};
use crate::{
    state_machine::{
        EtcdError,
        auth::{self, Access},
    },
    watch::{WatchFilter, WatchUpdate, Watcher},
};

/// A caller's permission to read the keys of a watch. It can be revoked while the watch is open.
pub(crate) struct WatchPermission {
    /// Acts on behalf of the caller.
    member: Member,
    key: Vec<u8>,
    range_end: Vec<u8>,
    /// The number of user and role changes at the last successful check. `None` if authentication was disabled.
    checked_at: Option<u64>,
}

impl WatchPermission {
    /// Checks the permission again if users or roles have changed. Call this after reading an update and before sending it.
    ///
    /// # Errors
    /// Returns an error if the caller may no longer read the keys.
    pub(crate) fn recheck(&mut self) -> Result<(), Status> {
        let applied_state = self.member.raft_node().applied_state();
        if !applied_state.auth().is_enabled {
            return Ok(());
        }
        let checked = applied_state.read(|view, position| {
            let changes = auth::state(position).changes;
            if self.checked_at == Some(changes) {
                return Ok(Ok(changes));
            }
            let access = Access::Read(&self.key, &self.range_end);
            Ok(self.member.check_access(view, position, access)?.map(|()| changes))
        });
        self.checked_at = Some(checked.map_err(failed)??);
        Ok(())
    }
}

impl Member {
    /// Watches a range of keys from any revision that is not compacted. The first response says `created`; all events
    /// of a revision are in one response.
    ///
    /// # Errors
    /// The caller may not read these keys. Other errors of a watch are part of its responses.
    pub async fn watch(
        &self,
        create: WatchCreateRequest,
    ) -> Result<BoxStream<'static, Result<WatchResponse, Status>>, Status> {
        let permission = self.authorize_watch(&create).await?;
        let (first, watcher) = self.open_watch(&create);
        let member = self.clone();
        let open = watcher.map(|watcher| (watcher, permission));
        let rest = stream::unfold((member, open), |(member, open)| async move {
            let (mut watcher, mut permission) = open?;
            let update = tokio::select! {
                update = watcher.next() => update,
                () = member.until_corrupt() => return Some((Err(EtcdError::Corrupt.into()), (member, None))),
                () = member.inner.shutdown.triggered() => return Some((Err(EtcdError::Stopped.into()), (member, None))),
            };
            Some(match permission.recheck().and_then(|()| member.watch_response(update)) {
                Ok(response) if response.canceled => (Ok(response), (member, None)),
                Ok(response) => (Ok(response), (member, Some((watcher, permission)))),
                Err(status) => (Err(status), (member, None)),
            })
        });
        Ok(stream::iter(first.into_iter().map(Ok)).chain(rest).boxed())
    }

    pub(crate) async fn authorize_watch(&self, create: &WatchCreateRequest) -> Result<WatchPermission, Status> {
        // An empty key means the smallest key.
        let key = if create.key.is_empty() { &[0][..] } else { &create.key };
        let state = self.raft_node().applied_state().auth();
        self.authorize(Access::Read(key, &create.range_end)).await?;
        let checked_at = state.is_enabled.then_some(state.changes);
        Ok(WatchPermission {
            member: self.clone(),
            key: key.to_vec(),
            range_end: create.range_end.to_vec(),
            checked_at,
        })
    }

    /// The first responses of a watch, and the watcher unless the watch has already ended.
    pub(crate) fn open_watch(&self, create: &WatchCreateRequest) -> (Vec<WatchResponse>, Option<Watcher>) {
        let position = self.inner.raft_node.applied_state().position();
        let created =
            WatchResponse { header: Some(self.header(position.revision)), created: true, ..WatchResponse::default() };
        let filter = WatchFilter::of(create);
        if filter.is_empty() {
            let cancel_reason = "mvcc: watcher range is empty".to_owned();
            return (vec![WatchResponse { canceled: true, cancel_reason, ..created }], None);
        }
        if create.start_revision < 0
            || (create.start_revision > 0 && create.start_revision < position.compacted_revision)
        {
            return (vec![created, self.compacted(position.compacted_revision)], None);
        }
        let next = if create.start_revision == 0 { position.revision + 1 } else { create.start_revision };
        let (hub, applied_state) = (self.inner.hub.clone(), self.inner.raft_node.applied_state().clone());
        let watcher = Watcher::new(hub, applied_state, filter, next, self.options().watch_progress_idle);
        (vec![created], Some(watcher))
    }

    fn compacted(&self, compact_revision: i64) -> WatchResponse {
        WatchResponse {
            header: Some(self.header_now()),
            canceled: true,
            // As in etcd, without a text: the compact revision is the reason.
            compact_revision,
            ..WatchResponse::default()
        }
    }

    pub(crate) fn watch_response(&self, update: io::Result<WatchUpdate>) -> Result<WatchResponse, Status> {
        Ok(match update.map_err(failed)? {
            WatchUpdate::Events { revision, events } => {
                WatchResponse { header: Some(self.header(revision)), events, ..WatchResponse::default() }
            }
            WatchUpdate::Progress { revision } => {
                WatchResponse { header: Some(self.header(revision)), ..WatchResponse::default() }
            }
            WatchUpdate::Compacted { compacted } => self.compacted(compacted),
        })
    }
}
