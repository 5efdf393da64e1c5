//! Compares `stay` with an unmodified `kubectl` on one cluster: output, errors, exit codes, and objects that both
//! apply.

use std::{
    fs,
    io::{BufRead, BufReader, Read, Write},
    net::{Shutdown, TcpListener, TcpStream},
    path::PathBuf,
    process::{Command, Output, Stdio},
};

use proto::k8s::core::v1::ReplicationController;
use serde_json::Value;
use tempfile::TempDir;
use tests::{
    cluster::{Cluster, binary},
    eventually,
};

/// A cluster, and a folder with manifests in which both tools run.
struct Fixture {
    cluster: Cluster,
    folder: TempDir,
}

impl Fixture {
    /// `None` if kubectl is not installed.
    async fn set_up() -> Option<Self> {
        if Command::new("kubectl").args(["version", "--client"]).output().is_err() {
            skips::skip("kubectl", "kubectl is not installed");
            return None;
        }
        Some(Self { cluster: Cluster::start(&[]).await, folder: tempfile::tempdir().unwrap() })
    }

    fn file(&self, name: &str, text: &str) {
        fs::write(self.folder.path().join(name), text).unwrap();
    }

    /// Runs `stay` or `kubectl` in the folder.
    fn run(&self, tool: &str, line: &str) -> Output {
        let program = if tool == "stay" { binary("stay").canonicalize().unwrap() } else { PathBuf::from(tool) };
        let mut command = Command::new(program);
        command.args(line.split_whitespace()).current_dir(self.folder.path());
        tokio::task::block_in_place(|| command.env("KUBECONFIG", self.cluster.kubeconfig()).output().unwrap())
    }

    /// Runs a command that must succeed. Returns its output.
    fn run_ok(&self, tool: &str, line: &str) -> String {
        let output = self.run(tool, line);
        assert!(output.status.success(), "{tool} {line}: {}", String::from_utf8_lossy(&output.stderr));
        String::from_utf8(output.stdout).unwrap()
    }
}

const BEFORE: &str = "
apiVersion: v1
kind: ReplicationController
metadata:
  name: web
  labels: {app: web, tier: front}
  annotations: {note: first}
spec:
  replicas: 1
  selector: {app: web}
  template:
    metadata: {labels: {app: web}}
    spec:
      containers:
      - name: web
        image: web:1
        env: [{name: A, value: '1'}, {name: B, value: '2'}]
        ports: [{containerPort: 80}, {containerPort: 81}]
      - {name: side, image: side:1}
      volumes: [{name: scratch, emptyDir: {}}]
      nodeSelector: {disk: fast}
---
apiVersion: v1
kind: Service
metadata: {name: web}
spec:
  selector: {app: web}
  ports: [{port: 80, name: a}, {port: 81, name: b}]
---
apiVersion: v1
kind: ConfigMap
metadata: {name: web}
data: {a: '1', b: '2'}
";

const AFTER: &str = "
apiVersion: v1
kind: ReplicationController
metadata:
  name: web
  labels: {app: web}
spec:
  selector: {app: web}
  template:
    metadata: {labels: {app: web}}
    spec:
      containers:
      - name: web
        image: web:2
        env: [{name: B, value: '3'}]
        ports: [{containerPort: 81}]
---
apiVersion: v1
kind: Service
metadata: {name: web}
spec:
  selector: {app: web}
  ports: [{port: 81, name: b}]
---
apiVersion: v1
kind: ConfigMap
metadata: {name: web}
data: {b: '3'}
";

/// Removes the fields of an object that always differ, such as its uid.
fn comparable(mut object: Value, namespace: &str) -> Value {
    for (path, fields) in [
        ("", &["status"][..]),
        ("/metadata", &["uid", "resourceVersion", "creationTimestamp", "managedFields"]),
        ("/spec", &["clusterIP", "clusterIPs"]),
    ] {
        if let Some(inside) = object.pointer_mut(path).and_then(Value::as_object_mut) {
            fields.iter().for_each(|field| drop(inside.shift_remove(*field)));
        }
    }
    serde_json::from_str(&object.to_string().replace(namespace, "NAMESPACE")).unwrap()
}

/// Applies one state with the tool `first` and the next with `second`, with changes of other fields in between. Returns
/// the resulting objects.
fn applied(fixture: &Fixture, first: &str, second: &str) -> Vec<Value> {
    let namespace = format!("{first}-then-{second}");
    fixture.run_ok("kubectl", &format!("create namespace {namespace}"));
    let apply = |tool: &str, file: &str| fixture.run_ok(tool, &format!("apply -n {namespace} -f {file}"));
    apply(first, "before.yaml");
    fixture.run_ok("kubectl", &format!("label -n {namespace} rc web owner=me"));
    fixture.run_ok("kubectl", &format!(r#"patch -n {namespace} cm web --type=merge -p {{"data":{{"c":"other"}}}}"#));

    let lines = |done: &str| format!("replicationcontroller/web {done}\nservice/web {done}\nconfigmap/web {done}\n");
    assert_eq!(apply(second, "after.yaml"), lines("configured"), "{namespace}");
    for tool in [second, first] {
        assert_eq!(apply(tool, "after.yaml"), lines("unchanged"), "{namespace}, again with {tool}");
    }
    let list = fixture.run_ok("kubectl", &format!("get -n {namespace} rc,svc,cm web -o json"));
    let mut list: Value = serde_json::from_str(&list).unwrap();
    let objects = list["items"].as_array_mut().unwrap().drain(..);
    objects.map(|object| comparable(object, &namespace)).collect()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn each_tool_removes_fields_that_the_other_has_applied() {
    let Some(fixture) = Fixture::set_up().await else { return };
    fixture.file("before.yaml", BEFORE);
    fixture.file("after.yaml", AFTER);

    let expected = applied(&fixture, "kubectl", "kubectl");
    let [controller, service, map] = &expected[..] else { panic!("{expected:?}") };
    assert_eq!(controller["metadata"]["labels"], serde_json::json!({"app": "web", "owner": "me"}));
    assert_eq!(controller["spec"]["template"]["spec"]["containers"].as_array().unwrap().len(), 1);
    assert_eq!(controller["spec"]["template"]["spec"]["nodeSelector"], Value::Null);
    assert_eq!(service["spec"]["ports"].as_array().unwrap().len(), 1);
    assert_eq!(map["data"], serde_json::json!({"b": "3", "c": "other"}));

    for (first, second) in [("kubectl", "stay"), ("stay", "kubectl"), ("stay", "stay")] {
        assert_eq!(applied(&fixture, first, second), expected, "{first}, then {second}");
    }
}

const SERVER_SIDE: &str = "apply --server-side";

/// Server-side apply removes what the file no longer has, whoever applied it before, and however.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn server_side_apply_takes_over_from_both_tools() {
    let Some(fixture) = Fixture::set_up().await else { return };
    fixture.file("before.yaml", BEFORE);
    fixture.file("after.yaml", AFTER);
    let tools = ["kubectl", "stay"];
    let ways = ["apply", SERVER_SIDE];
    for (at, (first, way, second)) in tools
        .iter()
        .flat_map(|first| ways.iter().flat_map(move |way| tools.map(|second| (first, way, second))))
        .enumerate()
    {
        let (namespace, case) = (format!("side-{at}"), format!("{first} {way}, then {second} {SERVER_SIDE}"));
        fixture.run_ok("kubectl", &format!("create namespace {namespace}"));
        fixture.run_ok(first, &format!("{way} -n {namespace} -f before.yaml"));
        fixture.run_ok("kubectl", &format!("label -n {namespace} rc web owner=me"));
        let done = fixture.run_ok(second, &format!("{SERVER_SIDE} -n {namespace} -f after.yaml"));
        assert_eq!(done.matches("serverside-applied").count(), 3, "{case}: {done}");
        let read =
            || fixture.run_ok("kubectl", &format!("get -n {namespace} rc,svc,cm web -o json --show-managed-fields"));
        let list = read();
        let objects: Value = serde_json::from_str(&list).unwrap();
        let [controller, service, map] = &objects["items"].as_array().unwrap()[..] else { panic!("{case}: {list}") };
        assert_eq!(controller["metadata"]["labels"], serde_json::json!({"app": "web", "owner": "me"}), "{case}");
        assert_eq!(controller["spec"]["template"]["spec"]["containers"].as_array().unwrap().len(), 1, "{case}");
        assert_eq!(controller["spec"]["template"]["spec"]["nodeSelector"], Value::Null, "{case}");
        assert_eq!(service["spec"]["ports"].as_array().unwrap().len(), 1, "{case}");
        assert_eq!(map["data"], serde_json::json!({"b": "3"}), "{case}");
        let owners = map["metadata"]["managedFields"].as_array().unwrap();
        assert!(owners.iter().any(|entry| entry["manager"] == "kubectl" && entry["operation"] == "Apply"), "{case}");
        for tool in tools {
            fixture.run_ok(tool, &format!("{SERVER_SIDE} -n {namespace} -f after.yaml"));
            let again: Value = serde_json::from_str(&read()).unwrap();
            assert_eq!(again["items"][2], *map, "{case}: {tool} again");
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_server_side_diff_shows_changes_and_conflicts_and_stores_nothing() {
    let Some(fixture) = Fixture::set_up().await else { return };
    let map = |data: &str| format!("apiVersion: v1\nkind: ConfigMap\nmetadata:\n  name: web\ndata: {data}\n");
    fixture.file("before.yaml", &map("{a: one, b: two}"));
    fixture.file("after.yaml", &map("{b: three}"));
    fixture.run_ok("stay", "apply --server-side -f before.yaml");
    let changes = |tool: &str, flags: &str| {
        let output = fixture.run(tool, &format!("diff --server-side {flags} -f after.yaml"));
        assert_eq!(output.status.code(), Some(1), "{tool}: {output:?}");
        let text = String::from_utf8(output.stdout).unwrap();
        let lines: Vec<&str> = text.lines().filter(|line| line.starts_with("- ") || line.starts_with("+ ")).collect();
        lines.join("\n")
    };
    for tool in ["kubectl", "stay"] {
        assert_eq!(fixture.run_ok(tool, "diff --server-side -f before.yaml"), "", "{tool}");
        assert_eq!(changes(tool, ""), "-  a: one\n-  b: two\n+  b: three", "{tool}");
    }

    fixture.run_ok("stay", r#"patch cm web --type=merge -p {"data":{"b":"other"}}"#);
    for tool in ["kubectl", "stay"] {
        let output = fixture.run(tool, "diff --server-side -f after.yaml");
        let error = String::from_utf8_lossy(&output.stderr);
        assert!(
            output.status.code() == Some(2) && error.contains("Apply failed with 1 conflict"),
            "{tool}: {output:?}"
        );
        assert_eq!(changes(tool, "--force-conflicts"), "-  a: one\n-  b: other\n+  b: three", "{tool}");
    }
    assert_eq!(fixture.run_ok("stay", "get cm web -o jsonpath={.data.a},{.data.b}"), "one,other");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_token_with_the_role_view_in_one_namespace_reads_there_and_does_nothing_else() {
    let Some(fixture) = Fixture::set_up().await else { return };
    for line in [
        "create namespace shop",
        "create configmap prices -n shop",
        "create serviceaccount reader -n shop",
        "create rolebinding reader -n shop --clusterrole=view --serviceaccount=shop:reader",
    ] {
        fixture.run_ok("stay", line);
    }
    let token = fixture.run_ok("stay", "create token reader -n shop");
    fs::copy(fixture.cluster.kubeconfig(), fixture.folder.path().join("reader")).unwrap();
    let reader = |line: &str| format!("--kubeconfig=reader {line}");
    fixture.run_ok("kubectl", &reader(&format!("config set-credentials reader --token={token}")));
    fixture.run_ok("kubectl", &reader("config set-context --current --user=reader"));
    // A controller gathers the rules of the role.
    eventually("the binding holds", || async {
        fixture.run("stay", &reader("auth can-i list configmaps -n shop")).status.success().then_some(())
    })
    .await;

    for tool in ["kubectl", "stay"] {
        let names = fixture.run_ok(tool, &reader("get configmaps -n shop -o name"));
        assert!(names.contains("configmap/prices\n"), "{tool}: {names}");
        for (line, refused) in [
            ("get configmaps -n default", r#"list resource "configmaps" in API group "" in the namespace "default""#),
            ("get configmaps -A", r#"list resource "configmaps" in API group "" at the cluster scope"#),
            ("get secrets -n shop", r#"list resource "secrets""#),
            ("create configmap more -n shop", r#"create resource "configmaps""#),
            ("delete configmap prices -n shop", r#"delete resource "configmaps""#),
        ] {
            let output = fixture.run(tool, &reader(line));
            let expected = format!(r#"User "system:serviceaccount:shop:reader" cannot {refused}"#);
            assert_eq!(output.status.code(), Some(1), "{tool} {line}: {output:?}");
            assert!(String::from_utf8_lossy(&output.stderr).contains(&expected), "{tool} {line}: {output:?}");
        }
        let rights = |namespace: &str| {
            let table = fixture.run_ok(tool, &reader(&format!("auth can-i --list -n {namespace}")));
            words(table.as_bytes()).into_iter().find(|row| row[0] == "configmaps").map(|row| row.join(" "))
        };
        assert_eq!(rights("shop").as_deref(), Some("configmaps [] [] [get list watch]"), "{tool}");
        assert_eq!(rights("default"), None, "{tool}");
    }
}

/// The words of an output, without column widths, which depend on the ages. The name of the tool is replaced.
fn words(text: &[u8]) -> Vec<Vec<String>> {
    let is_age = |word: &str| {
        word.ends_with(['s', 'm', 'h']) && word.starts_with(|c: char| c.is_ascii_digit()) && word.len() <= 6
    };
    let word = |word: &str| if is_age(word) { "AGE".to_owned() } else { word.to_owned() };
    let text = String::from_utf8_lossy(text).replace("kubectl", "stay");
    let lines = text.lines().map(|line| line.split_whitespace().map(word).collect::<Vec<_>>());
    lines.filter(|line| !line.is_empty()).collect()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn both_tools_have_the_same_output_and_exit_code() {
    let Some(fixture) = Fixture::set_up().await else { return };
    fixture.file(
        "web.yaml",
        &AFTER.replace(
            "spec:\n  selector: {app: web}\n  template",
            "spec:\n  replicas: 2\n  selector: {app: web}\n  template",
        ),
    );
    fixture.run_ok("stay", "apply -f web.yaml");
    eventually("the controller is ready", || async {
        let controller = fixture.cluster.client.get::<ReplicationController>("default", "web").await.unwrap();
        (controller.status.unwrap_or_default().ready_replicas == 2).then_some(())
    })
    .await;

    assert_same(
        &fixture,
        &[
            "get pods",
            "get po,svc,rc -o wide",
            "get pods -A",
            "get rc/web svc/web",
            "get rc,svc,ep -o name",
            "get rc/web -o yaml",
            "get svc web -o json",
            "get cm -o yaml",
            "get pods -l app=web --show-labels -L app",
            "get pods -l app=none",
            "get pods -l none=none -o json",
            "get pods --field-selector status.phase=Running --no-headers",
            "get nodes -o wide",
            "get ns",
            "get events",
            "get -f web.yaml",
            "get cm nope",
            "get cm web nope",
            "get cm nope --ignore-not-found",
            "get rc web nope svc/web",
            "get cm web -A",
            "get cm web -l a=b",
            "get nothing-like-it",
            "-n elsewhere get pods",
            "apply -f web.yaml",
            "apply -f web.yaml --dry-run=server",
            "apply -f web.yaml -o name",
            "create -f web.yaml",
            "create -f web.yaml --dry-run=client -o yaml",
            "create -f web.yaml --dry-run=client -o json",
            "delete pods --all --dry-run=client",
            "delete pods,svc -l app=web --dry-run=server",
            "delete cm web --dry-run=client -o name",
            "delete cm web --grace-period=0 --dry-run=client",
            "delete cm nope",
            "delete cm nope --ignore-not-found",
            "delete cm",
            "scale rc/web --replicas=2",
            "scale rc web --replicas=2 -o name",
            "scale rc/web rc/nope --replicas=2",
            "scale --current-replicas=9 --replicas=1 rc/web",
            "exec rc/web -- ls",
            "api-resources --no-headers",
            "api-resources --categories=all -o name",
            "explain rc.spec.replicas",
            "explain deployments.apps.spec.replicas",
            "describe svc web",
            "describe rc web",
            "describe cm web",
            "describe ep web",
            "describe ns default",
            "describe pods -l app=none",
        ],
    );
}

/// Runs each line with both tools, and compares output, errors and exit code.
fn assert_same(fixture: &Fixture, lines: &[&str]) {
    let mut differ = Vec::new();
    for line in lines {
        let (mut ours, mut theirs) = (fixture.run("stay", line), fixture.run("kubectl", line));
        // Only answers over REST have this warning.
        let stderr = String::from_utf8_lossy(&theirs.stderr).into_owned();
        let lines = stderr.split_inclusive('\n').filter(|line| !line.contains("v1 Endpoints is deprecated"));
        theirs.stderr = lines.collect::<String>().into_bytes();
        // kubectl before 1.34 does not say what was deleted from where.
        const PLACE: &str = " from default namespace";
        if !String::from_utf8_lossy(&theirs.stdout).contains(PLACE) {
            ours.stdout = String::from_utf8_lossy(&ours.stdout).replace(PLACE, "").into_bytes();
        }
        let told = |output: &Output| (words(&output.stdout), words(&output.stderr), output.status.code());
        if told(&ours) != told(&theirs) {
            differ.push(format!("{line}\n{:?}\n{:?}", told(&ours), told(&theirs)));
        }
    }
    assert!(differ.is_empty(), "{}", differ.join("\n\n"));
}

const WORKLOADS: &str = "
apiVersion: apps/v1
kind: Deployment
metadata: {name: web}
spec:
  replicas: 2
  selector: {matchLabels: {app: web}}
  template:
    metadata: {labels: {app: web}}
    spec: {containers: [{name: web, image: 'web:1', env: [{name: A, value: '1'}], ports: [{containerPort: 80}]}]}
---
apiVersion: v1
kind: Pod
metadata: {name: single, labels: {app: single}}
spec: {containers: [{name: a, image: a}]}
---
apiVersion: v1
kind: ConfigMap
metadata: {name: map, labels: {x: b}, annotations: {note: old}}
data: {a: '1'}
";

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn both_tools_have_the_same_output_for_workloads_and_nodes() {
    let Some(fixture) = Fixture::set_up().await else { return };
    fixture.file("workloads.yaml", WORKLOADS);
    fixture.run_ok("stay", "create -f workloads.yaml");
    fixture.run_ok("stay", "rollout status deployment/web --timeout=60s");
    fixture.run_ok("stay", "set image deployment/web web=web:2");
    fixture.run_ok("stay", "rollout status deployment/web --timeout=60s");
    fixture.run_ok("stay", "wait pod/single --for=condition=Ready --timeout=60s");
    assert_same(
        &fixture,
        &[
            "rollout status deploy/web",
            "rollout status deploy web --revision=1",
            "rollout history deploy/web",
            "rollout history deploy/web --revision=99",
            "rollout history pod/single",
            "rollout undo deploy/web --dry-run=server",
            "rollout undo deploy/web --to-revision=77",
            "rollout pause deploy/nope",
            "rollout resume deploy/web",
            "rollout restart pod/single",
            "set image deploy/web web=web:3 --dry-run=server",
            "set image deploy web web=web:3 --dry-run=client -o name",
            "set image deploy/web nope=x",
            "set image deploy/web",
            "set env deploy/web --list",
            "set env deploy/web A=2 --dry-run=server",
            "set resources deploy/web --limits=cpu=1 --dry-run=server",
            "label cm map x=z --dry-run=client",
            "label cm map x=b",
            "label cm map x=z",
            "label cm map",
            "label cm map --list",
            "annotate cm map note=new",
            "annotate cm map other=1 --dry-run=server",
            r#"patch cm map -p {"data":{"a":"1"}}"#,
            "patch cm map",
            "replace -f workloads.yaml --dry-run=server",
            "cordon n1 --dry-run=client",
            "cordon nope",
            "uncordon n1",
            "taint nodes n1 a=b:NoSchedule --dry-run=client -o name",
            "taint nodes n1 a-",
            "taint pods single a=b:NoSchedule",
            "expose deploy web --port=80 --dry-run=server",
            "expose cm map --port=80",
            "run other --image=i --dry-run=server",
            "wait pod/single --for=condition=Ready --timeout=5s",
            "wait pod/single --for=condition=Ready=false --timeout=0s",
            "wait pod/single --for=jsonpath={.status.phase}=Running",
            "wait pod -l no=ne --for=condition=Ready",
            "auth can-i create pods",
            "auth whoami",
            "config current-context",
            "config get-contexts",
            "config use-context nope",
            "create deploy other --image=i --dry-run=server",
            "create job other --image=i --dry-run=server",
            "create cronjob other --image=i --schedule=@daily --dry-run=server",
            "create cm other --from-literal=a=b --dry-run=server",
            "create secret generic other --from-literal=a=b --dry-run=server",
            "create svc clusterip other --tcp=80 --dry-run=server",
            "create role other --verb=get --resource=pods --dry-run=server",
            "create rolebinding other --role=x --user=u --dry-run=server",
            "create pdb other --selector=a=b --min-available=1 --dry-run=server",
            "get pods -o custom-columns=NAME:.metadata.name,PHASE:.status.phase",
            r#"get deploy web -o jsonpath={.status.conditions[?(@.type=="Available")].status}"#,
            "events --for deploy/nope",
        ],
    );
}

/// WebSockets are the default of kubectl since 1.31; older ones speak SPDY.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn kubectl_runs_commands_and_forwards_ports_over_websockets_and_spdy() {
    let Some(fixture) = Fixture::set_up().await else { return };
    fixture.file("workloads.yaml", WORKLOADS);
    fixture.run_ok("stay", "create -f workloads.yaml");
    fixture.run_ok("stay", "wait pod/single --for=condition=Ready --timeout=60s");
    // In a cluster without containers the pods have the ports of this machine.
    let server = TcpListener::bind("127.0.0.1:0").unwrap();
    let port = server.local_addr().unwrap().port();
    std::thread::spawn(move || {
        for client in server.incoming() {
            let mut client = client.unwrap();
            std::io::copy(&mut client.try_clone().unwrap(), &mut client).unwrap();
        }
    });
    for with_websockets in ["true", "false"] {
        let kubectl = |line: &str| {
            let mut command = Command::new("kubectl");
            command.args(line.split_whitespace()).env("KUBECONFIG", fixture.cluster.kubeconfig());
            command.env("KUBECTL_REMOTE_COMMAND_WEBSOCKETS", with_websockets);
            command.env("KUBECTL_PORT_FORWARD_WEBSOCKETS", with_websockets);
            command
        };
        tokio::task::block_in_place(|| {
            let output = kubectl("exec single -- hello world").output().unwrap();
            assert_eq!(String::from_utf8_lossy(&output.stdout), "hello world\n", "{output:?}");

            let mut forward =
                kubectl(&format!("port-forward pod/single :{port}")).stdout(Stdio::piped()).spawn().unwrap();
            let (mut output, mut line) = (BufReader::new(forward.stdout.take().unwrap()), String::new());
            output.read_line(&mut line).unwrap();
            // "Forwarding from 127.0.0.1:40001 -> 8080"
            let address = line.split_whitespace().nth(2).unwrap().to_owned();
            let mut client = TcpStream::connect(&address).unwrap();
            client.write_all(b"hello").unwrap();
            client.shutdown(Shutdown::Write).unwrap();
            let mut answer = String::new();
            client.read_to_string(&mut answer).unwrap();
            forward.kill().unwrap();
            forward.wait().unwrap();
            assert_eq!(answer, "hello");
        });
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_name_and_the_verification_of_the_server_are_those_that_are_asked_for() {
    let Some(fixture) = Fixture::set_up().await else { return };
    let line = "get namespace default -o name --tls-server-name=other.test";
    for tool in ["kubectl", "stay"] {
        assert_eq!(fixture.run(tool, line).status.code(), Some(1), "{tool}");
        assert_eq!(
            fixture.run_ok(tool, &format!("{line} --insecure-skip-tls-verify")),
            "namespace/default\n",
            "{tool}"
        );
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn both_tools_would_prune_the_same_and_a_dry_run_of_the_server_prunes_nothing() {
    let Some(fixture) = Fixture::set_up().await else { return };
    let map =
        |name: &str| format!("apiVersion: v1\nkind: ConfigMap\nmetadata: {{name: {name}, labels: {{app: web}}}}\n");
    fixture.file("old.yaml", &map("old"));
    fixture.file("new.yaml", &map("new"));
    fixture.run_ok("kubectl", "apply -f old.yaml");
    let line = "apply -f new.yaml --prune -l app=web";
    for tool in ["stay", "kubectl"] {
        let output = fixture.run_ok(tool, &format!("{line} --dry-run=server"));
        assert_eq!(output, "configmap/new created (server dry run)\nconfigmap/old pruned (server dry run)\n", "{tool}");
    }
    assert_eq!(fixture.run_ok("stay", line), "configmap/new created\nconfigmap/old pruned\n");
}
