//! Growing from one machine to three, moving the volume, and relying on its default copies.

use std::time::Instant;

use jiff::Timestamp;
use tests::eventually_within;

use super::{
    checks::RECOVERY_TIME_MAX,
    cluster::Cluster,
    scenario::{Cut, Layout},
    site::{FIRST_MASTER, Role},
};

impl Cluster<'_> {
    /// The database's pod and process must not be replaced.
    pub async fn grow(&mut self) {
        let identity = "stay get pods,pv -n shop -o jsonpath='{..uid}' && pgrep --oldest --full '^/bin/busybox httpd'";
        let before = self.site.run(FIRST_MASTER, identity);
        self.layout = Layout::Grown;
        for name in ["m2", "m3"] {
            self.site.power_on(name).await;
            self.join(name, Role::Master).await;
            self.until_success(&format!("stay get node {name} | grep -w Ready")).await;
        }
        self.heal().await;
        assert_eq!(self.site.run(FIRST_MASTER, identity), before, "growing replaced the pod or its volume");
        self.until_success("forestay backups | grep 'shop/data-db-0 .* m[23] '").await;
    }

    /// Moves the volume to another node than the first master. No record may be lost.
    pub async fn move_volume(&mut self, cut: Cut) {
        let mut nodes = self.layout.nodes().iter().copied();
        let target = nodes.find(|node| *node != FIRST_MASTER && Some(*node) != self.database_node).unwrap();
        let command = format!("stay volume move data-db-0 -n shop --to-node {target} --yes");
        self.run_or_cut(&command, cut).await;
        if cut != Cut::Never {
            self.until_success(&command).await;
        }
        self.database_node = Some(target);
        self.heal().await;
        assert_eq!(self.database_node, Some(target), "the database did not follow its volume");
    }

    /// Waits until the first master has copied the volume by itself. Older records must survive the loss of the volume.
    pub async fn until_default_copy(&mut self) {
        let copied = eventually_within(RECOVERY_TIME_MAX, "m1 has a copy of the volume", async || {
            let table = self.site.query(FIRST_MASTER, "forestay backups").stdout;
            let row = table.lines().find(|row| row.contains(" m1 ") && row.contains("/volume-copies/"));
            let time = row.and_then(|row| row.split_whitespace().nth(1)?.parse::<Timestamp>().ok());
            time.ok_or(table)
        })
        .await;
        self.volume_saved = Instant::now() - Timestamp::now().duration_since(copied).unsigned_abs();
    }
}
