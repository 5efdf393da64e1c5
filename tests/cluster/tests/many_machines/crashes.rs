//! kill -9 of the kubelet at each of its calls that change something in Docker or for the built-in runtime, and of Docker
//! itself.

use std::{
    io::{BufRead, BufReader},
    path::{Path, PathBuf},
    process::{Command, Stdio},
    sync::{Arc, Mutex},
};

use proto::{
    Kind,
    k8s::{
        core::v1::{EmptyDirVolumeSource, HostPathVolumeSource, Pod, Volume, VolumeMount, VolumeSource},
        meta::v1::DeleteOptions,
    },
};
use tests::{
    cluster_summary, eventually,
    machines::{
        cluster::{Cluster, PORT, ip_of, web_on},
        in_testbed,
    },
    masters::{ChildProcess, kill},
    poll, satisfies,
};
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::{UnixListener, UnixStream},
};

const NODE: &str = "w1";
/// On the node: a file for each pod, with a line for each container that has started.
const RUNS: &str = "/run/runs";

/// When the kubelet is killed, seen from one of its calls.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Moment {
    BeforeRequest,
    WhileDockerWorks,
    BeforeResponse,
}

#[derive(Default)]
enum Trap {
    #[default]
    Idle,
    Armed {
        calls_left: usize,
        moment: Moment,
        process: u32,
    },
    /// With the first line of the request.
    Fired(String),
}

/// Stands between kubelet and Docker.
#[derive(Clone, Default)]
struct DockerProxy(Arc<Mutex<Trap>>);

impl DockerProxy {
    fn start(socket: &Path, docker: PathBuf) -> Self {
        let (proxy, listener) = (Self::default(), UnixListener::bind(socket).unwrap());
        let serving = proxy.clone();
        tokio::spawn(async move {
            while let Ok((kubelet, _)) = listener.accept().await {
                tokio::spawn(serving.clone().relay(kubelet, UnixStream::connect(&docker).await.unwrap()));
            }
        });
        proxy
    }

    async fn relay(self, mut kubelet: UnixStream, mut docker: UnixStream) -> Option<()> {
        let (mut request, mut response) = (vec![0; 1 << 16], vec![0; 1 << 16]);
        loop {
            let request = tokio::select! {
                read = kubelet.read(&mut request) => &request[..read.ok().filter(|read| *read > 0)?],
                read = docker.read(&mut response) => {
                    kubelet.write_all(&response[..read.ok().filter(|read| *read > 0)?]).await.ok()?;
                    continue;
                }
            };
            let Some((moment, process)) = self.count(request) else {
                docker.write_all(request).await.ok()?;
                continue;
            };
            if moment != Moment::BeforeRequest {
                docker.write_all(request).await.unwrap();
            }
            if moment == Moment::BeforeResponse {
                assert!(docker.read(&mut response).await.unwrap() > 0);
            }
            kill(process);
            let line = String::from_utf8_lossy(request).lines().next().unwrap_or_default().to_owned();
            *self.0.lock().unwrap() = Trap::Fired(line);
            return None;
        }
    }

    /// Counts a call that changes something. Returns the trap's settings if this is the one.
    fn count(&self, request: &[u8]) -> Option<(Moment, u32)> {
        let mut trap = self.0.lock().unwrap();
        let Trap::Armed { calls_left, moment, process } = &mut *trap else { return None };
        *calls_left -= usize::from(request.starts_with(b"POST ") || request.starts_with(b"DELETE "));
        let due = (*calls_left == 0).then_some((*moment, *process))?;
        *trap = Trap::Idle;
        Some(due)
    }

    /// Kills the process after its system call of this number, among those that change a file's name, a mount or a process.
    fn kill_after_system_call(&self, process: u32, number: usize) -> ChildProcess {
        const CALLS: &str = "/^(mount|umount2|unshare|rename.*|mkdir.*|rmdir|vfork|wait4|waitid)$";
        let mut strace = Command::new("strace");
        strace.args(["-f", "-z", "-b", "execve", "-e", "signal=none", "-e", &format!("trace={CALLS}")]);
        strace.args(["-e", &format!("inject={CALLS}:delay_exit=10ms"), "-p", &process.to_string()]);
        let mut strace = ChildProcess(strace.stderr(Stdio::piped()).spawn().unwrap());
        let mut lines = BufReader::new(strace.0.stderr.take().unwrap()).lines().map_while(Result::ok);
        assert!(lines.next().is_some_and(|line| line.contains("attached")));
        let trap = self.0.clone();
        std::thread::spawn(move || {
            if let Some(line) = lines.by_ref().filter(|line| line.ends_with("(DELAYED)")).nth(number - 1) {
                let mut trap = trap.lock().unwrap();
                kill(process);
                *trap = Trap::Fired(line);
            }
            lines.count()
        });
        strace
    }

    fn take_fired(&self) -> Option<String> {
        let mut trap = self.0.lock().unwrap();
        let Trap::Fired(line) = &*trap else { return None };
        let line = line.clone();
        *trap = Trap::Idle;
        Some(line)
    }
}

/// A pod with an init container and a volume in memory, whose containers note each start in [`RUNS`].
fn noting_pod(name: &str) -> Pod {
    let mut pod = web_on(NODE, name, name);
    let spec = pod.spec.as_mut().unwrap();
    let host_path = Some(HostPathVolumeSource { path: RUNS.into(), r#type: Some("DirectoryOrCreate".into()) });
    let empty_dir = Some(EmptyDirVolumeSource { medium: "Memory".into(), ..Default::default() });
    let sources = [
        ("runs", VolumeSource { host_path, ..Default::default() }),
        ("fast", VolumeSource { empty_dir, ..Default::default() }),
    ];
    let web = &mut spec.containers[0];
    for (name, source) in sources {
        spec.volumes.push(Volume { name: name.into(), volume_source: Some(source) });
        web.volume_mounts.push(VolumeMount { name: name.into(), mount_path: format!("/{name}"), ..Default::default() });
    }
    let shell = |script: &str| ["sh", "-c", script].map(str::to_owned).to_vec();
    let mut init = web.clone();
    (init.name, init.command, init.readiness_probe) = ("init".into(), shell("echo init >>/runs/$POD"), None);
    web.command = shell(&format!("echo web >>/runs/$POD; trap exit TERM; httpd -f -p {PORT} -h /www & wait"));
    spec.init_containers = vec![init];
    pod
}

fn runs(cluster: &Cluster<'_>, pod: &str) -> String {
    let file = cluster.testbed.machine(NODE).path(RUNS).join(pod);
    std::fs::read_to_string(file).unwrap_or_default()
}

/// Containers, network interfaces, folders, mounts and cgroups of pods.
fn leftovers(cluster: &Cluster<'_>) -> String {
    let script = "docker ps -a --format '{{.Names}} {{.Status}}'; ip -o link | grep fsp; \
                  find /var/lib/forestay -path '*/pods/*' -prune; grep /pods/ /proc/mounts; \
                  find /var/lib/forestay/kubelet/builtin/containers/* /var/lib/forestay/kubelet/builtin/sandboxes/* \
                       /run/forestay-oci/*/* -prune 2>/dev/null; pgrep -a conmon; \
                  find /sys/fs/cgroup -type d -name 'pod*-*'; true";
    cluster.testbed.machine(NODE).run("sh", &["-c", script])
}

async fn until_nothing_is_left(cluster: &Cluster<'_>, when: &str) {
    eventually(&format!("nothing is left {when}"), async || satisfies(leftovers(cluster), |left| left.is_empty()))
        .await;
}

#[test]
#[ignore = "takes minutes: tests/run long"]
fn a_kubelet_that_is_killed_at_any_step_runs_nothing_twice_and_leaves_nothing() {
    in_testbed(async |testbed| {
        testbed.start(&[("m1", 0), (NODE, 0)]);
        let mut cluster = Cluster::start(testbed, &["m1"], &[NODE], &[]).await;
        let socket = cluster.testbed.folder().join("docker.sock");
        let proxy = DockerProxy::start(&socket, cluster.testbed.machine(NODE).path("/run/docker.sock"));
        cluster.add_node_flag(&format!("--docker-socket={}", socket.display()));
        cluster.testbed.machine_mut(NODE).stop("forestay");
        cluster.start_node(NODE);
        assert_eq!(start_and_end(&mut cluster, &proxy, "undisturbed").await, None);

        for moment in [Moment::BeforeRequest, Moment::WhileDockerWorks, Moment::BeforeResponse] {
            let mut calls = 0;
            loop {
                let process = cluster.testbed.machine(NODE).process("forestay");
                *proxy.0.lock().unwrap() = Trap::Armed { calls_left: calls + 1, moment, process };
                let name = format!("{moment:?}-{}", calls + 1).to_lowercase();
                let Some(request) = start_and_end(&mut cluster, &proxy, &name).await else { break };
                println!("{name}: {request}");
                calls += 1;
            }
            // Sandbox and two containers are created, started and removed.
            assert!(calls >= 9, "{moment:?}: {calls} calls");
        }
    });
}

#[test]
#[ignore = "takes minutes: tests/run long"]
fn a_kubelet_without_a_daemon_that_is_killed_at_any_step_runs_nothing_twice_and_leaves_nothing() {
    in_testbed(async |testbed| {
        testbed.start(&[("m1", 0), (NODE, 0)]);
        // Overlays cannot be nested.
        testbed.machine(NODE).run("sh", &["-ec", "mkdir /var/lib/forestay; mount -t tmpfs node /var/lib/forestay"]);
        let mut cluster = Cluster::start(testbed, &["m1"], &[], &[]).await;
        // Its Docker only has the image.
        cluster.add_node_flag("--runtime=builtin");
        cluster.add_node(NODE).await;
        let trap = DockerProxy::default();
        assert_eq!(start_and_end(&mut cluster, &trap, "undisturbed").await, None);
        for number in 1.. {
            let _strace = trap.kill_after_system_call(cluster.testbed.machine(NODE).process("forestay"), number);
            let Some(call) = start_and_end(&mut cluster, &trap, &format!("call-{number}")).await else {
                return assert!(number > 40, "{number} calls");
            };
            println!("{number}: {call}");
        }
    });
}

/// Takes a pod through its life. Returns the request at which the kubelet was killed.
async fn start_and_end(cluster: &mut Cluster<'_>, proxy: &DockerProxy, name: &str) -> Option<String> {
    cluster.client.create(&noting_pod(name)).await.unwrap();
    let at_start = until_pod(cluster, proxy, name, |pod| pod.is_some_and(model::pod::is_ready)).await;
    let pod: Pod = cluster.client.get("default", name).await.unwrap();
    until_it_answers(cluster, &pod).await;
    cluster.client.delete::<Pod>("default", name, DeleteOptions::default()).await.unwrap();
    let killed_at = at_start.or(until_pod(cluster, proxy, name, |pod| pod.is_none()).await);
    let when = format!("{name}, killed at {killed_at:?}");
    assert_eq!((runs(cluster, name).as_str(), restarts(&pod)), ("init\nweb\n", 0), "{when}");
    until_nothing_is_left(cluster, &when).await;
    killed_at
}

/// Waits for a state of the pod, and starts the kubelet again if it is killed meanwhile.
async fn until_pod(
    cluster: &mut Cluster<'_>,
    proxy: &DockerProxy,
    name: &str,
    is_so: impl Fn(Option<&Pod>) -> bool,
) -> Option<String> {
    let mut killed_at = None;
    loop {
        let news = poll(tests::TIMEOUT, || async {
            let pod = cluster.client.get::<Pod>("default", name).await.ok();
            proxy.take_fired().map(Some).or(is_so(pod.as_ref()).then_some(None))
        });
        match news.await {
            Err(_) => panic!("{name}, killed at {killed_at:?}:\n{}", cluster_summary(&cluster.client).await),
            Ok(None) => return killed_at,
            Ok(request) => killed_at = request,
        }
        cluster.testbed.machine_mut(NODE).wait("forestay");
        // A child shares the kubelet's locks until it executes its program, and strace can delay that.
        let until_unlocked = "for lock in /var/lib/forestay/*lock; do flock --timeout 10 $lock true; done";
        cluster.testbed.machine(NODE).run("sh", &["-ec", until_unlocked]);
        cluster.start_node(NODE);
    }
}

async fn until_it_answers(cluster: &Cluster<'_>, pod: &Pod) {
    let address = format!("{}:{PORT}", ip_of(pod));
    let answers = || std::future::ready(cluster.responses_to_machine(NODE, &address, 1).pop_first());
    assert_eq!(eventually(&format!("{} answers", pod.meta().name), answers).await.pod, pod.meta().name);
}

fn restarts(pod: &Pod) -> i32 {
    let status = model::pod::status(pod);
    status.init_container_statuses.iter().chain(&status.container_statuses).map(|status| status.restart_count).sum()
}

#[test]
#[ignore = "takes a minute: tests/run long"]
fn containers_outlive_a_killed_docker_with_live_restore_and_start_once_more_without() {
    in_testbed(async |testbed| {
        testbed.start(&[("m1", 0), (NODE, 0)]);
        let cluster = Cluster::start(testbed, &["m1"], &[NODE], &[]).await;
        // A kubelet that is still starting would exit without Docker.
        assert_eq!(start_and_end_beside(&cluster, "first").await, "init\nweb\n");
        for (name, flags, expected) in
            [("restored", &["--live-restore"][..], "init\nweb\n"), ("lost", &[], "init\nweb\ninit\nweb\n")]
        {
            cluster.testbed.machine_mut(NODE).stop("dockerd");
            cluster.testbed.machine_mut(NODE).start("dockerd", flags);
            cluster.client.create(&noting_pod(name)).await.unwrap();
            until_it_answers(&cluster, &cluster.ready(name, 1).await[0]).await;

            kill(cluster.testbed.machine(NODE).process("dockerd"));
            cluster.testbed.machine_mut(NODE).wait("dockerd");
            cluster.until_node(NODE, false).await;
            cluster.testbed.machine_mut(NODE).start("dockerd", flags);
            cluster.until_node(NODE, true).await;
            // The kubelet has looked at its pods by the time that it has run a new one.
            assert_eq!(start_and_end_beside(&cluster, &format!("after-{name}")).await, "init\nweb\n");

            eventually(name, || std::future::ready((runs(&cluster, name) == expected).then_some(()))).await;
            until_it_answers(&cluster, &cluster.ready(name, 1).await[0]).await;
            assert_eq!(cluster.testbed.machine(NODE).run("pgrep", &["-c", "httpd"]), "1\n", "{name}");
            // Docker has ended the program, which is not to blame.
            let line = format!("why pod/{name} -n default -o jsonpath=cause=<{{.cause}}>");
            super::ways::until_stay_says(&cluster, &line, &["cause=<>"]).await;
            cluster.client.delete::<Pod>("default", name, DeleteOptions::default()).await.unwrap();
            until_nothing_is_left(&cluster, name).await;
            assert_eq!(runs(&cluster, name), expected);
        }
    });
}

/// Runs a pod and deletes it. Returns which of its containers have started.
async fn start_and_end_beside(cluster: &Cluster<'_>, name: &str) -> String {
    cluster.client.create(&noting_pod(name)).await.unwrap();
    until_it_answers(cluster, &cluster.ready(name, 1).await[0]).await;
    cluster.client.delete::<Pod>("default", name, DeleteOptions::default()).await.unwrap();
    eventually("it is gone", || async { cluster.client.get::<Pod>("default", name).await.err() }).await;
    runs(cluster, name)
}
