//! Deletes old PodCertificateRequests, answered or not: a kubelet that still waits asks again. Follows `PCRCleanerController`.

use std::sync::Arc;

use api_client::{Partial, Reflector};
use controller_runtime::{Action, Controller, Key, Watches};
use jiff::{SignedDuration, Timestamp};
use process_runtime::clock::later;
use proto::{Resource as _, k8s::certificates::v1::PodCertificateRequest as Request, schema::Resource};

use crate::time::instant;

const AGE_MAX: SignedDuration = SignedDuration::from_mins(15);

pub struct PodCertificateCleaner;

#[derive(Debug)]
pub struct Snapshot {
    request: Arc<Partial>,
    now: Timestamp,
}

impl Controller for PodCertificateCleaner {
    type Snapshot = Snapshot;
    const NAME: &'static str = "podcertificaterequest-cleaner";

    fn watches(&self, watches: Watches) -> Watches {
        watches
    }

    /// An older master lacks the resource.
    fn watches_of(&self, watches: Watches, resource: &Resource) -> Watches {
        if resource.group != Request::GROUP || resource.plural != Request::PLURAL {
            return watches;
        }
        watches.map_metadata(Request::GROUP, Request::PLURAL, |_, request| {
            vec![Key::new(&request.metadata.namespace, &request.metadata.name)]
        })
    }

    fn observe(&self, caches: &Reflector, key: &Key, now: Timestamp) -> Option<Snapshot> {
        let request = caches.metadata(Request::GROUP, Request::PLURAL)?.get(&key.namespace, &key.name)?;
        Some(Snapshot { request, now })
    }

    fn plan(Snapshot { request, now }: &Snapshot) -> Vec<Action> {
        let due = later(instant(&request.metadata.creation_timestamp.unwrap_or_default()), AGE_MAX);
        match request.metadata.deletion_timestamp {
            Some(_) => Vec::new(),
            None if *now < due => vec![Action::WakeAt(due)],
            None => vec![Action::delete_partial(Request::GROUP, Request::PLURAL, request)],
        }
    }
}

#[cfg(test)]
mod tests {
    use proto::k8s::meta::v1::ObjectMeta;

    use super::*;
    use crate::testing::{ago, now};

    #[test]
    fn a_request_is_deleted_after_fifteen_minutes() {
        let plan = |age| {
            let metadata = ObjectMeta { creation_timestamp: Some(ago(age)), ..Default::default() };
            let request = Arc::new(Partial { api_version: String::new(), kind: String::new(), metadata });
            PodCertificateCleaner::plan(&Snapshot { request, now: now() })
        };
        assert_eq!(plan(899), [Action::WakeAt(instant(&ago(-1)))]);
        assert!(matches!(plan(900)[..], [Action::Delete(_)]));
    }
}
