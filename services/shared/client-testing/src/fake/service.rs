//! The fake's gRPC service.

use std::{pin::Pin, sync::Arc};

use api_client::{Target, error::to_grpc};
use futures::{Stream, stream};
use proto::{
    Object,
    forestay::api::v1::{self as api, objects_server::Objects},
    k8s::{core::v1 as core, meta::v1::Status, policy::v1::Eviction},
};
use tonic::{Request, Response};

use super::{
    Inner, errors,
    selection::Filter,
    store::{Store, Stored, unreadable},
    token,
    watch::Watcher,
};

type Answer<T> = Result<Response<T>, tonic::Status>;

/// Objects per chunk of a list or of initial state.
pub(super) const CHUNK: usize = 500;
/// Sets per watch, as in the real server.
const WATCH_SETS_MAX: usize = 4096;

const SCALE: &str = "scale";

pub(super) struct ObjectsService(pub(super) Arc<Inner>);

fn target_of(target: Option<Target>) -> Result<Target, tonic::Status> {
    target.ok_or_else(|| to_grpc(&errors::bad_request("the request does not specify a target")))
}

fn object_of(object: Option<Object>) -> Result<Object, tonic::Status> {
    object.ok_or_else(|| to_grpc(&errors::bad_request("the request does not contain an object")))
}

impl ObjectsService {
    /// One write: passed to the hook of [`super::FakeApi::refuse`], then done under the lock.
    fn write<T>(
        &self,
        verb: &'static str,
        target: &Target,
        object: Option<&Object>,
        write: impl FnOnce(&mut Store) -> Result<T, Status>,
    ) -> Result<T, tonic::Status> {
        self.0.admit(verb, target, object).map_err(|status| to_grpc(&status))?;
        self.0.change(write).map_err(|status| to_grpc(&status))
    }

    /// As [`Self::write`], on a copy of the store where the options ask for a dry run.
    fn write_with<T>(
        &self,
        options: Option<&api::WriteOptions>,
        verb: &'static str,
        target: &Target,
        object: Option<&Object>,
        write: impl FnOnce(&mut Store) -> Result<T, Status>,
    ) -> Result<T, tonic::Status> {
        if !options.is_some_and(|options| options.dry_run) {
            return self.write(verb, target, object, write);
        }
        self.0.admit(verb, target, object).map_err(|status| to_grpc(&status))?;
        let mut copy = self.0.store.lock().clone();
        write(&mut copy).map_err(|status| to_grpc(&status))
    }

    /// The written object, or its Scale where that was written.
    fn answer(&self, target: &Target, stored: &Stored) -> Answer<Object> {
        if target.subresource != SCALE {
            return Ok(Response::new(stored.object.clone()));
        }
        let scale = self.0.store.lock().scale_of(target, stored);
        scale.map(Response::new).map_err(|status| to_grpc(&status))
    }

    /// # Errors
    /// 404: there is no such resource, or no longer.
    fn check_resource(&self, target: &Target) -> Result<(), tonic::Status> {
        self.0.store.lock().resource(target).map(drop).map_err(|status| to_grpc(&status))
    }
}

#[tonic::async_trait]
impl Objects for ObjectsService {
    async fn get(&self, request: Request<api::GetRequest>) -> Answer<Object> {
        let request = request.into_inner();
        let target = target_of(request.target.clone())?;
        self.check_resource(&target)?;
        let store = self.0.store.lock();
        let stored = store.get(&target).map_err(|status| to_grpc(&status))?;
        if target.subresource == SCALE {
            return Ok(Response::new(store.scale_of(&target, stored).map_err(|status| to_grpc(&status))?));
        }
        Ok(Response::new(stored.view(request.view())))
    }

    type ListStream = Pin<Box<dyn Stream<Item = Result<api::ListResponse, tonic::Status>> + Send>>;

    async fn list(&self, request: Request<api::ListRequest>) -> Answer<Self::ListStream> {
        let request = request.into_inner();
        let target = target_of(request.target.clone())?;
        self.check_resource(&target)?;
        if self.0.is_unreadable(&target) {
            return Err(to_grpc(&errors::undecryptable(&target, None)));
        }
        let filter = Filter::new(&target, request.selection.as_ref()).map_err(|status| to_grpc(&status))?;
        let store = self.0.store.lock();
        let revision = store.revision;
        let chunk = |items: Vec<Object>| Ok(api::ListResponse { revision, items, ..Default::default() });
        let items: Vec<Object> = store
            .all(&filter.resource)
            .filter(|stored| filter.matches(stored))
            .map(|stored| stored.view(request.view()))
            .collect();
        let mut chunks: Vec<_> = items.chunks(CHUNK).map(|items| chunk(items.to_vec())).collect();
        if chunks.is_empty() {
            chunks.push(chunk(Vec::new()));
        }
        Ok(Response::new(Box::pin(stream::iter(chunks))))
    }

    type WatchStream = Pin<Box<dyn Stream<Item = Result<api::WatchResponse, tonic::Status>> + Send>>;

    async fn watch(&self, request: Request<api::WatchRequest>) -> Answer<Self::WatchStream> {
        if self.0.held.load(std::sync::atomic::Ordering::SeqCst) {
            return Err(tonic::Status::unavailable("the fake server is holding back watches"));
        }
        let sets: Arc<[api::WatchSet]> = request.into_inner().sets.into();
        if sets.is_empty() || sets.len() > WATCH_SETS_MAX {
            let why = format!("a watch must have 1 to {WATCH_SETS_MAX} sets, not {}", sets.len());
            return Err(to_grpc(&errors::bad_request(why)));
        }
        let mut filters = Vec::new();
        for (index, set) in sets.iter().enumerate() {
            let target = target_of(set.target.clone())?;
            if self.0.is_unreadable(&target) {
                return Err(to_grpc(&errors::undecryptable(&target, Some(index))));
            }
            if self.0.unwatchable.lock().contains(&target.name) {
                return Err(to_grpc(&errors::unwatchable(&target)));
            }
            self.check_resource(&target)?;
            filters.push(Filter::new(&target, set.selection.as_ref()).map_err(|status| to_grpc(&status))?);
        }
        self.0.watched.lock().push(Arc::downgrade(&sets));
        let (sender, receiver) = tokio::sync::mpsc::channel(16);
        let from = sets.iter().map(|set| set.from_revision).collect();
        tokio::spawn(Watcher { inner: self.0.clone(), sets, filters, from }.run(sender));
        Ok(Response::new(Box::pin(tokio_stream::wrappers::ReceiverStream::new(receiver))))
    }

    async fn create(&self, request: Request<api::CreateRequest>) -> Answer<Object> {
        let request = request.into_inner();
        let (target, object) = (target_of(request.target)?, object_of(request.object)?);
        let now = self.0.now();
        if target.subresource == "token" {
            self.0.admit("create", &target, Some(&object)).map_err(|status| to_grpc(&status))?;
            return token::issue(&target, &object, now).map(Response::new).map_err(|status| to_grpc(&status));
        }
        if target.subresource == "eviction" {
            let eviction = object.decode_as::<Eviction>().map_err(|error| to_grpc(&unreadable(error)))?;
            let options = eviction.delete_options.unwrap_or_default();
            self.write("create", &target, Some(&object), |store| store.delete(&target, &options, now))?;
            return Ok(Response::new(object));
        }
        let options = request.options.as_ref();
        let create = |store: &mut Store| store.create(&target, object.clone(), now);
        let stored = self.write_with(options, "create", &target, Some(&object), create)?;
        Ok(Response::new(stored.object.clone()))
    }

    async fn update(&self, request: Request<api::UpdateRequest>) -> Answer<Object> {
        let request = request.into_inner();
        let (target, object) = (target_of(request.target)?, object_of(request.object)?);
        let options = request.options.as_ref();
        let stored =
            self.write_with(options, "update", &target, Some(&object), |store| match &*target.subresource {
                "" => store.update(&target, object.clone()),
                "status" | "approval" => store.update_status(&target, object.clone()),
                "finalize" => store.finalize(&target, object.clone()),
                SCALE => store.set_scale(&target, &object),
                _ => Err(errors::not_found(&target)),
            })?;
        self.answer(&target, &stored)
    }

    async fn update_status(&self, request: Request<api::UpdateRequest>) -> Answer<Object> {
        let request = request.into_inner();
        let (target, object) = (target_of(request.target)?, object_of(request.object)?);
        let stored =
            self.write("update", &target, Some(&object), |store| store.update_status(&target, object.clone()))?;
        Ok(Response::new(stored.object.clone()))
    }

    async fn patch(&self, request: Request<api::PatchRequest>) -> Answer<Object> {
        let request = request.into_inner();
        let target = target_of(request.target.clone())?;
        let now = self.0.now();
        let stored = self.write_with(request.options.as_ref(), "patch", &target, None, |store| {
            if request.r#type() == api_client::PatchKind::Apply && store.get(&target).is_err() {
                return store.create(&target, super::patch::created(&request.patch)?, now);
            }
            let patched = |object: &Object| super::patch::patched(object, request.r#type(), &request.patch);
            match &*target.subresource {
                "" | "ephemeralcontainers" => store.update(&target, patched(&store.get(&target)?.object)?),
                "status" => store.update_status(&target, patched(&store.get(&target)?.object)?),
                SCALE => store.set_scale(&target, &patched(&store.scale_of(&target, store.get(&target)?)?)?),
                _ => Err(errors::not_found(&target)),
            }
        })?;
        self.answer(&target, &stored)
    }

    async fn delete(&self, request: Request<api::DeleteRequest>) -> Answer<api::DeleteResponse> {
        let request = request.into_inner();
        let target = target_of(request.target)?;
        let (options, now) = (request.options.unwrap_or_default(), self.0.now());
        let (stored, gone) = self.write("delete", &target, None, |store| store.delete(&target, &options, now))?;
        Ok(Response::new(api::DeleteResponse { object: Some(stored.object.clone()), gone }))
    }

    async fn delete_collection(
        &self,
        request: Request<api::DeleteCollectionRequest>,
    ) -> Answer<api::DeleteCollectionResponse> {
        let request = request.into_inner();
        let target = target_of(request.target)?;
        let filter = Filter::new(&target, request.selection.as_ref()).map_err(|status| to_grpc(&status))?;
        let (options, now) = (request.options.unwrap_or_default(), self.0.now());
        let deleted = self.write("delete", &target, None, |store| {
            let named = |meta: &proto::k8s::meta::v1::ObjectMeta| Target {
                namespace: meta.namespace.clone(),
                name: meta.name.clone(),
                ..target.clone()
            };
            let targets: Vec<Target> = store
                .all(&filter.resource)
                .filter(|stored| filter.matches(stored))
                .map(|stored| named(&stored.meta))
                .collect();
            for target in &targets {
                store.delete(target, &options, now)?;
            }
            Ok(targets.len() as i64)
        })?;
        Ok(Response::new(api::DeleteCollectionResponse { deleted }))
    }

    async fn bind(&self, request: Request<api::BindRequest>) -> Answer<api::BindResponse> {
        let now = self.0.now();
        let bind = |binding: api::PodBinding| {
            let target = api_client::target::<core::Pod>(&binding.namespace, &binding.name);
            self.0
                .admit("bind", &target, None)
                .and_then(|()| self.0.change(|store| store.bind(&target, &binding.uid, &binding.node, now)))
        };
        let result = |outcome: Result<_, Status>| match outcome {
            Ok(_) => Status { status: "Success".into(), code: 201, ..Default::default() },
            Err(status) => status,
        };
        let results = request.into_inner().bindings.into_iter().map(|binding| result(bind(binding))).collect();
        Ok(Response::new(api::BindResponse { results }))
    }

    async fn resources(&self, _: Request<api::ResourcesRequest>) -> Answer<api::ResourcesResponse> {
        let built_in = proto::codec::schema().resources().iter().map(|known| known.resource.clone());
        let resources = built_in.chain(self.0.store.lock().custom_resources()).collect();
        Ok(Response::new(api::ResourcesResponse { resources }))
    }

    async fn version(&self, _: Request<api::VersionRequest>) -> Answer<api::VersionResponse> {
        Ok(Response::new(api::VersionResponse {
            major: "1".into(),
            minor: "36".into(),
            git_version: "v1.36.0+fake".into(),
        }))
    }
}
