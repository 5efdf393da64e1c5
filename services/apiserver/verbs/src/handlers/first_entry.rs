//! The stored object that an update begins with (design 0122).

use apiserver_request::{state::RequestState, status_error::Result};
use apiserver_storage::{Entry, keys};
use proto::{Kind, k8s::coordination::v1::Lease};

use super::{
    Api,
    guaranteed_update::{UpdateRequest, UpdateScope},
};

impl Api {
    /// Reads the object, and returns whether it may be outdated. The caller must then confirm it by a transaction or a read.
    pub(super) async fn first_entry(&self, state: &RequestState, request: &UpdateRequest<'_>) -> Result<(Entry, bool)> {
        let UpdateRequest { registered, namespace, name, scope, dry_run } = *request;
        // Other updates are charged to quotas, which must not reject a request because of an outdated object.
        let is_uncharged = scope == UpdateScope::Status || registered.info.arm == Lease::ARM;
        if is_uncharged
            && !dry_run
            && !state.staged.is_active()
            && self.objects.store().is_local_replica()
            && let Some(entry) = self.objects.guess(&keys::object(registered.info, namespace, name)).await
        {
            return Ok((self.in_version(registered, entry).await?, true));
        }
        Ok((self.entry(registered, namespace, name).await?, false))
    }
}
