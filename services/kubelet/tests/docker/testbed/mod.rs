//! Testbed for the kubelet: a network namespace with its own container runtime, a fake API and clean-up.

mod engine;

use std::{
    fs::{self, File},
    os::fd::AsFd,
    path::{Path, PathBuf},
    process::Command,
    sync::{Arc, Mutex},
    time::Duration,
};

use client_testing::fake::FakeApi;
use eventually::{TIMEOUT, eventually, poll, satisfies};
use kubelet::{
    Options, PodNetwork, RuntimeChoice, UnreachableRuntime,
    eviction::EvictionOptions,
    pod::backoff::BackoffPolicy,
    runtime::{Error, Runtime, builtin::Builtin, cni::CniFolders, cri::Cri, docker::Docker},
};
use nix::sched::{CloneFlags, setns, unshare};
use process_runtime::shutdown::Shutdown;
use proto::{
    Kind,
    forestay::node::v1::node_client::NodeClient,
    k8s::core::v1::{Container, EnvVar, EnvVarSource, Event, Namespace, Node, ObjectFieldSelector, Pod, PodSpec},
};
use serde_json::{Value, json};

pub use engine::saved_image;
use engine::{Engine, PLUGINS};

pub const IMAGE: &str = "fskubelet/busybox:1";

/// Environment variables that have all tests run on another runtime, if they are set. Those that call `docker` fail then.
const ON_OTHERS: [(&str, Variant); 2] =
    [("FORESTAY_LAB_CONTAINERD", Variant::CONTAINERD), ("FORESTAY_LAB_BUILTIN", Variant::BUILTIN)];

/// A runtime and a pod network.
#[derive(Clone, Copy)]
pub struct Variant {
    pub is_containerd: bool,
    pub is_builtin: bool,
    /// CNI's reference plugins connect the pods.
    pub has_plugins: bool,
}

impl Variant {
    pub const DOCKER: Self = Self { is_containerd: false, is_builtin: false, has_plugins: false };
    pub const DOCKER_WITH_PLUGINS: Self = Self { has_plugins: true, ..Self::DOCKER };
    pub const CONTAINERD: Self = Self { is_containerd: true, ..Self::DOCKER };
    pub const CONTAINERD_WITH_PLUGINS: Self = Self { has_plugins: true, ..Self::CONTAINERD };
    pub const BUILTIN: Self = Self { is_builtin: true, ..Self::DOCKER };
    pub const BUILTIN_WITH_PLUGINS: Self = Self { has_plugins: true, ..Self::BUILTIN };
}

pub struct Testbed {
    pub client: api_client::Client,
    pub api: FakeApi,
    pub variant: Variant,
    dir: PathBuf,
    engine: Mutex<Engine>,
    running: Mutex<Option<(Shutdown, tokio::task::JoinHandle<anyhow::Result<()>>)>>,
}

/// Runs a test in its own testbed, on Docker with the built-in network.
pub fn in_testbed(test: impl AsyncFnOnce(&Testbed)) {
    let other = ON_OTHERS.into_iter().find(|(name, _)| std::env::var_os(name).is_some());
    in_variant(other.map_or(Variant::DOCKER, |(_, variant)| variant), test);
}

pub fn in_variant(variant: Variant, test: impl AsyncFnOnce(&Testbed)) {
    if let Err(why) = can_run() {
        skips::skip("docker", format_args!("no Docker here: {why}"));
        return;
    }
    unshare(CloneFlags::CLONE_NEWNET).unwrap();
    let namespace = Arc::new(File::open("/proc/thread-self/ns/net").unwrap());
    // Pods need a node address that they can reply to.
    for words in [&["link", "set", "lo", "up"][..], &["address", "add", "192.0.2.10/32", "dev", "lo"]] {
        assert!(Command::new("ip").args(words).status().unwrap().success());
    }
    let runtime = tokio::runtime::Builder::new_multi_thread()
        .worker_threads(2)
        .enable_all()
        .on_thread_start(move || setns(namespace.as_fd(), CloneFlags::CLONE_NEWNET).unwrap())
        .build()
        .unwrap();
    runtime.block_on(async {
        let testbed = Testbed::start(variant).await;
        let outcome = std::panic::AssertUnwindSafe(test(&testbed));
        let outcome = futures::FutureExt::catch_unwind(outcome).await;
        if outcome.is_err() {
            testbed.print_state();
        }
        testbed.stop().await;
        if let Err(panic) = outcome {
            std::panic::resume_unwind(panic);
        }
    });
}

fn can_run() -> Result<(), String> {
    let path = std::env::var_os("PATH").unwrap_or_default();
    let has = |program: &str| match std::env::split_paths(&path).any(|dir| dir.join(program).is_file()) {
        true => Ok(()),
        false => Err(format!("{program} is not installed")),
    };
    ["dockerd", "docker", "containerd", "ctr", "conmon", "nft", "ip", &format!("{PLUGINS}/bridge")]
        .into_iter()
        .try_for_each(has)?;
    if !nix::unistd::geteuid().is_root() {
        return Err("not root".into());
    }
    if Path::new("/bin/busybox").exists() { Ok(()) } else { Err("no /bin/busybox (apt install busybox-static)".into()) }
}

pub fn sh(script: &str) -> String {
    let output = Command::new("sh").args(["-c", script]).output().unwrap();
    String::from_utf8_lossy(&output.stdout).into_owned()
}

impl Testbed {
    async fn start(variant: Variant) -> Self {
        let engine = Engine::start(variant);
        let (client, api) = FakeApi::start().await;
        for namespace in ["default", "kube-node-lease"] {
            let mut object = Namespace::default();
            object.meta_mut().name = namespace.into();
            api.put(&object);
        }
        let (dir, engine) = (engine.dir.clone(), Mutex::new(engine));
        let testbed = Self { client, api, variant, dir, engine, running: Mutex::new(None) };
        let (runtime, layer) = (testbed.runtime().await, busybox(testbed.dir()));
        let archive = |bytes: Vec<u8>| futures::StreamExt::boxed(futures::stream::iter([bytes.into()]));
        if variant.is_containerd || variant.is_builtin {
            runtime.load_images(archive(engine::sandbox_image())).await.unwrap();
            runtime.load_images(archive(saved_image(IMAGE, &layer, &json!({})))).await.unwrap();
        } else {
            runtime.import_image(IMAGE, &[], archive(layer)).await.unwrap();
        }
        drop(runtime);
        if variant.has_plugins {
            testbed.put_network(&[]);
        }
        testbed.start_kubelet();
        testbed.api.until("the node is registered", |api| api.get::<Node>("", "n1").is_some()).await;
        testbed
    }

    pub fn dir(&self) -> &Path {
        &self.dir
    }

    /// Waits until the runtime answers.
    pub async fn runtime(&self) -> Box<dyn Runtime> {
        let options = self.options();
        if self.variant.is_builtin {
            return Box::new(options.open_builtin(options.pod_network, &options.cni).await.unwrap());
        }
        let socket = self.engine.lock().unwrap().socket();
        let connect = async || -> Result<Box<dyn Runtime>, Error> {
            Ok(match self.variant.is_containerd {
                true => Box::new(Cri::connect(&socket, options.node_settings()).await?) as Box<dyn Runtime>,
                false => Box::new(Docker::connect(&socket, "n1", "none").await?),
            })
        };
        let log = || fs::read_to_string(self.dir.join("engine.log")).unwrap();
        poll(TIMEOUT, connect).await.unwrap_or_else(|error| panic!("the runtime does not answer: {error}\n{}", log()))
    }

    /// Configures a bridge with host ports, and then these plugins.
    pub fn put_network(&self, more: &[Value]) {
        for plugin in ["loopback", "bridge", "host-local", "portmap", "bandwidth", "firewall"] {
            let link = self.dir.join("cni/bin").join(plugin);
            if !link.is_symlink() {
                std::os::unix::fs::symlink(Path::new(PLUGINS).join(plugin), link).unwrap();
            }
        }
        let ipam = json!({
            "type": "host-local", "dataDir": self.dir.join("leases"),
            "subnet": "10.244.9.0/24", "routes": [{"dst": "0.0.0.0/0"}],
        });
        let plugins = [
            json!({"type": "bridge", "bridge": "cni0", "isGateway": true, "hairpinMode": true, "ipam": ipam}),
            json!({"type": "portmap", "capabilities": {"portMappings": true}}),
            json!({"type": "firewall", "backend": "iptables"}),
        ];
        let config = json!({"cniVersion": "1.0.0", "name": "test", "plugins": ([&plugins, more].concat())});
        // Containerd 1.6 does not notice a file that is moved in from another folder.
        let draft = self.dir.join("cni/net.d/10-test.new");
        fs::write(&draft, config.to_string()).unwrap();
        fs::rename(&draft, draft.with_extension("conflist")).unwrap();
    }

    /// The addresses that the plugins have given out.
    pub fn leases(&self) -> Vec<String> {
        let files = fs::read_dir(self.dir.join("leases/test")).into_iter().flatten().flatten();
        files.filter_map(|file| file.file_name().into_string().ok()).filter(|name| name.starts_with("10.")).collect()
    }

    /// Kills a container or a sandbox behind the kubelet's back.
    pub fn kill(&self, id: &str) {
        if self.variant.is_builtin {
            return self.signal(id, nix::sys::signal::Signal::SIGKILL);
        }
        match self.variant.is_containerd {
            true => self.client_output(&["tasks", "kill", "--signal=SIGKILL", id]),
            false => self.client_output(&["kill", id]),
        };
    }

    /// Signals a container of the built-in runtime.
    pub fn signal(&self, id: &str, signal: nix::sys::signal::Signal) {
        let pid = fs::read_to_string(self.dir.join("kubelet/builtin/containers").join(id).join("container.pid"));
        nix::sys::signal::kill(nix::unistd::Pid::from_raw(pid.unwrap().trim().parse().unwrap()), signal).unwrap();
    }

    pub fn restart_engine(&self) {
        self.engine.lock().unwrap().restart();
    }

    pub fn options(&self) -> Options {
        let socket = self.engine.lock().unwrap().socket();
        Options {
            node_name: "n1".into(),
            runtime: if self.variant.is_containerd {
                RuntimeChoice::Cri { socket }
            } else if self.variant.is_builtin {
                RuntimeChoice::Builtin(Default::default())
            } else {
                RuntimeChoice::Docker { socket }
            },
            pod_network: if self.variant.has_plugins { PodNetwork::Cni } else { PodNetwork::Builtin },
            cni: CniFolders { bin_dirs: vec![self.dir.join("cni/bin")], conf_dir: self.dir.join("cni/net.d") },
            root_dir: self.dir.join("kubelet"),
            plugin_root: Some(self.dir.join("plugins")),
            pod_logs: Some(self.dir.join("log/pods")),
            listen: Some(([127, 0, 0, 1], 0).into()),
            node_ips: vec![[192, 0, 2, 10].into()],
            pod_cidr: Some("10.244.9.0/24".parse().unwrap()),
            cluster_dns: vec![[10, 96, 0, 10].into()],
            // Without a dash, so that it is also the name of a systemd slice.
            cgroup_root: format!("fskubelet_{}", std::process::id()),
            backoff: BackoffPolicy {
                first: Duration::from_millis(50),
                max: Duration::from_millis(200),
                ..Default::default()
            },
            runtime_timeout: Duration::from_millis(500),
            eviction: EvictionOptions { interval: Duration::from_millis(200), ..Default::default() },
            ..Default::default()
        }
    }

    /// A client of the kubelet's `forestay.node.v1`.
    pub async fn node(&self) -> NodeClient<tonic::transport::Channel> {
        NodeClient::new(self.channel().await)
    }

    pub async fn channel(&self) -> tonic::transport::Channel {
        // After a restart the Node names the old port for a moment.
        eventually("the kubelet answers", async || {
            let status = self.api.get::<Node>("", "n1").unwrap().status.unwrap();
            let port = status.daemon_endpoints.unwrap().kubelet_endpoint.unwrap().port;
            tonic::transport::Endpoint::from_shared(format!("http://127.0.0.1:{port}")).unwrap().connect().await
        })
        .await
    }

    pub fn engine_pid(&self) -> nix::unistd::Pid {
        nix::unistd::Pid::from_raw(i32::try_from(self.engine.lock().unwrap().process.as_ref().unwrap().id()).unwrap())
    }

    /// Whether the runtime uses the systemd cgroup driver.
    pub fn has_slices(&self) -> bool {
        if self.variant.is_builtin {
            return preflight::facts::has_systemd() && Path::new("/sys/fs/cgroup/cgroup.controllers").exists();
        }
        !self.variant.is_containerd && self.docker(&["info", "--format", "{{.CgroupDriver}}"]).trim() == "systemd"
    }

    /// Reads a value of a pod cgroup from the file of cgroup v1 or v2.
    pub fn cgroup(&self, path: &str, controller: &str, one: &str, two: &str) -> String {
        let root = self.options().cgroup_root;
        let runtime = if self.variant.is_builtin { "forestay" } else { "docker" };
        let below = if self.has_slices() { slices(&root, path, runtime) } else { format!("{root}/{path}") };
        let files = [format!("{controller}/{below}/{one}"), format!("{below}/{two}")];
        let found = files.iter().find_map(|file| fs::read_to_string(Path::new("/sys/fs/cgroup").join(file)).ok());
        found.unwrap_or_else(|| panic!("none of {files:?}")).trim().to_owned()
    }

    pub async fn until_event(&self, reason: &str, message: &str) {
        let is_recorded = |event: &Event| event.reason == reason && event.message.contains(message);
        self.until_api(&format!("event {reason}: {message}"), |api| api.list::<Event>().iter().any(is_recorded)).await;
    }

    pub async fn until_api(&self, what: &str, is_so: impl Fn(&FakeApi) -> bool) {
        self.api.until(what, is_so).await;
    }

    pub fn start_kubelet(&self) {
        self.start_kubelet_with(self.options());
    }

    pub fn start_kubelet_with(&self, options: Options) {
        let shutdown = Shutdown::new();
        let task = tokio::spawn(kubelet::run(options, self.client.clone(), shutdown.clone()));
        *self.running.lock().unwrap() = Some((shutdown, task));
    }

    /// Starts a proxy for Services and DNS.
    pub fn start_proxy(&self) -> (Shutdown, tokio::task::JoinHandle<anyhow::Result<()>>) {
        let options = proxy::Options {
            node_name: "n1".into(),
            node_ip: Some([192, 0, 2, 10].into()),
            mode: proxy::Mode::Nftables,
            state_dir: self.dir.join("proxy"),
            dns: Some(proxy::dns::Options::default()),
            ..proxy::Options::default()
        };
        let shutdown = Shutdown::new();
        (shutdown.clone(), tokio::spawn(proxy::run(options, self.client.clone(), shutdown)))
    }

    /// Whether this process has the built-in runtime open.
    pub fn is_builtin_open(&self) -> bool {
        let lock = Builtin::folder(&self.options().root_dir).join("lock");
        fs::read_dir("/proc/self/fd").unwrap().flatten().any(|fd| fs::read_link(fd.path()).is_ok_and(|it| it == lock))
    }

    /// Also waits until the kubelet's remaining tasks have closed the built-in runtime. Otherwise, the next kubelet in this process
    /// would share the runtime's memory instead of reading its files.
    pub async fn stop_kubelet(&self) {
        self.shut_down_kubelet().await;
        eventually("the built-in runtime is closed", async || !self.is_builtin_open()).await;
    }

    async fn shut_down_kubelet(&self) {
        let running = self.running.lock().unwrap().take();
        if let Some((shutdown, task)) = running {
            shutdown.trigger();
            if let Ok(Err(error)) = task.await {
                eprintln!("the kubelet failed: {error:#}");
            }
        }
    }

    pub async fn restart_kubelet(&self) {
        self.stop_kubelet().await;
        self.start_kubelet();
    }

    async fn stop(self) {
        self.shut_down_kubelet().await;
        if let Err(error) = kubelet::clean_up(&self.options(), UnreachableRuntime::LeaveContainers).await {
            eprintln!("clean up: {error:#}");
        }
    }

    fn print_state(&self) {
        for pod in self.api.list::<Pod>() {
            eprintln!("{}: {:#?}", pod.meta().name, pod.status);
        }
        for event in self.api.list::<proto::k8s::core::v1::Event>() {
            eprintln!("{} {}", event.reason, event.message);
        }
    }

    pub fn docker(&self, words: &[&str]) -> String {
        assert!(!self.variant.is_containerd && !self.variant.is_builtin, "this test needs Docker");
        self.client_output(words)
    }

    fn client_output(&self, words: &[&str]) -> String {
        let output = self.engine.lock().unwrap().client(words);
        assert!(output.status.success(), "{words:?}: {}", String::from_utf8_lossy(&output.stderr));
        String::from_utf8(output.stdout).unwrap()
    }

    pub async fn until_pod(&self, name: &str, what: &str, is_so: impl Fn(&Pod) -> bool) -> Pod {
        self.api.until(what, |api| api.get::<Pod>("default", name).is_some_and(|pod| is_so(&pod))).await;
        self.api.get("default", name).unwrap()
    }

    pub async fn until_ready(&self, name: &str) -> Pod {
        self.until_pod(name, "the pod is ready", |pod| {
            let status = pod.status.clone().unwrap_or_default();
            status.conditions.iter().any(|condition| condition.r#type == "Ready" && condition.status == "True")
        })
        .await
    }

    pub async fn until_gone(&self, name: &str) {
        self.api.until("the pod is gone", |api| api.get::<Pod>("default", name).is_none()).await;
    }

    /// Runs a shell command in a container and returns its output.
    pub async fn shell(&self, pod: &str, container: &str, line: &str) -> String {
        let pod = self.api.get::<Pod>("default", pod).unwrap();
        let status = objects::pod::container_status(&pod, container).unwrap();
        let id = status.container_id.split_once("://").unwrap().1;
        let command = ["/bin/sh", "-c", line].map(str::to_owned);
        let result = self.runtime().await.exec_wait(id, &command, TIMEOUT).await.unwrap();
        String::from_utf8_lossy(&result.output).into_owned()
    }

    pub async fn until_shell_prints(&self, pod: &str, container: &str, line: &str, expected: &str) {
        eventually(&format!("`{line}` prints {expected:?}"), async || {
            satisfies(self.shell(pod, container, line).await, |printed| printed.contains(expected))
        })
        .await;
    }

    /// Sends a GET request; retries until something answers.
    pub async fn get(&self, address: &str) -> String {
        use tokio::io::{AsyncReadExt, AsyncWriteExt};
        eventually(&format!("{address} answers"), async || {
            let mut stream = tokio::net::TcpStream::connect(address).await.ok()?;
            stream.write_all(b"GET / HTTP/1.0\r\n\r\n").await.unwrap();
            let mut answer = String::new();
            stream.read_to_string(&mut answer).await.unwrap();
            Some(answer)
        })
        .await
    }
}

/// The directory of a pod cgroup under systemd: slices, and a scope for a container.
fn slices(root: &str, path: &str, runtime: &str) -> String {
    const CONTAINER_ID: usize = 64;
    let mut slice = root.to_owned();
    let mut dir = format!("{slice}.slice");
    for level in path.split('/') {
        if level.len() == CONTAINER_ID {
            dir = format!("{dir}/{runtime}-{level}.scope");
        } else {
            slice = format!("{slice}-{}", level.replace('-', "_"));
            dir = format!("{dir}/{slice}.slice");
        }
    }
    dir
}

/// A busybox root file system as a tar archive.
pub fn busybox(dir: &Path) -> Vec<u8> {
    let root = dir.join("root");
    fs::create_dir_all(root.join("bin")).unwrap();
    fs::create_dir_all(root.join("tmp")).unwrap();
    fs::copy("/bin/busybox", root.join("bin/busybox")).unwrap();
    for name in [
        "sh", "sleep", "cat", "echo", "httpd", "wget", "touch", "rm", "test", "mkdir", "ping", "ip", "env", "tail",
        "true", "ps", "grep", "killall", "nslookup", "head",
    ] {
        std::os::unix::fs::symlink("busybox", root.join("bin").join(name)).unwrap();
    }
    let archive = Command::new("tar").arg("-C").arg(&root).args(["-c", "."]).output().unwrap();
    assert!(archive.status.success(), "{}", String::from_utf8_lossy(&archive.stderr));
    files::file_tree::remove(&root).unwrap();
    archive.stdout
}

/// The runtime's id of a pod's first container.
pub fn container_id(pod: &Pod) -> String {
    objects::pod::status(pod).container_statuses[0].container_id.split_once("://").unwrap().1.to_owned()
}

/// Why the node is not ready; empty if it is.
pub fn node_problem(api: &FakeApi) -> String {
    let conditions = api.get::<Node>("", "n1").unwrap().status.unwrap().conditions;
    let ready = conditions.into_iter().find(|condition| condition.r#type == "Ready").unwrap();
    if ready.status == "True" { String::new() } else { ready.message }
}

pub fn is_node_ready(api: &FakeApi) -> bool {
    node_problem(api).is_empty()
}

/// A pod whose containers each run a shell script.
pub fn pod(name: &str, containers: &[(&str, &str)]) -> Pod {
    let field = ObjectFieldSelector { field_path: "metadata.name".into(), ..Default::default() };
    let source = EnvVarSource { field_ref: Some(field), ..Default::default() };
    let env = EnvVar { name: "POD".into(), value_from: Some(source), ..Default::default() };
    let container = |(name, script): &(&str, &str)| Container {
        name: (*name).into(),
        image: IMAGE.into(),
        image_pull_policy: "Never".into(),
        command: ["/bin/sh", "-c", script].map(str::to_owned).to_vec(),
        env: vec![env.clone()],
        ..Default::default()
    };
    let spec = PodSpec {
        containers: containers.iter().map(container).collect(),
        node_name: "n1".into(),
        termination_grace_period_seconds: Some(1),
        ..Default::default()
    };
    let mut pod = Pod { spec: Some(spec), ..Default::default() };
    pod.meta_mut().name = name.into();
    pod.meta_mut().namespace = "default".into();
    pod
}
