//! Runs Kubernetes' end-to-end specs on clusters of their own: `tests/conformance/run`.
//!
//! Some specs dial made-up addresses, so everything runs in a network without a way out. The nodes pull their images
//! from a registry of their own.
#![allow(clippy::unwrap_used)]

mod ginkgo;
mod known;
mod kubectl;
mod namespaces;
mod node;
mod plan;
mod registry;
mod report;
mod selection;
mod shard;
mod verbose_log;
mod vms;

use std::{
    fs,
    path::{Path, PathBuf},
    process::Command,
    sync::{
        OnceLock,
        atomic::{AtomicUsize, Ordering},
        mpsc,
    },
    thread,
    time::{Duration, Instant},
};

use anyhow::{Context, ensure};
use clap::Parser;
use jiff::Timestamp;

use node::NodeFlags;
use report::Results;
use selection::Selection;
use shard::Shard;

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
    #[command(flatten)]
    node: NodeFlags,
    /// Run the cluster in virtual machines with systemd, cgroup v2 and firewalld, not in namespaces
    #[arg(long, conflicts_with = "clusters")]
    in_vms: bool,
    /// Number of specs at a time
    #[arg(long, default_value_t = 6, value_parser = clap::value_parser!(u8).range(1..))]
    parallel: u8,
    /// Number of clusters. Serial specs run on those that the other specs do not use
    #[arg(long, default_value_t = 1, value_parser = clap::value_parser!(u8).range(1..))]
    clusters: u8,
    /// End the specs after this time
    #[arg(long, value_name = "DURATION", default_value = "60m", value_parser = proto::duration::parse_unsigned)]
    timeout: Duration,
    /// Build and run optimized programs
    #[arg(long)]
    release: bool,
    /// Replace the results in docs/reference/tested.md with those of this run. Implies --with-serial, unless --serial is given
    #[arg(long)]
    record: bool,
    /// Run only the Ith of N equal parts of the selected specs
    #[arg(long, value_name = "I/N", value_parser = Shard::parse, conflicts_with = "record")]
    shard: Option<Shard>,
    /// Exit with an error unless every selected spec ran and passed
    #[arg(long)]
    check: bool,
    /// Keep logs, results and the registry of images here
    #[arg(long, value_name = "FOLDER", default_value = "/tmp/forestay-conformance")]
    output: PathBuf,
}

impl Flags {
    fn nodes(&self) -> &'static [&'static str] {
        if self.in_vms { &vms::NODES } else { &namespaces::NODES }
    }

    /// The registry's files.
    fn images_folder(&self) -> PathBuf {
        self.output.join("registry")
    }
}

fn main() -> anyhow::Result<()> {
    let mut flags = Flags::parse();
    flags.selection.with_serial |= flags.record && !flags.selection.serial;
    let (known, commit, began) = (known::all(), flags.record.then(commit), Timestamp::now());
    for program in ["ginkgo", "e2e.test", "kubectl"].map(|name| flags.programs.join(name)) {
        ensure!(
            program.exists(),
            "--programs: {} is missing; docs/dev/conformance.md says how to get it",
            program.display()
        );
    }
    fs::create_dir_all(&flags.output)?;
    (flags.programs, flags.output) = (flags.programs.canonicalize()?, flags.output.canonicalize()?);
    flags.node.runtime_prefix =
        flags.node.runtime_prefix.map(fs::canonicalize).transpose().context("--runtime-prefix")?;
    let images = registry::fill(&flags.images_folder(), &flags.images)?;
    println!("{} images", images.len());

    let excluded = flags.selection.excluded(&known)?;
    let listing = [flags.selection.ginkgo_flags(&[]), vec!["--dry-run".to_owned()]].concat();
    let mut results =
        Results::of_dry_run(&ginkgo::run(&flags, &listing, Path::new("/dev/null"), &flags.output)?.report);
    let left_out = results.leave_out(&excluded);
    let mut selecting = flags.selection.ginkgo_flags(&excluded);
    if let Some(shard) = flags.shard {
        selecting.extend(shard.restrict(&mut results));
    }
    ensure!(!results.0.is_empty(), "no spec is selected");
    let names: Vec<&str> = results.0.keys().map(String::as_str).collect();
    let calls = plan::calls(&names, &selecting, flags.parallel, plan::serial_calls(flags.clusters));
    println!("{} specs; logs: {}/cluster-*/log.txt", names.len(), flags.output.display());
    let runtime = run_calls(&flags, &images, &calls, &mut results).context("no cluster started")?;

    let table = Path::new("tests/conformance/results.tsv");
    print!("{}", results.changes(&Results::of_table(&fs::read_to_string(table).unwrap_or_default()), &known));
    let (minutes, cores) = (Timestamp::now().duration_since(began).as_mins(), thread::available_parallelism()?);
    let circumstances = format!("in {minutes} minutes on {cores} cores, with {runtime}");
    println!("{circumstances}");
    if let Some(commit) = commit {
        ensure!(results.not_reached() < results.0.len(), "no spec ran, and nothing is recorded: the logs say why");
        let run = format!(
            "One run of commit `{commit}` on {}, {circumstances}:\n\n    \
             tests/conformance/run{}{}{} --parallel {} --clusters {}",
            began.strftime("%F"),
            if flags.release { " --release" } else { "" },
            flags.node.words(),
            flags.selection.words(),
            flags.parallel,
            flags.clusters,
        );
        fs::write(table, results.table())?;
        let page = Path::new("docs/reference/tested.md");
        fs::write(page, results.in_page(&fs::read_to_string(page)?, &run, &known, &left_out))?;
        println!("recorded in {} and {}", table.display(), page.display());
    }
    ensure!(!flags.check || results.all_passed(), "not every spec passed: see the logs in {}", flags.output.display());
    Ok(())
}

/// Each cluster takes the next call until none is left or the time is over. Returns the description of the runtime.
fn run_calls(
    flags: &Flags,
    images: &[registry::Image],
    calls: &[Vec<String>],
    results: &mut Results,
) -> Option<String> {
    let (runtime, deadline, next) = (OnceLock::new(), OnceLock::new(), AtomicUsize::new(0));
    let planned = results.clone();
    let take = || {
        let left = deadline.get_or_init(|| Instant::now() + flags.timeout).checked_duration_since(Instant::now())?;
        let call = calls.get(next.fetch_add(1, Ordering::Relaxed))?;
        Some([call.as_slice(), &[format!("--timeout={}s", left.as_secs() + 1)]].concat())
    };
    let serve = |number: usize, done: mpsc::Sender<Results>| {
        let folder = flags.output.join(format!("cluster-{number}"));
        fs::create_dir_all(&folder).unwrap();
        let work = |kubeconfig: &Path, description: &str| {
            runtime.get_or_init(|| description.to_owned());
            kubectl::prepare_cluster(&flags.programs, kubeconfig, flags.nodes());
            while let Some(call) = take() {
                match ginkgo::run(flags, &call, kubeconfig, &folder).and_then(|it| it.results(&planned)) {
                    Ok(results) => done.send(results).unwrap(),
                    // It would fail all further calls, too.
                    Err(error) => return println!("cluster {number} is given up: {error:#}"),
                }
            }
        };
        if flags.in_vms {
            vms::run(flags, images, work).unwrap();
        } else {
            namespaces::run(flags, &folder, work);
        }
    };
    thread::scope(|scope| {
        let (done, parts) = mpsc::channel();
        let senders = vec![done; calls.len().min(flags.clusters.into())];
        let clusters: Vec<_> =
            (1..).zip(senders).map(|(number, done)| scope.spawn(move || serve(number, done))).collect();
        for part in parts {
            results.0.extend(part.0);
            fs::write(flags.output.join("results.tsv"), results.table()).unwrap();
            println!("{} specs are left", results.not_reached());
        }
        // One that did not start has printed why, and the others have taken its calls.
        for cluster in clusters {
            let _ = cluster.join();
        }
    });
    runtime.into_inner()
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
