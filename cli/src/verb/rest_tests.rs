//! Tests of what commands do over REST, `--raw` and the kinds of other API servers, and of subresources.

use std::{
    convert::Infallible,
    sync::{Arc, Mutex},
};

use expect_test::expect;
use http::{Request, Response};
use http_body_util::BodyExt as _;
use hyper::{body::Incoming, server::conn::http2, service::service_fn};
use hyper_util::rt::{TokioExecutor, TokioIo};
use serde_json::json;

use super::fixture::Fixture;

type Writes = Arc<Mutex<Vec<String>>>;

const SHIPS: &str = "/apis/sea.test/v1/namespaces/default/ships";

/// Another API server has the ship "knot".
async fn answer(request: Request<Incoming>, writes: Writes) -> Result<Response<String>, Infallible> {
    let (request, body) = request.into_parts();
    let (path, query) = (request.uri.path(), request.uri.query().unwrap_or_default());
    let meta = json!({"name": "knot", "namespace": "default", "resourceVersion": "5"});
    let ship = |sails: u32| json!({"apiVersion": "sea.test/v1", "kind": "Ship", "metadata": meta, "sails": sails});
    let (code, answer) = match path.strip_prefix(SHIPS).unwrap_or(path) {
        _ if request.method != "GET" => {
            let body = String::from_utf8(body.collect().await.unwrap().to_bytes().to_vec()).unwrap();
            writes.lock().unwrap().push(
                format!("{} {} {body}", request.method, request.uri.path_and_query().unwrap()).replace(SHIPS, "ships"),
            );
            (200, ship(3))
        }
        "/apis" => (200, json!({"groups": [{"versions": [{"groupVersion": "sea.test/v1"}]}]})),
        "/apis/sea.test/v1" => {
            let ships = json!({"name": "ships", "kind": "Ship", "namespaced": true, "shortNames": ["sh"]});
            (200, json!({"resources": [ships, {"name": "ships/status", "kind": "Ship"}]}))
        }
        "" | "/knot" if request.headers["accept"].to_str().unwrap().contains("as=Table") => {
            let rows = json!([{"cells": ["knot", 2], "object": {"metadata": meta}}]);
            (200, json!({"columnDefinitions": [{"name": "Name"}, {"name": "Sails"}], "rows": rows}))
        }
        "" if query.starts_with("watch=true") => (200, json!({"type": "MODIFIED", "object": ship(4)})),
        "" => (
            200,
            json!({"apiVersion": "sea.test/v1", "kind": "ShipList", "metadata": {"resourceVersion": "5"}, "items": [{"metadata": meta}]}),
        ),
        "/knot" => (200, ship(2)),
        _ => (404, json!({"kind": "Status", "code": 404, "reason": "NotFound", "message": "there is none"})),
    };
    Ok(Response::builder().status(code).body(format!("{answer}\n")).unwrap())
}

async fn fixture() -> (Fixture, Writes) {
    let (mut fixture, writes) = (Fixture::new().await, Writes::default());
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    fixture.rest = Some(format!("http://{}", listener.local_addr().unwrap()));
    let recorded = writes.clone();
    tokio::spawn(async move {
        while let Ok((stream, _)) = listener.accept().await {
            let writes = recorded.clone();
            let service = service_fn(move |request| answer(request, writes.clone()));
            tokio::spawn(http2::Builder::new(TokioExecutor::new()).serve_connection(TokioIo::new(stream), service));
        }
    });
    (fixture, writes)
}

#[tokio::test]
async fn kinds_of_other_servers_are_read() {
    let (fixture, _) = fixture().await;
    for (line, expected) in [
        ("get sh", "NAME   SAILS\nknot   2\n"),
        ("get ships -o name", "ship.sea.test/knot\n"),
        ("get ship knot -o jsonpath={.sails}", "2"),
        ("get ship other", "stderr: Error from server (NotFound): there is none\nexit code 1\n"),
        ("wait ship/knot --for=jsonpath={.sails}=4", "ship.sea.test/knot condition met\n"),
        ("api-resources --api-group=sea.test -o name", "ships.sea.test\n"),
    ] {
        assert_eq!(fixture.run(line).await, expected, "{line}");
    }
    assert!(fixture.run("api-versions").await.contains("\nsea.test/v1\n"));
}

#[tokio::test]
async fn kinds_of_other_servers_are_written() {
    let (fixture, writes) = fixture().await;
    let file = fixture.file("ship.yaml", "{apiVersion: sea.test/v1, kind: Ship, metadata: {name: knot}, sails: 3}");
    for line in ["create --dry-run=server -f", "replace -f", "apply --server-side --force-conflicts -f", "delete -f"] {
        let output = fixture.run(&format!("{line} {file}")).await;
        assert!(output.starts_with("ship.sea.test") && !output.contains("stderr"), "{line}: {output}");
    }
    let writes = writes.lock().unwrap().clone();
    let requests: Vec<&str> = writes.iter().map(|write| write.split(" {").next().unwrap()).collect();
    expect![[r#"
        POST ships?dryRun=All&fieldManager=stay
        PUT ships/knot?fieldManager=stay
        PATCH ships/knot?fieldManager=kubectl&force=true
        DELETE ships/knot"#]]
    .assert_eq(&requests.join("\n"));
    assert!(writes[..3].iter().all(|write| write.contains(r#""sails":3"#) && write.contains(r#""kind":"Ship""#)));
}

#[tokio::test]
async fn raw_requests_send_and_print_bytes_as_they_are() {
    let (fixture, writes) = fixture().await;
    assert!(fixture.run("get --raw /apis").await.starts_with(r#"{"groups":"#));
    assert_eq!(fixture.run("get --raw /x").await, "stderr: Error from server (NotFound): there is none\nexit code 1\n");
    let file = fixture.file("body", "any");
    for verb in ["create", "replace", "delete"] {
        assert!(fixture.run(&format!("{verb} --raw /x?a=b -f {file}")).await.contains(r#""sails":3"#));
        let refused = fixture.run(&format!("{verb} --raw /x --dry-run=server -f {file}")).await;
        assert!(refused.contains("--raw and --dry-run are mutually exclusive"), "{refused}");
    }
    assert_eq!(*writes.lock().unwrap(), ["POST /x?a=b any", "PUT /x?a=b any", "DELETE /x?a=b any"]);
}

#[tokio::test]
async fn a_subresource_is_printed_as_its_own_kind() {
    let fixture = Fixture::new().await;
    fixture.run("create deployment web --image=x --replicas=2").await;
    fixture.check("get deploy web --subresource=scale -o jsonpath={.kind}/{.spec.replicas}", expect!["Scale/2"]).await;
    assert!(fixture.run("get deploy --subresource=scale").await.contains("specify the objects by name"));
}
