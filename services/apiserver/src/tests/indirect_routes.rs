//! The second half of `routes.txt`: each indirect route to an object is compared with the direct request. It must need at least
//! the same permission, have the same audit event, and take a seat.

use std::fmt::Write;

use apiserver_request::{GroupVersionKind, user::is_anonymous, verbs::Verb};
use http::request::Builder;
use http_body_util::BodyExt;
use proto::forestay::api::v1::{self as api, write::Request};

use super::{
    routes::{NAME, audited as event_of, grant, objects_call},
    wire::{Answer, Audited, framed, grpc, rest, user},
    *,
};
use crate::grpc::PREFIX_BYTES;

const RESOURCES: [(&str, &str); 5] = [
    ("", "secrets"),
    ("", "pods"),
    ("", "services"),
    ("example.com", "bindings"),
    ("storage.k8s.io", "storageclasses"),
];

/// The methods or paths that do the same as the `direct` message, with their bodies. The object is always their second part.
fn routes(verb: Verb, target: &api::Target, direct: &[u8]) -> Vec<(String, Vec<u8>)> {
    let (direct, same) = (&direct[PREFIX_BYTES..], || Some(target.clone()));
    let write = match verb {
        Verb::Create if target.subresource == "binding" => {
            let binding = api::PodBinding {
                namespace: "default".into(),
                name: NAME.into(),
                node: NAME.into(),
                uid: String::new(),
            };
            return vec![("Objects/Bind".into(), framed(&api::BindRequest { bindings: vec![binding; 2] }))];
        }
        Verb::Get | Verb::List => {
            let api::Target { group, resource, name, .. } = target;
            let path = format!(
                "/apis/forestay.dev/v1/namespaces/default/changes?group={group}&resource={resource}&name={name}"
            );
            return vec![
                ("History/List".into(), framed(&api::ListChangesRequest { target: same(), ..Default::default() })),
                ("History/GetPast".into(), framed(&api::GetPastRequest { target: same(), time: i64::MAX })),
                (format!("{path}&at=2999-01-01T00:00:00Z"), Vec::new()),
                (path, Vec::new()),
            ];
        }
        Verb::Watch => {
            let set = api::WatchSet { target: same(), ..Default::default() };
            return vec![("Objects/Watch".into(), framed(&api::WatchRequest { sets: vec![set; 2] }))];
        }
        Verb::Create => Request::Create(Message::decode(direct).unwrap()),
        Verb::Update => Request::Update(Message::decode(direct).unwrap()),
        Verb::Patch => Request::Patch(Message::decode(direct).unwrap()),
        Verb::Delete => Request::Delete(Message::decode(direct).unwrap()),
        Verb::DeleteCollection => return Vec::new(),
    };
    // The first write looks like a connection, which takes no seat.
    let log = Some(api::Target { subresource: "log".into(), ..target.clone() });
    let writes = [Request::Delete(api::DeleteRequest { target: log, options: None }), write];
    let writes = writes.map(|write| api::Write { request: Some(write) }).into();
    vec![("Transactions/Commit".into(), framed(&api::CommitRequest { writes, dry_run: false }))]
}

fn request(id: &str, route: &str) -> Builder {
    if route.starts_with('/') { rest(id, "GET", route) } else { grpc(id, &format!("forestay.api.v1.{route}")) }
}

/// Returns the code of the second part, or that of the whole request.
async fn send(server: &Server, user: &RequestContext, id: &str, route: &str, body: Vec<u8>) -> i32 {
    let response = server.answer_as(user.clone(), request(id, route).body(body.into()).unwrap()).await;
    assert!(response.headers().contains_key("x-kubernetes-pf-prioritylevel-uid"), "{id} took no seat");
    if !matches!(route, "Transactions/Commit" | "Objects/Bind") {
        return Answer::of(response).await.code.into();
    }
    let message = response.collect().await.unwrap().to_bytes().slice(PREFIX_BYTES..);
    match route {
        "Objects/Bind" => api::BindResponse::decode(message).unwrap().results[1].code,
        _ => api::CommitResponse::decode(message).unwrap().results[1]
            .failure
            .as_ref()
            .map_or(424, |failure| failure.code),
    }
}

/// The indirect routes on which the user gets past authorization.
async fn compare(audited: &mut Audited, user: &RequestContext, verb: Verb, target: &api::Target) -> Vec<String> {
    let server = audited.cluster.server.clone();
    let info = server.api().find(&target.group, &target.resource).unwrap();
    let kind = server.api().kind_of(info, &target.subresource).unwrap_or(GroupVersionKind::of(info));
    let (method, direct) = objects_call(verb, target, kind);
    let (expected, mut allowed) = (format!("{} {}", user.user, event_of(verb, target)), Vec::new());
    for (route, body) in routes(verb, target, &direct) {
        let id = format!("{expected} {route}");
        let code = send(&server, user, &id, &route, body).await;
        let has_one_event = is_anonymous(user) || (verb == Verb::Watch && code != 200);
        if has_one_event {
            assert!(!audited.event(&id).await.ends_with(" 200"), "{id}");
        } else {
            assert_eq!(audited.event(&format!("{id}-1")).await, format!("{expected} {code}"));
        }
        let shown = if route.starts_with('/') { "REST".to_owned() } else { route };
        allowed.extend((!matches!(code, 401 | 403)).then_some(shown));
    }
    let code = send(&server, user, &expected, &format!("Objects/{method}"), direct).await;
    assert!(allowed.is_empty() || !matches!(code, 401 | 403), "{expected} is forbidden, but not through {allowed:?}");
    allowed.dedup();
    allowed
}

pub(super) async fn table(audited: &mut Audited) -> String {
    for (name, resource) in [
        ("role-on-changes", "changes"),
        ("role-on-secrets", "secrets"),
        ("role-on-changes-and-secrets", "changes"),
        ("role-on-changes-and-secrets", "secrets"),
    ] {
        grant(&audited.cluster, name, "*", resource).await;
    }
    let names = ["no-role", "role-on-binding", "role-on-changes", "role-on-secrets", "role-on-changes-and-secrets"];
    let others = [RequestContext::anonymous(), user(&format!("system:node:{NAME}"), &["system:nodes"])];
    let mut table = "\n# Indirect routes that get past authorization.\n".to_owned();
    for user in others.into_iter().chain(names.map(|name| user(name, &[]))) {
        writeln!(table, "\n{}", user.user).unwrap();
        let verbs = RESOURCES.into_iter().flat_map(|resource| Verb::ALL.map(|verb| (resource, "", verb)));
        for ((group, resource), subresource, verb) in verbs.chain([(("", "pods"), "binding", Verb::Create)]) {
            let is_named =
                matches!(verb, Verb::Get | Verb::Update | Verb::Patch | Verb::Delete) || !subresource.is_empty();
            let target = api::Target {
                group: group.into(),
                version: "v1".into(),
                resource: resource.into(),
                subresource: subresource.into(),
                namespace: if resource == "storageclasses" { "" } else { "default" }.into(),
                name: if is_named { NAME } else { "" }.into(),
            };
            let allowed = compare(audited, &user, verb, &target).await;
            if !allowed.is_empty() {
                writeln!(table, "    {}: {}", event_of(verb, &target), allowed.join(" ")).unwrap();
            }
        }
    }
    table
}
