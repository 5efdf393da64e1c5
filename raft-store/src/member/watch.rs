//! Watches: opens watchers and converts their updates into etcd's responses.

use std::io;

use futures::{StreamExt, stream, stream::BoxStream};
use proto::etcdserverpb::{WatchCreateRequest, WatchResponse};
use tonic::Status;

use super::{Member, failed};
use crate::{
    state_machine::{EtcdError, auth::Access},
    watch::{WatchFilter, WatchUpdate, Watcher},
};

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
        self.authorize_watch(&create).await?;
        let (first, watcher) = self.open_watch(&create);
        let member = self.clone();
        let rest = stream::unfold((member, watcher), |(member, watcher)| async move {
            let mut watcher = watcher?;
            let update = tokio::select! {
                update = watcher.next() => update,
                () = member.until_corrupt() => return Some((Err(EtcdError::Corrupt.into()), (member, None))),
                () = member.inner.shutdown.triggered() => return Some((Err(EtcdError::Stopped.into()), (member, None))),
            };
            Some(match member.watch_response(update) {
                Ok(response) if response.canceled => (Ok(response), (member, None)),
                Ok(response) => (Ok(response), (member, Some(watcher))),
                Err(status) => (Err(status), (member, None)),
            })
        });
        Ok(stream::iter(first.into_iter().map(Ok)).chain(rest).boxed())
    }

    pub(crate) async fn authorize_watch(&self, create: &WatchCreateRequest) -> Result<(), Status> {
        // An empty key means the smallest key.
        let key = if create.key.is_empty() { &[0][..] } else { &create.key };
        self.authorize(Access::Read(key, &create.range_end)).await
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
