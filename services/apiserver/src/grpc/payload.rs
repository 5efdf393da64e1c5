//! What each write of a gRPC request carries, for the audit log: the body of the same request in REST.

use bytes::Bytes;
use prost::Message;
use proto::{
    Object,
    forestay::api::v1::{self as wire, write::Request},
    k8s::meta::v1::DeleteOptions,
};

use super::PREFIX_BYTES;

pub(crate) enum Payload {
    Object(Box<Object>),
    /// JSON or YAML.
    Patch(Bytes),
    Deletion(Box<DeleteOptions>),
    Binding(wire::PodBinding),
}

/// One entry for each write, in the order of [`super::read`], which must have accepted the request.
pub(crate) fn payloads(method: &str, body: &Bytes) -> Option<Vec<Option<Payload>>> {
    let message = body.slice_ref(body.get(PREFIX_BYTES..)?);
    Some(match method.strip_prefix("/forestay.api.v1.")? {
        "Objects/Create" => vec![of_write(Request::Create(Message::decode(message).ok()?))],
        "Objects/Update" | "Objects/UpdateStatus" => vec![of_write(Request::Update(Message::decode(message).ok()?))],
        "Objects/Patch" => vec![of_write(Request::Patch(Message::decode(message).ok()?))],
        "Objects/Delete" => vec![of_write(Request::Delete(Message::decode(message).ok()?))],
        "Objects/DeleteCollection" => {
            vec![Some(Payload::Deletion(wire::DeleteCollectionRequest::decode(message).ok()?.options?.into()))]
        }
        "Objects/Bind" => {
            wire::BindRequest::decode(message).ok()?.bindings.into_iter().map(Payload::Binding).map(Some).collect()
        }
        "Transactions/Commit" => wire::CommitRequest::decode(message)
            .ok()?
            .writes
            .into_iter()
            .map(|write| of_write(write.request?))
            .collect(),
        _ => return None,
    })
}

fn of_write(request: Request) -> Option<Payload> {
    Some(match request {
        // In the canonical encoding, which is what the verbs get.
        Request::Create(wire::CreateRequest { object, .. }) | Request::Update(wire::UpdateRequest { object, .. }) => {
            Payload::Object(super::objects::sent(object).ok()?.into())
        }
        Request::Patch(request) => Payload::Patch(request.patch),
        Request::Delete(request) => Payload::Deletion(request.options?.into()),
    })
}
