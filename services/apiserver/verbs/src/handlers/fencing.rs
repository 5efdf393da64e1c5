//! Fencing of leaders (design 0034): the start of a term is recorded with its Lease, and a write with a token compares that record.

use apiserver_kinds::AnyObject;
use apiserver_storage::keys;
use bytes::Bytes;
use objects::fencing::begun_term;

/// What is stored beside `new` if that is a Lease with which a term begins. Only the record's revision counts.
pub(super) fn term_record(new: &dyn AnyObject, old: Option<&dyn AnyObject>) -> Option<(String, Bytes)> {
    let lease = begun_term(new.as_kind()?, old.and_then(|old| old.as_kind()))?;
    Some((keys::term(lease), Bytes::from_static(b"begun")))
}
