//! Owner references that a written object has twice.

use std::collections::HashSet;

use apiserver_request::notes::Notes;
use prost::Message;
use proto::k8s::meta::v1::ObjectMeta;

/// Where the duplicates come from.
#[derive(Clone, Copy)]
pub(super) enum Origin {
    Body,
    /// A patch or mutating admission.
    Mutation,
}

/// Removes repeated owner references, and warns of them. Follows `dedupOwnerReferencesAndAddWarning`.
pub(super) fn remove_duplicates(meta: &mut ObjectMeta, origin: Origin, notes: &Notes) {
    if meta.owner_references.len() < 2 {
        return;
    }
    let (mut seen, mut uids) = (HashSet::new(), Vec::new());
    meta.owner_references.retain(|owner| {
        let is_first = seen.insert(owner.encode_to_vec());
        uids.extend((!is_first).then(|| owner.uid.clone()));
        is_first
    });
    if uids.is_empty() {
        return;
    }
    let when = match origin {
        Origin::Body => "",
        Origin::Mutation => " after mutating admission happens",
    };
    notes.warn(format!(
        ".metadata.ownerReferences contains duplicate entries{when}; API server dedups owner references in 1.20+, and may \
         reject such requests as early as 1.24; please fix your requests; duplicate UID(s) observed: {}",
        uids.join(", ")
    ));
}
