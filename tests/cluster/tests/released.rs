//! This build opens the data of earlier releases, and continues to work with it.

use std::{
    collections::BTreeSet,
    fs,
    path::{Path, PathBuf},
    process::Command,
};

use api_client::{Client, Config};
use forestay_config::settings::Settings;
use proto::{
    Kind,
    etcdserverpb::{
        LeaseTimeToLiveRequest, PutRequest, RangeRequest, RangeResponse, kv_client::KvClient, lease_client::LeaseClient,
    },
    k8s::core::v1::{ConfigMap, Namespace, Secret},
};
use serde_json::{Value, json};
use tempfile::TempDir;
use tests::{
    cluster::{FAKE_NODE, Process, arguments, binary, free_port, settings_on, spaced_free_ports},
    eventually,
    load::config_map,
};
use tonic::{Code, Status, transport::Channel};

/// The commits of the releases, which name their folders.
const RELEASE_0_1: &str = "386a39a";
const RELEASE_0_2: &str = "076877c";
const RELEASE_0_3: &str = "a0c5696f";
const RELEASE_0_4: &str = "482589c4";
const KEEP_HISTORY: &str = "--history-retention=87600h";
/// The flags with which 0.3 ran.
const FLAGS_0_3: [&str; 3] = ["--secrets-encryption", "--history-secret-values", KEEP_HISTORY];
/// Those of 0.2 and later that have pods.
const WORKLOADS: [(&str, &str); 3] =
    [("shop", "deployment/web"), ("shop", "statefulset/db"), ("default", "daemonset/agent")];

fn released(release: &str, name: &str) -> PathBuf {
    tests::package().join("tests/data/released").join(release).join(name)
}

/// Unpacks an archive of a release into `folder`.
fn unpack(release: &str, name: &str, folder: &Path) {
    let status = Command::new("tar").arg("-xzf").arg(released(release, name)).arg("-C").arg(folder).status().unwrap();
    assert!(status.success(), "unpack {name}");
}

/// The lines of a file, without comments.
fn lines(path: &Path) -> Vec<String> {
    let text = fs::read_to_string(path).unwrap();
    let lines: Vec<String> = text.lines().filter(|line| !line.starts_with('#')).map(str::to_owned).collect();
    assert!(!lines.is_empty(), "{} is empty", path.display());
    lines
}

/// The lines of a file in `tests/compatibility`, for all these releases.
fn promised(releases: &[&str], name: &str) -> Vec<String> {
    let directory = tests::package().join("../compatibility");
    releases.iter().flat_map(|release| lines(&directory.join(release).join(name))).collect()
}

fn text(value: &Value) -> &str {
    value.as_str().unwrap_or_default()
}

/// Kind, namespace/name and uid, as in `objects.txt`.
fn identity(object: &Value) -> String {
    let [namespace, name, uid] = ["namespace", "name", "uid"].map(|field| text(&object["metadata"][field]));
    format!("{} {namespace}/{name} {uid}", text(&object["kind"]))
}

/// An object without what controllers and kubelets report about it, as in `objects.jsonl`.
fn without_status(mut object: Value) -> Value {
    object.as_object_mut().unwrap().shift_remove("status");
    let metadata = object["metadata"].as_object_mut().unwrap();
    metadata.shift_remove("resourceVersion");
    if let Some(Value::Array(entries)) = metadata.get_mut("managedFields") {
        entries.retain(|entry| entry["subresource"] != "status");
    }
    object
}

/// A cluster of a release, continued by this build on free ports.
struct Cluster {
    folder: TempDir,
    settings: Settings,
    release: &'static str,
    role: &'static str,
}

impl Cluster {
    fn new(release: &'static str, role: &'static str, archive: &str) -> Self {
        let folder = tempfile::tempdir().unwrap();
        unpack(release, archive, folder.path());
        let mut settings = settings_on(folder.path(), spaced_free_ports(), &FAKE_NODE);
        settings.node_name = Some("vm".to_owned());
        Self { folder, settings, release, role }
    }

    fn of_data_directory(release: &'static str) -> Self {
        Self::new(release, "up", "cluster-data-dir.tar.gz")
    }

    fn of_backup(release: &'static str) -> Self {
        let cluster = Self::new(release, "master", "cluster-backup.tar.gz");
        let from = format!("--from={}", cluster.folder.path().join("backup").display());
        let restore = arguments("restore", &cluster.settings, &[&from]);
        let restored = Command::new(binary("forestay")).args(restore).output().unwrap();
        assert!(restored.status.success(), "{}", String::from_utf8_lossy(&restored.stderr));
        cluster
    }

    fn log(&self) -> PathBuf {
        self.folder.path().join("log")
    }

    /// Starts the cluster, and checks that it has all objects of the release.
    async fn start(&self) -> (Process, Client) {
        let started = self.start_unchecked().await;
        self.check_identities();
        started
    }

    async fn start_unchecked(&self) -> (Process, Client) {
        let own: &[&str] = match self.release {
            RELEASE_0_3 => &FLAGS_0_3,
            RELEASE_0_4 => &[KEEP_HISTORY],
            _ => &[],
        };
        let flags = [&FAKE_NODE[..], own].concat();
        let process = Process::forestay(&arguments(self.role, &self.settings, &flags), &self.log());
        let client = eventually("the API answers", || async {
            // The kubeconfig that the release left names another port until this build has written its own.
            let config = Config::from_kubeconfig(self.settings.directories().admin_kubeconfig()).ok()?;
            let own = format!(":{}", self.settings.ports.api_port);
            let client = Client::from_channel(config.channel().unwrap());
            let answers =
                config.servers[0].ends_with(&own) && client.get::<Namespace>("", "kube-node-lease").await.is_ok();
            answers.then_some(client)
        })
        .await;
        (process, client)
    }

    fn stop(&self, mut process: Process) {
        assert_eq!(process.terminate(), Some(0), "{}", fs::read_to_string(self.log()).unwrap());
    }

    /// Runs `stay` as administrator, for the JSON that it prints.
    fn stay(&self, words: &[&str]) -> Value {
        serde_json::from_str(&self.stay_text(&[words, &["--output=json"]].concat())).unwrap()
    }

    fn stay_text(&self, words: &[&str]) -> String {
        let mut stay = Command::new(binary("stay"));
        stay.env("KUBECONFIG", self.settings.directories().admin_kubeconfig());
        let output = stay.args(words).output().unwrap();
        assert!(output.status.success(), "stay {words:?}: {}", String::from_utf8_lossy(&output.stderr));
        String::from_utf8(output.stdout).unwrap()
    }

    /// The objects of these kinds, separated by commas, that are not being deleted.
    fn objects(&self, kinds: &str) -> Vec<Value> {
        let mut list = self.stay(&["get", kinds, "--all-namespaces", "--show-managed-fields"]);
        let objects = list["items"].as_array_mut().unwrap().drain(..);
        objects.filter(|object| object["metadata"]["deletionTimestamp"].is_null()).collect()
    }

    /// The lines of `objects.txt`.
    fn identities(&self) -> BTreeSet<String> {
        // A backup is noted in the cluster once it is made: the note is not in it.
        let is_expected = |object: &String| self.role == "up" || !object.contains("kube-system/last-backup");
        lines(&released(self.release, "objects.txt")).into_iter().filter(is_expected).collect()
    }

    /// All objects of the kinds that `objects.txt` has.
    fn objects_of_released_kinds(&self) -> Vec<Value> {
        let kind = |line: &String| line.split(' ').next().unwrap().to_lowercase();
        let kinds: BTreeSet<String> = self.identities().iter().map(kind).collect();
        self.objects(&Vec::from_iter(kinds).join(","))
    }

    fn check_identities(&self) {
        let found: BTreeSet<String> = self.objects_of_released_kinds().iter().map(identity).collect();
        let missing: Vec<String> = self.identities().difference(&found).cloned().collect();
        assert!(missing.is_empty(), "these are gone, or others in their place:\n{}", missing.join("\n"));
    }

    /// Starts the cluster twice, and checks that an object created in between is kept.
    async fn check_continues(&self) {
        let (process, client) = self.start().await;
        let written: ConfigMap = client.create(&config_map("written-since")).await.unwrap();
        self.stop(process);

        let (process, client) = self.start().await;
        let kept: ConfigMap = client.get("default", "written-since").await.unwrap();
        assert_eq!(kept.meta().uid, written.meta().uid);
        self.stop(process);
    }

    /// Checks all that the release stored, on the first start of this build and on later ones.
    async fn check_is_whole(&self) {
        let (process, client) = self.start().await;
        self.check_contents();
        self.check_signing_key(&client).await;
        self.check_workloads_keep_their_pods(1).await;
        if self.release == RELEASE_0_3 {
            self.check_settings();
            self.check_history(&client).await;
        }
        self.stop(process);
        self.check_continues().await;
    }

    /// All shared settings still exist, and the one that was set keeps its value.
    fn check_settings(&self) {
        let mut forestay = Command::new(binary("forestay"));
        let output = forestay.arg("settings").args(arguments("list", &self.settings, &[])).output().unwrap();
        let table = String::from_utf8([output.stdout, output.stderr].concat()).unwrap();
        let row = |name: &str| table.lines().find(|row| row.split(' ').next() == Some(name));
        for name in promised(&[RELEASE_0_3, RELEASE_0_4], "settings.txt") {
            assert!(row(&name).is_some(), "the setting {name} is missing:\n{table}");
        }
        assert!(row("eviction-seconds").unwrap().ends_with(" 200"), "{table}");
    }

    /// The records of an update, a Secret's update, a deletion and an atomic apply can be read and undone.
    async fn check_history(&self, client: &Client) {
        let history = |object| self.stay_text(&["history", "-n", "shop", object]);
        let settings = history("configmap/settings");
        assert!(settings.contains("blue") && settings.contains("red"), "{settings}");
        for object in ["configmap/settings", "secret/password", "configmap/gone"] {
            self.stay_text(&["undo", "-n", "shop", "--yes", object]);
        }
        assert!(client.get::<ConfigMap>("shop", "settings").await.unwrap().data.values().any(|value| value == "blue"));
        assert!(client.get::<Secret>("shop", "password").await.unwrap().data.values().any(|value| value == b"first"));
        client.get::<ConfigMap>("shop", "gone").await.unwrap();
        let atomic_apply = history("configmap/pair-a");
        let plan = self.stay_text(&["undo", "-n", "shop", "--dry-run", atomic_apply.split(' ').next().unwrap()]);
        assert!(plan.contains("pair-a") && plan.contains("pair-b"), "{plan}");
    }

    /// Runs last, because the undo deletes one of the release's objects.
    async fn check_helm_upgrade_is_undone(&self) {
        let (process, client) = self.start().await;
        self.stay_text(&["undo", "-n", "shop", "--yes", "helm/note"]);
        assert_eq!(client.get::<ConfigMap>("shop", "note").await.unwrap().data["v"], "one");
        self.stop(process);
    }

    /// Specs, data and managedFields are as the release served them.
    fn check_contents(&self) {
        let found = self.objects_of_released_kinds();
        for line in lines(&released(self.release, "objects.jsonl")) {
            let mut expected: Value = serde_json::from_str(&line).unwrap();
            // Releases up to 0.3 did not return these constants.
            if let Some(claim) = expected.pointer_mut("/spec/volumeClaimTemplates/0") {
                (claim["apiVersion"], claim["kind"]) = ("v1".into(), "PersistentVolumeClaim".into());
            }
            let found = found.iter().find(|object| identity(object) == identity(&expected));
            assert_eq!(found.cloned().map(without_status), Some(expected));
        }
    }

    /// A token that the release signed holds, and others can still verify it.
    async fn check_signing_key(&self, client: &Client) {
        let key_id = match self.release {
            RELEASE_0_2 => "T_5VWF_Z7-HAcl522iM3xxO2j6CDha7WU6z8Cy2DI9g",
            RELEASE_0_3 => "5zZaaUkpwpQKjBQgwWPEHLoRhvVb25zTYqFTH1gXT1M",
            _ => "eixShP6u0uQLtxF1riQonYeVLUgU9OlVw8WOQuHX8to",
        };
        let keys = client.get_json("/openid/v1/jwks").await.unwrap();
        assert!(keys["keys"].as_array().unwrap().iter().any(|key| key["kid"] == key_id), "{keys}");

        let secret: Secret = client.get("shop", "till").await.unwrap();
        let token = std::str::from_utf8(&secret.data["token"]).unwrap();
        let review = json!({
            "apiVersion": "authentication.k8s.io/v1",
            "kind": "TokenReview",
            "metadata": {"name": "till"},
            "spec": {"token": token},
        });
        let file = self.folder.path().join("review.json");
        fs::write(&file, review.to_string()).unwrap();
        let review = self.stay(&["create", "-f", file.to_str().unwrap()]);
        assert_eq!(review["status"]["user"]["username"], "system:serviceaccount:shop:till", "{review}");
    }

    /// Changes each workload beside its template: once its controller has observed that, it has also compared the
    /// template with the revisions and pods of the release.
    async fn check_workloads_keep_their_pods(&self, min_ready_seconds: i32) {
        let patch = json!({"spec": {"minReadySeconds": min_ready_seconds}}).to_string();
        for (namespace, workload) in WORKLOADS {
            self.stay(&["patch", "-n", namespace, workload, "--type=merge", "-p", &patch]);
        }
        eventually("the controllers have observed their workloads", || async {
            let is_observed = |workload: &Value| {
                workload["spec"]["minReadySeconds"] == min_ready_seconds
                    && workload["status"]["observedGeneration"] == workload["metadata"]["generation"]
            };
            self.objects("deployment,replicaset,statefulset,daemonset").iter().all(is_observed).then_some(())
        })
        .await;
        let is_made =
            |line: &String| ["Pod ", "ReplicaSet ", "ControllerRevision "].iter().any(|kind| line.starts_with(kind));
        let expected: BTreeSet<String> = self.identities().into_iter().filter(is_made).collect();
        assert_eq!(
            BTreeSet::from_iter(self.objects("pod,replicaset,controllerrevision").iter().map(identity)),
            expected
        );
    }

    /// Sends each workload's manifest of the release, after a change of its text. Returns the templates that are stored then.
    fn send_workloads(&self, command: &[&str], change: impl Fn(&str) -> String) -> Vec<Value> {
        let input = fs::read_to_string(released(self.release, "input.yaml")).unwrap();
        let file = self.folder.path().join("workload.yaml");
        let send = |manifest: &str| {
            fs::write(&file, change(manifest)).unwrap();
            self.stay(&[command, &["-f", file.to_str().unwrap()]].concat())["spec"]["template"].take()
        };
        input.split("---\n").filter(|manifest| manifest.starts_with("apiVersion: apps/v1")).map(send).collect()
    }

    fn templates(&self) -> Vec<Value> {
        let template =
            |(namespace, workload)| self.stay(&["get", "-n", namespace, workload])["spec"]["template"].take();
        WORKLOADS.map(template).into()
    }

    /// The status of an administrator's GET of a URL from `routes.txt`.
    fn status_of(&self, url: &str) -> String {
        let (ports, pki) = (&self.settings.ports, self.settings.data_dir.join("pki"));
        let named = [
            ("api", ports.api_port),
            ("kubelet", ports.kubelet_port),
            ("proxy", ports.proxy_port),
            ("proxy-health", ports.proxy_health_port),
            ("controllers", ports.controllers_port),
            ("scheduler", ports.scheduler_port),
        ];
        let with_port = |url: String, (name, port): &(&str, u16)| {
            url.replace(&format!("://{name}/"), &format!("://127.0.0.1:{port}/"))
        };
        let url = named.iter().fold(url.to_owned(), with_port);
        assert!(url.contains("://127.0.0.1:"), "{url} names no port of the cluster");
        let mut curl = Command::new("curl");
        curl.args(["--silent", "--noproxy", "*", "--insecure", "--output", "/dev/null", "--write-out", "%{http_code}"]);
        curl.arg("--cert").arg(pki.join("admin.crt")).arg("--key").arg(pki.join("admin.key"));
        String::from_utf8(curl.arg(url).output().unwrap().stdout).unwrap()
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_cluster_of_0_1_keeps_its_objects() {
    Cluster::of_data_directory(RELEASE_0_1).check_continues().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_backup_of_0_1_is_restored_with_its_objects() {
    Cluster::of_backup(RELEASE_0_1).check_continues().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_cluster_of_0_2_keeps_its_objects_pods_and_tokens() {
    Cluster::of_data_directory(RELEASE_0_2).check_is_whole().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_backup_of_0_2_is_restored_with_its_objects_pods_and_tokens() {
    Cluster::of_backup(RELEASE_0_2).check_is_whole().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn cluster_of_0_3_keeps_its_objects_pods_settings_and_history() {
    Cluster::of_data_directory(RELEASE_0_3).check_is_whole().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn backup_of_0_3_is_restored_with_its_objects_pods_settings_and_history() {
    Cluster::of_backup(RELEASE_0_3).check_is_whole().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn cluster_of_0_4_keeps_its_objects_pods_and_helm_history() {
    let cluster = Cluster::of_data_directory(RELEASE_0_4);
    cluster.check_is_whole().await;
    cluster.check_helm_upgrade_is_undone().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn backup_of_0_4_is_restored_with_its_objects_pods_and_helm_history() {
    let cluster = Cluster::of_backup(RELEASE_0_4);
    cluster.check_is_whole().await;
    cluster.check_helm_upgrade_is_undone().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn store_of_0_4_with_only_a_journal_keeps_its_writes() {
    let cluster = Cluster::new(RELEASE_0_4, "up", "young-data-dir.tar.gz");
    for _ in 0..2 {
        let (process, client) = cluster.start_unchecked().await;
        assert_eq!(client.get::<ConfigMap>("default", "young").await.unwrap().data["k"], "acknowledged");
        cluster.stop(process);
    }
}

/// 0.2 gave templates the defaults of Pods.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_manifests_of_0_2_replace_no_pod() {
    let cluster = Cluster::of_data_directory(RELEASE_0_2);
    let (process, _) = cluster.start().await;
    let stored = cluster.templates();
    for command in [&["apply"][..], &["apply", "--server-side", "--force-conflicts"], &["replace"]] {
        assert_eq!(cluster.send_workloads(command, str::to_owned), stored, "{command:?}");
    }
    cluster.check_workloads_keep_their_pods(2).await;
    cluster.stop(process);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn defaults_of_0_2_go_with_what_they_were_derived_from() {
    let cluster = Cluster::of_data_directory(RELEASE_0_2);
    let (process, _) = cluster.start().await;
    let changed =
        cluster.send_workloads(&["apply"], |text| text.replace("64Mi", "32Mi").replace("hostNetwork: true, ", ""));
    let [web, db, agent] = [0, 1, 2].map(|at| &changed[at]["spec"]["containers"][0]);
    assert_eq!([&web["resources"], &db["resources"]], [&json!({"limits": {"memory": "32Mi"}}); 2]);
    assert_eq!(agent["ports"], json!([{"containerPort": 9100, "protocol": "TCP"}]));
    cluster.stop(process);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn resources_verbs_and_routes_of_the_releases_are_served() {
    let listed = |name: &str| BTreeSet::from_iter(promised(&[RELEASE_0_2, RELEASE_0_3, RELEASE_0_4], name));
    let cluster = Cluster::of_data_directory(RELEASE_0_2);
    let (process, client) = cluster.start().await;
    for line in listed("resources.txt") {
        let [path, name, verbs] = line.split(' ').collect::<Vec<_>>()[..] else { panic!("{line}") };
        let discovery = client.get_json(path).await.unwrap();
        let resource = discovery["resources"].as_array().unwrap().iter().find(|resource| resource["name"] == name);
        let served = resource.unwrap_or_else(|| panic!("{line} is gone"))["verbs"].as_array().unwrap();
        assert!(verbs.split(',').all(|verb| served.iter().any(|served| served == verb)), "{line} has only {served:?}");
    }
    for line in listed("routes.txt") {
        let (status, url) = line.split_once(' ').unwrap();
        // The services start after the API server.
        eventually(&line, || async { (cluster.status_of(url) == status).then_some(()) }).await;
    }
    cluster.stop(process);
}

/// A single-member store in a separate process, on plain HTTP.
struct Store {
    process: Process,
    channel: Channel,
    log: PathBuf,
}

impl Store {
    async fn start(folder: &Path) -> Self {
        Self::start_with(folder, &[]).await
    }

    /// With these variables, as `env` takes them.
    async fn start_with(folder: &Path, variables: &[&str]) -> Self {
        let (log, url) = (folder.join("log"), format!("http://127.0.0.1:{}", free_port()));
        let mut words: Vec<String> = variables.iter().map(|&variable| variable.to_owned()).collect();
        words.extend([
            binary("raft-store").display().to_string(),
            "--name=n1".to_owned(),
            format!("--data-dir={}", folder.join("store").display()),
            format!("--listen-client-urls={url}"),
        ]);
        let process = Process::start(Path::new("env"), &words, &log);
        let store = Self { process, channel: Channel::from_shared(url).unwrap().connect_lazy(), log };
        eventually("the store answers", || async { store.range("a", "b", 0).await.ok() }).await;
        store
    }

    async fn range(&self, from: &str, to: &str, revision: i64) -> Result<RangeResponse, Status> {
        let (key, range_end) = (from.to_owned().into(), to.to_owned().into());
        let request = RangeRequest { key, range_end, revision, ..RangeRequest::default() };
        Ok(KvClient::new(self.channel.clone()).range(request).await?.into_inner())
    }

    /// Rows as "key=value", and the store's revision.
    async fn rows(&self, revision: i64) -> (Vec<String>, i64) {
        let found = self.range("key/", "key0", revision).await.unwrap();
        let text = |bytes: &[u8]| String::from_utf8(bytes.to_vec()).unwrap();
        let rows = found.kvs.iter().map(|row| format!("{}={}", text(&row.key), text(&row.value)));
        (rows.collect(), found.header.unwrap().revision)
    }

    /// On a runtime of several threads: the open connection has to answer the goodbye.
    fn stop(mut self) {
        assert_eq!(self.process.terminate(), Some(0), "{}", fs::read_to_string(&self.log).unwrap());
    }
}

/// What the release had written: `key/0001` 21 times, `key/0200` until it was deleted, `leased` under a lease.
fn rows_of_the_release() -> Vec<String> {
    let mut rows: Vec<String> = (1..200).map(|number| format!("key/{number:04}=value-{number}")).collect();
    rows[0] = "key/0001=again-20".to_owned();
    rows
}

/// Checks that a store has the keys of the release, and keeps a new one after a restart.
async fn check_store_continues(folder: &Path) {
    let store = Store::start(folder).await;
    let (rows, revision) = store.rows(0).await;
    assert_eq!((rows, revision), (rows_of_the_release(), 223));
    let leased = store.range("leased", "", 0).await.unwrap().kvs.remove(0);
    let lease = LeaseTimeToLiveRequest { id: leased.lease, keys: true };
    let lease = LeaseClient::new(store.channel.clone()).lease_time_to_live(lease).await.unwrap().into_inner();
    assert_eq!(lease.keys, ["leased"]);
    assert!(lease.granted_ttl > 26 * 365 * 24 * 3600, "{lease:?}");

    let put = PutRequest { key: "key/9999".into(), value: "since".into(), ..PutRequest::default() };
    let written = KvClient::new(store.channel.clone()).put(put).await.unwrap().into_inner();
    assert_eq!(written.header.unwrap().revision, 224);
    store.stop();

    let store = Store::start(folder).await;
    let expected = [rows_of_the_release(), vec!["key/9999=since".to_owned()]].concat();
    assert_eq!(store.rows(0).await, (expected, 224));
    let (then, _) = store.rows(50).await;
    assert_eq!(then.len(), 49, "what stood at the compacted revision");
    let compacted = store.range("key/", "key0", 49).await.unwrap_err();
    assert_eq!(compacted.code(), Code::OutOfRange, "{compacted}");
    store.stop();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_store_of_the_release_keeps_its_keys_history_and_lease() {
    let folder = tempfile::tempdir().unwrap();
    unpack(RELEASE_0_1, "store-data-dir.tar.gz", folder.path());
    check_store_continues(folder.path()).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_snapshot_of_the_release_is_restored_with_its_keys_history_and_lease() {
    let folder = tempfile::tempdir().unwrap();
    let data = format!("--data-dir={}", folder.path().join("store").display());
    let restored = Command::new(binary("raft-store"))
        .arg("restore")
        .arg(released(RELEASE_0_1, "store.snapshot"))
        .args(["--name=n1", "--initial-cluster=n1=http://localhost:2380", &data])
        .output()
        .unwrap();
    assert!(restored.status.success(), "{}", String::from_utf8_lossy(&restored.stderr));
    check_store_continues(folder.path()).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn store_of_0_3_keeps_its_users_and_permissions() {
    let directory = tempfile::tempdir().unwrap();
    unpack(RELEASE_0_3, "store-data-dir.tar.gz", directory.path());
    let url = format!("http://127.0.0.1:{}", free_port());
    let data = format!("--data-dir={}", directory.path().join("store").display());
    let flags = ["--name=n1".to_owned(), data, format!("--listen-client-urls={url}")];
    let _store = Process::start(&binary("raft-store"), &flags, &directory.path().join("log"));
    let get = |user: &str, key: &str| {
        // The dial timeout, 2 seconds by default, includes the password check.
        let output = Command::new("etcdctl")
            .args(["--dial-timeout=30s", "--command-timeout=30s"])
            .args(["--endpoints", &url, "--user", user, "get", key])
            .output()
            .unwrap();
        String::from_utf8([output.stdout, output.stderr].concat()).unwrap()
    };
    eventually("the user reads its key", || async {
        get("app:app-password", "app/key").starts_with("app/key\nvalue\n").then_some(())
    })
    .await;
    assert!(get("app:app-password", "other/key").contains("permission denied"));
    assert!(get("app:wrong", "app/key").contains("authentication failed"));
}

/// `FORESTAY_LOG` has no flag, so the tests of flags do not cover it.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn forestay_log_filters_what_a_process_logs() {
    let folder = tempfile::tempdir().unwrap();
    let log = |variable: &'static str| {
        let folder = folder.path().join(variable);
        fs::create_dir(&folder).unwrap();
        async move {
            Store::start_with(&folder, &[variable]).await.stop();
            fs::read_to_string(folder.join("log")).unwrap()
        }
    };
    assert_eq!(log("FORESTAY_LOG=off").await, "");
    assert!(log("FORESTAY_LOG=raft_store=info").await.contains("store serving"));
}

/// Firewall rules refer to the port, and nodes of different builds must use the same.
#[test]
fn the_tunnel_between_nodes_keeps_its_port() {
    assert_eq!(process_runtime::ports_and_paths::POD_TUNNEL, 8472);
}
