//! The limits of requests and objects, and the compaction of history.

use std::{fs, future::poll_fn, path::Path};

use api_client::{Config, target};
use bytes::Bytes;
use http::{Request, header};
use http_body_util::{BodyExt, Full};
use proto::{
    Kind,
    forestay::api::v1::ListRequest,
    k8s::{
        core::v1::{ConfigMap, Container, Pod, PodSpec},
        meta::v1::ObjectMeta,
    },
};
use serde_json::{Value, json};
use tests::{
    cluster::{Cluster, Process, admin_client, binary, fake_node_settings, up_arguments},
    eventually,
    load::config_map,
};
use tonic::{Code, body::Body, codegen::Service, transport::Channel};

const OBJECT_BYTES_MAX: usize = 1_572_864;

/// A pod for a scheduler that does not exist, with arguments of this size.
fn pod(name: String, bytes: usize) -> Pod {
    let metadata = ObjectMeta { name, namespace: "default".into(), ..ObjectMeta::default() };
    let args = vec!["v".repeat(bytes)];
    let container = Container { name: "c".into(), image: "c:1".into(), args, ..Container::default() };
    let spec = PodSpec { containers: vec![container], scheduler_name: "nobody".into(), ..PodSpec::default() };
    Pod { metadata: Some(metadata), spec: Some(spec), status: None }
}

/// The store's own limit must be higher than that of the API server, since a transaction is larger than its object.
#[tokio::test(flavor = "multi_thread")]
async fn an_object_is_stored_up_to_the_limit_and_refused_with_413_above_it() {
    let cluster = Cluster::start(&[]).await;
    let (mut stored, mut refused) = (0, 0);
    // The server adds a few hundred bytes of metadata to what is sent.
    for bytes in (OBJECT_BYTES_MAX - 1280..=OBJECT_BYTES_MAX).step_by(64) {
        match cluster.client.create(&pod(format!("p{bytes}"), bytes)).await {
            Ok(_) => {
                assert_eq!(refused, 0, "{bytes} bytes were stored, fewer were not");
                stored += 1;
            }
            Err(error) => {
                let told = error.to_string();
                assert!(told.contains("1572864 bytes"), "{bytes} bytes: {told}");
                refused += 1;
            }
        }
    }
    assert!(stored > 0 && refused > 0, "{stored} stored, {refused} refused");
    cluster.stop().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn history_is_compacted_after_the_configured_time() {
    let cluster = Cluster::start(&["--compaction-seconds=1"]).await;
    let made = cluster.client.create(&config_map("old")).await.unwrap();
    let revision = made.meta().resource_version.parse().unwrap();
    let then = || ListRequest {
        target: Some(target::<ConfigMap>("default", "")),
        revision,
        exact: true,
        ..ListRequest::default()
    };
    let mut server = cluster.client.raw();
    assert!(server.list(then()).await.is_ok());
    eventually("the past is gone", || async {
        let refusal = cluster.client.raw().list(then()).await.err()?;
        assert_eq!(refusal.code(), Code::OutOfRange, "{refusal}");
        Some(())
    })
    .await;
    assert_eq!(cluster.client.get::<ConfigMap>("default", "old").await.unwrap(), made);
    cluster.stop().await.unwrap();
}

/// The cap on the heap and the stacks of a whole cluster, which needs about a fifth of it.
const MEMORY_BYTES_MAX: u64 = 2 << 30;

const MAPS: &str = "/api/v1/namespaces/default/configmaps";
const DEFINITIONS: &str = "/apis/apiextensions.k8s.io/v1/customresourcedefinitions";

/// A request of the REST API.
struct Call {
    method: &'static str,
    path: &'static str,
    content_type: &'static str,
    body: String,
}

impl Call {
    fn json(path: &'static str, body: impl ToString) -> Self {
        Self { method: "POST", path, content_type: "application/json", body: body.to_string() }
    }

    /// Creates a ConfigMap.
    fn yaml(body: String) -> Self {
        Self { method: "POST", path: MAPS, content_type: "application/yaml", body }
    }

    /// Patches the ConfigMap `patched`.
    fn patch(operations: Vec<Value>) -> Self {
        let (path, body) = ("/api/v1/namespaces/default/configmaps/patched", Value::from(operations).to_string());
        Self { method: "PATCH", path, content_type: "application/json-patch+json", body }
    }

    /// Defines widgets, whose `spec` has this schema.
    fn define(spec: Value) -> Self {
        let schema = json!({"openAPIV3Schema": {"type": "object", "properties": {"spec": spec}}});
        let versions = json!([{"name": "v1", "served": true, "storage": true, "schema": schema}]);
        let names = json!({"plural": "widgets", "kind": "Widget"});
        let spec = json!({"group": "example.com", "scope": "Cluster", "names": names, "versions": versions});
        Self::json(DEFINITIONS, json!({"metadata": {"name": "widgets.example.com"}, "spec": spec}))
    }

    /// Returns the code and the body of the answer.
    async fn send(self, channel: &mut Channel) -> anyhow::Result<(u16, String)> {
        let request = Request::builder().method(self.method).uri(self.path);
        let request = request.header(header::CONTENT_TYPE, self.content_type);
        let request = request.body(Body::new(Full::new(Bytes::from(self.body))))?;
        poll_fn(|context| channel.poll_ready(context)).await?;
        let answer = channel.call(request).await?;
        let code = answer.status().as_u16();
        let body = answer.into_body().collect().await?.to_bytes();
        Ok((code, String::from_utf8_lossy(&body).into_owned()))
    }
}

/// Requests beyond a limit, each with the code of its answer and a part of the message. Without their limits the
/// aliases, the copies and the defaults would become many gigabytes, and what is nested would overflow the stack.
fn beyond_limits() -> Vec<(Call, u16, &'static str)> {
    let map = |bytes: usize| json!({"metadata": {"name": "m"}, "data": {"a": "v".repeat(bytes)}});
    let annotated = json!({"metadata": {"name": "m", "annotations": {"a": "v".repeat(257 << 10)}}});
    let nested = "[".repeat(100_000) + &"]".repeat(100_000);
    let mut aliases = vec!["a0: &a0 [x]".to_owned()];
    aliases.extend((1..=12).map(|at| format!("a{at}: &a{at} [{}]", format!("*a{},", at - 1).repeat(10))));
    let mut copies = vec![json!({"op": "copy", "from": "/a", "path": "/a/-"}); 40];
    copies.insert(0, json!({"op": "add", "path": "/a", "value": ["v".repeat(1024)]}));
    let pattern = json!({"type": "string", "pattern": "((a{1000}){1000}){1000}"});
    let rule = |rule: String| {
        Call::define(
            json!({"type": "array", "items": {"type": "integer"}, "x-kubernetes-validations": [{"rule": rule}]}),
        )
    };
    let items = vec![json!({}); 50_000];
    let widget = json!({"apiVersion": "example.com/v1", "kind": "Widget", "metadata": {"name": "w"}, "spec": items});
    vec![
        (Call::json(MAPS, map(3 << 20)), 413, "the limit is 3145728 bytes"),
        (Call::json(MAPS, map((1 << 20) + 1)), 422, "may not be more than 1048576 bytes"),
        (Call::json(MAPS, annotated), 422, "may not be more than 262144 bytes"),
        (Call::json(MAPS, format!(r#"{{"a":{nested}}}"#)), 400, "nested too deeply"),
        (Call::yaml(map(2 << 20).to_string()), 413, "1572864 bytes"),
        (Call::yaml(format!("a: {nested}")), 400, "nested deeper than 120 levels"),
        (Call::yaml(format!("a: [{}]", "1,".repeat(110_000))), 400, "more than 100000 values"),
        (Call::yaml(aliases.join("\n")), 400, "more than 100000 values"),
        (Call::patch(vec![json!({"op": "remove", "path": "/a"}); 10_001]), 400, "at most 10000 are allowed"),
        (Call::patch(copies), 400, "copies more than 3145728 bytes"),
        (Call::define(pattern), 422, "error parsing regexp"),
        (rule(" ".repeat(100_000) + "true"), 422, "exceeds limit"),
        (rule("(".repeat(10_000) + "true" + &")".repeat(10_000)), 422, "max recursion depth exceeded"),
        (rule("1+".repeat(10_000) + "1>0"), 422, "max recursion depth exceeded"),
        (rule("self.all(a, self.all(b, a == b))".to_owned()), 422, "exceeds budget"),
        (Call::json("/apis/example.com/v1/widgets", widget), 413, "Request entity too large"),
    ]
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn under_a_cap_on_memory_the_server_refuses_what_is_beyond_its_limits_and_lives() {
    let folder = tempfile::tempdir().unwrap();
    let (settings, log) = (fake_node_settings(folder.path(), &[]), folder.path().join("log"));
    // The cap also counts what is only reserved: mimalloc's arenas, 1 GiB each by default, and a stack per thread.
    let mut arguments = vec![format!("--data={MEMORY_BYTES_MAX}")];
    arguments.extend(["env", "MIMALLOC_ARENA_RESERVE=64MiB", "TOKIO_WORKER_THREADS=2"].map(str::to_owned));
    arguments.push(binary("forestay").display().to_string());
    arguments.extend(up_arguments(&settings, &[]));
    let mut server = Process::start(Path::new("prlimit"), &arguments, &log);
    let client = admin_client(&settings).await;
    let limits = fs::read_to_string(format!("/proc/{}/limits", server.id())).unwrap();
    assert!(limits.contains(&MEMORY_BYTES_MAX.to_string()), "{limits}");
    let kubeconfig = settings.directories().admin_kubeconfig();
    eventually("the kubeconfig is written", || async { kubeconfig.exists().then_some(()) }).await;
    let mut channel = Config::from_kubeconfig(&kubeconfig).unwrap().channel().unwrap();

    let patched = client.create(&config_map("patched")).await.unwrap();
    let item = json!({"type": "object", "properties": {"text": {"type": "string", "default": "v".repeat(100 << 10)}}});
    let (code, answer) = Call::define(json!({"type": "array", "items": item})).send(&mut channel).await.unwrap();
    assert_eq!(code, 201, "{answer:.1000}");
    eventually("widgets are served", || async { client.get_json("/apis/example.com/v1/widgets").await.ok() }).await;

    for (call, expected, message) in beyond_limits() {
        let (code, answer) = match call.send(&mut channel).await {
            Ok(answer) => answer,
            Err(error) => panic!("no answer with {message:?}: {error:#}\n{}", fs::read_to_string(&log).unwrap()),
        };
        assert!(code == expected && answer.contains(message), "not {expected} {message:?}: {code} {answer:.1000}");
    }
    assert_eq!(client.get::<ConfigMap>("default", "patched").await.unwrap(), patched);
    client.create(&config_map("afterwards")).await.unwrap();
    assert!(server.is_running());
}

/// Containers of the built-in runtime inherit this setting.
#[tokio::test]
async fn the_allocator_does_not_disable_huge_pages_for_child_processes() {
    let folder = tempfile::tempdir().unwrap();
    let settings = fake_node_settings(folder.path(), &[]);
    let process = Process::forestay(&up_arguments(&settings, &[]), &folder.path().join("log"));
    admin_client(&settings).await;
    nix::sys::prctl::set_thp_disable(false).unwrap();
    let setting = |pid: u32| {
        let status = fs::read_to_string(format!("/proc/{pid}/status")).unwrap();
        status.lines().find(|line| line.starts_with("THP_enabled:")).unwrap().to_owned()
    };
    assert_eq!(setting(process.id()), setting(std::process::id()));
}
