//! Kubernetes' own kubelet on a machine of a testbed, set up as docs/operate/stock-kubelet.md says.

use std::{
    env, fs,
    future::ready,
    io::Write,
    path::{Path, PathBuf},
    process::Stdio,
};

use process_runtime::ports_and_paths::DATA_DIR;

use super::{Testbed, containerd};
use crate::{TIMEOUT, cluster::binary, eventually, eventually_within, satisfies};

const GUIDE: &str = include_str!("../../../../docs/operate/stock-kubelet.md");
/// The kubelet sets these for the whole kernel, so it gets files in their place.
pub const ISOLATE: &str = r#"
    for name in vm/overcommit_memory vm/panic_on_oom kernel/panic kernel/panic_on_oops kernel/keys/root_maxkeys kernel/keys/root_maxbytes; do
        copy=$(mktemp -p /run); cat "/proc/sys/$name" >"$copy"; mount --bind "$copy" "/proc/sys/$name"
    done
    mkdir -p /run/etc/upper /run/etc/work
    mount -t overlay machine -o lowerdir=/etc,upperdir=/run/etc/upper,workdir=/run/etc/work /etc
    mkdir -p /etc/kubernetes"#;
/// What a machine that is only namespaces needs beyond the guide.
pub const SETTINGS: &str = "failSwapOn: false\nfailCgroupV1: false\noomScoreAdj: 0\nvolumePluginDir: /run/volume-plugins\n\
                        evictionHard: {nodefs.available: 1Mi}\nimageGCHighThresholdPercent: 100\n";

pub fn program() -> Option<PathBuf> {
    in_path("kubelet")
}

pub fn in_path(name: &str) -> Option<PathBuf> {
    env::split_paths(&env::var_os("PATH")?).map(|folder| folder.join(name)).find(|path| path.exists())
}

/// Runs a line as the administrator on m1. Returns what it prints, also if it fails.
pub fn shell(testbed: &Testbed, line: &str, input: &str) -> String {
    let mut command = testbed.machine("m1").command(Path::new("timeout"), &["100", "sh", "-c", line]);
    let path = format!("{}:{}", binary("stay").parent().unwrap().display(), env::var("PATH").unwrap());
    command.env("KUBECONFIG", format!("{DATA_DIR}/admin.kubeconfig")).env("HOME", testbed.folder()).env("PATH", path);
    let mut child = command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap();
    child.stdin.take().unwrap().write_all(input.as_bytes()).unwrap();
    let output = child.wait_with_output().unwrap();
    String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned()
}

pub async fn until_says(testbed: &Testbed, line: &str, expected: &str) {
    let check = async || satisfies(shell(testbed, line, ""), |output| output.contains(expected));
    eventually_within(2 * TIMEOUT, &format!("`{line}` prints {expected:?}"), check).await;
}

/// The master m1, and w1 with containerd and `forestay node` with these flags.
pub async fn start_cluster(testbed: &mut Testbed, flags: &str) {
    testbed.start(&[("m1", 0), ("w1", 0)]);
    testbed.machine_mut("m1").start(binary("forestay"), &["master", "--init"]);
    containerd::start(testbed, "w1").await;
    until_says(testbed, "stay get serviceaccount default -o name", "serviceaccount/default").await;
    let line = testbed.machine("m1").run(binary("forestay"), &["token", "create", "--print-join-command"]);
    let words: Vec<&str> = line.split_whitespace().skip(1).chain(flags.split(' ')).collect();
    testbed.machine_mut("w1").start(binary("forestay"), &words);
}

/// Steps 1 to 3 of the guide.
pub async fn start_with_stock_kubelet(testbed: &mut Testbed) {
    start_cluster(testbed, "--runtime none --pod-network cni").await;
    let blocks: Vec<&str> =
        GUIDE.split("```").skip(1).step_by(2).map(|block| block.split_once('\n').unwrap().1).collect();
    let [token, bindings, bootstrap, settings, start] = blocks[..] else { panic!("the guide has five blocks") };
    let token = token.replace("YYYY-MM-DDThh:mm:ssZ", "2127-01-01T00:00:00Z");
    let created = shell(testbed, &format!("kubectl create -f -; {bindings}"), &token);
    assert_eq!(created.matches(" created").count(), 4, "{created}");
    let (master, node) = (testbed.machine("m1"), testbed.machine("w1"));
    eventually("the service proxy has joined", || ready(node.path(DATA_DIR).join("pki/ca.crt").exists().then_some(())))
        .await;
    node.run("sh", &["-ec", ISOLATE]);
    let folder = node.path("/etc/kubernetes");
    fs::copy(master.path(DATA_DIR).join("pki/ca.crt"), folder.join("ca.crt")).unwrap();
    fs::write(folder.join("bootstrap.conf"), bootstrap.replace("10.0.0.1", &master.address.to_string())).unwrap();
    fs::write(folder.join("kubelet.yaml"), format!("{settings}{SETTINGS}")).unwrap();
    testbed.machine_mut("w1").start("sh", &["-c", start]);
    until_says(testbed, "kubectl get node w1", " Ready").await;
}
