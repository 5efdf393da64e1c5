//! `forestay sandbox`, and the programs of `forestay envtest` as controller-runtime starts them.

use std::{
    fs,
    io::{BufRead, BufReader},
    os::unix::{fs::PermissionsExt, process::CommandExt},
    path::{Path, PathBuf},
    process::{Child, Command, Output, Stdio},
    time::Duration,
};

use api_client::{Client, Config, PatchKind, Selection};
use nix::{
    sys::signal::{Signal, kill},
    unistd::{Pid, geteuid},
};
use process_runtime::tls::{Ca, Subject};
use proto::{
    Kind,
    codec::{schema, value_to_proto},
    k8s::{
        apiextensions::v1::CustomResourceDefinition,
        apps::v1::Deployment,
        batch::v1::{CronJob, Job},
        core::v1::{Namespace, Node, Pod},
        storage::v1::StorageClass,
    },
};
use serde_json::{Value, json};
use tempfile::TempDir;
use tests::{
    cluster::{Process, binary, free_port},
    eventually,
};

const NOBODY: u32 = 65534;

fn text(bytes: &[u8]) -> String {
    String::from_utf8_lossy(bytes).into_owned()
}

/// A sandbox whose command waits for the end of its input.
struct Sandbox {
    process: Child,
    kubeconfig: PathBuf,
    tmp: TempDir,
}

impl Sandbox {
    fn start() -> Self {
        let tmp = tempfile::tempdir().unwrap();
        let mut command = Command::new(binary("forestay"));
        command.args(["sandbox", "--", "sh", "-c", "echo $KUBECONFIG; exec cat"]).env("TMPDIR", tmp.path());
        let (mut process, mut line) =
            (command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().unwrap(), String::new());
        BufReader::new(process.stdout.take().unwrap()).read_line(&mut line).unwrap();
        Self { process, kubeconfig: line.trim().into(), tmp }
    }

    async fn client(&self) -> Client {
        Client::connect(&Config::from_kubeconfig(&self.kubeconfig).unwrap()).await.unwrap()
    }
}

impl Drop for Sandbox {
    fn drop(&mut self) {
        // It closes the input.
        let _ = self.process.wait();
    }
}

fn object<K: Kind>(manifest: &Value) -> K {
    K::decode_bytes(value_to_proto(schema().message(K::MESSAGE).unwrap(), manifest).unwrap().bytes.into()).unwrap()
}

fn pod_spec() -> Value {
    json!({
        "securityContext": {"runAsNonRoot": true},
        "initContainers": [{"name": "setup", "image": "any"}],
        "containers": [{"name": "main", "image": "any", "readinessProbe": {"tcpSocket": {"port": 80}}}],
    })
}

fn pod(name: &str, script: &str) -> Pod {
    let mut pod = json!({"metadata": {"name": name, "namespace": "default"}, "spec": pod_spec()});
    (pod["metadata"]["annotations"], pod["spec"]["restartPolicy"]) =
        (json!({"forestay.dev/fake": script}), json!("Never"));
    object(&pod)
}

/// Creates a Deployment in a new namespace, and returns whether it has a ready pod.
async fn deploy(client: &Client) -> impl AsyncFn() -> bool {
    client.create::<Namespace>(&object(&json!({"metadata": {"name": "shop"}}))).await.unwrap();
    let template = json!({"metadata": {"labels": {"app": "web"}}, "spec": pod_spec()});
    let deployment = json!({
        "metadata": {"name": "web", "namespace": "shop"},
        "spec": {"selector": {"matchLabels": {"app": "web"}}, "template": template},
    });
    client.create::<Deployment>(&object(&deployment)).await.unwrap();
    async || client.list::<Pod>("shop", Selection::default()).await.unwrap().0.iter().any(objects::pod::is_ready)
}

async fn runs_pods_and_ends_namespaces(client: &Client) {
    let is_ready = deploy(client).await;
    eventually("a pod is ready", || async { is_ready().await.then_some(()) }).await;
    client.delete::<Namespace>("", "shop", Default::default()).await.unwrap();
    eventually("the namespace is gone", || async { client.get::<Namespace>("", "shop").await.err() }).await;
}

#[tokio::test]
async fn the_helper_for_rust_starts_a_sandbox_and_ends_it() {
    let sandbox = client_testing::Sandbox::start_with(binary("forestay"), 2).unwrap();
    let nodes = sandbox.client().await.unwrap().list::<Node>("", Selection::default()).await.unwrap().0;
    let folder = sandbox.kubeconfig().parent().unwrap().to_owned();
    drop(sandbox);
    assert_eq!((nodes.len(), folder.exists()), (2, false));
    for (program, nodes, said) in
        [("/no/such".into(), 1, "set FORESTAY_PROGRAM"), (binary("forestay"), 1000, "status: 2")]
    {
        let error = client_testing::Sandbox::start_with(program, nodes).unwrap_err().to_string();
        assert!(error.contains(said), "{error}");
    }
}

#[tokio::test]
async fn skipped_time_starts_cron_jobs_ends_their_pods_and_removes_them() {
    const HOUR: Duration = Duration::from_secs(3600);
    let sandbox = client_testing::Sandbox::start_with(binary("forestay"), 1).unwrap();
    let client = sandbox.client().await.unwrap();
    let mut template =
        json!({"metadata": {"annotations": {"forestay.dev/fake": "exit 0 after 3h"}}, "spec": pod_spec()});
    template["spec"]["restartPolicy"] = json!("Never");
    // Half a day from now, and then daily.
    let schedule = format!("0 {} * * *", (jiff::Timestamp::now().as_second() / 3600 + 12) % 24);
    let job = json!({"spec": {"ttlSecondsAfterFinished": 3600, "template": template}});
    let spec = json!({"schedule": schedule, "timeZone": "UTC", "jobTemplate": job});
    client
        .create::<CronJob>(&object(&json!({"metadata": {"name": "daily", "namespace": "default"}, "spec": spec})))
        .await
        .unwrap();
    let pods = async || client.list::<Pod>("default", Selection::default()).await.unwrap().0;
    let jobs = async || client.list::<Job>("default", Selection::default()).await.unwrap().0;
    for _day in 0..3 {
        sandbox.advance(13 * HOUR).unwrap();
        eventually("a pod runs", || async { pods().await.iter().any(objects::pod::is_ready).then_some(()) }).await;
        sandbox.advance(2 * HOUR).unwrap();
        assert!(pods().await.iter().all(objects::pod::is_ready));
        sandbox.advance(HOUR).unwrap();
        eventually("the Job is complete", || async { jobs().await.pop()?.status?.completion_time }).await;
        sandbox.advance(8 * HOUR).unwrap();
        eventually("it is removed", || async { (jobs().await.is_empty() && pods().await.is_empty()).then_some(()) })
            .await;
    }
    // The kubelet's own timers, and a certificate after years.
    let mut limited = pod("limited", "run");
    limited.spec.as_mut().unwrap().active_deadline_seconds = Some(86_400);
    client.create(&limited).await.unwrap();
    eventually("the pod runs", || async { pods().await.iter().any(objects::pod::is_ready).then_some(()) }).await;
    sandbox.advance(4 * 365 * 24 * HOUR).unwrap();
    let is_ended =
        async || client.get::<Pod>("default", "limited").await.unwrap().status.unwrap().reason == "DeadlineExceeded";
    eventually("its deadline has passed", || async { is_ended().await.then_some(()) }).await;
    assert!(sandbox.advance(366 * 24 * HOUR).unwrap_err().to_string().contains("5 years"));
    let node = client.get::<Node>("", "node-1").await.unwrap();
    assert_eq!(node.spec.unwrap().taints, []);
}

#[test]
fn a_sandbox_gives_an_ordinary_user_a_cluster_and_leaves_nothing() {
    let (programs, tmp) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
    // The user may not be able to reach the build.
    for name in ["forestay", "stay"] {
        let (from, to) = (binary(name).canonicalize().unwrap(), programs.path().join(name));
        fs::hard_link(&from, &to).or_else(|_| fs::copy(&from, &to).map(drop)).unwrap();
    }
    for folder in [&programs, &tmp] {
        fs::set_permissions(folder, fs::Permissions::from_mode(0o777)).unwrap();
    }
    let script = "umask 027; exec ./forestay sandbox --nodes 2 -- sh -c './stay get nodes -o name; umask; exit 7'";
    let mut command = Command::new("sh");
    command.args(["-c", script]).current_dir(&programs).env("TMPDIR", tmp.path()).env("HOME", programs.path());
    command.env("FORESTAY_CONFIG", "/no/such/file");
    if geteuid().is_root() {
        command.uid(NOBODY).gid(NOBODY);
    }
    let Output { status, stdout, stderr } = command.output().unwrap();
    assert_eq!((status.code(), &*text(&stdout)), (Some(7), "node/node-1\nnode/node-2\n0027\n"), "{}", text(&stderr));
    assert_eq!(fs::read_dir(&tmp).unwrap().count(), 0);
}

#[tokio::test]
async fn a_sandbox_runs_workloads_and_passes_a_signal_on() {
    let mut sandbox = Sandbox::start();
    assert_eq!(fs::metadata(sandbox.kubeconfig.parent().unwrap()).unwrap().permissions().mode() & 0o777, 0o700);
    runs_pods_and_ends_namespaces(&sandbox.client().await).await;
    let _input = sandbox.process.stdin.take();
    kill(Pid::from_raw(sandbox.process.id().try_into().unwrap()), Signal::SIGTERM).unwrap();
    assert_eq!(sandbox.process.wait().unwrap().code(), Some(143));
    assert_eq!(fs::read_dir(&sandbox.tmp).unwrap().count(), 0);
}

#[tokio::test]
async fn fake_pods_do_what_their_annotation_says() {
    let sandbox = Sandbox::start();
    let client = sandbox.client().await;
    let cases = [
        ("runs", "run", r#""phase":"Running""#),
        ("ends", "exit 0", r#""phase":"Succeeded""#),
        ("crashes", "exit 3 after 50ms", r#""exitCode":3"#),
        ("fails", "fail", r#""exitCode":128"#),
        ("wrong", "sleep", "is not one of run, fail, hang"),
    ];
    for (name, script, _) in cases.iter().chain([&("hangs", "hang", "")]) {
        client.create(&pod(name, script)).await.unwrap();
    }
    let stay = |words: &str| {
        text(
            &Command::new(binary("stay"))
                .args(words.split(' '))
                .env("KUBECONFIG", &sandbox.kubeconfig)
                .output()
                .unwrap()
                .stdout,
        )
    };
    for (name, _, shown) in cases {
        let status = || stay(&format!("get pod {name} -o jsonpath={{.status}}"));
        eventually(name, || async { status().contains(shown).then_some(()) }).await;
    }
    eventually("it is ready", || async { client.get("default", "runs").await.ok().filter(objects::pod::is_ready) })
        .await;
    assert!(stay("logs runs").contains("produces no logs"));
    eventually("a probe times out", || async { stay("get events").contains("no response within 1s").then_some(()) })
        .await;
    assert!(!objects::pod::is_ready(&client.get("default", "hangs").await.unwrap()));
}

fn write_assets(folder: &Path) -> Output {
    Command::new(binary("forestay")).args(["envtest", "--to"]).arg(folder).output().unwrap()
}

#[test]
fn the_programs_of_kubernetes_are_not_replaced() {
    let folder = tempfile::tempdir().unwrap();
    fs::write(folder.path().join("kube-apiserver"), "real").unwrap();
    let refused = write_assets(folder.path());
    assert!(!refused.status.success() && text(&refused.stderr).contains("already contains kube-apiserver"));
    assert_eq!(fs::read_dir(&folder).unwrap().count(), 1);
}

#[test]
fn envtest_store_listens_only_on_loopback() {
    let directory = tempfile::tempdir().unwrap();
    assert!(write_assets(directory.path()).status.success());
    for host in ["0.0.0.0", "[::]"] {
        // With this data directory it cannot start serving, even if the check is missing.
        let flags = ["--data-dir=/dev/null/data".to_owned(), format!("--listen-client-urls=http://{host}:0")];
        let output = Command::new(directory.path().join("etcd")).args(flags).output().unwrap();
        assert!(!output.status.success() && text(&output.stderr).contains("--listen-client-urls"), "{output:?}");
    }
}

/// Follows `ControlPlane.Start` of controller-runtime.
struct Envtest {
    folder: TempDir,
    ports: [u16; 2],
    authorities: [Ca; 2],
}

impl Envtest {
    fn new() -> Self {
        let (folder, authorities) =
            (tempfile::tempdir().unwrap(), ["servers", "clients"].map(|name| Ca::create(name).unwrap()));
        // Again, as each run of a Makefile does.
        for _ in 0..2 {
            let assets = folder.path().canonicalize().unwrap().join("bin");
            assert_eq!(text(&write_assets(&assets).stdout).trim(), assets.to_str().unwrap());
        }
        let help = Command::new(folder.path().join("bin/kube-apiserver")).arg("--help").output().unwrap();
        assert!(help.status.success() && !text(&help.stdout).contains("--insecure-port"));
        let serving =
            authorities[0].issue(&Subject::server("localhost", ["127.0.0.1"]), Duration::from_secs(3600)).unwrap();
        let files = [
            ("apiserver.crt", &*serving.cert_pem),
            ("apiserver.key", &serving.key_pem),
            ("ca.crt", authorities[1].cert_pem()),
        ];
        files.iter().for_each(|(name, pem)| fs::write(folder.path().join(name), pem).unwrap());
        Self { folder, ports: [free_port(), free_port()], authorities }
    }

    fn start(&self, data_dir: &str, variable: &str, mode: &str) -> [Process; 2] {
        let (folder, [store, api]) = (self.folder.path().display(), self.ports);
        let lines = [
            format!(
                "{folder}/bin/etcd --advertise-client-urls=http://127.0.0.1:{store} --data-dir={folder}/{data_dir} \
                 --listen-client-urls=http://127.0.0.1:{store} --listen-peer-urls=http://127.0.0.1:0 --unsafe-no-fsync=true"
            ),
            format!(
                "{variable} {folder}/bin/kube-apiserver --allow-privileged=true --authorization-mode={mode} --bind-address=127.0.0.1 \
                 --cert-dir={folder} --client-ca-file={folder}/ca.crt --disable-admission-plugins=ServiceAccount \
                 --etcd-servers=http://127.0.0.1:{store} --secure-port={api} --service-account-issuer=https://127.0.0.1:{api}/ \
                 --service-account-key-file={folder}/sa-signer.crt --service-account-signing-key-file={folder}/sa-signer.key \
                 --service-cluster-ip-range=10.0.0.0/24"
            ),
        ];
        let words = |line: String| line.split_whitespace().map(str::to_owned).collect::<Vec<_>>();
        lines.map(|line| Process::start(Path::new("env"), &words(line), &self.folder.path().join("log")))
    }

    fn user(&self, authority: &Ca, groups: &[&str]) -> Client {
        let identity = authority.issue(&Subject::client("ann", groups), Duration::from_secs(3600)).unwrap();
        let tls = process_runtime::tls::ClientTls {
            ca_pem: self.authorities[0].cert_pem().to_owned(),
            identity: Some(identity),
        };
        Client::from_channel(
            process_runtime::tls::channel(&[format!("https://127.0.0.1:{}", self.ports[1])], &tls).unwrap(),
        )
    }

    /// The status of an anonymous request.
    fn status(url: &str) -> String {
        let flags =
            ["--silent", "--insecure", "--noproxy", "*", "--output", "/dev/null", "--write-out", "%{http_code}"];
        text(&Command::new("curl").args(flags).arg(url).output().unwrap().stdout)
    }

    /// Once both programs are healthy.
    async fn admin(&self) -> Client {
        let [store, api] = self.ports;
        for url in [format!("http://127.0.0.1:{store}/health"), format!("https://127.0.0.1:{api}/healthz")] {
            eventually(&url, || async { (Self::status(&url) == "200").then_some(()) }).await;
        }
        assert_eq!(Self::status(&format!("https://127.0.0.1:{api}/api/v1/pods")), "403");
        self.user(&self.authorities[1], &["system:masters"])
    }
}

#[tokio::test]
async fn envtest_has_its_users_and_no_controllers_and_keeps_a_data_directory_of_the_test() {
    let envtest = Envtest::new();
    let mut processes = envtest.start("data", "", "RBAC");
    let admin = envtest.admin().await;
    let created = admin.create(&pod("web", "run")).await.unwrap();
    assert!(objects::pod::spec(&created).volumes.is_empty(), "the plugin ServiceAccount is on");
    assert!(admin.list::<Node>("", Selection::default()).await.unwrap().0.is_empty());
    let refusal = envtest.user(&envtest.authorities[1], &[]).get::<Pod>("default", "web").await.unwrap_err();
    assert!(refusal.to_string().contains(r#"User "ann" cannot get"#), "{refusal}");
    let stranger = envtest.user(&envtest.authorities[0], &["system:masters"]);
    stranger.get::<Pod>("default", "web").await.unwrap_err();
    assert!(admin.list::<StorageClass>("", Selection::default()).await.unwrap().0.is_empty());
    let version =
        json!({"name": "v1", "served": true, "storage": true, "schema": {"openAPIV3Schema": {"type": "object"}}});
    let names = json!({"plural": "cats", "kind": "Cat"});
    let spec = json!({"group": "example.com", "scope": "Cluster", "names": names, "versions": [version]});
    let definition = object(&json!({"metadata": {"name": "cats.example.com"}, "spec": spec}));
    admin.create::<CustomResourceDefinition>(&definition).await.unwrap();
    let has_cats = async || admin.resources().await.unwrap().iter().any(|resource| resource.plural == "cats");
    eventually("the definition is served", || async { has_cats().await.then_some(()) }).await;
    let (name, hidden) =
        ("cats.example.com", json!([{"op": "add", "path": "/spec/versions/0/served", "value": false}]));
    admin
        .patch::<CustomResourceDefinition>("", name, "", PatchKind::Json, hidden.to_string().as_bytes())
        .await
        .unwrap();
    admin.delete::<CustomResourceDefinition>("", name, Default::default()).await.unwrap();
    eventually("the definition is gone", || async { admin.get::<CustomResourceDefinition>("", name).await.err() })
        .await;
    assert_eq!(processes.iter_mut().rev().map(Process::terminate).collect::<Vec<_>>(), [Some(0); 2]);

    let _processes = envtest.start("data", "", "AlwaysAllow");
    envtest.admin().await;
    assert_eq!(
        envtest.user(&envtest.authorities[1], &[]).get::<Pod>("default", "web").await.unwrap().meta(),
        created.meta()
    );
}

#[tokio::test]
async fn one_variable_gives_envtest_controllers_and_nodes() {
    let envtest = Envtest::new();
    let _processes = envtest.start("k8s_test_framework_1", "FORESTAY_ENVTEST_NODES=1", "RBAC");
    let admin = envtest.admin().await;
    admin.get::<Node>("", "node-1").await.unwrap();
    runs_pods_and_ends_namespaces(&admin).await;
    assert!(!envtest.folder.path().join("k8s_test_framework_1").exists());
}
