//! What a request asks for: verb, resource, namespace, name. Audit, fairness, metrics and the REST routes all read this one.
//!
//! Paths are read by their form alone, whether the resource exists or not. `grpc::request` reads the same from messages.

use std::borrow::Cow;

use apiserver_request::{
    percent::percent_decoded,
    verbs::{CONNECTIONS, Verb},
};
use apiserver_verbs::history;
use http::{Method, Uri};
use proto::forestay::api::v1 as wire;
use smallvec::SmallVec;

use crate::query::Query;

/// What follows a namespace in a path and is no resource in it.
const NAMESPACE_SUBRESOURCES: [&str; 2] = ["status", "finalize"];
/// `/apis/GROUP/VERSION/watch/namespaces/NAMESPACE/RESOURCE/NAME/SUBRESOURCE`
const SEGMENTS_MAX: usize = 9;
/// The subresource of a node as which its tunnels are audited.
pub const TUNNEL: &str = "tunnel";
/// The [`RequestInfo::query`] of a dry run.
pub const DRY_RUN: &str = "dryRun=All";

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RequestInfo {
    /// "get", "list", "watch", "create", "update", "patch", "delete", "deletecollection"; for other paths the HTTP method in
    /// lower case.
    pub verb: String,
    /// Without the query.
    pub path: String,
    /// False for health, discovery, metrics and the like; the following fields are empty then.
    pub is_resource: bool,
    pub group: String,
    pub version: String,
    pub resource: String,
    pub subresource: String,
    /// Of a Namespace itself: its name.
    pub namespace: String,
    pub name: String,
    /// Most objects that a list without selectors returns; 0 for all.
    pub limit: u64,
    /// What follows the subresource in the path, as it was sent.
    pub remainder: String,
    /// Of a gRPC request: the audited query parameters of the same request in REST.
    pub query: String,
    /// The gRPC method cannot open a connection, whatever subresource its target names.
    pub is_object_call: bool,
}

impl RequestInfo {
    /// Reads a REST request.
    pub fn of_rest(method: &Method, uri: &Uri) -> Self {
        Self::of_resource(method, uri).unwrap_or_else(|| Self::of_path(&method.as_str().to_lowercase(), uri.path()))
    }

    /// A request that is about no resource.
    pub fn of_path(verb: &str, path: &str) -> Self {
        Self { verb: verb.to_owned(), path: path.to_owned(), ..Self::default() }
    }

    /// With the path of the same request in REST.
    pub fn of_target(verb: Verb, target: wire::Target) -> Self {
        let wire::Target { group, version, resource, mut namespace, name, subresource } = target;
        let mut path = if group.is_empty() { format!("/api/{version}") } else { format!("/apis/{group}/{version}") };
        let scope = if namespace.is_empty() { "" } else { "namespaces" };
        for part in [scope, &namespace, &resource, &name, &subresource].into_iter().filter(|part| !part.is_empty()) {
            path.push('/');
            path.push_str(part);
        }
        if group.is_empty() && resource == "namespaces" {
            namespace.clone_from(&name);
        }
        let verb = verb.as_str().to_owned();
        Self {
            verb,
            path,
            is_resource: true,
            group,
            version,
            resource,
            subresource,
            namespace,
            name,
            ..Default::default()
        }
    }

    fn of_resource(method: &Method, uri: &Uri) -> Option<Self> {
        let path = uri.path();
        let sent = || path.split('/').skip(1).take(SEGMENTS_MAX);
        let decoded: SmallVec<[Cow<'_, str>; SEGMENTS_MAX]> = sent()
            .take_while(|part| !part.is_empty())
            .map_while(|part| {
                if part.contains('%') { percent_decoded(part).map(Cow::Owned) } else { Some(Cow::Borrowed(part)) }
            })
            .collect();
        let segments: SmallVec<[&str; SEGMENTS_MAX]> = decoded.iter().map(|part| &**part).collect();
        let (group, version, parts) = match segments.as_slice() {
            ["api", version, parts @ ..] => ("", *version, parts),
            ["apis", group, version, parts @ ..] => (*group, *version, parts),
            _ => return None,
        };
        let (has_watch_prefix, parts) = match parts {
            ["watch", rest @ ..] if !rest.is_empty() => (true, rest),
            _ => (false, parts),
        };
        let (mut namespace, parts) = match parts {
            ["namespaces", _, part] if group.is_empty() && NAMESPACE_SUBRESOURCES.contains(part) => ("", parts),
            ["namespaces", namespace, rest @ ..] if !rest.is_empty() => (*namespace, rest),
            _ => ("", parts),
        };
        let part = |index: usize| parts.get(index).copied().unwrap_or_default();
        let (resource, name, subresource) = (*parts.first()?, part(1), part(2));
        let used = segments.len() - parts.len().saturating_sub(3);
        let remainder = path.get(sent().take(used).map(|part| part.len() + 1).sum::<usize>()..)?;
        if subresource.is_empty() && !matches!(remainder, "" | "/") {
            return None;
        }
        if group.is_empty() && resource == "namespaces" {
            // A Namespace is in no other one.
            namespace = Some(name).filter(|_| namespace.is_empty())?;
        }
        let query = uri.query().and_then(|_| Query::of(uri).ok()).unwrap_or_default();
        let verb = match *method {
            Method::GET | Method::HEAD if has_watch_prefix => "watch",
            _ if has_watch_prefix => return None,
            Method::GET | Method::HEAD if subresource.is_empty() && query.boolean("watch") == Some(true) => "watch",
            Method::GET | Method::HEAD if name.is_empty() => "list",
            Method::GET | Method::HEAD => "get",
            Method::POST => "create",
            Method::PUT => "update",
            Method::PATCH => "patch",
            Method::DELETE if name.is_empty() => "deletecollection",
            Method::DELETE => "delete",
            _ => "",
        };
        Some(Self {
            is_resource: true,
            group: group.to_owned(),
            version: version.to_owned(),
            resource: resource.to_owned(),
            subresource: subresource.to_owned(),
            namespace: namespace.to_owned(),
            name: name.to_owned(),
            limit: limit(&query),
            remainder: remainder.to_owned(),
            ..Self::of_path(verb, path)
        })
    }

    /// Whether the request may last: it has no place among those that are limited in number.
    pub fn is_long_running(&self) -> bool {
        let is_tunnel = self.group.is_empty() && self.resource == "nodes" && self.subresource == TUNNEL;
        let is_connection = is_tunnel || (self.is_resource && CONNECTIONS.contains(&self.subresource.as_str()));
        self.is_watch() || (is_connection && !self.is_object_call)
    }

    pub fn is_history(&self) -> bool {
        self.group == history::GROUP
            && self.version == "v1"
            && self.resource == history::RESOURCE
            && self.name.is_empty()
    }

    pub fn is_watch(&self) -> bool {
        self.is_resource && self.verb == "watch"
    }

    pub fn is_mutating(&self) -> bool {
        !matches!(self.verb.as_str(), "get" | "list" | "watch" | "head" | "options")
    }
}

/// Selectors read all objects, whatever the limit.
fn limit(query: &Query) -> u64 {
    if query.get("labelSelector").or(query.get("fieldSelector")).is_some() {
        return 0;
    }
    query.get("limit").and_then(|limit| limit.parse().ok()).unwrap_or(0)
}

#[cfg(test)]
mod tests {
    use expect_test::expect;

    use super::*;

    fn shown(info: &RequestInfo) -> String {
        let RequestInfo { verb, path, group, version, resource, subresource, namespace, name, .. } = info;
        let what = format!("{resource}.{version}.{group} {namespace}/{name} {subresource}");
        let lasts = if info.is_long_running() { " lasts" } else { "" };
        format!("{verb} {}{lasts}\n", if info.is_resource { what.trim_end() } else { path })
    }

    #[test]
    fn rest_requests_are_read_by_their_form() {
        let requests = [
            ("GET", "/api/v1/namespaces/a/pods?limit=5"),
            ("GET", "/api/v1/namespaces/a/pods?watch=true"),
            ("GET", "/api/v1/pods?watch=0"),
            ("GET", "/api/v1/watch/pods"),
            ("GET", "/api/v1/namespaces/a/pods/web/log"),
            ("GET", "/api/v1/namespaces/a"),
            ("PUT", "/api/v1/namespaces/a/status"),
            ("PATCH", "/apis/apps/v1/namespaces/a/deployments/web/scale"),
            ("DELETE", "/apis/example.com/v1/namespaces/a/widgets"),
            ("POST", "/api/v1/nodes/n%31/proxy/metrics"),
            ("GET", "/apis/apps/v1"),
            ("GET", "/metrics"),
            ("GET", "/%61pi/v1/n%61mespaces/a/secrets"),
            ("GET", "/api/v1/secrets?w%61tch=1"),
            ("GET", "/api/v1/secrets?watch=False"),
            ("GET", "/api/v1/namespaces/a/secrets/s?watch"),
            ("GET", "/apis/example.com/v1/namespaces/a/status"),
            ("DELETE", "/api/v1/watch/namespaces/a/pods/web"),
        ];
        let shown =
            requests.map(|(method, uri)| shown(&RequestInfo::of_rest(&method.parse().unwrap(), &uri.parse().unwrap())));
        expect![[r#"
            list pods.v1. a/
            watch pods.v1. a/ lasts
            list pods.v1. /
            watch pods.v1. / lasts
            get pods.v1. a/web log lasts
            get namespaces.v1. a/a
            update namespaces.v1. a/a status
            patch deployments.v1.apps a/web scale
            deletecollection widgets.v1.example.com a/
            create nodes.v1. /n1 proxy lasts
            get /apis/apps/v1
            get /metrics
            list secrets.v1. a/
            watch secrets.v1. / lasts
            list secrets.v1. /
            watch secrets.v1. a/s lasts
            list status.v1.example.com a/
            delete /api/v1/watch/namespaces/a/pods/web
        "#]]
        .assert_eq(&shown.concat());
    }
}
