//! The control plane beside Kubernetes, or beside another build. Their rounds alternate, so that noise affects both.

mod applications;
mod bodies;
mod kubelet;
pub mod planes;
mod steps;

use std::{path::PathBuf, time::Duration};

use ::tests::cluster::binary;
use clap::ValueEnum;
use planes::{ControlPlane, Programs};
use steps::{Row, Step};

use crate::statistics::median;

#[derive(clap::Args)]
#[group(id = "headline")]
#[command(next_help_heading = "Headline")]
pub struct Flags {
    /// Compare with the etcd, kube-apiserver, kube-controller-manager and kube-scheduler in this folder
    #[arg(long, value_name = "FOLDER")]
    kubernetes: Option<PathBuf>,
    /// Compare with this build of forestay
    #[arg(long, value_name = "PROGRAM")]
    baseline: Option<PathBuf>,
    /// Numbers of masters; each gets its own table
    #[arg(long, value_name = "N", value_delimiter = ',', default_value = "1,3", value_parser = clap::value_parser!(u16).range(1..=3))]
    master_counts: Vec<u16>,
    /// Run only these steps [default: all]
    #[arg(long, value_name = "STEP", value_delimiter = ',')]
    steps: Vec<Step>,
    /// Duration of each step; use less only for trials
    #[arg(long, value_name = "SECONDS", default_value_t = 30, value_parser = clap::value_parser!(u64).range(1..))]
    step_seconds: u64,
}

/// A system's name, and the rows of each round.
type Column = (&'static str, Vec<Vec<Row>>);

pub fn run(runs: usize, flags: &Flags) {
    let sides = [
        flags.kubernetes.clone().map(|folder| ("Kubernetes", Programs::Kubernetes(folder))),
        flags.baseline.clone().map(|program| ("Baseline", Programs::Forestay(program))),
        Some(("Forestay", Programs::Forestay(binary("forestay")))),
    ];
    let sides: Vec<_> = sides.into_iter().flatten().collect();
    for &masters in &flags.master_counts {
        let mut columns: Vec<Column> = sides.iter().map(|(name, _)| (*name, Vec::new())).collect();
        for run in 1..=runs {
            for ((name, programs), (_, rounds)) in sides.iter().zip(&mut columns) {
                eprintln!("--- round {run} of {runs}: {name}, masters: {masters}");
                let rows = std::thread::scope(|scope| scope.spawn(|| round(programs, masters, flags)).join().unwrap());
                rows.iter().for_each(|(what, figure)| eprintln!("{what}: {}", rounded(*figure)));
                rounds.push(rows);
            }
        }
        println!(
            "Masters: {masters}. Rounds: {runs}. Seconds per step: {}.\n\n{}",
            flags.step_seconds,
            table(&columns)
        );
    }
}

/// The client runs on one thread, because wake-ups between threads would take CPU time from the servers.
#[tokio::main(flavor = "current_thread")]
async fn round(programs: &Programs, masters: u16, flags: &Flags) -> Vec<Row> {
    let steps = if flags.steps.is_empty() { Step::value_variants() } else { &flags.steps };
    let plane = ControlPlane::start(programs, masters).await;
    steps::round(&plane, steps, Duration::from_secs(flags.step_seconds)).await
}

/// In Markdown, with the ratios of the last column to each other one, which are calculated within each round.
fn table(columns: &[Column]) -> String {
    let line = |cells: Vec<String>| format!("| {} |\n", cells.join(" | "));
    let ((_, ours), others) = columns.split_last().unwrap();
    let names = columns.iter().map(|(name, _)| (*name).to_owned());
    let ratios = others.iter().map(|(name, _)| format!("Ratio to {name}"));
    let head: Vec<String> = ["Measurement".to_owned()].into_iter().chain(names).chain(ratios).collect();
    let rule = format!("|{}\n", "---|".repeat(head.len()));
    let rows = ours[0].iter().enumerate().map(|(at, (what, _))| {
        let figures = columns.iter().map(|(_, rounds)| summary(rounds.iter().map(|rows| rows[at].1)));
        let ratios = others
            .iter()
            .map(|(_, rounds)| summary(ours.iter().zip(rounds).map(|(own, other)| own[at].1 / other[at].1)));
        line([what.clone()].into_iter().chain(figures).chain(ratios).collect())
    });
    [line(head), rule].into_iter().chain(rows).collect()
}

/// The median and the range.
fn summary(figures: impl Iterator<Item = f64>) -> String {
    let mut figures: Vec<f64> = figures.collect();
    figures.sort_by(f64::total_cmp);
    let (low, high) = (rounded(figures[0]), rounded(figures[figures.len() - 1]));
    format!("{} ({low}–{high})", rounded(median(&mut figures)))
}

fn rounded(figure: f64) -> String {
    let decimals = [100.0, 10.0, 0.2].iter().filter(|&&limit| figure < limit).count();
    format!("{figure:.decimals$}")
}

#[cfg(test)]
mod tests {
    use expect_test::expect;

    use super::*;

    #[test]
    fn the_table_has_medians_and_ranges_of_figures_and_of_ratios_within_rounds() {
        let of = |figures: [f64; 3]| figures.map(|figure| vec![("Creates".to_owned(), figure)]).to_vec();
        let columns = [("Kubernetes", of([30.0, 900.0, 20.0])), ("Forestay", of([1.0, 150.0, 160.0]))];
        expect![[r#"
            | Measurement | Kubernetes | Forestay | Ratio to Kubernetes |
            |---|---|---|---|
            | Creates | 30.0 (20.0–900) | 150 (1.00–160) | 0.167 (0.033–8.00) |
        "#]]
        .assert_eq(&table(&columns));
    }
}
