//! Runs the commands of the pages on backups and disaster recovery as they are printed, and checks that no record is lost.
//!
//! The machines have no systemd and share the host's `/etc`, so the site stands in for services, and `/mnt` for `/etc/forestay`.

use std::time::Instant;

use tests::machines::in_testbed;

use super::{
    cluster::Cluster,
    scenario::{Cut, Layout, Scenario},
    site::{FIRST_MASTER, Name, Role, Site},
};

const PAGES: [&str; 2] = [
    include_str!("../../../../../docs/operate/backup.md"),
    include_str!("../../../../../docs/operate/disaster-recovery.md"),
];

/// The machine and the command of each prompt in a section.
fn commands(section: &str) -> Vec<(Name, &'static str)> {
    let text = PAGES.iter().flat_map(|page| page.split("\n## ")).find_map(|part| part.strip_prefix(section)).unwrap();
    let commands: Vec<_> = text.lines().filter_map(|line| line.strip_prefix("    ")?.split_once("# ")).collect();
    assert!(!commands.is_empty(), "section {section:?} has no commands");
    commands
}

impl Cluster<'_> {
    async fn follow_section(&mut self, section: &str) {
        self.site.comment(&format!("==== {section}"));
        let mut join_command = String::new();
        for (prompt, line) in commands(section) {
            // The page shows the commands for both of these masters once.
            for machine in if prompt == "m2" { vec!["m2", "m3"] } else { vec![prompt] } {
                if let Some(role) = line.strip_prefix("forestay-start ") {
                    let command =
                        if role.contains("--join") { join_command.clone() } else { format!("forestay {role}") };
                    self.start_service(machine, command).await;
                } else if ["systemctl stop forestay-up", "systemctl stop forestay-master"].contains(&line) {
                    self.site.stop(machine, Role::Master);
                } else if line.contains("--print-join-command") {
                    join_command = self.site.run(machine, line).trim().to_owned();
                } else if line.contains("members --remove") {
                    self.until_success(line).await;
                } else {
                    self.site.run(machine, &line.replace("/etc/forestay", "/mnt"));
                }
            }
        }
    }

    /// Like `forestay-start`, returns once the API serves.
    async fn start_service(&mut self, machine: Name, command: String) {
        self.site.install(machine, Role::Master, command);
        self.until_success(&format!("stay --server https://{}:6443 get nodes", self.site.address(machine))).await;
    }

    async fn replace_with_empty_machines(&mut self, names: &[Name]) {
        for name in names {
            self.site.destroy(name).await;
            self.site.power_on(name).await;
        }
    }

    async fn heal_after_restore(&mut self, backup_started: Instant) {
        let mut application = self.site.application.lock().await;
        application.objects.roll_back(backup_started);
        application.volume.roll_back(backup_started);
        drop(application);
        self.heal().await;
    }
}

fn with_cluster(layout: Layout, test: impl AsyncFnOnce(&mut Cluster<'_>)) {
    in_testbed(async |testbed| {
        let scenario = Scenario { layout, has_short_retention: false, steps: Vec::new() };
        let mut cluster = Cluster::install(Site::new(testbed), &scenario).await;
        cluster.heal().await;
        test(&mut cluster).await;
    });
}

#[test]
fn one_node_cluster_is_restored_on_a_new_machine() {
    with_cluster(Layout::OneMachine, async |cluster| {
        let backup_started = Instant::now();
        cluster.follow_section("Set up backups").await;
        cluster.replace_with_empty_machines(&[FIRST_MASTER]).await;
        cluster.site.change_address(FIRST_MASTER).await;
        for section in ["Restore a one-node cluster", "Restore a volume", "Roll back the cluster"] {
            cluster.follow_section(section).await;
            cluster.heal_after_restore(backup_started).await;
        }
    });
}

#[test]
fn long_proof_lost_node_is_replaced() {
    with_cluster(Layout::OneMaster, async |cluster| {
        cluster.back_up(Cut::Never).await;
        cluster.site.destroy("w1").await;
        cluster.until_success("stay get node w1 | grep NotReady").await;
        cluster.follow_section("Replace a lost node").await;
        cluster.heal().await;
    });
}

#[test]
fn long_proof_lost_masters_are_replaced() {
    with_cluster(Layout::ThreeMasters, async |cluster| {
        let backup_started = Instant::now();
        cluster.back_up(Cut::Never).await;
        cluster.replace_with_empty_machines(&["m3"]).await;
        cluster.follow_section("Replace a lost master").await;
        cluster.heal().await;

        // The node on m2 has the database's files, so that machine loses only its master.
        cluster.replace_with_empty_machines(&["m3"]).await;
        cluster.site.stop("m2", Role::Master);
        cluster.site.run("m2", "find /var/lib/forestay -mindepth 1 -maxdepth 1 ! -name node -exec rm -r {} +");
        cluster.follow_section("Recover after losing the majority").await;
        cluster.heal_after_restore(backup_started).await;

        cluster.replace_with_empty_machines(&[FIRST_MASTER, "m3"]).await;
        cluster.follow_section("Restore after losing all masters").await;
        cluster.heal_after_restore(backup_started).await;
    });
}
