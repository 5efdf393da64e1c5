//! A StorageClass for each layout of built-in volumes. `standard` is the default.
//!
//! Each is created once in the life of a cluster. Users may change, replace or delete it.

use apiserver_request::status_error::{Result, StatusError};
use apiserver_storage::{keys::CREATED_STORAGE_CLASSES, store_error};
use objects::volume::{IS_DEFAULT_CLASS, Layout, WAIT_FOR_FIRST_CONSUMER, is_default_class};
use proto::{
    Kind, Resource,
    etcdserverpb::{PutRequest, RequestOp, TxnRequest, request_op::Request},
    k8s::storage::v1::StorageClass,
};

use crate::handlers::Api;

/// # Errors
/// If the store does not answer.
pub(crate) async fn create_once(api: &Api) -> Result<()> {
    let created = api.objects.keys(CREATED_STORAGE_CLASSES).await?;
    for layout in Layout::ALL {
        let marker = format!("{CREATED_STORAGE_CLASSES}{}", layout.class());
        if !created.contains(&marker) {
            create(api, layout, marker).await?;
        }
    }
    Ok(())
}

async fn create(api: &Api, layout: Layout, marker: String) -> Result<()> {
    let registered =
        &*api.catalog.find(StorageClass::GROUP, StorageClass::PLURAL).ok_or_else(StatusError::unknown_resource)?;
    // An earlier version stored classes, and had none of its own.
    let has_default = api.admission.cache().list::<StorageClass>("").iter().any(|class| is_default_class(class));
    match api.create_object(registered, Box::new(class(layout, !has_default && !layout.is_image())), false).await {
        Ok(_) => {}
        Err(error) if error.reason() == "AlreadyExists" => {}
        Err(error) => return Err(error),
    }
    let put = PutRequest { key: marker.into(), value: layout.class().into(), ..PutRequest::default() };
    let success = vec![RequestOp { request: Some(Request::RequestPut(put)) }];
    api.objects.store().txn(TxnRequest { success, ..TxnRequest::default() }).await.map_err(store_error)?;
    Ok(())
}

fn class(layout: Layout, is_default: bool) -> StorageClass {
    let mut class = StorageClass {
        provisioner: layout.provisioner().to_owned(),
        reclaim_policy: Some("Delete".to_owned()),
        volume_binding_mode: Some(WAIT_FOR_FIRST_CONSUMER.to_owned()),
        allow_volume_expansion: Some(true),
        ..StorageClass::default()
    };
    class.meta_mut().name = layout.class().to_owned();
    if is_default {
        class.meta_mut().annotations.insert(IS_DEFAULT_CLASS[0].to_owned(), "true".to_owned());
    }
    class
}
