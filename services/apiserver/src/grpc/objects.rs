//! `forestay.api.v1.Objects`: the API's verbs over gRPC.

use std::sync::Arc;

use apiserver_request::{
    Batch, CUSTOM_ARM, ChangeKind, FieldValidation, ListOptions, ObjectList, Patch, PatchKind, PodBinding,
    StoredObject, WatchSet, WriteOptions,
    state::{RequestState, Seat},
    status_error::{Result, StatusError},
    verbs::Verb,
};
use apiserver_verbs::{
    Api,
    handlers::{cost, read::ListRest, watch::random_lifetime, watch_failure::of_set},
};
use futures::{
    StreamExt,
    stream::{self, BoxStream},
};
use process_runtime::long_running::stopping;
use proto::{
    Object, codec,
    forestay::api::{
        v1 as wire,
        v1::{View, objects_server::Objects, patch_request, watch_event},
    },
    k8s::meta::v1::Status as Outcome,
};
use tonic::{Request, Response, Status};

use super::{
    response::{object, status, written},
    target::{OwnedTarget, selection, with_subresource},
};
use crate::audit_hints::{Outcomes, Streamed};

/// Largest number of objects in one message of a list.
const CHUNK_OBJECTS: usize = 500;
/// A message of a list ends with the object that reaches this size.
const CHUNK_BYTES: usize = 2 << 20;

pub struct ObjectsService {
    pub api: Arc<Api>,
    pub is_audited: bool,
}

type RpcResult<T> = std::result::Result<Response<T>, Status>;
type RpcStream<T> = BoxStream<'static, std::result::Result<T, Status>>;

#[tonic::async_trait]
impl Objects for ObjectsService {
    async fn get(&self, request: Request<wire::GetRequest>) -> RpcResult<Object> {
        let state = RequestState::of_extensions(request.extensions());
        let request = request.into_inner();
        let view = request.view();
        let target = OwnedTarget::one(&self.api, request.target).map_err(status)?;
        let stored = self.api.get(&state, target.target()).await.map_err(status)?;
        Ok(Response::new(object(&stored, view).map_err(status)?))
    }

    type ListStream = RpcStream<wire::ListResponse>;

    async fn list(&self, request: Request<wire::ListRequest>) -> RpcResult<Self::ListStream> {
        let state = RequestState::of_extensions(request.extensions());
        let request = request.into_inner();
        let view = request.view();
        let target = OwnedTarget::read(&self.api, request.target).map_err(status)?;
        let options = ListOptions {
            selection: selection(request.selection),
            limit: request.limit.max(0),
            continue_: request.r#continue,
            revision: request.revision,
            exact: request.exact,
        };
        cost::hold_selection(&state, &options.selection).map_err(status)?;
        let first = self.api.list(&state, target.target(), options.clone()).await.map_err(status)?;
        let rest = ListRest::of(&self.api, &state, &target.target(), options, &first).map_err(status)?;
        let is_long = rest.is_some();
        let messages =
            ListMessages { revision: first.revision, part: PartLeft::of(first), rest, view, _seat: state.take_seat() };
        let mut response = Response::new(stream::try_unfold(Some(messages), ListMessages::next).boxed());
        if is_long {
            response.extensions_mut().insert(Streamed);
        }
        Ok(response)
    }

    type WatchStream = RpcStream<wire::WatchResponse>;

    async fn watch(&self, request: Request<wire::WatchRequest>) -> RpcResult<Self::WatchStream> {
        let state = RequestState::of_extensions(request.extensions());
        let request = request.into_inner();
        let views: Vec<View> = request.sets.iter().map(wire::WatchSet::view).collect();
        let is_metadata: Vec<bool> = request.sets.iter().map(is_unversioned_metadata).collect();
        let read = |(index, set)| watch_set(&self.api, set).map_err(|error| of_set(index, error));
        let sets = request.sets.into_iter().enumerate().map(read).collect::<Result<Vec<_>>>();
        let batches =
            self.api.watch_with_metadata(&state, sets.map_err(status)?, &is_metadata).await.map_err(status)?;
        // Clients resume from the last revision, if they may still read.
        let batches = batches.take_until(tokio::time::sleep(random_lifetime()));
        let messages = batches.map(move |batch| batch.and_then(|batch| message(batch, &views)).map_err(status));
        // A watch that a shutdown ends is not complete, even if it never had to wait.
        let shutdown = self.api.shutdown.clone();
        let stopped =
            stream::iter(std::iter::once_with(move || shutdown.is_triggered().then(|| Err(stopping()))).flatten());
        Ok(Response::new(messages.chain(stopped).boxed()))
    }

    async fn create(&self, request: Request<wire::CreateRequest>) -> RpcResult<Object> {
        let state = RequestState::of_extensions(request.extensions());
        let user_agent = user_agent(&request);
        let request = request.into_inner();
        let sent = sent(request.object).map_err(status)?;
        let target = OwnedTarget::of_write(&self.api, request.target, &sent).map_err(status)?;
        let options = write_options(request.options, user_agent);
        written(&self.api.create(&state, target.target(), sent.raw, &options).await.map_err(status)?)
    }

    async fn update(&self, request: Request<wire::UpdateRequest>) -> RpcResult<Object> {
        self.replace(request, None).await
    }

    async fn update_status(&self, request: Request<wire::UpdateRequest>) -> RpcResult<Object> {
        self.replace(request, Some("status")).await
    }

    async fn patch(&self, request: Request<wire::PatchRequest>) -> RpcResult<Object> {
        let state = RequestState::of_extensions(request.extensions());
        let user_agent = user_agent(&request);
        let request = request.into_inner();
        let kind = patch_kind(request.r#type()).map_err(status)?;
        let target = OwnedTarget::one(&self.api, request.target).map_err(status)?;
        let options = write_options(request.options, user_agent);
        let patch = Patch { kind, body: &request.patch, force: request.force };
        written(&self.api.patch(&state, target.target(), patch, &options).await.map_err(status)?)
    }

    async fn delete(&self, request: Request<wire::DeleteRequest>) -> RpcResult<wire::DeleteResponse> {
        let state = RequestState::of_extensions(request.extensions());
        let request = request.into_inner();
        let target = OwnedTarget::one(&self.api, request.target).map_err(status)?;
        let options = request.options.unwrap_or_default();
        let deleted = self.api.delete(&state, target.target(), &options).await.map_err(status)?;
        let last = object(&deleted.object, View::Full).map_err(status)?;
        Ok(Response::new(wire::DeleteResponse { object: Some(last), gone: deleted.gone }))
    }

    async fn delete_collection(
        &self,
        request: Request<wire::DeleteCollectionRequest>,
    ) -> RpcResult<wire::DeleteCollectionResponse> {
        let state = RequestState::of_extensions(request.extensions());
        let request = request.into_inner();
        let target = OwnedTarget::read(&self.api, request.target).map_err(status)?;
        let selected = ListOptions { selection: selection(request.selection), ..ListOptions::default() };
        let options = request.options.unwrap_or_default();
        let deleted = self.api.delete_collection(&state, target.target(), selected, &options).await.map_err(status)?;
        let deleted = i64::try_from(deleted.items.len()).unwrap_or(i64::MAX);
        Ok(Response::new(wire::DeleteCollectionResponse { deleted }))
    }

    async fn bind(&self, request: Request<wire::BindRequest>) -> RpcResult<wire::BindResponse> {
        let state = RequestState::of_extensions(request.extensions());
        let bindings = request.into_inner().bindings.into_iter().map(|binding| PodBinding {
            namespace: binding.namespace,
            name: binding.name,
            uid: binding.uid,
            node: binding.node,
        });
        let results = self.api.bind(&state, bindings.collect()).await;
        let success = || Outcome { status: "Success".to_owned(), code: 200, ..Outcome::default() };
        let results = results.into_iter().map(|result| result.map_or_else(StatusError::into_status, |()| success()));
        let mut response = Response::new(wire::BindResponse { results: results.collect() });
        if self.is_audited {
            let outcomes = Outcomes(response.get_ref().results.clone());
            response.extensions_mut().insert(outcomes);
        }
        Ok(response)
    }

    async fn resources(&self, request: Request<wire::ResourcesRequest>) -> RpcResult<wire::ResourcesResponse> {
        self.api
            .authorize_path(&RequestState::of_extensions(request.extensions()), "get", "/apis")
            .await
            .map_err(status)?;
        let resources = self.api.resources().map(|info| info.resource.clone()).collect();
        Ok(Response::new(wire::ResourcesResponse { resources }))
    }

    async fn version(&self, request: Request<wire::VersionRequest>) -> RpcResult<wire::VersionResponse> {
        self.api
            .authorize_path(&RequestState::of_extensions(request.extensions()), "get", "/version")
            .await
            .map_err(status)?;
        Ok(Response::new(wire::VersionResponse {
            major: crate::VERSION_MAJOR.to_owned(),
            minor: crate::VERSION_MINOR.to_owned(),
            git_version: crate::git_version(),
        }))
    }
}

impl ObjectsService {
    async fn replace(&self, request: Request<wire::UpdateRequest>, subresource: Option<&str>) -> RpcResult<Object> {
        let state = RequestState::of_extensions(request.extensions());
        let user_agent = user_agent(&request);
        let request = request.into_inner();
        let sent = sent(request.object).map_err(status)?;
        let target = with_subresource(request.target, subresource);
        let target = OwnedTarget::of_update(&self.api, target, &sent).map_err(status)?;
        let options = write_options(request.options, user_agent);
        written(&self.api.update(&state, target.target(), sent.raw, &options).await.map_err(status)?)
    }
}

/// The sent object in canonical encoding: normalized quantities, no unknown fields.
pub(super) fn sent(object: Option<Object>) -> Result<Object> {
    let object = object.filter(|object| object.arm != 0);
    let mut object =
        object.ok_or_else(|| StatusError::bad_request("object is required and must have one of its fields set"))?;
    let arm = proto::ARMS.iter().find(|arm| arm.0 == object.arm);
    let is_custom = object.arm == CUSTOM_ARM;
    let message = if is_custom { Some(codec::schema().custom_object()) } else { None };
    if let Some(message) = message.or_else(|| codec::schema().message(arm?.1)) {
        let canonical = codec::canonical(message, &object.raw);
        object.raw =
            canonical.map_err(|error| StatusError::bad_request(format!("cannot decode the object: {error}")))?.into();
    }
    Ok(object)
}

pub(super) fn user_agent<T>(request: &Request<T>) -> String {
    let user_agent = request.metadata().get("user-agent").and_then(|value| value.to_str().ok());
    user_agent.unwrap_or_default().to_owned()
}

pub(super) fn write_options(options: Option<wire::WriteOptions>, user_agent: String) -> WriteOptions {
    let options = options.unwrap_or_default();
    WriteOptions {
        dry_run: options.dry_run,
        field_manager: options.field_manager,
        user_agent,
        field_validation: FieldValidation::Strict,
        is_rest: false,
    }
}

pub(super) fn patch_kind(kind: patch_request::Type) -> Result<PatchKind> {
    match kind {
        patch_request::Type::Json => Ok(PatchKind::Json),
        patch_request::Type::Merge => Ok(PatchKind::Merge),
        patch_request::Type::Strategic => Ok(PatchKind::Strategic),
        patch_request::Type::Apply => Ok(PatchKind::Apply),
        patch_request::Type::Unknown => {
            Err(StatusError::bad_request("type is required: use JSON, MERGE, STRATEGIC or APPLY"))
        }
    }
}

/// A conversion may change labels and annotations, so a client that names a version gets converted metadata.
fn is_unversioned_metadata(set: &wire::WatchSet) -> bool {
    set.view() == View::Metadata && set.target.as_ref().is_some_and(|target| target.version.is_empty())
}

fn watch_set(api: &Api, set: wire::WatchSet) -> Result<WatchSet> {
    let owned = OwnedTarget::read(api, set.target)?;
    let target = owned.target();
    target.check_object_verb(Verb::Watch)?;
    Ok(WatchSet {
        resource: target.resource,
        namespace: target.namespace.to_owned(),
        name: target.name.to_owned(),
        selection: selection(set.selection),
        from: set.from_revision,
    })
}

fn message(batch: Batch, views: &[View]) -> Result<wire::WatchResponse> {
    let events = batch.changes.iter().map(|change| {
        let kind = match change.kind {
            ChangeKind::Added => watch_event::Type::Added,
            ChangeKind::Modified => watch_event::Type::Modified,
            ChangeKind::Deleted => watch_event::Type::Deleted,
        };
        let view = views.get(change.set).copied().unwrap_or(View::Full);
        Ok(wire::WatchEvent {
            r#type: kind.into(),
            set: u32::try_from(change.set).unwrap_or(u32::MAX),
            object: Some(object(&change.object, view).map_err(|error| of_set(change.set, error))?),
        })
    });
    Ok(wire::WatchResponse {
        revision: batch.revision,
        events: events.collect::<Result<Vec<_>>>()?,
        initial: batch.initial,
        synced: batch.synced,
    })
}

/// A list in messages, of which the last one has the continue token. Its objects are read as the client takes them.
struct ListMessages {
    revision: u64,
    part: PartLeft,
    rest: Option<ListRest>,
    view: View,
    _seat: Option<Seat>,
}

/// What has not been sent of a part of the list.
struct PartLeft {
    items: std::vec::IntoIter<StoredObject>,
    continue_: String,
    remaining: Option<i64>,
}

impl PartLeft {
    fn of(listed: ObjectList) -> Self {
        Self { items: listed.items.into_iter(), continue_: listed.continue_, remaining: listed.remaining }
    }
}

impl ListMessages {
    async fn next(list: Option<Self>) -> std::result::Result<Option<(wire::ListResponse, Option<Self>)>, Status> {
        let Some(mut list) = list else { return Ok(None) };
        let mut message = wire::ListResponse { revision: list.revision, ..Default::default() };
        let mut bytes = 0;
        while message.items.len() < CHUNK_OBJECTS && bytes < CHUNK_BYTES {
            if let Some(stored) = list.part.items.next() {
                bytes += stored.raw.len();
                message.items.push(object(&stored, list.view).map_err(status)?);
                continue;
            }
            let Some(rest) = &mut list.rest else { break };
            match rest.next().await.map_err(status)? {
                Some(part) => list.part = PartLeft::of(part),
                None => list.rest = None,
            }
        }
        if !list.part.items.as_slice().is_empty() || list.rest.as_ref().is_some_and(|rest| !rest.is_at_end()) {
            return Ok(Some((message, Some(list))));
        }
        (message.r#continue, message.remaining) = (list.part.continue_, list.part.remaining);
        Ok(Some((message, None)))
    }
}
