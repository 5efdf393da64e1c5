//! [`Skipped`]: the unreadable objects that lists have left out; see [`crate::Objects::skipping`].

use std::collections::BTreeSet;

use apiserver_request::status_error::{Result, StatusError};
use parking_lot::Mutex;
use tracing::warn;

/// A server that cannot read more objects than this is misconfigured, and should leave requests to the others.
const SKIPPED_MAX: usize = 100;

pub struct Skipped {
    is_dispensable: fn(&str) -> bool,
    keys: Mutex<BTreeSet<String>>,
}

impl Skipped {
    /// `is_dispensable` tells by its key whether an object may be left out.
    pub fn new(is_dispensable: fn(&str) -> bool) -> Self {
        Self { is_dispensable, keys: Mutex::default() }
    }

    pub fn keys(&self) -> BTreeSet<String> {
        self.keys.lock().clone()
    }

    /// Call this once the objects with these keys have been read.
    pub fn forget(&self, keys: &BTreeSet<String>) {
        self.keys.lock().retain(|key| !keys.contains(key));
    }

    /// Returns `error` if the object may not be left out.
    pub(super) fn add(&self, key: &str, error: StatusError) -> Result<()> {
        let mut keys = self.keys.lock();
        if error.code() != 500 || !(self.is_dispensable)(key) || (keys.len() >= SKIPPED_MAX && !keys.contains(key)) {
            return Err(error);
        }
        if keys.insert(key.to_owned()) {
            warn!(key, %error, "cannot read a stored object, retrying; requests that need it are rejected");
        }
        Ok(())
    }
}
