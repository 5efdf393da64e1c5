//! The console in the browser: its files, which are part of the binary, and the headers they are served with.
//!
//! The page calls the ordinary API of the same server with the user's token. Below `/ui/api/` it asks for explanations and
//! plans, which are made with the user's rights. So this crate stores nothing, and serves everybody the same files.

#![cfg_attr(test, allow(clippy::unwrap_used))]

mod assets;
mod history;
mod isolation;
mod node_history;
mod plan;
mod schedule;
mod traffic;
mod why;

use std::sync::Arc;

use api_client::Client;
use axum::{
    Router,
    body::Body,
    extract::Path,
    response::{IntoResponse, Response},
    routing::{get, post},
};
use http::{HeaderMap, HeaderName, HeaderValue, StatusCode, header};

use crate::{
    assets::Asset,
    isolation::{Children, delegate},
    why::Clients,
};
pub use crate::{
    isolation::{Caller, Callers},
    why::{json, refusal},
};

/// Scripts, styles and connections are those of this server alone, and markup is never made from text.
const CONTENT_SECURITY_POLICY: &str = "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self' data:; \
     connect-src 'self'; manifest-src 'self'; base-uri 'none'; form-action 'none'; frame-ancestors 'none'; \
     require-trusted-types-for 'script'; trusted-types 'none'";

const HEADERS: [(HeaderName, &str); 6] = [
    (header::CONTENT_SECURITY_POLICY, CONTENT_SECURITY_POLICY),
    (header::X_CONTENT_TYPE_OPTIONS, "nosniff"),
    (header::REFERRER_POLICY, "no-referrer"),
    (HeaderName::from_static("cross-origin-opener-policy"), "same-origin"),
    (HeaderName::from_static("cross-origin-resource-policy"), "same-origin"),
    // Browsers ask each time whether a file has changed, so a new build is used at once.
    (header::CACHE_CONTROL, "no-cache"),
];

/// The routes below `/ui`. The files are for everybody: none says anything of the cluster.
pub fn router(callers: Callers) -> Router {
    let children = Arc::new(Children::new(callers.clone()));
    let clients: Clients = Arc::new(move |user| Ok(Client::from_channel(callers(user)?.channel)));
    Router::new()
        .route("/ui/api/changes", get(delegate))
        .route("/ui/api/deleted-pods", get(delegate))
        .route("/ui/api/history", get(delegate))
        .route("/ui/api/plan", post(delegate))
        .route("/ui/api/recoverable", get(delegate))
        .route("/ui/api/undo", get(delegate).post(delegate))
        .route("/ui/api/undo/wait", post(delegate))
        .route("/ui/api/weak-points", get(delegate))
        .route("/ui/api/why", get(delegate))
        .with_state(children)
        .merge(node_history::router(clients.clone()))
        .route("/ui/api/traffic", get(traffic::serve).with_state(clients.clone()))
        .route("/ui/api/schedule", get(schedule::serve).with_state(clients))
        .route("/ui", get(|| async { (StatusCode::PERMANENT_REDIRECT, [(header::LOCATION, "ui/")]) }))
        .route("/ui/", get(|headers: HeaderMap| async move { serve("index.html", &headers) }))
        .route("/ui/{*path}", get(|Path(path): Path<String>, headers: HeaderMap| async move { serve(&path, &headers) }))
}

/// The routes that [`router`] delegates to a child process.
fn child_router(client: Client) -> Router {
    Router::new()
        .route("/ui/api/changes", get(history::changes))
        .route("/ui/api/deleted-pods", get(node_history::deleted_pods))
        .route("/ui/api/history", get(history::entries))
        .route("/ui/api/plan", post(plan::serve))
        .route("/ui/api/recoverable", get(why::recoverable))
        .route("/ui/api/undo", get(history::plan).post(history::undo))
        .route("/ui/api/undo/wait", post(history::wait))
        .route("/ui/api/weak-points", get(why::weak_points))
        .route("/ui/api/why", get(why::serve))
        .with_state(client)
}

/// Serves one request and exits if this process was started for that. A binary that uses [`router`] must call this first.
pub fn exit_if_asked() {
    subprocess::exit_if_asked(isolation::COMMAND, async |request| {
        let client = Client::from_channel(subprocess::channel_to_parent()).with_field_manager("console");
        isolation::serve(child_router(client), &request).await
    });
}

fn serve(path: &str, request: &HeaderMap) -> Response {
    let Some(asset) = assets::find(path) else {
        return (StatusCode::NOT_FOUND, "file not found\n").into_response();
    };
    let mut response = if lists(request, header::IF_NONE_MATCH, &asset.etag) {
        StatusCode::NOT_MODIFIED.into_response()
    } else {
        content(asset, lists(request, header::ACCEPT_ENCODING, "gzip"))
    };
    let headers = response.headers_mut();
    headers.extend(HEADERS.map(|(name, value)| (name, HeaderValue::from_static(value))));
    headers.insert(header::VARY, HeaderValue::from_static("Accept-Encoding"));
    if let Ok(etag) = HeaderValue::try_from(&asset.etag) {
        headers.insert(header::ETAG, etag);
    }
    response
}

fn content(asset: &'static Asset, accepts_gzip: bool) -> Response {
    let media_type = [(header::CONTENT_TYPE, asset.media_type)];
    match accepts_gzip {
        true => (media_type, [(header::CONTENT_ENCODING, "gzip")], Body::from(asset.compressed())).into_response(),
        false => (media_type, Body::from(asset.bytes)).into_response(),
    }
}

/// Whether a header lists a value, weakly or with parameters.
fn lists(headers: &HeaderMap, name: HeaderName, value: &str) -> bool {
    let lines = headers.get_all(name).into_iter().filter_map(|line| line.to_str().ok());
    let listed = lines.flat_map(|line| line.split(',')).filter_map(|entry| entry.split(';').next());
    listed.map(str::trim).any(|entry| entry.trim_start_matches("W/") == value)
}

#[cfg(test)]
mod tests {
    use api_client::{Error, error::failure};
    use client_testing::fake::FakeApi;
    use http::Request;
    use http_body_util::BodyExt;
    use proto::k8s::core::v1::Pod;
    use serde_json::{Value, json};
    use tower::ServiceExt;

    use super::*;

    fn unauthorized() -> Error {
        Error::from_status(failure(401, "Unauthorized", "log in first"))
    }

    fn files() -> Router {
        router(Arc::new(|_| Err(unauthorized())))
    }

    async fn get(path: &str, headers: &[(HeaderName, &str)]) -> Response {
        let mut request = Request::get(path);
        for (name, value) in headers {
            request = request.header(name, *value);
        }
        files().oneshot(request.body(Body::empty()).unwrap()).await.unwrap()
    }

    async fn body_of(response: Response) -> Vec<u8> {
        response.into_body().collect().await.unwrap().to_bytes().to_vec()
    }

    #[tokio::test]
    async fn the_page_runs_only_its_own_scripts_and_is_in_no_frame() {
        let page = get("/ui/", &[]).await;
        let policy = page.headers()[header::CONTENT_SECURITY_POLICY].to_str().unwrap().to_owned();
        for part in ["default-src 'none'", "script-src 'self'", "frame-ancestors 'none'"] {
            assert!(policy.contains(part), "{policy}");
        }
        assert!(!policy.contains("unsafe"), "{policy}");
        assert_eq!(page.headers()[header::X_CONTENT_TYPE_OPTIONS], "nosniff");
        assert_eq!(page.headers()[header::CONTENT_TYPE], "text/html; charset=utf-8");
        let page = String::from_utf8(body_of(page).await).unwrap();
        assert!(!page.contains("http://") && !page.contains("https://"), "the page loads something from outside");
    }

    #[tokio::test]
    async fn unchanged_files_are_not_sent_again() {
        let etag = get("/ui/", &[]).await.headers()[header::ETAG].to_str().unwrap().to_owned();
        let again = get("/ui/index.html", &[(header::IF_NONE_MATCH, &format!("\"x\", W/{etag}"))]).await;
        assert_eq!(again.status(), StatusCode::NOT_MODIFIED);
        assert_eq!(again.headers()[header::ETAG], etag);
        assert!(body_of(again).await.is_empty());
    }

    #[tokio::test]
    async fn files_are_compressed_for_browsers_that_read_it() {
        let plain = body_of(get("/ui/", &[]).await).await;
        let sent = get("/ui/", &[(header::ACCEPT_ENCODING, "br, gzip;q=0.8")]).await;
        assert_eq!(sent.headers()[header::CONTENT_ENCODING], "gzip");
        let (bytes, mut read) = (body_of(sent).await, Vec::new());
        std::io::Read::read_to_end(&mut flate2::read::GzDecoder::new(&*bytes), &mut read).unwrap();
        assert_eq!(read, plain);
    }

    #[tokio::test]
    async fn objects_and_namespaces_are_explained_after_a_login() {
        let (client, _fake) = FakeApi::start().await;
        let mut pod = Pod::default();
        proto::Kind::meta_mut(&mut pod).name = "web".to_owned();
        proto::Kind::meta_mut(&mut pod).namespace = "default".to_owned();
        client.create(&pod).await.unwrap();
        let router = child_router(client);
        let ask = async |query: &str| {
            let request = Request::get(format!("/ui/api/why?{query}")).body(Body::empty()).unwrap();
            let response = router.clone().oneshot(request).await.unwrap();
            let code = response.status().as_u16();
            (code, serde_json::from_slice::<Value>(&body_of(response).await).unwrap())
        };
        let (code, found) = ask("resource=pods&namespace=default&name=web").await;
        assert_eq!((code, &found["object"]["kind"]), (200, &Value::from("Pod")), "{found}");
        assert!(found["steps"].is_array() && found["remedies"].is_array(), "{found}");
        let (code, found) = ask("namespace=default").await;
        assert!(code == 200 && found["problems"].is_array(), "{found}");
        assert_eq!(ask("resource=pods&namespace=default&name=none").await.0, 404);
        assert_eq!(ask("name=web").await.0, 400);
        assert_eq!(found["verdicts"][0]["object"]["name"], "web");
        assert_eq!(ask("release=shop").await.0, 400);
        assert_eq!(get("/ui/api/traffic", &[]).await.status(), 401);
        assert_eq!(get("/ui/api/why", &[]).await.status(), 401);
    }

    #[tokio::test]
    async fn pods_of_changed_objects_are_planned() {
        let (client, _fake) = FakeApi::start().await;
        let ask = async |body: Value| {
            let client = client.clone();
            let router = child_router(client);
            let request = Request::post("/ui/api/plan").body(Body::from(body.to_string())).unwrap();
            let response = router.oneshot(request).await.unwrap();
            (response.status().as_u16(), serde_json::from_slice::<Value>(&body_of(response).await).unwrap())
        };
        let pod = "apiVersion: v1\nkind: Pod\nmetadata: {name: web, namespace: default}\nspec: {containers: [{name: a, image: a}]}\n";
        let (code, found) =
            ask(json!([{"change": "created", "yaml": pod}, {"change": "created", "yaml": "kind: Other"}])).await;
        assert_eq!((code, found["objects"].as_array().map(Vec::len)), (200, Some(1)), "{found}");
        assert_eq!(found["objects"][0]["object"]["name"], "web");
        assert_eq!(ask(json!([{"change": "created", "yaml": "{"}])).await.0, 400);
    }

    #[tokio::test]
    async fn plans_that_would_fill_the_memory_are_refused_before_they_are_made() {
        let (client, _fake) = FakeApi::start().await;
        let router = child_router(client);
        let ask = async |objects: Vec<Value>| {
            let written = |object: &Value| json!({"change": "created", "yaml": object.to_string()});
            let body = Body::from(objects.iter().map(written).collect::<Value>().to_string());
            let response = router.clone().oneshot(Request::post("/ui/api/plan").body(body).unwrap()).await.unwrap();
            let code = response.status().as_u16();
            format!("{code} {}", serde_json::from_slice::<Value>(&body_of(response).await).unwrap()["message"])
        };
        let object = |api_version: &str, kind: &str, mut spec: Value| {
            spec["template"]["spec"]["containers"] = json!([{"name": "c", "image": "x"}]);
            json!({"apiVersion": api_version, "kind": kind, "metadata": {"name": "s", "namespace": "default"}, "spec": spec})
        };
        let set = |spec| object("apps/v1", "StatefulSet", spec);
        let mut long_name = set(json!({}));
        long_name["metadata"]["name"] = "n".repeat(300).into();
        let large = json!({"metadata": {"annotations": {"a": "x".repeat(200_000)}}});
        let claims = vec![json!({"metadata": {"name": "c"}}); 200];
        for (objects, expected) in [
            (vec![set(json!({"replicas": 10_000_000}))], "413 \"the plan would have 10000000 new pods and claims"),
            (vec![object("batch/v1", "Job", json!({"parallelism": i32::MAX}))], "413 \"the plan would have 2147483647"),
            (vec![object("apps/v1", "Deployment", json!({"replicas": 101})); 100], "413 \"the plan would have 10100"),
            (vec![set(json!({"replicas": 100, "volumeClaimTemplates": claims}))], "413 \"the plan would have 20100"),
            (vec![set(json!({"replicas": 5000, "template": large}))], "413 \"the plan would need"),
            (vec![set(json!({"replicas": 0})); 1001], "413 \"the plan has 1001 objects"),
            (vec![long_name], "400 \"a name or namespace is 300 bytes"),
        ] {
            let answer = ask(objects).await;
            assert!(answer.starts_with(expected), "{answer}");
        }
        assert_eq!(ask(vec![set(json!({"replicas": 100}))]).await, "200 null");
    }

    #[tokio::test]
    async fn other_paths_are_not_found() {
        for path in ["/ui/none.js", "/ui/../Cargo.toml", "/ui/api/none"] {
            assert_eq!(get(path, &[]).await.status(), StatusCode::NOT_FOUND, "{path}");
        }
        assert_eq!(get("/ui", &[]).await.headers()[header::LOCATION], "ui/");
    }
}
