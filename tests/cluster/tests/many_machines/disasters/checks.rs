//! Follows the advice of `stay doctor` until the cluster is healthy, and checks the invariants on the way.

use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use jiff::Timestamp;
use proto::k8s::{coordination::v1::Lease, core::v1::ConfigMap};
use serde_json::Value;
use tests::load::config_map;
use tokio::time::timeout;

use super::{
    advice::{self, Action, Facts, Problem},
    application::REQUEST_TIMEOUT,
    cluster::{Cluster, NODE_DATA_DIR},
    site::{FIRST_MASTER, Name, Role},
};

const POLL_INTERVAL: Duration = Duration::from_secs(1);
pub const RECOVERY_TIME_MAX: Duration = Duration::from_secs(180);
/// How long a fault may last while doctor does not report it. This covers the node grace period and a container's back-off.
const UNREPORTED_TIME_MAX: Duration = Duration::from_secs(75);
/// How long a remedy gets to take effect before it is repeated.
const REMEDY_TIME: Duration = Duration::from_secs(30);

impl Cluster<'_> {
    pub fn doctor(&self) -> Vec<Problem> {
        let output = self.site.query(FIRST_MASTER, "stay doctor -o json");
        let text = |value: &Value| value.as_str().unwrap().to_owned();
        let problem = |value: &Value| Problem {
            is_error: value["severity"] == "error",
            what: text(&value["what"]),
            remedy: text(&value["remedy"]),
        };
        match serde_json::from_str::<Vec<Value>>(&output.stdout) {
            Ok(problems) => problems.iter().filter(|value| value["severity"] != "note").map(problem).collect(),
            Err(_) => vec![Problem { is_error: true, what: output.stderr, remedy: String::new() }],
        }
    }

    /// Returns when the cluster works, doctor reports no error, and all acknowledged records exist.
    pub async fn heal(&mut self) {
        let (started, since) = (Instant::now(), Timestamp::now());
        let (mut fault_reported, mut split_reported) = (started, started);
        let (mut followed, mut printed): (Vec<(Action, Instant)>, Vec<String>) = Default::default();
        let mut rounds = tokio::time::interval(POLL_INTERVAL);
        loop {
            rounds.tick().await;
            let database = self.check_volume().await;
            let is_database_down = database.is_err();
            let (masters, second_cluster) = self.probe_masters().await;
            let health = match masters.and(self.check_objects().await).and(database) {
                Ok(()) => self.probe_nodes(since).await,
                fault => fault,
            };
            let problems = self.doctor();
            let errors: Vec<&Problem> = problems.iter().filter(|problem| problem.is_error).collect();
            for error in &errors {
                if !printed.contains(&error.what) {
                    self.site.comment(&format!("doctor: {}\n    {}", error.what, error.remedy));
                    printed.push(error.what.clone());
                }
            }
            let machines = self.site.machines();
            let destroyed = machines.iter().copied().filter(|name| !self.site.has_power(name)).collect();
            let facts = Facts { machines, destroyed, database_node: self.database_node, is_database_down };
            let of_doctor = problems.iter().filter_map(|problem| advice::action(problem, &facts));
            let of_joins = followed.iter().filter_map(|(action, _)| {
                let Action::Join(name, Role::Node) = action else { return None };
                advice::after_failed_join(name, &self.site.last_error(name, Role::Node)?)
            });
            let actions: Vec<Action> = of_doctor.chain(of_joins).collect();
            let is_healthy = health.is_ok() && errors.is_empty() && actions.is_empty();
            // An interrupted operation resumes by itself, and would exclude the next step.
            let is_busy = is_healthy && self.site.query(FIRST_MASTER, "stay status").stdout.contains("Operation:");
            if is_healthy && !is_busy {
                return self.site.comment("healthy");
            }

            if is_busy || !errors.is_empty() || !actions.is_empty() {
                fault_reported = Instant::now();
            }
            let reports_split =
                |name| errors.iter().any(|error| error.what.contains(name) && error.what.contains("cluster"));
            if second_cluster.is_none_or(reports_split) {
                split_reported = Instant::now();
            }
            let limits = [
                (split_reported, UNREPORTED_TIME_MAX, "two clusters accept writes, and doctor does not report it"),
                (fault_reported, UNREPORTED_TIME_MAX, "the cluster is broken, and doctor reports no error"),
                (started, RECOVERY_TIME_MAX, "the advice of doctor does not lead to a healthy cluster"),
            ];
            if let Some((.., violation)) = limits.iter().find(|(since, limit, _)| since.elapsed() > *limit) {
                let state =
                    self.site.query(FIRST_MASTER, "stay doctor; stay get nodes,pv,pvc,pods -A -o wide; stay why -A");
                panic!("{violation}: {health:?}\n{}", state.stdout);
            }

            followed.retain(|(_, time)| time.elapsed() < REMEDY_TIME);
            if let Some(action) = actions.into_iter().find(|action| followed.iter().all(|(done, _)| done != action)) {
                self.follow(&action).await;
                followed.push((action, Instant::now()));
                fault_reported = Instant::now();
            }
            rounds.reset();
        }
    }

    /// A command that fails is no violation: doctor then repeats its advice.
    async fn follow(&mut self, action: &Action) {
        match action {
            Action::Run(command) => _ = self.site.try_run(FIRST_MASTER, command),
            Action::RestoreClaim(name, command) => {
                self.site.application.lock().await.volume.roll_back(self.volume_saved);
                self.site.try_run(name, command);
            }
            Action::ResetMasterAndJoin(name, command) => {
                let includes_node = !command.contains("--master-only") && self.site.is_installed(name, Role::Node);
                let roles = if includes_node { &[Role::Master, Role::Node][..] } else { &[Role::Master] };
                roles.iter().for_each(|role| self.site.stop(name, *role));
                self.site.try_run(name, command);
                for role in roles {
                    self.join(name, *role).await;
                }
            }
            Action::Join(name, role) => self.join(name, *role).await,
            Action::DeleteCa(name) => {
                let is_expected = self.joined_after_rotation.as_ref().is_some_and(|nodes| nodes.contains(name));
                assert!(is_expected, "{name} rejects the token, although it has trusted the cluster's CA");
                self.site.run(name, &format!("rm {NODE_DATA_DIR}/pki/ca.crt"));
            }
            Action::Reconnect(name) => self.reconnect(name),
            Action::FreeSpace(name) => _ = self.site.run(name, "rm -f /var/lib/filler*"),
        }
    }

    /// Panics if the database serves without an acknowledged record. Returns an error if it does not serve.
    async fn check_volume(&mut self) -> Result<()> {
        let mut application = self.site.application.lock().await;
        let (node, records) = application.write_to_volume().await?;
        application.volume.verify(&records).unwrap_or_else(|loss| panic!("volume on {node}: {loss}"));
        self.database_node = Some(node);
        Ok(())
    }

    /// Panics if the first master serves without an acknowledged record. Returns an error if it does not serve.
    pub async fn check_objects(&self) -> Result<()> {
        let mut application = self.site.application.lock().await;
        let records = application.read_objects().await.context("list the records")?;
        application.objects.verify(&records).unwrap_or_else(|loss| panic!("objects: {loss}"));
        application.write_object().await.context("write a record")
    }

    /// Writes through each master, and reads through the first. Also returns a master that belongs to another cluster.
    async fn probe_masters(&self) -> (Result<()>, Option<Name>) {
        let (mut health, mut second_cluster) = (Ok(()), None);
        for name in self.layout.masters()[1..].iter().filter(|name| self.site.has_power(name)) {
            let probe = format!("probe-{}", self.site.application.lock().await.next_number());
            let client = |name| self.site.api_server(name).unwrap().client();
            let result = async {
                timeout(REQUEST_TIMEOUT, client(name)?.create(&config_map(&probe))).await??;
                let read = timeout(REQUEST_TIMEOUT, client(FIRST_MASTER)?.get::<ConfigMap>("default", &probe)).await?;
                if read.as_ref().is_err_and(|error| error.is_not_found()) {
                    second_cluster = Some(*name);
                }
                anyhow::Ok(read.map(drop)?)
            };
            health = health.and(result.await.with_context(|| format!("write through {name}")));
        }
        (health, second_cluster)
    }

    /// A Node's conditions may be stale, so this requires a new heartbeat, and a command in the database's pod.
    async fn probe_nodes(&self, since: Timestamp) -> Result<()> {
        let client = self.site.api_server(FIRST_MASTER).unwrap().client()?;
        for name in self.layout.nodes().iter().filter(|name| self.site.has_power(name)) {
            let lease = timeout(REQUEST_TIMEOUT, client.get::<Lease>("kube-node-lease", name)).await??;
            let renewed = lease.spec.and_then(|spec| spec.renew_time).unwrap_or_default();
            ensure!(renewed.seconds >= since.as_second(), "node {name} sends no heartbeats");
        }
        let output = self.site.query(FIRST_MASTER, "timeout 10 stay exec -n shop db-0 -- /bin/busybox true");
        ensure!(output.is_success, "exec fails: {}", output.stderr);
        Ok(())
    }
}
