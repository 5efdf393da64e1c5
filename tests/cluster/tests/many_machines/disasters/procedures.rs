//! Carries out the steps of a scenario: the faults, and the procedures as the manual describes them.

use std::{fs, time::Instant};

use process_runtime::ports_and_paths::DATA_DIR;
use tests::{builds::Build, eventually};

use super::{
    cluster::Cluster,
    scenario::{Cut, Layout, RestoreMethod, Step, Target},
    site::{FIRST_MASTER, Name, Role},
};

impl Cluster<'_> {
    /// The cluster is healthy before and afterwards.
    pub async fn perform(&mut self, step: Step) {
        self.site.comment(&format!("==== {step:?}"));
        match step {
            Step::Backup(cut) => self.back_up(cut).await,
            Step::Restore(method, cut) => self.restore(method, cut).await,
            Step::DeleteClaimAndRestore(method) => {
                self.site.run(FIRST_MASTER, "stay delete -n shop statefulset/db pvc/data-db-0");
                self.until_success("stay get pv 2>&1 | grep 'No resources'").await;
                self.restore(method, Cut::Never).await;
            }
            Step::DeleteNamespaceAndUndo => {
                self.site.run(FIRST_MASTER, "stay delete namespace shop");
                self.site.run(FIRST_MASTER, "stay undo namespace/shop --yes");
            }
            Step::LoseMajority(cut) => self.lose_majority(cut).await,
            Step::LoseMaster => {
                self.site.destroy("m3").await;
                self.replace("m3").await;
            }
            Step::LoseNode => {
                let node = self.lose_database_node().await;
                self.replace(node).await;
            }
            Step::LoseNodeAndRecreateClaim => self.lose_node_and_recreate_claim().await,
            Step::ResetNodeAndJoin => {
                let node = self.database_node.unwrap();
                self.site.stop(node, Role::Node);
                self.site.stop(node, Role::Master);
                self.site.run(node, "forestay reset");
                self.join_in_all_roles(node).await;
            }
            Step::Grow => self.grow().await,
            Step::MoveVolume(cut) => self.move_volume(cut).await,
            Step::RotateCa(cut) => {
                self.joined_after_rotation.get_or_insert_default();
                self.run_or_cut("forestay keys rotate-authorities", cut).await;
            }
            Step::RotateEncryption(cut) => self.run_or_cut("forestay keys rotate-encryption", cut).await,
            Step::Upgrade(cut) => {
                let name = self.unique_name("build").await;
                let build = Build::sound(&name);
                fs::copy(build.program(), self.site.shared_directory().join(&name)).unwrap();
                self.run_or_cut(
                    &format!("stay upgrade /mnt/{name} --sha256 {} --min-ready 1s", build.program_sha256),
                    cut,
                )
                .await;
            }
            Step::ChangeAddress(target) => {
                let name = self.machines(target)[0];
                self.site.change_address(name).await;
                if (self.layout, name) == (Layout::OneMaster, FIRST_MASTER) {
                    self.layout.nodes().iter().for_each(|node| self.reconnect(node));
                }
            }
            Step::FillDisk(target) => {
                let fill = "fallocate -l 8G /var/lib/filler; head -c 1G /dev/zero >/var/lib/filler2";
                self.site.try_run(self.machines(target)[0], fill);
                let name = self.unique_name("backup").await;
                self.site.try_run(FIRST_MASTER, &format!("forestay backup --backup-claims --to /mnt/backups/{name}"));
            }
            Step::PowerCut(target) => self.power_cycle(&self.machines(target)).await,
        }
        self.heal().await;
        if matches!(step, Step::Restore(..) | Step::DeleteClaimAndRestore(_)) {
            self.joined_after_rotation = None;
        }
    }

    fn machines(&self, target: Target) -> Vec<Name> {
        match target {
            Target::FirstMaster => vec![FIRST_MASTER],
            Target::DatabaseNode => vec![self.database_node.unwrap()],
            Target::All => self.site.machines(),
        }
    }

    async fn unique_name(&self, prefix: &str) -> String {
        format!("{prefix}-{}", self.site.application.lock().await.next_number())
    }

    pub fn reconnect(&self, name: Name) {
        self.site.run(name, &format!("forestay reconnect {}", self.site.address(FIRST_MASTER)));
    }

    async fn power_cycle(&mut self, names: &[Name]) {
        self.site.power_off(names).await;
        for name in names {
            self.site.power_on(name).await;
        }
    }

    /// Runs a command on the first master. It must succeed unless the power is cut.
    pub async fn run_or_cut(&mut self, command: &str, cut: Cut) {
        let interrupted = match cut {
            Cut::Never => return drop(self.site.run(FIRST_MASTER, command)),
            Cut::AfterMillis(millis) => format!("timeout --signal=KILL {} {command}", f64::from(millis) / 1000.0),
            Cut::AfterWriting(entry) => format!(
                "touch /run/started; {command} & until [ {DATA_DIR}/{entry} -nt /run/started ] || ! kill -0 $!; do :; done; kill -9 $!"
            ),
        };
        self.site.try_run(FIRST_MASTER, &interrupted);
        self.power_cycle(&[FIRST_MASTER]).await;
    }

    pub async fn back_up(&mut self, cut: Cut) {
        let (path, started) = (self.unique_name("/mnt/backups/backup").await, Instant::now());
        self.run_or_cut(&format!("forestay backup --backup-claims --to {path}"), cut).await;
        if cut == Cut::Never {
            (self.last_backup, self.volume_saved) = (Some((path, started)), started);
            self.joined_after_rotation = None;
        }
    }

    async fn restore(&mut self, method: RestoreMethod, cut: Cut) {
        let (path, started) = self.last_backup.clone().unwrap();
        self.layout.masters().iter().for_each(|name| self.site.stop(name, Role::Master));
        self.site.application.lock().await.objects.roll_back(started);
        let in_place = format!("forestay restore --from {path} --replace --powered-off m2,m3");
        match method {
            RestoreMethod::InPlace => self.run_or_cut(&in_place, cut).await,
            RestoreMethod::AfterReset => {
                self.site.run(FIRST_MASTER, "forestay reset --force");
                self.run_or_cut(&format!("forestay restore --from {path} --powered-off m2,m3"), cut).await;
            }
        }
        if cut != Cut::Never {
            // After an early cut the master still has its old store, which needs a quorum.
            self.layout.masters().iter().for_each(|name| self.site.start(name, Role::Master));
            eventually("the master serves the records, or refuses to start", || async {
                (self.site.has_failed(FIRST_MASTER, Role::Master) || self.check_objects().await.is_ok()).then_some(())
            })
            .await;
            self.layout.masters().iter().for_each(|name| self.site.stop(name, Role::Master));
            self.site.application.lock().await.objects.roll_back(started);
            self.site.run(FIRST_MASTER, &in_place);
        }
        self.layout.masters().iter().for_each(|name| self.site.start(name, Role::Master));
    }

    async fn lose_majority(&mut self, cut: Cut) {
        // A recovery keeps the writes that reached the survivor. After a linearizable read there, these are all.
        self.site.application.lock().await.api = None;
        self.until_success("stay get secret password -n shop && sync -f /var/lib").await;
        self.site.power_off(&["m2", "m3"]).await;
        self.until_success("stay doctor | grep 'forestay recover'").await;
        self.run_or_cut("forestay recover --powered-off m2,m3", cut).await;
        if cut != Cut::Never {
            self.until_success("forestay recover --powered-off m2,m3").await;
        }
        self.site.power_on("m2").await;
        self.site.power_on("m3").await;
    }

    async fn lose_database_node(&mut self) -> Name {
        if self.has_short_retention {
            self.volume_saved = Instant::now();
            self.until_scheduled_backup().await;
        } else if self.layout == Layout::Grown {
            self.until_default_copy().await;
        } else {
            self.back_up(Cut::Never).await;
        }
        let node = self.database_node.take().unwrap();
        self.site.destroy(node).await;
        node
    }

    async fn lose_node_and_recreate_claim(&mut self) {
        let volume = "$(stay get pvc data-db-0 -n shop -o jsonpath={.spec.volumeName})";
        let uid = self.site.run(FIRST_MASTER, &format!("stay get pv {volume} -o jsonpath={{.metadata.uid}}"));
        let node = self.lose_database_node().await;
        self.until_success(&format!("stay delete node {node} --ignore-not-found")).await;
        self.site.run(FIRST_MASTER, "stay delete -n shop pvc/data-db-0 --wait=false");
        self.site.run(FIRST_MASTER, "stay delete -n shop pod/db-0 --force --grace-period 0 --ignore-not-found");
        self.until_success("stay get -n shop pod/db-0 | grep Running").await;
        self.site.run(FIRST_MASTER, "stay scale -n shop statefulset/db --replicas 0");
        self.until_success("stay get pods -n shop 2>&1 | grep 'No resources'").await;
        for _ in 0..if self.has_short_retention { 2 } else { 0 } {
            self.until_scheduled_backup().await;
        }
        self.site.application.lock().await.volume.roll_back(self.volume_saved);
        let restore = "forestay restore --to-time now --claims shop/data-db-0 --overwrite";
        let output = self.site.try_run(FIRST_MASTER, restore);
        if !output.is_success {
            assert!(output.stderr.contains(&uid), "the lost volume is not among the choices: {}", output.stderr);
            self.site.run(FIRST_MASTER, &format!("{restore} --volume {uid}"));
        }
        self.site.run(FIRST_MASTER, "stay scale -n shop statefulset/db --replicas 1");
        self.replace(node).await;
    }

    /// Continues without a destroyed machine, and then joins a new one of the same name.
    async fn replace(&mut self, name: Name) {
        self.heal().await;
        self.site.power_on(name).await;
        self.join_in_all_roles(name).await;
    }

    async fn join_in_all_roles(&mut self, name: Name) {
        for (role, names) in [(Role::Master, self.layout.masters()), (Role::Node, self.layout.nodes())] {
            if names.contains(&name) && (self.layout, role) != (Layout::Grown, Role::Node) {
                self.join(name, role).await;
            }
        }
    }
}
