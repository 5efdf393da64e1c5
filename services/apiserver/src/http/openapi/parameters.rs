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
const ALPHA: &str = "Has no effect: Kubernetes has it behind a feature gate that is off.";

/// Name, type and description.
#[rustfmt::skip]
const PARAMETERS: &[(&str, &str, &str)] = &[
    ("allowWatchBookmarks", "boolean", "Whether a watch sends BOOKMARK events, which have only a new resourceVersion."),
    ("command", "string", "The program to run, then its arguments, each as a parameter of this name."),
    ("container", "string", "The container; by default the only one, or that of the annotation kubectl.kubernetes.io/default-container."),
    ("continue", "string", "The continue value of the previous page's metadata. The other parameters must be the same."),
    ("dryRun", "string", "All: the request is processed, but nothing is stored."),
    ("fieldManager", "string", "The name under which managedFields records the changed fields."),
    ("fieldSelector", "string", "Only objects with these field values: status.phase=Running,spec.nodeName!=n1."),
    ("fieldValidation", "string", "The result of unknown or duplicate fields: an error (Strict), a warning (Warn, the default) or nothing (Ignore)."),
    ("follow", "boolean", "Whether to stream new lines as they are written."),
    ("force", "boolean", "Server-side apply: takes over fields that another manager owns."),
    ("gracePeriodSeconds", "integer", "Seconds until the object is removed; 0 removes it at once. Defaults to the object's own grace period."),
    (UNSAFE_DELETE, "boolean", ALPHA),
    ("insecureSkipTLSVerifyBackend", "boolean", "Has no effect: the kubelet's certificate is always verified."),
    ("labelSelector", "string", "Only objects with these labels: app=web,tier!=test."),
    ("limit", "integer", "The maximum number of objects per page. If there are more, the list's metadata has a continue value."),
    ("limitBytes", "integer", "Ends the log after this many bytes."),
    ("orphanDependents", "boolean", "Older form of propagationPolicy: true is Orphan."),
    ("path", "string", "Has no effect: the rest of the URL's path is the path of the request."),
    ("ports", "integer", "Ports of the pod, for a WebSocket without SPDY."),
    ("pretty", "string", "true: the JSON has line breaks and indentation."),
    ("previous", "boolean", "Whether to return the log of the previous container instance."),
    ("propagationPolicy", "string", "What happens to objects that this one owns: deleted before it (Foreground), after it (Background), or kept (Orphan)."),
    ("resourceVersion", "string", "The version to read or to watch from; 0 for any."),
    ("resourceVersionMatch", "string", "Whether a list has exactly that version (Exact), or at least that version (NotOlderThan)."),
    ("sendInitialEvents", "boolean", "Whether a watch begins with the objects that exist, followed by an annotated bookmark."),
    ("shardSelector", "string", ALPHA),
    ("sinceSeconds", "integer", "Only lines newer than this many seconds."),
    ("stderr", "boolean", "Whether the client gets the standard error."),
    ("stdin", "boolean", "Whether the client sends standard input."),
    ("stdout", "boolean", "Whether the client gets the standard output."),
    ("stream", "string", ALPHA),
    ("tailLines", "integer", "The number of lines to return from the end of the log."),
    ("timeoutSeconds", "integer", "Ends a watch after this time."),
    ("timestamps", "boolean", "Whether each line begins with a timestamp."),
    ("tty", "boolean", "Whether the command gets a terminal."),
    ("watch", "boolean", "Sends changes as they happen, in place of a list."),
];

/// Parameters that are a part of the path.
const IN_PATH: [(&str, &str); 3] = [
    ("name", "The name of the object."),
    ("namespace", "The namespace of the object."),
    ("path", "The path of the request at the pod, service or node."),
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
