//! The cluster under test: how it is installed, and what the model knows about it.

use std::{collections::BTreeSet, fs, time::Instant};

use tests::{eventually, eventually_within};

use super::{
    scenario::{Layout, Scenario},
    site::{FIRST_MASTER, Name, REGISTRY, Role, Site},
};

pub const NODE_DATA_DIR: &str = "/var/lib/forestay/node";
/// Lost nodes are noticed sooner, and a busy host causes no elections.
const TIMING: &str = "--node-grace-seconds 12 --store-election-timeout 1s";
const SHORT_RETENTION: &str = "--backup-claims --backup-interval 5s --backup-keep 1 --backup-keep-daily 0";

pub struct Cluster<'testbed> {
    pub site: Site<'testbed>,
    pub layout: Layout,
    pub has_short_retention: bool,
    /// The machine whose disk has the database's files, unless it was destroyed.
    pub database_node: Option<Name>,
    /// The path and start time of the last manual backup.
    pub last_backup: Option<(String, Instant)>,
    /// Records in the volume that are older than this are in a backup.
    pub volume_saved: Instant,
    /// The nodes that have never trusted the CA of the last backup. `None` if the cluster still has that CA.
    pub joined_after_rotation: Option<BTreeSet<Name>>,
}

impl<'testbed> Cluster<'testbed> {
    /// Starts all machines, and deploys the application on the first node.
    pub async fn install(mut site: Site<'testbed>, scenario: &Scenario) -> Self {
        let Scenario { layout, has_short_retention, .. } = *scenario;
        let config = format!(
            "runtime: builtin\nregistry-mirror: docker.io={REGISTRY}\neviction-pressure-transition-period: 1s\n\
             backup-dir: /mnt/backups\nbackup-free-percent: 0\n"
        );
        site.comment(&format!("all machines share /mnt, and have this configuration file:\n{config}"));
        fs::write(site.shared_directory().join("config.yaml"), config).unwrap();
        fs::write(site.shared_directory().join("shop.yaml"), include_str!("shop.yaml")).unwrap();
        for name in layout.masters().iter().chain(layout.nodes()) {
            site.power_on(name).await;
        }
        let role = if layout == Layout::OneMachine { "up" } else { "master --init" };
        let retention = if has_short_retention { SHORT_RETENTION } else { "" };
        site.install(FIRST_MASTER, Role::Master, format!("forestay {role} {TIMING} {retention}"));
        let (database_node, volume_saved) = (Some(layout.nodes()[0]), Instant::now());
        let mut cluster = Self {
            site,
            layout,
            has_short_retention,
            database_node,
            last_backup: None,
            volume_saved,
            joined_after_rotation: None,
        };
        cluster.until_success("stay get storageclass standard").await;
        cluster.site.run(FIRST_MASTER, "stay apply -f /mnt/shop.yaml");
        for name in &layout.masters()[1..] {
            cluster.join(name, Role::Master).await;
        }
        for name in layout.nodes().iter().filter(|name| **name != FIRST_MASTER) {
            cluster.join(name, Role::Node).await;
            cluster.until_success("stay get pvc -n shop | grep Bound").await;
        }
        cluster
    }

    /// Repeats a command on the first master until it succeeds, and returns its output.
    pub async fn until_success(&self, line: &str) -> String {
        println!("{FIRST_MASTER}# until {line}; do sleep 1; done");
        eventually_within(super::checks::RECOVERY_TIME_MAX, &format!("`{line}` succeeds"), async || {
            let output = self.site.query(FIRST_MASTER, line);
            if output.is_success { Ok(output.stdout) } else { Err(output.stderr) }
        })
        .await
    }

    pub async fn join(&mut self, name: Name, role: Role) {
        let (role, kind) = if self.layout == Layout::Grown { (Role::Master, "machine") } else { (role, role.name()) };
        let command = self.until_success(&format!("forestay token create --for {kind} --print-join-command")).await;
        let flags = if role == Role::Node { format!("--data-dir {NODE_DATA_DIR}") } else { String::new() };
        if let Some(nodes) = &mut self.joined_after_rotation
            && role == Role::Node
            && !self.site.query(name, &format!("test -e {NODE_DATA_DIR}/pki/ca.crt")).is_success
        {
            nodes.insert(name);
        }
        self.site.install(name, role, format!("{} {flags}", command.trim()));
    }

    /// Waits for a complete scheduled backup that starts after this call.
    pub async fn until_scheduled_backup(&self) {
        self.site.comment("wait for the next scheduled backup");
        // The time in a backup's name is rounded up, so a backup that has already ended can have the next second.
        let now = (jiff::Timestamp::now() + jiff::SignedDuration::from_secs(1)).strftime("%FT%H%M%SZ").to_string();
        let is_new = |name: &str| {
            name.split_once("_m1_").is_some_and(|(time, rest)| time > now.as_str() && !rest.contains("incomplete"))
        };
        eventually("a scheduled backup is complete", || async {
            let mut entries = fs::read_dir(self.site.shared_directory().join("backups")).ok()?.flatten();
            entries.find(|entry| is_new(&entry.file_name().to_string_lossy()))
        })
        .await;
    }
}
