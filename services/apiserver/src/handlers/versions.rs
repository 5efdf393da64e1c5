//! Stored custom objects as a request's version has them: converted by a webhook where the definition names one, without unknown
//! fields, and with all defaults. Definitions change after objects were stored.

use std::sync::Arc;

use apiserver_kinds::RegisteredResource;
use apiserver_outbound::service_client::ServiceClients;
use apiserver_request::{
    CUSTOM_ARM, GroupVersionKind, StoredObject,
    status_error::{Result, StatusError},
};
use apiserver_storage::Entry;
use bytes::Bytes;
use proto::codec::{ResourceInfo, proto_to_value, schema, value_to_proto};
use serde_json::Value;

use super::{Api, guaranteed_update::to_storage};
use crate::{
    admission::conversion_webhook::{ConversionRequest, ConversionWebhook},
    metrics::Metrics,
};

/// Converts objects by the webhooks of their definitions. Clones share connections and metrics.
#[derive(Clone)]
pub(super) struct VersionConverter {
    clients: Arc<ServiceClients>,
    metrics: Arc<Metrics>,
}

impl VersionConverter {
    /// Converts encoded objects, each with the version that it is in, to `desired`.
    async fn convert(
        &self,
        registered: &RegisteredResource,
        objects: Vec<(&str, &Bytes)>,
        desired: &str,
    ) -> Result<Vec<Bytes>> {
        let webhook = registered.strategy.custom().and_then(|custom| custom.conversion.as_ref());
        let is_desired = objects.iter().all(|(api_version, _)| *api_version == desired);
        let Some(webhook) = webhook.filter(|_| !is_desired) else {
            return Ok(objects.into_iter().map(|(_, raw)| raw.clone()).collect());
        };
        let (message, kind) = (schema().custom_object(), GroupVersionKind::of(registered.info).kind);
        let as_json = |(api_version, raw): &(&str, &Bytes)| {
            proto_to_value(message, raw, Some((api_version, kind))).map_err(StatusError::internal)
        };
        let request = ConversionRequest {
            desired_api_version: desired.to_owned(),
            objects: objects.iter().map(as_json).collect::<Result<Vec<Value>>>()?,
        };
        let converted = ConversionWebhook::new(webhook).convert(&self.clients, &self.metrics.webhooks, request).await?;
        let encode = |object: &Value| {
            value_to_proto(message, object).map(|decoded| decoded.bytes.into()).map_err(StatusError::internal)
        };
        converted.iter().map(encode).collect()
    }

    /// Stored objects in the version of `registered`.
    pub async fn entries(&self, registered: &RegisteredResource, mut entries: Vec<Entry>) -> Result<Vec<Entry>> {
        if registered.info.arm != CUSTOM_ARM {
            return Ok(entries);
        }
        let desired = GroupVersionKind::of(registered.info).api_version;
        let objects = entries.iter().map(|entry| (entry.api_version(), &entry.raw)).collect();
        let converted = self.convert(registered, objects, desired).await?;
        for (entry, raw) in entries.iter_mut().zip(converted) {
            entry.raw = completed(registered, raw)?;
        }
        Ok(entries)
    }

    /// The object of a watch event in the version of `registered`. Watches of the same version share it.
    pub async fn event(
        &self,
        registered: &Arc<RegisteredResource>,
        object: &Arc<StoredObject>,
    ) -> Result<Arc<StoredObject>> {
        if registered.info.arm != CUSTOM_ARM {
            return Ok(object.clone());
        }
        let convert = || async {
            Ok((
                registered.clone() as Arc<dyn std::any::Any + Send + Sync>,
                self.event_alone(registered, object).await?,
            ))
        };
        let (version, shared) = object.converted().get_or_try_init(convert).await?;
        if std::ptr::addr_eq(Arc::as_ptr(version), Arc::as_ptr(registered)) {
            Ok(shared.clone())
        } else {
            self.event_alone(registered, object).await
        }
    }

    async fn event_alone(&self, registered: &RegisteredResource, object: &StoredObject) -> Result<Arc<StoredObject>> {
        let desired = GroupVersionKind::of(registered.info).api_version;
        let converted = self.convert(registered, vec![(object.gvk.api_version, &object.raw)], desired).await?;
        let raw = completed(registered, converted.into_iter().next().unwrap_or_default())?;
        Ok(Arc::new(StoredObject::new(registered.info, object.revision, raw)))
    }
}

fn completed(registered: &RegisteredResource, raw: Bytes) -> Result<Bytes> {
    let completed = registered.strategy.read(&raw).map_err(StatusError::internal)?;
    Ok(completed.map_or(raw, Into::into))
}

fn has_webhook(registered: &RegisteredResource) -> bool {
    registered.strategy.custom().is_some_and(|custom| custom.conversion.is_some())
}

impl Api {
    pub(super) fn version_converter(&self) -> VersionConverter {
        VersionConverter { clients: self.service_clients.clone(), metrics: self.metrics.clone() }
    }

    /// A stored object in the version of `registered`.
    pub(super) async fn in_version(&self, registered: &RegisteredResource, entry: Entry) -> Result<Entry> {
        if registered.info.arm != CUSTOM_ARM {
            return Ok(entry);
        }
        let mut converted = self.version_converter().entries(registered, vec![entry]).await?;
        converted.pop().ok_or_else(|| StatusError::internal("the conversion lost the object"))
    }

    /// An encoded custom object in another version, for admission.
    pub(crate) async fn custom_in_version(
        &self,
        raw: Vec<u8>,
        own: &'static ResourceInfo,
        desired: &'static ResourceInfo,
    ) -> Result<Vec<u8>> {
        let registered = self.catalog.of(desired).filter(|_| !std::ptr::eq(own, desired));
        let Some(registered) = registered.filter(|registered| has_webhook(registered)) else { return Ok(raw) };
        let (own, desired) = (GroupVersionKind::of(own), GroupVersionKind::of(desired));
        let converter = self.version_converter();
        let converted =
            converter.convert(&registered, vec![(own.api_version, &raw.into())], desired.api_version).await?;
        Ok(converted.first().map(|raw| raw.to_vec()).unwrap_or_default())
    }

    /// The stored form of an object, in the version that is stored.
    ///
    /// # Errors
    /// 413 if it is too large; 500 if the webhook fails.
    pub(super) async fn to_storage(&self, registered: &RegisteredResource, raw: &[u8]) -> Result<Bytes> {
        if !has_webhook(registered) || std::ptr::eq(registered.info, registered.stored) {
            return to_storage(registered.stored, raw);
        }
        let (own, stored) = (GroupVersionKind::of(registered.info), GroupVersionKind::of(registered.stored));
        let raw = Bytes::copy_from_slice(raw);
        let converted =
            self.version_converter().convert(registered, vec![(own.api_version, &raw)], stored.api_version).await?;
        to_storage(registered.stored, converted.first().map_or(&[], |raw| raw))
    }
}
