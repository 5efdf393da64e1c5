//! Damaged requests are refused or read, without a panic and within limits of time and memory.

use std::fs;

use apiserver_request::{FieldValidation, GroupVersionKind};
use apiserver_storage::ContinueToken;
use bytes::Bytes;
use fuzzing::fuzz;

use super::{accept, body, path};
use crate::query;

fn text(bytes: &[u8]) -> &str {
    std::str::from_utf8(bytes).unwrap_or_default()
}

#[test]
fn paths_and_queries_are_parsed_or_refused() {
    let paths = [
        "/api/v1/namespaces/default/pods/web/exec",
        "/api/v1/namespaces/default/services/https:web:443/proxy/a//b%2Fc",
        "/apis/rbac.authorization.k8s.io/v1/watch/clusterroles/system%3Anode",
        "/openapi/v3/apis/apps/v1",
    ];
    fuzz(&paths, &["%2e%2e", "/../", "//", "%", "%00", "/proxy", "namespaces/", "/status"], |bytes| {
        path::parse(text(bytes), &path::resource).is_some()
    });
    let queries = [
        "limit=500&continue=abc%3D&labelSelector=app%3Dweb",
        "watch=1&resourceVersion=7&allowWatchBookmarks=true&timeoutSeconds=300",
        "watch=1&sendInitialEvents=true&resourceVersionMatch=NotOlderThan",
        "dryRun=All&fieldManager=kubectl&fieldValidation=Strict",
    ];
    fuzz(&queries, &["&", "=", "%", "+", "limit=", "watch", "dryRun=All&"], |bytes| {
        let Ok(uri) = format!("/api/v1/pods?{}", String::from_utf8_lossy(bytes)).parse() else { return false };
        let Ok(query) = query::Query::of(&uri) else { return false };
        query::list_or_watch(&query, false).is_ok() && query.write_options("", Default::default()).is_ok()
    });
}

#[test]
fn continue_tokens_are_decoded_or_refused() {
    let token = ContinueToken { revision: 42, last: "/registry/pods/default/web".to_owned() };
    fuzz(&[token.encode()], &["=", "-", "_", "ZjE6"], |bytes| {
        ContinueToken::decode(text(bytes)).is_some_and(|token| ContinueToken::decode(&token.encode()) == Some(token))
    });
    // What a client makes up itself.
    fuzz(&["f1:42:/registry/pods/a"], &[":", "f1:", "-"], |bytes| {
        let encoded = base64::Engine::encode(&base64::prelude::BASE64_URL_SAFE_NO_PAD, bytes);
        ContinueToken::decode(&encoded).is_some_and(|token| token.revision >= 0)
    });
}

#[test]
fn bodies_are_decoded_or_refused() {
    let kind = GroupVersionKind::of(path::resource("apps", "v1", "deployments").unwrap());
    let manifests = fs::read_to_string("../../tests/cluster/tests/data/every-kind.yaml").unwrap();
    let deployments: Vec<&str> =
        manifests.split("\n---\n").filter(|text| text.lines().any(|line| line == "kind: Deployment")).collect();
    let words = ["managedFields: []", "&a [*a]", "<<: ", "!!binary ", "\n---\n", "\"\": ", "null", "{}"];
    fuzz(&deployments, &words, |bytes| {
        let body = Bytes::copy_from_slice(bytes);
        let read = |media_type| body::object(Some(media_type), &body, kind, FieldValidation::Warn);
        let _ = (read(accept::JSON), read(accept::PROTOBUF), body::options(None, &body, "DeleteOptions"));
        read(accept::YAML).is_ok()
    });
}

#[test]
fn accept_headers_are_negotiated_or_refused() {
    let headers = [
        "application/json;as=Table;v=v1;g=meta.k8s.io,application/json",
        "application/vnd.kubernetes.protobuf;q=0.5, */*;q=0.1",
    ];
    fuzz(&headers, &[";q=", "NaN", ",", ";as=", "inf", "*/*"], |bytes| {
        let header = Some(text(bytes));
        accept::discovery(header);
        accept::negotiate_without_table(header).is_ok() | accept::negotiate_for_custom(header).is_ok()
    });
}
