//! [`AnyController`]: a [`Controller`] of any type, so that the controller loop is compiled once.

use std::{any::Any, fmt::Debug, time::Duration};

use api_client::{Error, ReadGuard, Reflector};
use futures::future::BoxFuture;
use jiff::Timestamp;
use proto::schema::Resource;

use crate::{Action, Controller, Key, Watches};

/// The object-safe form of [`Controller`].
pub(crate) trait AnyController: Send + Sync {
    fn name(&self) -> &'static str;
    fn is_paced(&self) -> bool;
    fn watches(&self, watches: Watches) -> Watches;
    fn watches_of(&self, watches: Watches, resource: &Resource) -> Watches;
    fn tenant(&self, caches: &Reflector, key: &Key) -> String;
    fn fetch<'a>(&'a self, caches: &'a Reflector, key: &'a Key, now: Timestamp) -> BoxFuture<'a, ()>;
    /// Observes under the caches' lock, and plans after releasing it.
    fn plan(&self, caches: &Reflector, guard: ReadGuard<'_>, key: &Key, now: Timestamp) -> Option<Planned>;
    /// Reports the result of a plan, and returns the key's cooldown.
    fn executed(&self, key: &Key, snapshot: Box<dyn AnySnapshot>, result: Result<(), &Error>) -> Duration;
}

pub(crate) type Planned = (Box<dyn AnySnapshot>, Vec<Action>);

pub(crate) trait AnySnapshot: Any + Debug + Send {}

impl<S: Any + Debug + Send> AnySnapshot for S {}

impl<C: Controller> AnyController for C {
    fn name(&self) -> &'static str {
        C::NAME
    }

    fn is_paced(&self) -> bool {
        C::IS_PACED
    }

    fn watches(&self, watches: Watches) -> Watches {
        Controller::watches(self, watches)
    }

    fn watches_of(&self, watches: Watches, resource: &Resource) -> Watches {
        Controller::watches_of(self, watches, resource)
    }

    fn tenant(&self, caches: &Reflector, key: &Key) -> String {
        Controller::tenant(self, caches, key)
    }

    fn fetch<'a>(&'a self, caches: &'a Reflector, key: &'a Key, now: Timestamp) -> BoxFuture<'a, ()> {
        Box::pin(Controller::fetch(self, caches, key, now))
    }

    fn plan(&self, caches: &Reflector, guard: ReadGuard<'_>, key: &Key, now: Timestamp) -> Option<Planned> {
        let snapshot = self.observe(caches, key, now)?;
        drop(guard);
        let actions = <C as Controller>::plan(&snapshot);
        let snapshot: Box<dyn AnySnapshot> = Box::new(snapshot);
        Some((snapshot, actions))
    }

    fn executed(&self, key: &Key, snapshot: Box<dyn AnySnapshot>, result: Result<(), &Error>) -> Duration {
        Controller::executed(self, key, result);
        let snapshot: &dyn Any = &*snapshot;
        let snapshot = snapshot.downcast_ref().expect("this controller created the snapshot");
        self.remember(key, snapshot, result);
        C::cooldown(snapshot)
    }
}
