//! Runs Kubernetes' conformance specs on a cluster of one master and two nodes: `tests/conformance/run`.
//!
//! Some specs dial made-up addresses, so everything runs in a network without a way out. The nodes pull their images
//! from a registry of their own.
#![allow(clippy::unwrap_used)]

mod registry;
mod report;

use std::{
    fs,
    path::{Path, PathBuf},
    process::{Command, Stdio},
};

use clap::Parser;
use process_runtime::ports_and_paths::{API, DATA_DIR};
use tests::machines::{Testbed, cluster::Cluster, in_testbed};

use report::Results;

const MASTER: &str = "master";
const NODES: [&str; 2] = ["node-1", "node-2"];

/// Run Kubernetes' conformance specs against this build
#[derive(Parser)]
struct Flags {
    /// Folder with ginkgo, e2e.test and kubectl
    #[arg(long, value_name = "FOLDER")]
    programs: PathBuf,
    /// Archives of the specs' images, made by `docker save`
    #[arg(long, value_name = "FILE", required = true, num_args = 1..)]
    images: Vec<PathBuf>,
    /// Run only specs whose source file matches this expression
    #[arg(long, value_name = "REGEX", default_value = ".")]
    files: String,
    /// Run only specs whose name matches this expression
    #[arg(long, value_name = "REGEX", default_value = "")]
    focus: String,
    /// Run the specs that need the cluster for themselves, one by one, instead of the others
    #[arg(long)]
    serial: bool,
    /// Number of specs at a time
    #[arg(long, default_value_t = 6, value_parser = clap::value_parser!(u8).range(1..))]
    parallel: u8,
    /// End the run after this time
    #[arg(long, value_name = "DURATION", default_value = "60m")]
    timeout: String,
    /// Write the results into the table of docs/conformance.md
    #[arg(long)]
    record: bool,
    /// Keep logs and the report here
    #[arg(long, value_name = "FOLDER", default_value = "/tmp/forestay-conformance")]
    output: PathBuf,
}

fn main() {
    let flags = Flags::parse();
    for name in ["ginkgo", "e2e.test", "kubectl"] {
        let program = flags.programs.join(name);
        assert!(
            program.exists(),
            "--programs: {} is missing; docs/conformance.md says how to get it",
            program.display()
        );
    }
    fs::create_dir_all(&flags.output).unwrap();
    let mut results = None;
    in_testbed(async |testbed| {
        testbed.start(&[(MASTER, 0), (NODES[0], 0), (NODES[1], 0)]);
        registry::start(testbed, &NODES);
        let cluster = Cluster::start(testbed, &[MASTER], &NODES, &[]).await;
        registry::fill(cluster.testbed, NODES[0], &flags.images);
        let kubeconfig = kubeconfig(cluster.testbed);
        println!("{} and {} are ready; running the specs, log: {}/log.txt", NODES[0], NODES[1], flags.output.display());
        run_specs(&flags, &kubeconfig);
        keep_logs(cluster.testbed.folder(), &flags.output);
        results = Some(Results::of_report(&fs::read_to_string(flags.output.join("report.json")).unwrap()));
    });
    let Some(results) = results else { std::process::exit(1) };
    let table = Path::new("tests/conformance/results.tsv");
    let mut known = Results::of_table(&fs::read_to_string(table).unwrap_or_default());
    print!("{}", results.changes(&known));
    if flags.record {
        known.update(results);
        fs::write(table, known.table()).unwrap();
        let page = Path::new("docs/conformance.md");
        fs::write(page, known.in_page(&fs::read_to_string(page).unwrap())).unwrap();
        println!("recorded in {} and {}", table.display(), page.display());
    }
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

/// What the machines' programs logged, beside the specs' log: the reason of a failure often stands there.
fn keep_logs(folder: &Path, output: &Path) {
    for path in fs::read_dir(folder).unwrap().map(|entry| entry.unwrap().path()) {
        if path.extension().is_some_and(|extension| extension == "log") {
            fs::copy(&path, output.join(path.file_name().unwrap())).unwrap();
        }
    }
}

/// Failed specs are results: ginkgo's exit code says nothing more.
fn run_specs(flags: &Flags, kubeconfig: &Path) {
    let log = fs::File::create(flags.output.join("log.txt")).unwrap();
    let focus = if flags.focus.is_empty() {
        r"\[Conformance\]".to_owned()
    } else {
        format!("({}).*\\[Conformance\\]", flags.focus)
    };
    let mut command = Command::new(flags.programs.join("ginkgo"));
    let parallel = if flags.serial { 1 } else { flags.parallel };
    command
        .arg(format!("--procs={parallel}"))
        .args(["--no-color", "--silence-skips", "--json-report=report.json"])
        .arg(format!("--output-dir={}", flags.output.display()))
        .arg(format!("--timeout={}", flags.timeout))
        .arg(format!("--focus={focus}"))
        .arg(format!("--focus-file={}", flags.files))
        .arg(if flags.serial { "--label-filter=Serial" } else { "--label-filter=!Serial" })
        .arg(flags.programs.join("e2e.test"))
        .arg("--")
        .arg(format!("-kubeconfig={}", kubeconfig.display()))
        .arg(format!("-kubectl-path={}", flags.programs.join("kubectl").display()))
        .args(["-provider=skeleton", "-minStartupPods=0", "-allowed-not-ready-nodes=-1"])
        .args(["-node-schedulable-timeout=20s", "-system-pods-startup-timeout=20s"])
        .args(["-disable-log-dump", "-dump-logs-on-failure=false"])
        .stdin(Stdio::null())
        .stdout(log.try_clone().unwrap())
        .stderr(log);
    command.status().unwrap();
}
