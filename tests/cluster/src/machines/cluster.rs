//! A cluster on the machines of a testbed, started with the commands and defaults that an operator would use.

use std::{
    collections::{BTreeMap, BTreeSet},
    fs,
    net::IpAddr,
    os::unix::net::UnixStream,
    path::Path,
    process::{Command, Stdio},
    time::Duration,
};

use api_client::{Client, Config, Selection};
use kubelet::runtime::{Runtime, docker::Docker};
use process_runtime::ports_and_paths::{API, DATA_DIR};
use proto::{
    Kind,
    k8s::{
        core::v1::{
            Container, EnvVar, EnvVarSource, Node, ObjectFieldSelector, Pod, PodSpec, PodTemplateSpec,
            ReplicationController, ReplicationControllerSpec,
        },
        meta::v1::ObjectMeta,
    },
};
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::TcpStream,
};

use super::Testbed;
use crate::{cluster::binary, cluster_summary, eventually};

const IMAGE: &str = "machines/web:1";
/// The port of the HTTP server in every pod.
pub const PORT: i32 = 8080;
const REQUEST_TIMEOUT: Duration = Duration::from_secs(5);
/// A CGI script that returns the name of the pod and the address of the client.
const WHO: &str = "#!/bin/sh\necho\necho $POD $REMOTE_ADDR\n";
/// A CGI script that stores texts below `DATA`: `?KEY=VALUE` writes, `?KEY` reads. With `LEADER`, it forwards requests
/// there.
const STORE: &str = r#"#!/bin/sh
echo
if [ -n "$LEADER" ]; then
    name=${LEADER%:*}.$(cat /var/run/secrets/kubernetes.io/serviceaccount/namespace).svc.cluster.local.
    address=$(nslookup -type=a "$name" | sed -n '/^Name/,$s/^Address[^:]*: *\([0-9.]*\).*/\1/p' | head -n 1)
    exec wget -q -O - "http://$address:${LEADER#*:}/cgi-bin/store?$QUERY_STRING"
fi
key=${DATA:-/tmp}/${QUERY_STRING%%=*}
case $QUERY_STRING in *=*) echo "${QUERY_STRING#*=}" >"$key" ;; esac
cat "$key"
"#;

pub struct Cluster<'testbed> {
    pub testbed: &'testbed mut Testbed,
    /// An administrator's client of all masters.
    pub client: Client,
    masters: Vec<String>,
    /// The arguments with which nodes join.
    node: Vec<String>,
}

impl<'testbed> Cluster<'testbed> {
    /// Creates a cluster, and waits until its nodes are ready. `flags` are for the first master; the other machines
    /// join with the commands that it prints.
    pub async fn start(testbed: &'testbed mut Testbed, masters: &[&str], nodes: &[&str], flags: &[&str]) -> Self {
        for node in nodes {
            testbed.machine_mut(node).start("dockerd", &[]);
        }
        let servers =
            masters.iter().map(|master| format!("https://{}:{}", testbed.machine(master).address, API.default));
        let servers: Vec<String> = servers.collect();
        let words = [&["master", "--init"], flags].concat();
        testbed.machine_mut(masters[0]).start(binary("forestay"), &words);
        let kubeconfig = testbed.machine(masters[0]).path(DATA_DIR).join("admin.kubeconfig");
        eventually("the first master serves", || std::future::ready(kubeconfig.exists().then_some(()))).await;
        let line = |part| {
            let words = ["token", "create", "--print-join-command", "--for", part];
            let line = testbed.machine(masters[0]).run(binary("forestay"), &words);
            line.split_whitespace().skip(1).map(str::to_owned).collect::<Vec<_>>()
        };
        let (master, node) = (line("master"), line("node"));
        for name in &masters[1..] {
            let words: Vec<&str> = master.iter().map(String::as_str).collect();
            testbed.machine_mut(name).start(binary("forestay"), &words);
        }
        let config = Config { servers, ..Config::from_kubeconfig(&kubeconfig).unwrap() };
        let client = Client::from_channel(config.channel().unwrap());

        import_image(testbed, nodes).await;
        let masters = masters.iter().map(|&name| name.to_owned()).collect();
        let mut cluster = Self { testbed, client, masters, node };
        for node in nodes {
            cluster.start_node(node);
        }
        for node in nodes {
            cluster.until_node(node, true).await;
        }
        cluster
    }

    /// Adds a flag for nodes that start from now on.
    pub fn add_node_flag(&mut self, flag: &str) {
        self.node.push(flag.to_owned());
    }

    /// Starts Docker on a further machine, and waits until that is a ready node.
    pub async fn add_node(&mut self, name: &str) {
        self.testbed.machine_mut(name).start("dockerd", &[]);
        import_image(self.testbed, &[name]).await;
        self.start_node(name);
        self.until_node(name, true).await;
    }

    /// Starts a machine as a node.
    pub fn start_node(&mut self, name: &str) {
        let words: Vec<&str> = self.node.iter().map(String::as_str).collect();
        self.testbed.machine_mut(name).start(binary("forestay"), &words);
    }

    /// Waits until a node is ready, or not ready.
    pub async fn until_node(&self, name: &str, is_ready: bool) {
        eventually(&format!("node {name} is ready: {is_ready}"), || async {
            let node = self.client.get::<Node>("", name).await.ok()?;
            let conditions = node.status.iter().flat_map(|status| &status.conditions);
            let ready = conditions.into_iter().find(|condition| condition.r#type == "Ready")?;
            ((ready.status == "True") == is_ready).then_some(())
        })
        .await;
    }

    /// The masters with their Raft roles, as the master `at` lists them.
    pub fn members(&self, at: &str) -> BTreeMap<String, String> {
        let output = self.testbed.machine(at).command(&binary("forestay"), &["members"]).output().unwrap();
        let text = String::from_utf8(output.stdout).unwrap();
        let read = |line: &str| {
            let mut parts = line.split('\t').map(str::to_owned);
            Some((parts.next()?, parts.next()?))
        };
        text.lines().filter_map(read).collect()
    }

    /// Waits until one of these masters is the leader, and none is a learner. Returns the leader's name.
    pub async fn leader(&self, among: &[&str]) -> String {
        eventually("a master leads, and all vote", || async {
            let members = self.members(among[0]);
            let is_whole = members.len() == self.masters.len() && !members.values().any(|part| part == "learns");
            let leader = members.into_iter().find(|(name, part)| part == "leads" && among.contains(&name.as_str()));
            leader.map(|(name, _)| name).filter(|_| is_whole)
        })
        .await
    }

    /// Waits until `count` pods of an application are ready, and returns them.
    pub async fn ready(&self, app: &str, count: usize) -> Vec<Pod> {
        let ready = crate::poll(crate::TIMEOUT, || async {
            let selection = Selection { labels: format!("app={app}"), ..Selection::default() };
            let (pods, _) = self.client.list::<Pod>("default", selection).await.ok()?;
            let is_there = |pod: &Pod| model::pod::is_ready(pod) && pod.meta().deletion_timestamp.is_none();
            let pods: Vec<Pod> = pods.into_iter().filter(is_there).collect();
            (pods.len() == count).then_some(pods)
        });
        match ready.await {
            Ok(pods) => pods,
            Err(_) => panic!("{count} pods of {app} did not become ready:\n{}", cluster_summary(&self.client).await),
        }
    }

    /// Runs a shell command in a pod's container. Returns its output.
    pub async fn run_in_pod(&self, pod: &Pod, line: &str) -> String {
        let node = &pod.spec.as_ref().unwrap().node_name;
        let socket = self.testbed.machine(node).path("/run/docker.sock");
        let docker = Docker::connect(&socket, node, "none").await.unwrap();
        let id = &pod.status.as_ref().unwrap().container_statuses[0].container_id;
        let command = ["/bin/sh", "-c", line].map(str::to_owned);
        let result = docker.exec_wait(id.strip_prefix("docker://").unwrap(), &command, crate::TIMEOUT).await.unwrap();
        String::from_utf8_lossy(&result.output).into_owned()
    }

    /// Sends several requests from a pod. Returns the distinct responses.
    pub async fn responses_to_pod(&self, pod: &Pod, address: &str, times: usize) -> BTreeSet<WebResponse> {
        responses(&self.run_in_pod(pod, &request_script("wget", address, times)).await)
    }

    /// Like [`Cluster::responses_to_pod`], from a process on a machine.
    pub fn responses_to_machine(&self, name: &str, address: &str, times: usize) -> BTreeSet<WebResponse> {
        responses(&self.testbed.machine(name).run("sh", &["-c", &request_script("busybox wget", address, times)]))
    }
}

fn request_script(wget: &str, address: &str, times: usize) -> String {
    let seconds = REQUEST_TIMEOUT.as_secs();
    format!(
        "for n in $(seq {times}); do timeout {seconds} {wget} -q -O - http://{address}/cgi-bin/who 2>&1; done; true"
    )
}

fn responses(output: &str) -> BTreeSet<WebResponse> {
    output.lines().filter_map(WebResponse::read).collect()
}

/// Sends a request from the test, which is outside the cluster.
pub async fn web_response(address: &str) -> Option<WebResponse> {
    let ask = async {
        let mut stream = TcpStream::connect(address).await.ok()?;
        stream.write_all(b"GET /cgi-bin/who HTTP/1.0\r\n\r\n").await.ok()?;
        let mut text = String::new();
        stream.read_to_string(&mut text).await.ok()?;
        WebResponse::read(text.trim_end().lines().last()?)
    };
    tokio::time::timeout(REQUEST_TIMEOUT, ask).await.ok()?
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct WebResponse {
    pub pod: String,
    pub client: String,
}

impl WebResponse {
    /// `web-1 [::ffff:10.244.0.2]`, `web-1 [fd00:10:244::2]`
    fn read(text: &str) -> Option<Self> {
        let (pod, client) = text.trim().split_once(' ')?;
        let client = client.trim_matches(['[', ']']).trim_start_matches("::ffff:");
        client.parse::<IpAddr>().ok()?;
        Some(Self { pod: pod.to_owned(), client: client.to_owned() })
    }
}

/// The spec of all pods of these tests.
pub fn web() -> PodSpec {
    let field = ObjectFieldSelector { field_path: "metadata.name".into(), ..Default::default() };
    let source = EnvVarSource { field_ref: Some(field), ..Default::default() };
    let container = Container {
        name: "web".into(),
        image: IMAGE.into(),
        image_pull_policy: "Never".into(),
        command: ["/bin/httpd", "-f", "-p", &PORT.to_string(), "-h", "/www"].map(str::to_owned).to_vec(),
        env: vec![EnvVar { name: "POD".into(), value_from: Some(source), ..Default::default() }],
        ..Container::default()
    };
    PodSpec { containers: vec![container], termination_grace_period_seconds: Some(1), ..PodSpec::default() }
}

/// A pod of an application, bound to a node.
pub fn web_on(node: &str, name: &str, app: &str) -> Pod {
    let labels = [("app".to_owned(), app.to_owned())].into();
    let metadata = ObjectMeta { name: name.into(), namespace: "default".into(), labels, ..ObjectMeta::default() };
    Pod { metadata: Some(metadata), spec: Some(PodSpec { node_name: node.into(), ..web() }), status: None }
}

/// A controller for the pods of an application.
pub fn controller(app: &str, replicas: i32) -> ReplicationController {
    let labels: BTreeMap<String, String> = [("app".to_owned(), app.to_owned())].into();
    let labelled = ObjectMeta { labels: labels.clone(), ..ObjectMeta::default() };
    let spec = ReplicationControllerSpec {
        replicas: Some(replicas),
        selector: labels,
        template: Some(PodTemplateSpec { metadata: Some(labelled), spec: Some(web()) }),
        ..ReplicationControllerSpec::default()
    };
    let metadata = ObjectMeta { name: app.into(), namespace: "default".into(), ..ObjectMeta::default() };
    ReplicationController { metadata: Some(metadata), spec: Some(spec), status: None }
}

pub fn ip_of(pod: &Pod) -> &str {
    &pod.status.as_ref().unwrap().pod_ip
}

/// Imports the image into every node's Docker, once that is ready.
async fn import_image(testbed: &Testbed, nodes: &[&str]) {
    let archive = testbed.folder().join("image.tar");
    if !archive.exists() {
        pack_image(&testbed.folder().join("image"), &archive);
    }
    let mut importing = Vec::new();
    for node in nodes {
        let machine = testbed.machine(node);
        let socket = machine.path("/run/docker.sock");
        eventually("dockerd answers", || std::future::ready(UnixStream::connect(&socket).ok())).await;
        let archive = archive.display().to_string();
        let change = format!(r#"CMD ["httpd", "-f", "-p", "{PORT}", "-h", "/www"]"#);
        let mut import = machine.command(Path::new("docker"), &["import", "--change", &change, &archive, IMAGE]);
        importing.push(import.stdout(Stdio::null()).spawn().unwrap());
    }
    for mut import in importing {
        assert!(import.wait().unwrap().success(), "the image is imported");
    }
}

fn pack_image(root: &Path, archive: &Path) {
    let scripts = root.join("www/cgi-bin");
    fs::create_dir_all(&scripts).unwrap();
    fs::create_dir_all(root.join("bin")).unwrap();
    fs::copy("/bin/busybox", root.join("bin/busybox")).unwrap();
    let applets = [
        "sh", "httpd", "wget", "ping", "cat", "echo", "ip", "seq", "timeout", "hostname", "nslookup", "sed", "head",
        "pkill", "sleep",
    ];
    for name in applets {
        std::os::unix::fs::symlink("busybox", root.join("bin").join(name)).unwrap();
    }
    fs::write(scripts.join("who"), WHO).unwrap();
    fs::write(scripts.join("store"), STORE).unwrap();
    fs::write(root.join("www/index.html"), "ready\n").unwrap();
    fs::create_dir_all(root.join("tmp")).unwrap();
    let packed = Command::new("sh")
        .args(["-ec", r#"chmod +x "$1"/www/cgi-bin/*; tar -C "$1" -cf "$2" ."#, "sh"])
        .args([root, archive])
        .status()
        .unwrap();
    assert!(packed.success(), "the image is packed");
}
