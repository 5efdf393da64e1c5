//! What masters and nodes alike do with the changed settings that they receive.

use std::{sync::Arc, time::Duration};

use anyhow::{Context, Result, bail};
use forestay_operations::restart;
use proto::forestay::cluster::v1::shared_setting::Effect;
use tokio::sync::watch;
use tracing::{info, warn};

use super::{
    Changed, Machine, Report, Saved,
    values::{self, SharedFlags, Values},
};

/// How long the roles must run with new settings until these count as working.
const TRIAL: Duration = Duration::from_secs(3);
/// How often a machine tries again while it does not run with the cluster's settings: a missing file may have come.
pub(super) const RETRY: Duration = Duration::from_secs(3);

pub(super) struct Follower<F> {
    pub saved: Saved,
    current: watch::Sender<Arc<F>>,
    /// The last refusal in the log.
    logged: Report,
}

#[derive(Debug, PartialEq)]
pub(super) enum Step {
    Done,
    Restart(Changed),
}

impl<F: SharedFlags> Follower<F> {
    pub fn new(saved: Saved, current: watch::Sender<Arc<F>>) -> Self {
        Self { saved, current, logged: Report::default() }
    }

    /// Accepts the settings of a trial, unless a role fails first and ends the process.
    pub async fn pass_trial(&mut self) -> Result<()> {
        if self.saved.is_trial {
            tokio::time::sleep(TRIAL).await;
            let state = &self.saved.state;
            self.accept(state.trial.as_ref().map_or(&state.accepted, |trial| &trial.values).clone())?;
            self.saved.is_trial = false;
            info!("running with the cluster's new settings");
        }
        Ok(())
    }

    /// Publishes the changes that need no restart, and says whether others are left.
    ///
    /// # Errors
    /// Why this machine cannot run with them.
    pub fn take(&mut self, changed: &Changed) -> Result<Step> {
        let (running, machine) = (self.current.borrow().clone(), self.saved.machine);
        let (present, original) = (running.values(), &mut self.saved.state.original);
        for name in changed.values.keys() {
            original.entry(name.clone()).or_insert_with(|| present.get(name).cloned().unwrap_or_default());
        }
        let mut all = original.clone();
        all.extend(changed.values.clone());
        if all.is_empty() {
            return Ok(Step::Done);
        }
        let (wanted, used) = (running.applied(&all)?, F::used_by(machine));
        let (at_restart, at_once): (Values, Values) = values::difference(&present, &wanted.values())
            .into_iter()
            .partition(|(name, _)| values::effect(name) != Effect::Live && used.contains(name));
        let published = self.publish(&at_once);
        if at_restart.is_empty() {
            published?;
            self.accept(all)?;
            return Ok(Step::Done);
        }
        let (trial, state) = (Changed { generation: changed.generation, values: all }, &self.saved.state);
        if let Some(failure) = state.failure.as_ref().filter(|_| state.trial.as_ref() == Some(&trial)) {
            bail!(
                "startup with the new settings failed and will be retried after the next `forestay settings set`: \
                 {failure}"
            );
        }
        wanted.check_start(machine)?;
        F::check_config_files().context("a restart would fail")?;
        Ok(Step::Restart(trial))
    }

    fn publish(&self, changes: &Values) -> Result<()> {
        if changes.is_empty() {
            return Ok(());
        }
        let running = self.current.borrow().clone();
        running.applied(changes)?.check_values()?;
        // Applied again under the lock: others change their fields too.
        self.current
            .send_if_modified(|current| current.applied(changes).map(|changed| *current = Arc::new(changed)).is_ok());
        info!(?changes, "applied changed settings from the cluster");
        Ok(())
    }

    fn accept(&mut self, accepted: Values) -> Result<()> {
        let state = &mut self.saved.state;
        let is_new = state.accepted != accepted;
        (state.accepted, state.trial, state.failure) = (accepted, None, None);
        self.saved.save()?;
        // For backups, other commands and earlier builds. A supervised node may share the file with a master.
        if is_new && self.saved.machine != Machine::SupervisedNode {
            let running = self.current.borrow().clone();
            running.save()?;
        }
        Ok(())
    }

    fn plan_trial(&mut self, trial: Changed) -> Result<()> {
        (self.saved.state.trial, self.saved.state.failure) = (Some(trial), None);
        self.saved.save()
    }

    /// Restarts the process with these settings. Returns only if they cannot be saved.
    pub async fn restart(&mut self, trial: Changed) -> anyhow::Error {
        if let Err(error) = self.plan_trial(trial) {
            return error;
        }
        restart::request("the cluster's settings have changed");
        std::future::pending().await
    }

    /// The report of a refusal, which is logged once.
    pub fn refuse(&mut self, generation: u64, error: &anyhow::Error) -> Report {
        let report = Report { generation, reason: format!("{error:#}"), has_refused: true };
        if report != self.logged {
            warn!(reason = report.reason, "cannot apply the cluster's new settings; keeping the previous ones");
            self.logged = report.clone();
        }
        report
    }
}

#[cfg(test)]
mod tests {
    use std::{
        fs,
        path::{Path, PathBuf},
    };

    use super::*;

    /// A data directory and flags that accept any value. Only masters use `eviction-seconds`.
    #[derive(Clone)]
    struct Flags(PathBuf, Values);

    impl SharedFlags for Flags {
        fn values(&self) -> Values {
            self.1.clone()
        }
        fn names(&self) -> Vec<&'static str> {
            vec!["eviction-seconds"]
        }
        fn default_of(_: &str) -> String {
            String::new()
        }
        fn applied(&self, values: &Values) -> Result<Self> {
            Ok(Self(self.0.clone(), self.values().into_iter().chain(values.clone()).collect()))
        }
        fn normalized(values: Values) -> Values {
            values
        }
        fn check_request(&self, _: &Values) -> Result<()> {
            Ok(())
        }
        fn check_start(&self, _: Machine) -> Result<()> {
            Ok(())
        }
        fn check_values(&self) -> Result<()> {
            Ok(())
        }
        fn check_config_files() -> Result<()> {
            Ok(())
        }
        fn used_by(machine: Machine) -> Vec<String> {
            Vec::from_iter((!machine.is_node()).then(|| "eviction-seconds".to_owned()))
        }
        fn data_dir(&self) -> &Path {
            &self.0
        }
        fn save(&self) -> Result<()> {
            let lines: String = self.1.iter().map(|(name, value)| format!("--{name}={value}\n")).collect();
            Ok(fs::write(self.0.join("cluster-flags"), lines)?)
        }
    }

    fn values(pairs: &str) -> Values {
        let pairs = pairs.split(' ').filter_map(|pair| pair.split_once('='));
        pairs.map(|(name, value)| (name.to_owned(), value.to_owned())).collect()
    }

    fn start(folder: &Path, machine: Machine, flags: &[&str]) -> Follower<Flags> {
        let given = values(&format!("eviction-seconds=300 {}", flags.join(" ").replace("--", "")));
        let mut settings = Flags(folder.to_owned(), given);
        let saved = Saved::start(&mut settings, machine).unwrap();
        Follower::new(saved, watch::Sender::new(Arc::new(settings)))
    }

    fn changed(generation: u64, pairs: &str) -> Changed {
        Changed { generation, values: values(pairs) }
    }

    fn plan(mut follower: Follower<Flags>, changed: &Changed) {
        let Step::Restart(trial) = follower.take(changed).unwrap() else { panic!("it needs a restart") };
        follower.plan_trial(trial).unwrap();
    }

    fn eviction(follower: &Follower<Flags>) -> u64 {
        follower.current.borrow().1["eviction-seconds"].parse().unwrap()
    }

    #[test]
    fn without_changes_nothing_is_written() {
        let folder = tempfile::tempdir().unwrap();
        assert_eq!(start(folder.path(), Machine::Up, &[]).take(&Changed::default()).unwrap(), Step::Done);
        assert_eq!(fs::read_dir(folder.path()).unwrap().count(), 0);
    }

    #[test]
    fn a_crash_with_new_settings_leads_back_to_the_earlier_ones() {
        let folder = tempfile::tempdir().unwrap();
        let start = || start(folder.path(), Machine::Master, &[]);
        plan(start(), &changed(1, "eviction-seconds=9"));
        assert_eq!(eviction(&start()), 9);
        let mut after_crash = start();
        assert_eq!(eviction(&after_crash), 300);
        assert!(
            after_crash
                .take(&changed(1, "eviction-seconds=9"))
                .unwrap_err()
                .to_string()
                .contains("startup with the new settings failed")
        );
        plan(after_crash, &changed(2, "eviction-seconds=9"));
        assert_eq!(eviction(&start()), 9);
    }

    #[tokio::test(start_paused = true)]
    async fn of_the_api_and_a_flag_of_up_the_later_change_wins() {
        let folder = tempfile::tempdir().unwrap();
        let start = |flag| start(folder.path(), Machine::Up, &[flag]);
        plan(start("--eviction-seconds=7"), &changed(1, "eviction-seconds=9"));
        start("--eviction-seconds=7").pass_trial().await.unwrap();
        assert_eq!(eviction(&start("--eviction-seconds=7")), 9);
        let later = start("--eviction-seconds=8");
        assert_eq!((eviction(&later), later.saved.newer_flags), (8, values("eviction-seconds=8")));
    }

    #[test]
    fn a_node_takes_what_it_does_not_use_without_a_restart_and_follows_a_restore() {
        let folder = tempfile::tempdir().unwrap();
        let mut node = start(folder.path(), Machine::Node, &["--eviction-seconds=7"]);
        let changes = changed(1, "eviction-seconds=9 token-auth-file=/none of-a-later-build=1");
        assert_eq!((node.take(&changes).unwrap(), eviction(&node)), (Step::Done, 9));
        assert!(fs::read_to_string(folder.path().join("cluster-flags")).unwrap().contains("--eviction-seconds=9\n"));
        let mut node = start(folder.path(), Machine::Node, &[]);
        assert_eq!(eviction(&node), 9);
        assert_eq!((node.take(&Changed::default()).unwrap(), eviction(&node)), (Step::Done, 7));
    }
}
