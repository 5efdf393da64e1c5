//! What a gRPC request asks for, for audit, fairness and metrics.
//!
//! The first message is decoded as the type that its method takes, and its target is found by the functions that the method
//! calls. So these see the request that is authorized and served, however it is encoded.

use std::time::Duration;

use apiserver_auth::revocation;
use apiserver_request::{
    BODY_BYTES_MAX, RequestContext, protobuf_field,
    status_error::{Result, StatusError},
    user::is_anonymous,
    verbs::Verb,
};
use apiserver_verbs::{Api, handlers::watch::SETS_MAX, history, node_history};
use axum::body::Body;
use bytes::Bytes;
use http::Request;
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use prost::Message;
use proto::forestay::{api::v1 as wire, cluster::v1 as cluster, node::v1 as node};

use super::{
    framing::{Messages, first_message},
    target::{OwnedTarget, with_subresource},
};
use crate::{
    history_reads,
    request_info::{DRY_RUN, RequestInfo, TUNNEL},
};

/// Largest first message of an anonymous request. It is held in memory before the request is authorized.
const ANONYMOUS_BYTES_MAX: usize = 64 << 10;
/// How much of a command is audited: the longest URI in REST.
const QUERY_BYTES_MAX: usize = 64 << 10;
/// How long a client may take to send the first message.
const FIRST_MESSAGE_TIMEOUT: Duration = Duration::from_secs(30);
/// Fields of a message. An empty entry has two bytes on the wire, and a hundred in memory.
const ENTRIES_MAX: usize = SETS_MAX;
/// Where entries are counted: in the request, and in `object.metadata` of a write, which is not the object's own. Then that
/// of the creates and updates of a transaction, and the options of its deletions.
const COUNTED: [&[u32]; 5] = [&[], &[2, 3], &[1, 1, 2, 3], &[1, 2, 2, 3], &[1, 4, 2]];

/// Says what the first message of a method asks for.
type Describe = fn(&Api, Bytes) -> Result<Vec<RequestInfo>>;

/// The methods whose requests stand for others in REST. The rest are known by their path alone.
fn method(path: &str) -> Option<(Messages, Describe)> {
    let one = |describe: Describe| Some((Messages::One, describe));
    let stream = |describe: Describe| Some((Messages::Stream, describe));
    match path.strip_prefix("/forestay.")? {
        "api.v1.Objects/Get" => one(|api, sent| Ok(get(api, &decode(sent)?))),
        "api.v1.Objects/List" => one(|api, sent| Ok(list(api, &decode(sent)?))),
        "api.v1.Objects/Watch" => one(|api, sent| Ok(watch(api, &decode(sent)?))),
        "api.v1.Objects/Create" => one(|api, sent| Ok(create(api, &decode(sent)?))),
        "api.v1.Objects/Update" => one(|api, sent| Ok(update(api, &decode(sent)?, None))),
        "api.v1.Objects/UpdateStatus" => one(|api, sent| Ok(update(api, &decode(sent)?, Some("status")))),
        "api.v1.Objects/Patch" => one(|api, sent| Ok(patch(api, &decode(sent)?))),
        "api.v1.Objects/Delete" => one(|api, sent| Ok(delete(api, &decode(sent)?))),
        "api.v1.Objects/DeleteCollection" => one(|api, sent| Ok(delete_collection(api, &decode(sent)?))),
        "api.v1.Objects/Bind" => one(|_, sent| Ok(bind(&decode(sent)?))),
        "api.v1.Transactions/Commit" => one(commit),
        "api.v1.History/List" => {
            one(|api, sent| Ok(of_history(api, Verb::List, decode::<wire::ListChangesRequest>(sent)?.target)))
        }
        "api.v1.History/GetPast" => {
            one(|api, sent| Ok(of_history(api, Verb::List, decode::<wire::GetPastRequest>(sent)?.target)))
        }
        "api.v1.History/PlanUndo" => {
            one(|api, sent| Ok(of_history(api, Verb::List, decode::<wire::PlanUndoRequest>(sent)?.target)))
        }
        "api.v1.History/Erase" => one(|api, sent| {
            Ok(of_history(api, Verb::DeleteCollection, decode::<wire::EraseHistoryRequest>(sent)?.target))
        }),
        "api.v1.Objects/Resources" => one(|_, _| Ok(vec![RequestInfo::of_path("get", "/apis")])),
        "api.v1.Objects/Version" => one(|_, _| Ok(vec![RequestInfo::of_path("get", "/version")])),
        "node.v1.Node/Logs" => one(|_, sent| Ok(of_pod(Verb::Get, "log", decode::<node::LogsRequest>(sent)?.target))),
        "node.v1.Node/Exec" => stream(|_, sent| session("exec", sent)),
        "node.v1.Node/Attach" => stream(|_, sent| session("attach", sent)),
        "node.v1.Node/PortForward" => {
            stream(|_, sent| Ok(of_pod(Verb::Create, "portforward", decode::<node::PortForwardRequest>(sent)?.target)))
        }
        "node.v1.Node/Stats" => {
            one(|_, sent| Ok(of_node(Verb::Get, "stats", decode::<node::StatsRequest>(sent)?.node)))
        }
        "node.v1.NodeHistory/ListDeletedPods" => {
            one(|_, sent| Ok(of_retained(node::UsageKind::Pod, decode::<node::ListDeletedPodsRequest>(sent)?.selector)))
        }
        "node.v1.NodeHistory/DeletedPodLogs" => one(deleted_pod_logs),
        "node.v1.NodeHistory/ListUsage" => one(list_usage),
        "node.v1.Traffic/ListTraffic" => one(list_traffic),
        "node.v1.Images/List" => {
            one(|_, sent| Ok(of_node(Verb::Get, "proxy", decode::<node::ListImagesRequest>(sent)?.node)))
        }
        "node.v1.Images/Load" => {
            stream(|_, sent| Ok(of_node(Verb::Create, "proxy", decode::<node::LoadImagesRequest>(sent)?.node)))
        }
        "node.v1.Images/Remove" => {
            one(|_, sent| Ok(of_node(Verb::Delete, "proxy", decode::<node::RemoveImageRequest>(sent)?.node)))
        }
        "node.v1.VolumeDirectories/List" => {
            one(|_, sent| Ok(of_node(Verb::Get, "proxy", decode::<node::ListVolumeDirectoriesRequest>(sent)?.node)))
        }
        "node.v1.VolumeDirectories/Purge" => {
            one(|_, sent| Ok(of_node(Verb::Delete, "proxy", decode::<node::PurgeVolumeDirectoryRequest>(sent)?.node)))
        }
        "node.v1.VolumeMoves/Session" => {
            stream(|_, sent| Ok(of_node(Verb::Create, "volumes", decode::<node::VolumeMoveRequest>(sent)?.node)))
        }
        "node.v1.Volumes/Export" => {
            one(|_, sent| Ok(of_node(Verb::Create, "proxy", decode::<node::ExportVolumeRequest>(sent)?.node)))
        }
        "node.v1.Volumes/Snapshot" => {
            one(|_, sent| Ok(of_node(Verb::Create, "proxy", decode::<node::SnapshotVolumesRequest>(sent)?.node)))
        }
        "node.v1.Volumes/Import" => {
            stream(|_, sent| Ok(of_node(Verb::Create, "proxy", decode::<node::ImportVolumeRequest>(sent)?.node)))
        }
        "node.v1.Network/Probe" => one(probe),
        "cluster.v1.Configuration/ListSettings" => one(|_, _| Ok(of_cluster(Verb::List, "settings", String::new()))),
        "cluster.v1.Configuration/WatchSettings" => one(|_, _| Ok(of_cluster(Verb::Watch, "settings", String::new()))),
        "cluster.v1.Configuration/ChangeSettings" => one(change_settings),
        "cluster.v1.Upgrades/Upload" => stream(|_, sent| {
            let build = decode::<cluster::UploadBuildRequest>(sent)?.build.unwrap_or_default();
            Ok(of_cluster(Verb::Create, "builds", build.file_sha256))
        }),
        "cluster.v1.Upgrades/Download" => one(|_, sent| {
            Ok(of_cluster(Verb::Get, "builds", decode::<cluster::DownloadBuildRequest>(sent)?.file_sha256))
        }),
        "cluster.v1.Upgrades/Start" => one(start_upgrade),
        "cluster.v1.Upgrades/Get" => one(|_, _| Ok(of_cluster(Verb::Get, "upgrades", String::new()))),
        "cluster.v1.Upgrades/Abort" => one(|_, _| Ok(of_cluster(Verb::Delete, "upgrades", String::new()))),
        "cluster.v1.Upgrades/Watch" => one(|_, _| Ok(of_cluster(Verb::Watch, "upgrades", String::new()))),
        "cluster.v1.Upgrades/Report" => one(|_, _| Ok(of_cluster(Verb::Create, "upgradereports", String::new()))),
        "cluster.v1.Gateways/Watch" => {
            one(|_, sent| Ok(of_node(Verb::Watch, "gateways", decode::<cluster::WatchGatewaysRequest>(sent)?.node)))
        }
        "cluster.v1.Tunnels/Open" => {
            stream(|_, sent| Ok(of_node(Verb::Create, TUNNEL, decode::<cluster::TunnelMessage>(sent)?.node)))
        }
        "cluster.v1.Revocations/List" => one(|_, _| Ok(of_revocation(Verb::List, String::new()))),
        "cluster.v1.Revocations/Create" => {
            one(|_, sent| Ok(of_revocation(Verb::Create, decode::<cluster::CreateRevocationRequest>(sent)?.name)))
        }
        "cluster.v1.Revocations/Delete" => {
            one(|_, sent| Ok(of_revocation(Verb::Delete, decode::<cluster::DeleteRevocationRequest>(sent)?.name)))
        }
        _ => None,
    }
}

/// What a request asks for: one thing, or one for each set of a watch and each binding. The body stays as it was.
///
/// # Errors
/// 400, 413, 415 or 504 if the first message cannot be read. The body is gone then.
pub(crate) async fn read(api: &Api, request: &mut Request<Body>, user: &RequestContext) -> Result<Vec<RequestInfo>> {
    let Some((messages, describe)) = method(request.uri().path()) else { return Ok(Vec::new()) };
    let limit = if is_anonymous(user) { ANONYMOUS_BYTES_MAX } else { BODY_BYTES_MAX };
    let first = first_message(std::mem::take(request.body_mut()), limit, messages);
    let (message, body) = tokio::time::timeout(FIRST_MESSAGE_TIMEOUT, first).await.map_err(|_| {
        StatusError::timeout(format!("the first message was not fully received within {FIRST_MESSAGE_TIMEOUT:?}"))
    })??;
    *request.body_mut() = body;
    let is_object_call = request.uri().path().starts_with("/forestay.api.v1.");
    Ok(describe(api, message)?.into_iter().map(|info| RequestInfo { is_object_call, ..info }).collect())
}

/// As [`read`], for a message of `size_bytes` that is passed without encoding. The same limits apply.
pub(crate) fn typed(mut infos: Vec<RequestInfo>, size_bytes: usize) -> Result<Vec<RequestInfo>> {
    if size_bytes > BODY_BYTES_MAX {
        let message = format!("the request is {size_bytes} bytes, but the limit is {BODY_BYTES_MAX} bytes");
        return Err(StatusError::new(413, "RequestEntityTooLarge", message));
    }
    check_entries(infos.len())?;
    infos.iter_mut().for_each(|info| info.is_object_call = true);
    Ok(infos)
}

fn check_entries(count: usize) -> Result<()> {
    if count > ENTRIES_MAX {
        return Err(StatusError::bad_request(format!(
            "a call accepts at most {ENTRIES_MAX} bindings, sets or other entries, but this one has {count}: split them across several calls"
        )));
    }
    Ok(())
}

fn decode<M: Message + Default>(sent: Bytes) -> Result<M> {
    COUNTED.iter().try_for_each(|path| check_entries(protobuf_field::count(&sent, path)))?;
    M::decode(sent).map_err(|error| StatusError::bad_request(format!("cannot decode the request: {error}")))
}

pub(crate) fn get(api: &Api, request: &wire::GetRequest) -> Vec<RequestInfo> {
    of_target(api, Verb::Get, request.target.as_ref())
}

pub(crate) fn list(api: &Api, request: &wire::ListRequest) -> Vec<RequestInfo> {
    // Selectors read all objects, whatever the limit.
    let selects = request.selection.as_ref().is_some_and(|selection| *selection != wire::Selection::default());
    let limit = if selects { 0 } else { u64::try_from(request.limit).unwrap_or(0) };
    of_target(api, Verb::List, request.target.as_ref()).into_iter().map(|info| RequestInfo { limit, ..info }).collect()
}

pub(crate) fn watch(api: &Api, request: &wire::WatchRequest) -> Vec<RequestInfo> {
    request.sets.iter().flat_map(|set| of_target(api, Verb::Watch, set.target.as_ref())).collect()
}

pub(crate) fn create(
    api: &Api,
    wire::CreateRequest { target, object, options }: &wire::CreateRequest,
) -> Vec<RequestInfo> {
    let found = OwnedTarget::of_write(api, target.clone(), object.as_ref().unwrap_or(&proto::Object::default()));
    let infos =
        vec![info(Verb::Create, found.map_or_else(|_| target.clone().unwrap_or_default(), OwnedTarget::into_wire))];
    with_dry_run(infos, options.as_ref().is_some_and(|options| options.dry_run))
}

pub(crate) fn update(
    api: &Api,
    wire::UpdateRequest { target, object, options }: &wire::UpdateRequest,
    subresource: Option<&str>,
) -> Vec<RequestInfo> {
    let target = || with_subresource(target.clone(), subresource);
    let found = OwnedTarget::of_update(api, target(), object.as_ref().unwrap_or(&proto::Object::default()));
    let infos = vec![info(Verb::Update, found.map_or_else(|_| target().unwrap_or_default(), OwnedTarget::into_wire))];
    with_dry_run(infos, options.as_ref().is_some_and(|options| options.dry_run))
}

pub(crate) fn patch(api: &Api, wire::PatchRequest { target, options, .. }: &wire::PatchRequest) -> Vec<RequestInfo> {
    with_dry_run(of_target(api, Verb::Patch, target.as_ref()), options.as_ref().is_some_and(|options| options.dry_run))
}

pub(crate) fn delete(api: &Api, request: &wire::DeleteRequest) -> Vec<RequestInfo> {
    let is_dry_run = request.options.as_ref().is_some_and(|options| !options.dry_run.is_empty());
    with_dry_run(of_target(api, Verb::Delete, request.target.as_ref()), is_dry_run)
}

pub(crate) fn delete_collection(api: &Api, request: &wire::DeleteCollectionRequest) -> Vec<RequestInfo> {
    let is_dry_run = request.options.as_ref().is_some_and(|options| !options.dry_run.is_empty());
    with_dry_run(of_target(api, Verb::DeleteCollection, request.target.as_ref()), is_dry_run)
}

fn with_dry_run(infos: Vec<RequestInfo>, is_dry_run: bool) -> Vec<RequestInfo> {
    with_query(infos, if is_dry_run { DRY_RUN } else { "" })
}

fn with_query(infos: Vec<RequestInfo>, query: &str) -> Vec<RequestInfo> {
    infos.into_iter().map(|info| RequestInfo { query: query.to_owned(), ..info }).collect()
}

fn commit(api: &Api, sent: Bytes) -> Result<Vec<RequestInfo>> {
    let wire::CommitRequest { writes, dry_run } = decode(sent)?;
    let infos = writes.iter().flat_map(|write| match &write.request {
        Some(wire::write::Request::Create(request)) => create(api, request),
        Some(wire::write::Request::Update(request)) => update(api, request, None),
        Some(wire::write::Request::Patch(request)) => patch(api, request),
        Some(wire::write::Request::Delete(request)) => delete(api, request),
        None => of_target(api, Verb::Update, None),
    });
    Ok(with_dry_run(infos.collect(), dry_run))
}

fn of_history(api: &Api, verb: Verb, target: Option<wire::Target>) -> Vec<RequestInfo> {
    let scope = super::history::scope(target);
    let read = history_reads::of_scope(api, &scope).filter(|_| verb == Verb::List);
    let target = core(history::RESOURCE, scope.namespace, String::new(), "");
    [info(verb, wire::Target { group: history::GROUP.to_owned(), ..target })].into_iter().chain(read).collect()
}

pub(crate) fn bind(request: &wire::BindRequest) -> Vec<RequestInfo> {
    let bindings = request.bindings.iter();
    bindings.map(|pod| info(Verb::Create, core("pods", pod.namespace.clone(), pod.name.clone(), "binding"))).collect()
}

fn session(subresource: &str, sent: Bytes) -> Result<Vec<RequestInfo>> {
    let start = match decode::<node::StreamRequest>(sent)?.input {
        Some(node::stream_request::Input::Start(start)) => start,
        _ => node::StreamStart::default(),
    };
    let container =
        start.target.iter().map(|target| ("container", &target.container)).filter(|(_, name)| !name.is_empty());
    let parameters = container.chain(start.command.iter().map(|word| ("command", word)));
    let pieces = parameters
        .flat_map(|(name, value)| ["&", name, "="].into_iter().chain(utf8_percent_encode(value, NON_ALPHANUMERIC)));
    let query: String = pieces.skip(1).flat_map(str::chars).take(QUERY_BYTES_MAX).collect();
    Ok(with_query(of_pod(Verb::Create, subresource, start.target), &query))
}

fn probe(_: &Api, sent: Bytes) -> Result<Vec<RequestInfo>> {
    let node::ProbeRequest { node, pod, .. } = decode(sent)?;
    Ok(if pod.is_some() { of_pod(Verb::Create, "exec", pod) } else { of_node(Verb::Create, "proxy", node) })
}

/// A target that does not exist is named as it was sent. Its request is refused.
fn of_target(api: &Api, verb: Verb, target: Option<&wire::Target>) -> Vec<RequestInfo> {
    let found = OwnedTarget::read(api, target.cloned());
    vec![info(verb, found.map_or_else(|_| target.cloned().unwrap_or_default(), OwnedTarget::into_wire))]
}

fn of_pod(verb: Verb, subresource: &str, container: Option<node::Container>) -> Vec<RequestInfo> {
    let node::Container { namespace, pod, .. } = container.unwrap_or_default();
    vec![info(verb, core("pods", namespace, pod, subresource))]
}

fn deleted_pod_logs(_: &Api, sent: Bytes) -> Result<Vec<RequestInfo>> {
    Ok(of_pod(Verb::Get, "log", decode::<node::DeletedPodLogsRequest>(sent)?.request.and_then(|logs| logs.target)))
}

fn list_usage(_: &Api, sent: Bytes) -> Result<Vec<RequestInfo>> {
    let request: node::ListUsageRequest = decode(sent)?;
    Ok(of_retained(request.kind(), request.selector))
}

fn list_traffic(_: &Api, sent: Bytes) -> Result<Vec<RequestInfo>> {
    let request: node::ListTrafficRequest = decode(sent)?;
    let (verb, [_, group, resource]) = node_history::traffic::access(&request)?;
    let target = core(resource, request.namespace, request.name, "");
    Ok(vec![info(verb, wire::Target { group: group.to_owned(), ..target })])
}

fn of_retained(kind: node::UsageKind, selector: Option<node::HistorySelector>) -> Vec<RequestInfo> {
    let selector = selector.unwrap_or_default();
    vec![info(node_history::verb(&selector), core(node_history::resource(kind), selector.namespace, selector.name, ""))]
}

fn of_node(verb: Verb, subresource: &str, name: String) -> Vec<RequestInfo> {
    vec![info(verb, core("nodes", String::new(), name, subresource))]
}

/// Named by the settings that it changes, separated by commas.
fn change_settings(_: &Api, sent: Bytes) -> Result<Vec<RequestInfo>> {
    let names: Vec<String> = decode::<cluster::ChangeSettingsRequest>(sent)?.values.into_keys().collect();
    Ok(of_cluster(Verb::Patch, "settings", names.join(",")))
}

/// An upgrade is named by the digests of its builds.
fn start_upgrade(_: &Api, sent: Bytes) -> Result<Vec<RequestInfo>> {
    let spec: cluster::UpgradeSpec = decode(sent)?;
    let digests: Vec<_> = spec.builds.into_iter().map(|build| build.file_sha256).collect();
    Ok(of_cluster(Verb::Create, if spec.dry_run { "upgradechecks" } else { "upgrades" }, digests.join(",")))
}

fn of_cluster(verb: Verb, resource: &str, name: String) -> Vec<RequestInfo> {
    vec![info(verb, wire::Target { group: revocation::GROUP.to_owned(), ..core(resource, String::new(), name, "") })]
}

fn of_revocation(verb: Verb, name: String) -> Vec<RequestInfo> {
    let name = name.parse::<revocation::Name>().map_or(name, |name| name.to_string());
    of_cluster(verb, revocation::RESOURCE, name)
}

fn core(resource: &str, namespace: String, name: String, subresource: &str) -> wire::Target {
    let (resource, subresource) = (resource.to_owned(), subresource.to_owned());
    wire::Target { group: String::new(), version: "v1".to_owned(), resource, namespace, name, subresource }
}

fn info(verb: Verb, target: wire::Target) -> RequestInfo {
    RequestInfo::of_target(verb, target)
}

#[cfg(test)]
mod tests {
    use std::{convert::Infallible, sync::Arc};

    use apiserver_request::testing::named;
    use apiserver_storage::testing::MemoryStore;
    use expect_test::expect;
    use futures::{StreamExt, stream};
    use proto::{Object, k8s::core::v1::Pod};

    use super::*;
    use crate::ApiOptions;

    fn api() -> Api {
        Api::new(ApiOptions::default(), Arc::new(MemoryStore::new()), process_runtime::clock::system())
    }

    fn target(resource: &str, name: &str) -> Option<wire::Target> {
        Some(wire::Target { version: String::new(), ..core(resource, "a".to_owned(), name.to_owned(), "") })
    }

    fn described(api: &Api, name: &str, message: &[u8]) -> Result<String> {
        let (_, describe) = method(&format!("/forestay.api.v1.Objects/{name}")).unwrap();
        let infos = describe(api, Bytes::copy_from_slice(message))?;
        Ok(infos.iter().map(|info| format!("{} {}\n", info.verb, info.path)).collect())
    }

    fn samples() -> [(&'static str, Vec<u8>); 6] {
        let set = |resource| wire::WatchSet { target: target(resource, ""), ..Default::default() };
        let list = |target| wire::ListRequest { target, ..Default::default() }.encode_to_vec();
        let object = Some(Object::of(&named("a", "web", Pod::default())));
        [
            ("Get", wire::GetRequest { target: target("pods", "web"), ..Default::default() }.encode_to_vec()),
            ("Create", wire::CreateRequest { object: object.clone(), ..Default::default() }.encode_to_vec()),
            ("UpdateStatus", wire::UpdateRequest { object, ..Default::default() }.encode_to_vec()),
            ("Watch", wire::WatchRequest { sets: vec![set("secrets"), set("nodes")] }.encode_to_vec()),
            // Protobuf merges the two targets.
            ("List", [list(target("secrets", "")), list(Some(wire::Target::default()))].concat()),
            ("Version", Vec::new()),
        ]
    }

    #[tokio::test]
    async fn requests_are_named_as_in_rest_however_they_are_encoded() {
        let api = api();
        expect![[r#"
            get /api/v1/namespaces/a/pods/web
            create /api/v1/namespaces/a/pods
            update /api/v1/namespaces/a/pods/web/status
            watch /api/v1/namespaces/a/secrets
            watch /api/v1/nodes
            list /api/v1/namespaces/a/secrets
            get /version
        "#]]
        .assert_eq(&samples().map(|(name, message)| described(&api, name, &message).unwrap()).concat());
    }

    #[tokio::test]
    async fn damaged_messages_are_described_or_refused() {
        let api = api();
        for (name, message) in &samples()[..5] {
            fuzzing::fuzz(&[message], &["\n\0", "\x12\x02\x1a\0"], |bytes| described(&api, name, bytes).is_ok());
        }
    }

    #[tokio::test]
    async fn too_many_entries_are_refused_before_they_are_decoded() {
        let api = api();
        for name in ["Bind", "Watch"] {
            assert_eq!(described(&api, name, &b"\n\0".repeat(4096)).unwrap().lines().count(), 4096);
            let refusal = described(&api, name, &b"\n\0".repeat(4097)).unwrap_err();
            assert!(refusal.message().starts_with("a call accepts at most 4096 bindings"), "{refusal}");
        }
        let owner_references = vec![Default::default(); 4097];
        let metadata = Some(proto::k8s::meta::v1::ObjectMeta { owner_references, ..Default::default() });
        let create =
            wire::CreateRequest { object: Some(Object { metadata, ..Object::default() }), ..Default::default() };
        assert_eq!(described(&api, "Create", &create.encode_to_vec()).unwrap_err().code(), 400);
    }

    /// Anybody could fill the memory.
    #[tokio::test(start_paused = true)]
    async fn large_and_slow_first_messages_are_refused() {
        let api = api();
        let refusal = async |first: &'static [u8], user: RequestContext| {
            let body = stream::iter([Ok::<_, Infallible>(first)]).chain(stream::pending());
            let mut request = Request::post("/forestay.api.v1.Objects/Create").body(Body::from_stream(body)).unwrap();
            let read = tokio::time::timeout(2 * FIRST_MESSAGE_TIMEOUT, read(&api, &mut request, &user)).await;
            read.expect("it does not wait for more").unwrap_err().code()
        };
        // The lengths are 64 KiB and 3 MiB, and a byte more.
        assert_eq!(refusal(b"\0\0\x01\0\0", RequestContext::anonymous()).await, 504);
        assert_eq!(refusal(b"\0\0\x01\0\x01", RequestContext::anonymous()).await, 413);
        assert_eq!(refusal(b"\0\0\x30\0\0", RequestContext::apiserver()).await, 504);
        assert_eq!(refusal(b"\0\0\x30\0\x01", RequestContext::apiserver()).await, 413);
    }
}
