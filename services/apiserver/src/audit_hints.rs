//! What routes tell the audit log in the extensions of requests and responses.

use std::{net::IpAddr, sync::Arc};

use apiserver_auth::authentication::Impersonator;
use apiserver_request::StoredObject;
use http::Extensions;
use process_runtime::grpc::ConnectInfo;
use proto::{Object, k8s::meta::v1::Status};

use crate::request_info::RequestInfo;

/// Who is behind the user of a request. A route's own API calls inherit it.
#[derive(Clone)]
pub(crate) struct Caller {
    pub impersonator: Option<Impersonator>,
    pub address: Option<IpAddr>,
}

impl Caller {
    pub fn of(request: &Extensions) -> Self {
        request.get().cloned().unwrap_or_else(|| Self {
            impersonator: request.get().cloned(),
            address: request.get::<ConnectInfo>().map(|client| client.address.ip()),
        })
    }
}

/// Marks an answer with too many objects to be recorded.
#[derive(Clone, Copy)]
pub(crate) struct Streamed;

/// In an answer: how each of the things ended that its request asked for, in their order.
#[derive(Clone)]
pub(crate) struct Outcomes(pub Vec<Status>);

/// In the answer to a transaction: the objects that it has written, in their order.
#[derive(Clone)]
pub(crate) struct WrittenObjects(pub Vec<Object>);

/// In a response of the history: the direct reads that would return the objects that it shows.
#[derive(Clone)]
pub(crate) struct Disclosed(pub Vec<RequestInfo>);

/// In a response of the history: the earlier versions that it returns, all of the requested resource.
#[derive(Clone)]
pub(crate) struct PastObjects(pub Arc<[StoredObject]>);
