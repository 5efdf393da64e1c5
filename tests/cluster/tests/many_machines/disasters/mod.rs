//! A model-based test of procedures and faults in combination. See "Disasters" in docs/dev/testing.md.

mod advice;
mod application;
mod checks;
mod cluster;
mod growth;
mod ledger;
mod manual;
mod procedures;
mod scenario;
mod site;

use std::{env, panic::catch_unwind};

use tests::{
    cluster::{binary, previous_release},
    machines::in_testbed,
};

use self::{
    cluster::Cluster,
    scenario::{Cut, Layout, RestoreMethod, Scenario, Step, Target},
    site::{FIRST_MASTER, Site},
};

/// Returns a healthy cluster that has a backup, and whose application is being written to.
async fn prepare<'testbed>(site: Site<'testbed>, scenario: &Scenario) -> Cluster<'testbed> {
    println!("# {scenario:?}");
    tokio::spawn(application::write_continuously(site.application.clone()));
    let mut cluster = Cluster::install(site, scenario).await;
    cluster.heal().await;
    cluster.back_up(Cut::Never).await;
    cluster
}

fn run(scenario: &Scenario) {
    in_testbed(async |testbed| {
        let mut cluster = prepare(Site::new(testbed), scenario).await;
        for step in &scenario.steps {
            cluster.perform(*step).await;
        }
    });
}

/// The UIDs and container IDs according to the API, and the database's process ID according to the kernel.
fn identities(cluster: &Cluster<'_>) -> [String; 2] {
    [
        cluster.site.run(FIRST_MASTER, "stay get pv,pvc,pods,nodes -A -o jsonpath='{..uid} {..containerID}'"),
        cluster.site.run(cluster.database_node.unwrap(), "pgrep --oldest --full '^/bin/busybox httpd'"),
    ]
}

#[test]
fn previous_release_is_upgraded_without_replacing_containers_or_losing_records() {
    let Some(older) = previous_release() else { return };
    in_testbed(async |testbed| {
        let mut site = Site::new(testbed);
        site.binaries = older.with_file_name("");
        let scenario = Scenario { layout: Layout::OneMaster, has_short_retention: false, steps: Vec::new() };
        let mut cluster = prepare(site, &scenario).await;
        let (before, build) = (identities(&cluster), binary("forestay"));
        cluster.site.run(
            FIRST_MASTER,
            &format!("stay upgrade {build:?} --sha256 $(sha256sum <{build:?} | cut -c-64) --min-ready 2s"),
        );
        cluster.site.binaries = build.with_file_name("");
        cluster.heal().await;
        assert_eq!(identities(&cluster), before, "the upgrade replaced an object or a container");
        // The previous release wrote this backup.
        cluster.perform(Step::Restore(RestoreMethod::InPlace, Cut::Never)).await;
    });
}

fn run_seeds(seeds: impl Iterator<Item = u64>) {
    let fails = |seed: &u64| {
        println!("# DISASTER_SEEDS={seed}");
        catch_unwind(|| run(&Scenario::from_seed(*seed))).is_err()
    };
    let failed: Vec<u64> = seeds.filter(fails).collect();
    assert!(failed.is_empty(), "these seeds failed; DISASTER_SEEDS=N repeats one: {failed:?}");
}

#[test]
fn seeded_scenarios_lose_no_records() {
    let seeds = env::var("DISASTER_SEEDS").unwrap_or_else(|_| "25".to_owned());
    let (first, last) = seeds.split_once('-').unwrap_or((&seeds, &seeds));
    let parse = |seed: &str| seed.parse::<u64>().expect("DISASTER_SEEDS is N or FIRST-LAST");
    run_seeds(parse(first)..=parse(last));
}

#[test]
fn long_proof_grown_cluster_survives_a_move_and_the_loss_of_a_machine() {
    let steps = vec![Step::Grow, Step::MoveVolume(Cut::Never), Step::LoseNode, Step::PowerCut(Target::All)];
    run(&Scenario { layout: Layout::OneMachine, has_short_retention: false, steps });
}

#[test]
fn recovery_keeps_the_volumes_of_old_masters() {
    let steps = vec![Step::LoseMajority(Cut::Never)];
    run(&Scenario { layout: Layout::ThreeMasters, has_short_retention: false, steps });
}

#[test]
fn retention_keeps_the_last_copy_of_a_lost_volume() {
    run(&Scenario {
        layout: Layout::OneMaster,
        has_short_retention: true,
        steps: vec![Step::LoseNodeAndRecreateClaim],
    });
}

#[test]
fn restore_brings_back_the_files_of_a_deleted_claim() {
    let steps = vec![Step::DeleteClaimAndRestore(RestoreMethod::AfterReset)];
    run(&Scenario { layout: Layout::OneMaster, has_short_retention: false, steps });
}

#[test]
fn interrupted_restore_does_not_start_an_empty_cluster() {
    let steps = vec![Step::Restore(RestoreMethod::AfterReset, Cut::AfterWriting("cluster-flags"))];
    run(&Scenario { layout: Layout::OneMaster, has_short_retention: false, steps });
}

#[test]
fn node_corrects_a_pod_status_that_a_restore_rolled_back() {
    let steps =
        vec![Step::DeleteClaimAndRestore(RestoreMethod::InPlace), Step::Restore(RestoreMethod::InPlace, Cut::Never)];
    run(&Scenario { layout: Layout::OneMaster, has_short_retention: false, steps });
}
