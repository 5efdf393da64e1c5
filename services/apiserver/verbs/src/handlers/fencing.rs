//! Fencing of leaders (design 0034): the start of a term is recorded with its Lease, and a write with a token compares that record.

use apiserver_kinds::AnyObject;
use apiserver_request::{state::RequestState, status_error::Result};
use apiserver_storage::{Outcome, Write, keys};
use bytes::Bytes;
use objects::fencing::begun_term;

use super::Api;

impl Api {
    /// Stores the write of a request.
    ///
    /// # Errors
    /// 409 if it comes from a leader whose successor has been elected.
    pub(super) async fn commit(&self, state: &RequestState, write: Write) -> Result<Outcome> {
        self.objects.commit(&Write { fencing_token: state.fencing_token, ..write }).await
    }
}

/// What is stored beside `new` if that is a Lease with which a term begins. Only the record's revision counts.
pub(super) fn term_record(new: &dyn AnyObject, old: Option<&dyn AnyObject>) -> Option<(String, Bytes)> {
    let lease = begun_term(new.as_kind()?, old.and_then(|old| old.as_kind()))?;
    Some((keys::term(lease), Bytes::from_static(b"begun")))
}
