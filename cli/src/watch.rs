//! Watches a single object.

use std::collections::VecDeque;

use api_client::{Error, Target};
use futures::{StreamExt as _, stream::BoxStream};
use proto::{
    Object,
    forestay::api::v1::{View, WatchResponse, WatchSet, watch_event::Type},
};

use crate::session::Session;

/// The states of one object. After a lost connection it starts again with the present state.
pub struct ObjectWatch<'a> {
    session: &'a Session,
    target: Target,
    stream: Option<BoxStream<'static, Result<WatchResponse, Error>>>,
    states: VecDeque<Option<Object>>,
    exists: bool,
}

impl<'a> ObjectWatch<'a> {
    pub fn new(session: &'a Session, target: Target) -> Self {
        Self { session, target, stream: None, states: VecDeque::new(), exists: false }
    }

    /// The present state first, then each change; none while the object does not exist.
    ///
    /// # Errors
    /// If the server refuses the watch, or none answers.
    pub async fn next(&mut self) -> anyhow::Result<Option<Object>> {
        loop {
            if let Some(state) = self.states.pop_front() {
                return Ok(state);
            }
            let Some(stream) = &mut self.stream else {
                self.exists = false;
                self.stream = Some(self.open().await?);
                continue;
            };
            match stream.next().await {
                Some(Ok(message)) => self.take(message),
                Some(Err(error)) if !error.is_transient() => return Err(error.into()),
                _ => self.stream = None,
            }
        }
    }

    async fn open(&self) -> anyhow::Result<BoxStream<'static, Result<WatchResponse, Error>>> {
        let target = Some(self.target.clone());
        let set = WatchSet { target, selection: None, from_revision: 0, view: View::Full.into() };
        self.session.watch(set).await
    }

    fn take(&mut self, message: WatchResponse) {
        for event in message.events {
            self.exists = event.r#type() != Type::Deleted;
            self.states.push_back(event.object.filter(|_| self.exists));
        }
        if message.synced && !self.exists {
            self.states.push_back(None);
        }
    }
}

/// Waits until an object is deleted, or replaced by one with another uid.
///
/// # Errors
/// As [`ObjectWatch::next`].
pub async fn wait_until_deleted(session: &Session, target: Target, uid: &str) -> anyhow::Result<()> {
    let mut watch = ObjectWatch::new(session, target);
    while let Some(object) = watch.next().await? {
        if proto::envelope::metadata(&object.raw)?.uid != uid {
            break;
        }
    }
    Ok(())
}
