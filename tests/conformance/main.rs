//! Runs Kubernetes' end-to-end specs on a cluster of one master and three nodes: `tests/conformance/run`.
//!
//! Some specs dial made-up addresses, so everything runs in a network without a way out. The nodes pull their images
//! from a registry of their own.
#![allow(clippy::unwrap_used)]

mod known;
mod registry;
mod report;
mod selection;

use std::{
    fs,
    path::{Path, PathBuf},
    process::{Command, Stdio},
};

use clap::Parser;
use jiff::Timestamp;
use process_runtime::ports_and_paths::{API, DATA_DIR};
use tests::machines::{Machine, Testbed, cluster::Cluster, in_testbed};

use known::Known;
use report::Results;
use selection::Selection;

const MASTER: &str = "master";
/// Each is in a zone of its own: the specs on traffic distribution need three.
const NODES: [&str; 3] = ["node-1", "node-2", "node-3"];
/// IPv4 comes first, so that only the specs on dual stack notice. Load balancers are on the machines' network.
const ADDRESSES: [&str; 3] = [
    "--service-cidr=10.96.0.0/16,fd00:10:96::/112",
    "--pod-cidr=10.244.0.0/16,fd00:10:244::/56",
    "--load-balancer-addresses=10.88.0.200-10.88.0.250",
];

/// Run Kubernetes' conformance specs, or others of its end-to-end specs, against this build
#[derive(Parser)]
struct Flags {
    /// Folder with ginkgo, e2e.test and kubectl
    #[arg(long, value_name = "FOLDER")]
    programs: PathBuf,
    /// Archives of the specs' images, made by `docker save`
    #[arg(long, value_name = "FILE", required = true, num_args = 1..)]
    images: Vec<PathBuf>,
    #[command(flatten)]
    selection: Selection,
    /// Number of specs at a time
    #[arg(long, default_value_t = 6, value_parser = clap::value_parser!(u8).range(1..))]
    parallel: u8,
    /// End the run after this time
    #[arg(long, value_name = "DURATION", default_value = "60m")]
    timeout: String,
    /// Replace the results in docs/conformance.md with those of this run. Implies --with-serial, unless --serial is given
    #[arg(long)]
    record: bool,
    /// Keep logs and the report here
    #[arg(long, value_name = "FOLDER", default_value = "/tmp/forestay-conformance")]
    output: PathBuf,
}

fn main() {
    let mut flags = Flags::parse();
    flags.selection.with_serial |= flags.record && !flags.selection.serial;
    let (known, commit, began) = (known::all(), flags.record.then(commit), Timestamp::now());
    for name in ["ginkgo", "e2e.test", "kubectl"] {
        let program = flags.programs.join(name);
        assert!(
            program.exists(),
            "--programs: {} is missing; docs/conformance.md says how to get it",
            program.display()
        );
    }
    fs::create_dir_all(&flags.output).unwrap();
    // That of an earlier run must not pass for this one's.
    let report_file = flags.output.join("report.json");
    if report_file.exists() {
        fs::remove_file(&report_file).unwrap();
    }
    let (mut report, mut docker) = (None, String::new());
    in_testbed(async |testbed| {
        testbed.start(&[MASTER].into_iter().chain(NODES).map(|name| (name, 0)).collect::<Vec<_>>());
        for node in NODES {
            prepare_for_csi(testbed.machine(node));
        }
        registry::start(testbed, &NODES);
        let cluster = Cluster::start(testbed, &[MASTER], &NODES, &ADDRESSES).await;
        registry::fill(cluster.testbed, NODES[0], &flags.images);
        let version = cluster.testbed.machine(NODES[0]).run("docker", &["version", "--format", "{{.Server.Version}}"]);
        docker = version.trim().to_owned();
        let kubeconfig = kubeconfig(cluster.testbed);
        label_zones(&flags.programs.join("kubectl"), &kubeconfig);
        println!("the nodes are ready; running the specs, log: {}/log.txt", flags.output.display());
        run_specs(&flags, &known, &kubeconfig);
        keep_logs(cluster.testbed.folder(), &flags.output);
        let text = fs::read_to_string(&report_file).expect("ginkgo wrote no report: log.txt says why");
        report = Some(serde_json::from_str::<serde_json::Value>(&text).unwrap());
    });
    let Some(report) = report else { std::process::exit(1) };
    let results = Results::of_report(&report);
    fs::write(flags.output.join("results.tsv"), results.table()).unwrap();
    let table = Path::new("tests/conformance/results.tsv");
    print!("{}", results.changes(&Results::of_table(&fs::read_to_string(table).unwrap_or_default()), &known));
    if let Some(why) = report::why_incomplete(&report) {
        println!("the run is incomplete, and not recorded: {why}");
        std::process::exit(i32::from(flags.record));
    }
    if let Some(commit) = commit {
        let run = format!(
            "One run of commit `{commit}` on {}, in {} minutes on {} cores, with Docker {docker}:\n\n    tests/conformance/run{} --parallel {}",
            began.strftime("%F"),
            Timestamp::now().duration_since(began).as_mins(),
            std::thread::available_parallelism().unwrap(),
            flags.selection.words(),
            flags.parallel,
        );
        fs::write(table, results.table()).unwrap();
        let page = Path::new("docs/conformance.md");
        fs::write(page, results.in_page(&fs::read_to_string(page).unwrap(), &run, &known)).unwrap();
        println!("recorded in {} and {}", table.display(), page.display());
    }
}

/// The commit of this build, which `tests/conformance/run` has just made from the work tree.
fn commit() -> String {
    let git = |words: &[&str]| {
        let output = Command::new("git").args(words).output().expect("--record needs git");
        assert!(output.status.success(), "--record needs a clone: {}", String::from_utf8_lossy(&output.stderr));
        String::from_utf8(output.stdout).unwrap().trim().to_owned()
    };
    let changed = git(&["status", "--porcelain"]);
    assert!(changed.is_empty(), "--record names a commit, and the work tree differs from it; commit first:\n{changed}");
    git(&["rev-parse", "--short", "HEAD"])
}

/// The administrator's, with the master's address on the lab's network.
fn kubeconfig(testbed: &Testbed) -> PathBuf {
    let master = testbed.machine(MASTER);
    let text = fs::read_to_string(master.path(DATA_DIR).join("admin.kubeconfig")).unwrap();
    let server = format!("server: https://{}:{}", master.address, API.default);
    let lines = text.lines().map(|line| match line.split_once("server: ") {
        Some((indent, _)) => format!("{indent}{server}\n"),
        None => format!("{line}\n"),
    });
    let path = testbed.folder().join("kubeconfig");
    fs::write(&path, lines.collect::<String>()).unwrap();
    path
}

fn prepare_for_csi(node: &Machine) {
    // In the overlay around it a file has another device number than its folder, and drivers take it for a mount.
    node.run("mkdir", &["-p", "/var/lib/kubelet"]);
    node.run("mount", &["-t", "tmpfs", "kubelet", "/var/lib/kubelet"]);
    // As systemd does. Drivers mount volumes in their containers, for the node.
    node.run("mount", &["--make-rshared", "/"]);
}

fn label_zones(kubectl: &Path, kubeconfig: &Path) {
    for node in NODES {
        let label = format!("topology.kubernetes.io/zone=zone-of-{node}");
        let output =
            Command::new(kubectl).env("KUBECONFIG", kubeconfig).args(["label", "node", node, &label]).output().unwrap();
        assert!(output.status.success(), "labelling {node}: {}", String::from_utf8_lossy(&output.stderr));
    }
}

/// What the machines' programs logged, beside the specs' log: the reason of a failure often stands there.
fn keep_logs(folder: &Path, output: &Path) {
    for path in fs::read_dir(folder).unwrap().map(|entry| entry.unwrap().path()) {
        if path.extension().is_some_and(|extension| extension == "log") {
            fs::copy(&path, output.join(path.file_name().unwrap())).unwrap();
        }
    }
}

/// Failed specs are results: ginkgo's exit code says nothing more.
fn run_specs(flags: &Flags, known: &[Known], kubeconfig: &Path) {
    let log = fs::File::create(flags.output.join("log.txt")).unwrap();
    let mut command = Command::new(flags.programs.join("ginkgo"));
    let parallel = if flags.selection.serial { 1 } else { flags.parallel };
    command
        .arg(format!("--procs={parallel}"))
        .args(["--no-color", "--silence-skips", "--json-report=report.json"])
        .arg(format!("--output-dir={}", flags.output.display()))
        .arg(format!("--timeout={}", flags.timeout))
        .args(flags.selection.ginkgo_flags(known))
        .arg(flags.programs.join("e2e.test"))
        .arg("--")
        .arg(format!("-kubeconfig={}", kubeconfig.display()))
        .arg(format!("-kubectl-path={}", flags.programs.join("kubectl").display()))
        // Without it, specs that need several nodes skip themselves.
        .arg(format!("-num-nodes={}", NODES.len()))
        .args(["-provider=skeleton", "-minStartupPods=0", "-allowed-not-ready-nodes=-1"])
        .args(["-node-schedulable-timeout=20s", "-system-pods-startup-timeout=20s"])
        .args(["-disable-log-dump", "-dump-logs-on-failure=false"])
        .stdin(Stdio::null())
        .stdout(log.try_clone().unwrap())
        .stderr(log);
    command.status().unwrap();
}
