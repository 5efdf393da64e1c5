//! Connects authentication to the API's authorizer and writes.

use std::sync::Arc;

use apiserver_auth::{
    authentication::{Requester, SecretLabels, impersonate},
    revocation::Revocations,
};
use apiserver_request::{
    RequestContext,
    status_error::{Result, StatusError},
};
use async_trait::async_trait;
use http::HeaderMap;
use proto::{Resource, k8s::core::v1::Secret};

use super::{
    Api,
    guaranteed_update::{UpdateRequest, UpdateScope},
};

impl Api {
    /// Finds the user of one request. `connected` is the user of its connection.
    ///
    /// # Errors
    /// 401 for an invalid token.
    pub async fn authenticate(
        &self,
        connected: &Arc<RequestContext>,
        headers: &mut HeaderMap,
    ) -> Result<Arc<RequestContext>> {
        self.authentication.authenticate(connected, headers, self).await
    }

    /// Finds as whom an authenticated user acts.
    ///
    /// # Errors
    /// 403 if the user may not act as the one that the headers name, 400 if they name nobody.
    pub async fn impersonate(&self, user: Arc<RequestContext>, headers: &mut HeaderMap) -> Result<Requester> {
        impersonate(&self.authorizer, user, headers).await
    }

    pub fn revocations(&self) -> &Revocations {
        &self.authentication.revocations
    }
}

#[async_trait]
impl SecretLabels for Api {
    async fn set_label(&self, namespace: &str, name: &str, key: &str, value: &str) -> Result<()> {
        let registered =
            &*self.catalog.find(Secret::GROUP, Secret::PLURAL).ok_or_else(StatusError::unknown_resource)?;
        let request = UpdateRequest { registered, namespace, name, scope: UpdateScope::Internal, dry_run: false };
        let updated = self.guaranteed_update(request, |secret, _| {
            let mut labelled = secret.duplicate();
            labelled.meta_mut().labels.insert(key.to_owned(), value.to_owned());
            Ok(labelled)
        });
        updated.await.map(drop)
    }
}
