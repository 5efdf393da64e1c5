//! The parameters of requests, with one meaning everywhere.

use serde_json::{Value, json};

pub const WRITE: &[&str] = &["dryRun", "fieldManager", "fieldValidation"];
pub const DELETE: &[&str] = &["dryRun", "gracePeriodSeconds", UNSAFE_DELETE, "orphanDependents", "propagationPolicy"];
#[rustfmt::skip]
pub const LIST: &[&str] = &[
    "continue", "fieldSelector", "labelSelector", "limit", "resourceVersion", "resourceVersionMatch", "sendInitialEvents",
    "shardSelector", "timeoutSeconds",
];
pub const WATCH: &[&str] = &["allowWatchBookmarks", "watch"];
#[rustfmt::skip]
pub const LOG: &[&str] = &[
    "container", "follow", "insecureSkipTLSVerifyBackend", "limitBytes", "previous", "sinceSeconds", "stream", "tailLines",
    "timestamps",
];

const UNSAFE_DELETE: &str = "ignoreStoreReadErrorWithClusterBreakingPotential";
/// Generated clients have these parameters all the same.
const ALPHA: &str = "Has no effect: the corresponding Kubernetes feature gate is disabled.";

/// Name, type and description.
#[rustfmt::skip]
const PARAMETERS: &[(&str, &str, &str)] = &[
    ("allowWatchBookmarks", "boolean", "Whether a watch sends BOOKMARK events, which contain only a new resourceVersion."),
    ("command", "string", "The command to run. Repeat this parameter for each argument."),
    ("container", "string", "The container name. Defaults to the only container, or the one named by the annotation kubectl.kubernetes.io/default-container."),
    ("continue", "string", "The continue token from the previous page's metadata. The other parameters must remain unchanged."),
    ("dryRun", "string", "If set to All, the request is processed, but nothing is stored."),
    ("fieldManager", "string", "The name under which managedFields records the changed fields."),
    ("fieldSelector", "string", "Selects objects by field, such as status.phase=Running,spec.nodeName!=n1."),
    ("fieldValidation", "string", "How to handle unknown or duplicate fields: fail (Strict), warn (Warn, the default) or ignore them (Ignore)."),
    ("follow", "boolean", "Whether to stream new lines as they are written."),
    ("force", "boolean", "Whether server-side apply takes ownership of fields owned by another manager."),
    ("gracePeriodSeconds", "integer", "The number of seconds before the object is removed; 0 removes it immediately. Defaults to the object's own grace period."),
    (UNSAFE_DELETE, "boolean", ALPHA),
    ("insecureSkipTLSVerifyBackend", "boolean", "Has no effect: the kubelet's certificate is always verified."),
    ("labelSelector", "string", "Selects objects by label, such as app=web,tier!=test."),
    ("limit", "integer", "The maximum number of objects per page. If there are more, the list's metadata includes a continue token."),
    ("limitBytes", "integer", "The maximum number of log bytes to return."),
    ("orphanDependents", "boolean", "The legacy form of propagationPolicy, where true means Orphan."),
    ("path", "string", "Has no effect: the request path is taken from the rest of the URL."),
    ("ports", "integer", "The pod ports to forward when using a WebSocket without SPDY."),
    ("pretty", "string", "If true, the JSON output is pretty-printed."),
    ("previous", "boolean", "Whether to return the log of the previous container instance."),
    ("propagationPolicy", "string", "Whether this object's dependents are deleted before it (Foreground), deleted after it (Background), or kept (Orphan)."),
    ("resourceVersion", "string", "The resource version at which to read or start watching; 0 means any version."),
    ("resourceVersionMatch", "string", "Whether the list must match resourceVersion exactly (Exact) or be at least as recent (NotOlderThan)."),
    ("sendInitialEvents", "boolean", "Whether a watch begins with the existing objects, followed by an annotated bookmark."),
    ("shardSelector", "string", ALPHA),
    ("sinceSeconds", "integer", "Returns only lines written in the last N seconds, where N is this value."),
    ("stderr", "boolean", "Whether the client receives standard error."),
    ("stdin", "boolean", "Whether the client sends standard input."),
    ("stdout", "boolean", "Whether the client receives standard output."),
    ("stream", "string", ALPHA),
    ("tailLines", "integer", "The number of lines to return from the end of the log."),
    ("timeoutSeconds", "integer", "The maximum duration of a watch, in seconds."),
    ("timestamps", "boolean", "Whether each line begins with a timestamp."),
    ("tty", "boolean", "Whether to allocate a terminal for the command."),
    ("watch", "boolean", "Streams changes as they happen instead of returning a list."),
];

/// Parameters that are a part of the path.
const IN_PATH: [(&str, &str); 3] = [
    ("name", "The name of the object."),
    ("namespace", "The namespace of the object."),
    ("path", "The path to request from the pod, service or node."),
];

/// A parameter of the query.
pub fn query(name: &str) -> Value {
    let (_, kind, description) =
        PARAMETERS.iter().find(|(known, ..)| *known == name).expect("every parameter is listed");
    json!({
        "name": name,
        "in": "query",
        "description": description,
        "schema": { "type": kind, "uniqueItems": true },
    })
}

/// The parameters of all operations at a path, by name: those in it, and these of the query.
pub fn of_path(path: &str, shared: &[&str]) -> Value {
    let mut all: Vec<Value> = in_path(path).chain(shared.iter().copied().map(query)).collect();
    all.sort_by(|a, b| a["name"].as_str().cmp(&b["name"].as_str()));
    all.into()
}

/// The parameters in a path: `/api/v1/nodes/{name}`.
fn in_path(path: &str) -> impl Iterator<Item = Value> {
    IN_PATH.iter().filter(move |(name, _)| path.contains(&format!("{{{name}}}"))).map(|(name, description)| {
        json!({
            "name": name,
            "in": "path",
            "description": description,
            "required": true,
            "schema": { "type": "string", "uniqueItems": true },
        })
    })
}
