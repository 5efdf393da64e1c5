//! The API's verbs on objects: over gRPC, or over REST for resources of other API servers.
//!
//! The futures of calls are large, and are boxed: each command holds several, and `run_in` has all commands on its stack.

use std::time::Instant;

use api_client::{Error, Selection, Target};
use futures::{FutureExt as _, StreamExt as _, future::LocalBoxFuture, stream::BoxStream};
use http::Method;
use proto::{
    Object,
    forestay::api::v1::{self as api, WatchRequest, WatchResponse, WatchSet, patch_request::Type},
    k8s::meta::v1::DeleteOptions,
};

use super::{Session, aggregated, rest};

impl Session {
    pub async fn get(&self, target: Target) -> anyhow::Result<Object> {
        if self.is_aggregated(&target) {
            return aggregated::get(self, &target).boxed_local().await;
        }
        self.logged("GET", &target, self.client()?.get_object(target.clone(), api::View::Full).boxed_local()).await
    }

    /// An object of a built-in kind.
    pub async fn get_as<K: proto::Resource>(&self, namespace: &str, name: &str) -> anyhow::Result<K> {
        Ok(self.get(api_client::target::<K>(namespace, name)).await?.decode_as()?)
    }

    /// The objects, and the revision of the list.
    pub async fn list(&self, target: Target, selection: Selection) -> anyhow::Result<(Vec<Object>, u64)> {
        if self.is_aggregated(&target) {
            return aggregated::list(self, &target, &selection).boxed_local().await;
        }
        self.logged(
            "LIST",
            &target,
            self.client()?.list_objects(target.clone(), selection, api::View::Full).boxed_local(),
        )
        .await
    }

    /// As [`Self::list`], with a request for each `limit` objects; 0 for all at once.
    pub async fn list_in_pages(
        &self,
        target: Target,
        selection: Selection,
        limit: u32,
    ) -> anyhow::Result<(Vec<Object>, u64)> {
        if limit == 0 || self.is_aggregated(&target) {
            return self.list(target, selection).await;
        }
        let (mut objects, mut revision, mut client) = (Vec::new(), 0, self.client()?.raw());
        let (of, selection, limit) = (Some(target.clone()), Some(selection), limit.into());
        let mut request = api::ListRequest { target: of, selection, limit, ..Default::default() };
        loop {
            let page = async {
                let mut chunks = client.list(request.clone()).await?.into_inner();
                while let Some(chunk) = chunks.message().await? {
                    (revision, request.r#continue) = (chunk.revision, chunk.r#continue);
                    objects.extend(chunk.items);
                }
                Ok::<_, Error>(())
            };
            self.logged("LIST", &target, page.boxed_local()).await?;
            if request.r#continue.is_empty() {
                return Ok((objects, revision));
            }
        }
    }

    /// Objects of a built-in kind.
    pub async fn list_as<K: proto::Resource>(&self, namespace: &str, selection: Selection) -> anyhow::Result<Vec<K>> {
        let (objects, _) = self.list(api_client::target::<K>(namespace, ""), selection).await?;
        Ok(objects.iter().map(Object::decode_as).collect::<Result<_, _>>()?)
    }

    pub async fn watch(&self, set: WatchSet) -> anyhow::Result<BoxStream<'static, Result<WatchResponse, Error>>> {
        let target = set.target.clone().unwrap_or_default();
        if self.is_aggregated(&target) {
            return aggregated::watch(self, set).boxed_local().await;
        }
        Ok(self
            .logged("WATCH", &target, self.client()?.watch(WatchRequest { sets: vec![set] }).boxed_local())
            .await?
            .boxed())
    }

    pub async fn create(&self, target: Target, object: Object, options: api::WriteOptions) -> anyhow::Result<Object> {
        if self.is_aggregated(&target) {
            return aggregated::write(self, Method::POST, target, &object, &options).boxed_local().await;
        }
        let request = api::CreateRequest { target: Some(target.clone()), object: Some(object), options: Some(options) };
        self.written("POST", &target, self.client()?.raw().create(request).boxed_local()).await
    }

    pub async fn update(&self, target: Target, object: Object, options: api::WriteOptions) -> anyhow::Result<Object> {
        if self.is_aggregated(&target) {
            return aggregated::write(self, Method::PUT, target, &object, &options).boxed_local().await;
        }
        let request = api::UpdateRequest { target: Some(target.clone()), object: Some(object), options: Some(options) };
        self.written("PUT", &target, self.client()?.raw().update(request).boxed_local()).await
    }

    pub async fn patch(
        &self,
        target: Target,
        kind: Type,
        patch: Vec<u8>,
        options: api::WriteOptions,
    ) -> anyhow::Result<Object> {
        self.send_patch(target, kind, patch, options, false).await
    }

    /// With `force`, a server-side apply takes over conflicting fields.
    pub async fn send_patch(
        &self,
        target: Target,
        kind: Type,
        patch: Vec<u8>,
        options: api::WriteOptions,
        force: bool,
    ) -> anyhow::Result<Object> {
        let (patch, options) = (patch.into(), Some(options));
        let request = api::PatchRequest { target: Some(target.clone()), r#type: kind.into(), patch, options, force };
        if self.is_aggregated(&target) {
            return aggregated::patch(self, request).boxed_local().await;
        }
        self.written("PATCH", &target, self.client()?.raw().patch(request).boxed_local()).await
    }

    pub async fn delete(&self, target: Target, options: DeleteOptions) -> anyhow::Result<api::DeleteResponse> {
        if self.is_aggregated(&target) {
            return aggregated::delete(self, &target, &options).boxed_local().await;
        }
        self.logged("DELETE", &target, self.client()?.delete_object(target.clone(), options).boxed_local()).await
    }

    /// Unwraps the answer to a write and collects its warnings.
    async fn written(
        &self,
        verb: &str,
        target: &Target,
        call: LocalBoxFuture<'_, Result<tonic::Response<Object>, tonic::Status>>,
    ) -> anyhow::Result<Object> {
        let response = self.logged(verb, target, async { call.await.map_err(Error::from) }.boxed_local()).await?;
        self.warn_of(response.metadata());
        Ok(response.into_inner())
    }

    async fn logged<T>(
        &self,
        verb: &str,
        target: &Target,
        call: LocalBoxFuture<'_, Result<T, Error>>,
    ) -> anyhow::Result<T> {
        let (began, answer) = (Instant::now(), call.await);
        let code = answer.as_ref().map_or_else(|error| error.status().code, |_| 200);
        self.log(verb, &rest::path(target, &[]), code, began);
        Ok(answer?)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::flags::Connection;

    #[tokio::test]
    async fn warnings_of_writes_are_kept_once() {
        let session = Session::new(Connection::default());
        for text in ["Job is only stored", "other", "other"] {
            let mut response = tonic::Response::new(Object::default());
            response.metadata_mut().append("warning", text.parse().unwrap());
            session.written("PUT", &Target::default(), async { Ok(response) }.boxed_local()).await.unwrap();
        }
        assert_eq!(session.warnings(), ["Job is only stored", "other"]);
    }
}
