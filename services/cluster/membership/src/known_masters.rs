//! The masters that a node uses: those of `--server`, and those that the cluster lists.
//!
//! The cluster lists only masters that are running, so all of those can fail before the node hears of one that has
//! returned. The node therefore also asks the masters that were listed earlier for the current list.
//!
//! Masters from before a recovery or restore have valid certificates, and two of them a quorum. A node that has seen
//! the recovered cluster therefore uses a master only once it has answered with a revision of that cluster.

use std::{
    fs, io,
    path::{Path, PathBuf},
    time::{Duration, Instant},
};

use anyhow::Result;
use api_client::{Client, Reflector, Selection};
use forestay_data_dir::revisions;
use futures::future::join_all;
use process_runtime::{
    ports_and_paths::Directories,
    shutdown::{Shutdown, Tasks},
    tick,
    tls::{Servers, authority, endpoints, write_private},
};
use proto::k8s::core::v1::Endpoints;
use tracing::{info, warn};

use crate::{
    addresses::reconnect,
    master_list::{API_SERVICE, Master, NAMESPACE, addresses_in, merge_masters},
};

/// File of a node whose cluster was recovered: the highest revision seen, then the masters that have reached it.
const TRUSTED_MASTERS: &str = "trusted-masters";
/// File of the masters that are no longer listed. A restarted node uses it only until it has reached the cluster.
const UNLISTED_MASTERS: &str = "known-unlisted-masters";
/// A master that is down must not delay the start of a node for long.
const PROBE_TIMEOUT: Duration = Duration::from_secs(2);
/// How often to ask listed masters that are not trusted yet, and unlisted ones while the watch is down.
const PROBE_INTERVAL: Duration = Duration::from_secs(2);
/// How often to ask masters that are no longer listed. Old masters do not list the one that was recovered.
const UNLISTED_PROBE_INTERVAL: Duration = Duration::from_secs(30);
const UNLISTED_MAX: usize = 8;
const SHUTDOWN_TIMEOUT: Duration = Duration::from_secs(2);

/// Which masters belong to the newest cluster that this node has seen. Pure.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
struct Trust {
    /// 0 as long as no recovery was seen; all masters are trusted then.
    revision: i64,
    masters: Vec<Master>,
}

impl Trust {
    fn includes(&self, master: &Master) -> bool {
        self.revision == 0 || self.masters.contains(master)
    }

    /// Whether a revision is of another cluster than the trusted one, older or newer.
    fn is_contradicted_by(&self, revision: i64) -> bool {
        revision > 0
            && (revisions::is_replaced(revision, self.revision) || revisions::is_replaced(self.revision, revision))
    }

    /// Takes the current revisions of some masters into account.
    fn update(&mut self, answers: &[(Master, i64)]) {
        let newest = answers.iter().map(|(_, revision)| *revision).max().unwrap_or_default();
        if revisions::is_replaced(self.revision, newest) {
            *self = Self { revision: newest, masters: Vec::new() };
        }
        for (master, revision) in answers.iter().filter(|_| self.revision > 0) {
            match (revisions::is_replaced(*revision, self.revision), self.masters.contains(master)) {
                (true, _) => self.masters.retain(|known| known != master),
                (false, false) => self.masters.push(master.clone()),
                (false, true) => {}
            }
        }
    }
}

/// The result of a consistent list, which only a master with a quorum returns.
struct Answer {
    master: Master,
    revision: i64,
    listed: Option<Vec<Master>>,
}

/// Creates a client of a single master.
pub type Connect = Box<dyn Fn(Servers) -> Result<Client> + Send + Sync>;

/// Keeps [`Servers`] up to date.
pub struct KnownMasters {
    servers: Servers,
    directories: Directories,
    connect: Connect,
    given: Vec<Master>,
    /// The given ones, and those that the cluster lists.
    listed: Vec<Master>,
    /// Those that were listed before, the last one first.
    unlisted: Vec<Master>,
    trust: Trust,
    /// Those that were logged as old.
    reported: Vec<Master>,
}

impl KnownMasters {
    /// Starts with what the last run has saved.
    pub fn load(directories: Directories, given: Vec<Master>, connect: Connect) -> Self {
        let listed = merge_masters(&given, masters_in(read(&directories.known_masters()).lines()));
        let listed = merge_masters(&listed, reconnect::saved(&directories.root));
        let trusted = read(&directories.root.join(TRUSTED_MASTERS));
        let revision = trusted.lines().next().and_then(|line| line.parse().ok()).unwrap_or_default();
        let trust = Trust { revision, masters: masters_in(trusted.lines().skip(1)) };
        let mut unlisted = masters_in(read(&directories.root.join(UNLISTED_MASTERS)).lines());
        unlisted.retain(|master| !listed.contains(master));
        let (servers, reported) = (Servers::default(), Vec::new());
        let known = Self { servers, directories, connect, given, listed, unlisted, trust, reported };
        known.publish();
        known
    }

    pub fn servers(&self) -> Servers {
        self.servers.clone()
    }

    /// Looks for a recovery that has happened while this node was stopped. To be called before any other request.
    pub async fn check(&mut self) {
        if self.listed.len() > 1 || self.trust.revision > 0 {
            // Without the unlisted masters: one that was removed would delay every start.
            self.probe(merge_masters(&self.listed, self.trust.masters.iter().cloned())).await;
        }
    }

    /// Watches the `kubernetes` Service's endpoints, so that failover knows masters that joined later.
    pub async fn follow(mut self, client: Client, shutdown: Shutdown) {
        let tasks = Tasks::of(&shutdown);
        let reflector =
            Reflector::builder(client).watch_in::<Endpoints>(NAMESPACE, api_service()).start(&tasks, shutdown.clone());
        let (mut changes, endpoints) = (reflector.changes(), reflector.cache::<Endpoints>());
        let following = async {
            let mut unlisted_due = Instant::now();
            // The revision at which the watch was when a probe returned a newer list.
            let mut outdated = None;
            let mut saved_unlisted = self.unlisted.clone();
            loop {
                let now = Instant::now();
                let is_watching = reflector.is_synced() && reflector.current_since() < now;
                if is_watching {
                    // A removed master's machine may be reused to try out a backup, which would look like a recovery.
                    let forgotten = std::mem::take(&mut saved_unlisted);
                    self.unlisted.retain(|master| !forgotten.contains(master));
                }
                let revision = i64::try_from(reflector.revision()).unwrap_or_default();
                // Until the watch delivers the endpoints, the saved list applies. An old master's list never does.
                let listed = endpoints.get(NAMESPACE, API_SERVICE);
                let listed = listed.filter(|_| !revisions::is_replaced(revision, self.trust.revision));
                let listed = listed.filter(|_| outdated != Some(revision));
                let has_changed = self.set_listed_and_moved(listed.map(|listed| addresses_in(&listed)));
                let mut asked: Vec<_> = self.listed.iter().filter(|it| !self.trust.includes(it)).cloned().collect();
                if has_changed || self.trust.is_contradicted_by(revision) {
                    asked = self.all();
                } else if !is_watching || unlisted_due <= now {
                    unlisted_due = now + UNLISTED_PROBE_INTERVAL;
                    asked.extend(self.unlisted.iter().cloned());
                }
                let newest = self.probe(asked).await.filter(|answer| answer.revision > revision);
                if let Some(listed) = newest.and_then(|answer| answer.listed) {
                    outdated = Some(revision);
                    self.set_listed_and_moved(Some(listed));
                }
                if matches!(tokio::time::timeout_at(tick::deadline(PROBE_INTERVAL), changes.recv()).await, Ok(None)) {
                    break;
                }
            }
        };
        tokio::select! {
            () = shutdown.triggered() => {}
            () = following => {}
        }
        tasks.join(SHUTDOWN_TIMEOUT).await;
    }

    fn all(&self) -> Vec<Master> {
        merge_masters(&self.listed, self.unlisted.iter().chain(&self.trust.masters).cloned())
    }

    /// Adds the masters of `forestay reconnect`, until the cluster lists them. Returns whether the list has changed.
    fn set_listed_and_moved(&mut self, discovered: Option<Vec<Master>>) -> bool {
        let moved = reconnect::saved(&self.directories.root);
        if moved.is_empty() {
            return discovered.is_some_and(|discovered| self.set_listed(discovered));
        }
        let are_listed = discovered.as_ref().is_some_and(|listed| moved.iter().all(|master| listed.contains(master)));
        let all = merge_masters(discovered.as_ref().unwrap_or(&self.listed), moved);
        let has_changed = self.set_listed(all);
        if are_listed {
            reconnect::forget(&self.directories.root);
        }
        has_changed
    }

    /// Returns whether the list has changed.
    fn set_listed(&mut self, discovered: Vec<Master>) -> bool {
        let listed = merge_masters(&self.given, discovered);
        let has_changed = !listed.is_empty() && listed != self.listed;
        if has_changed {
            info!(masters = ?listed, "list of masters changed");
            let before = merge_masters(&self.listed, self.unlisted.iter().cloned());
            self.unlisted = before.into_iter().filter(|master| !listed.contains(master)).take(UNLISTED_MAX).collect();
            self.trust.masters.retain(|master| listed.contains(master) || self.unlisted.contains(master));
            self.listed = listed;
            self.publish();
        }
        self.save();
        has_changed
    }

    /// Returns the newest answer of a trusted master.
    async fn probe(&mut self, masters: Vec<Master>) -> Option<Answer> {
        if masters.is_empty() {
            return None;
        }
        let answers = join_all(masters.into_iter().map(|master| ask(&self.connect, master))).await;
        let answers: Vec<Answer> = answers.into_iter().flatten().collect();
        let revisions: Vec<_> = answers.iter().map(|answer| (answer.master.clone(), answer.revision)).collect();
        self.trust.update(&revisions);
        self.publish();
        self.save();
        for (master, revision) in revisions {
            if !self.trust.includes(&master) && !self.reported.contains(&master) {
                warn!(
                    master = authority(&master.0, master.1),
                    revision,
                    seen = self.trust.revision,
                    file = %self.trust_file().display(),
                    "rejecting a master that predates the cluster's recovery or restore: reset that master; to use it anyway, stop this node and delete the file named in this message"
                );
                self.reported.push(master);
            }
        }
        answers.into_iter().filter(|answer| self.trust.includes(&answer.master)).max_by_key(|answer| answer.revision)
    }

    /// The masters to use: the listed ones that are trusted, or else all that are.
    fn usable(&self) -> Vec<Master> {
        let listed: Vec<Master> = self.listed.iter().filter(|master| self.trust.includes(master)).cloned().collect();
        if listed.is_empty() { self.trust.masters.clone() } else { listed }
    }

    fn publish(&self) {
        // Refused first: a master must not be listed for a moment without that.
        self.servers.refuse(self.all().into_iter().filter(|master| !self.trust.includes(master)).collect());
        self.servers.set(merge_masters(&self.listed, self.usable()));
    }

    fn trust_file(&self) -> PathBuf {
        self.directories.root.join(TRUSTED_MASTERS)
    }

    fn save(&self) {
        let usable = self.usable();
        let files = [
            (self.trust.revision > 0)
                .then(|| (self.trust_file(), format!("{}\n{}", self.trust.revision, lines_of(&self.trust.masters)))),
            // Before the usable ones, so that a crash between the two files cannot lose a master that has just left.
            Some((self.directories.root.join(UNLISTED_MASTERS), lines_of(&self.unlisted))),
            (!usable.is_empty()).then(|| (self.directories.known_masters(), lines_of(&usable))),
        ];
        for (path, text) in files.into_iter().flatten() {
            if fs::read_to_string(&path).unwrap_or_default() != text
                && let Err(error) = write_private(&path, &text)
            {
                warn!(%error, "cannot save the list of masters; an older list will be used after a restart");
            }
        }
    }
}

fn api_service() -> Selection {
    Selection { fields: format!("metadata.name={API_SERVICE}"), ..Selection::default() }
}

async fn ask(connect: &Connect, master: Master) -> Option<Answer> {
    let only = Servers::default();
    only.set(vec![master.clone()]);
    let client = connect(only).ok()?;
    let listed = tokio::time::timeout(PROBE_TIMEOUT, client.list::<Endpoints>(NAMESPACE, api_service())).await;
    let (found, revision) = listed.ok()?.ok()?;
    Some(Answer { master, revision: i64::try_from(revision).ok()?, listed: found.first().map(addresses_in) })
}

/// Empty where the file is missing or unreadable: that must not keep the node from starting.
fn read(path: &Path) -> String {
    fs::read_to_string(path).unwrap_or_else(|error| {
        if error.kind() != io::ErrorKind::NotFound {
            warn!(file = %path.display(), %error, "cannot read the saved list of masters");
        }
        String::new()
    })
}

fn masters_in<'text>(lines: impl Iterator<Item = &'text str>) -> Vec<Master> {
    let read = |line: &str| {
        endpoints(&[line.to_owned()]).inspect_err(|error| warn!(%error, "ignoring a saved master")).unwrap_or_default()
    };
    lines.flat_map(read).collect()
}

fn lines_of(masters: &[Master]) -> String {
    masters.iter().map(|(host, port)| format!("https://{}\n", authority(host, *port))).collect()
}

#[cfg(test)]
mod tests {
    use std::sync::{Arc, OnceLock};

    use anyhow::Context;
    use client_testing::fake::FakeApi;
    use jiff::Timestamp;
    use proto::{
        Kind,
        k8s::core::v1::{EndpointAddress, EndpointPort, EndpointSubset},
    };

    use super::*;

    fn master(number: u8) -> Master {
        (format!("10.0.0.{number}"), 6443)
    }

    fn load(folder: &Path, given: &[Master]) -> KnownMasters {
        KnownMasters::load(Directories::below(folder), given.to_vec(), Box::new(|_| anyhow::bail!("none answers")))
    }

    fn answer(known: &mut KnownMasters, answers: &[(Master, i64)]) {
        known.trust.update(answers);
        known.publish();
        known.save();
    }

    fn list_of(masters: &[Master]) -> Endpoints {
        let address = |master: &Master| EndpointAddress { ip: master.0.clone(), ..EndpointAddress::default() };
        let (addresses, port) =
            (masters.iter().map(address).collect(), EndpointPort { port: 6443, ..Default::default() });
        let subset = EndpointSubset { addresses, ports: vec![port], ..EndpointSubset::default() };
        let mut listed = Endpoints { subsets: vec![subset], ..Endpoints::default() };
        (listed.meta_mut().namespace, listed.meta_mut().name) = (NAMESPACE.to_owned(), API_SERVICE.to_owned());
        listed
    }

    async fn until_used(servers: &Servers, expected: &[Master]) {
        let used = async {
            loop {
                let changed = servers.changed();
                if servers.admitted() == expected {
                    break;
                }
                changed.await;
            }
        };
        // Shorter than UNLISTED_PROBE_INTERVAL.
        let outcome = tokio::time::timeout(Duration::from_secs(25), used).await;
        assert!(outcome.is_ok(), "the node uses {:?} instead of {expected:?}", servers.admitted());
    }

    /// Only master 2 answers probes, once `client` is set.
    fn load_with_master_2(folder: &Path, client: Arc<OnceLock<Client>>) -> KnownMasters {
        let connect = move |servers: Servers| {
            client.get().filter(|_| servers.all() == [master(2)]).cloned().context("the master is down")
        };
        KnownMasters::load(Directories::below(folder), Vec::new(), Box::new(connect))
    }

    #[tokio::test]
    async fn a_node_finds_a_returned_master_when_the_only_listed_one_fails() {
        let ((first, on_first), (second, on_second)) = (FakeApi::start().await, FakeApi::start().await);
        let (folder, shutdown) = (tempfile::tempdir().unwrap(), Shutdown::new());
        let returned = Arc::new(OnceLock::new());
        let known = load_with_master_2(folder.path(), returned.clone());
        let servers = known.servers();
        let following = tokio::spawn(known.follow(first, shutdown.clone()));
        on_first.put(&list_of(&[master(1), master(2)]));
        until_used(&servers, &[master(1), master(2)]).await;
        on_first.put(&list_of(&[master(1)]));
        until_used(&servers, &[master(1)]).await;

        on_first.set_unreadable(&["endpoints"]);
        returned.get_or_init(|| second);
        while on_second.revision() <= on_first.revision() {
            on_second.put(&list_of(&[master(3)]));
            on_second.put(&list_of(&[master(2)]));
        }
        until_used(&servers, &[master(2)]).await;

        // The watch decides again once it has resumed.
        on_first.set_unreadable(&[]);
        while on_first.revision() <= on_second.revision() {
            on_first.put(&list_of(&[master(4)]));
            on_first.put(&list_of(&[master(2), master(3)]));
        }
        until_used(&servers, &[master(2), master(3)]).await;
        shutdown.trigger();
        following.await.unwrap();
    }

    #[tokio::test]
    async fn a_restarted_node_finds_a_master_that_was_unlisted_when_the_node_stopped() {
        let ((first, on_first), (second, on_second)) = (FakeApi::start().await, FakeApi::start().await);
        let (folder, shutdown) = (tempfile::tempdir().unwrap(), Shutdown::new());
        let mut before = load(folder.path(), &[]);
        before.set_listed(vec![master(1), master(2)]);
        before.set_listed(vec![master(1)]);
        on_first.set_unreadable(&["endpoints"]);
        on_second.put(&list_of(&[master(2)]));

        let known = load_with_master_2(folder.path(), Arc::new(second.into()));
        let servers = known.servers();
        assert_eq!(servers.admitted(), [master(1)]);
        let following = tokio::spawn(known.follow(first, shutdown.clone()));
        until_used(&servers, &[master(2)]).await;
        shutdown.trigger();
        following.await.unwrap();
    }

    #[tokio::test]
    async fn a_restarted_node_forgets_unlisted_masters_once_it_has_reached_the_cluster() {
        let (client, fake) = FakeApi::start().await;
        let (folder, shutdown) = (tempfile::tempdir().unwrap(), Shutdown::new());
        let mut before = load(folder.path(), &[]);
        before.set_listed(vec![master(1), master(2)]);
        before.set_listed(vec![master(1)]);
        fake.put(&list_of(&[master(1), master(3)]));

        let known = load(folder.path(), &[]);
        let servers = known.servers();
        assert_eq!(known.unlisted, [master(2)]);
        let following = tokio::spawn(known.follow(client, shutdown.clone()));
        until_used(&servers, &[master(1), master(3)]).await;
        fake.put(&list_of(&[master(1)]));
        until_used(&servers, &[master(1)]).await;
        shutdown.trigger();
        following.await.unwrap();
        assert_eq!(load(folder.path(), &[]).unlisted, [master(3)]);
    }

    #[tokio::test]
    async fn a_node_learns_of_a_master_that_joins_later_and_knows_it_after_a_restart() {
        let (client, _fake) = FakeApi::start().await;
        let (folder, shutdown) = (tempfile::tempdir().unwrap(), Shutdown::new());
        let known = load(folder.path(), &[master(1)]);
        let servers = known.servers();
        let learning = tokio::spawn(known.follow(client.clone(), shutdown.clone()));
        client.create(&list_of(&[master(2)])).await.unwrap();
        until_used(&servers, &[master(1), master(2)]).await;
        shutdown.trigger();
        learning.await.unwrap();
        assert_eq!(load(folder.path(), &[]).servers().admitted(), [master(1), master(2)]);
        // A damaged file must not keep the node from starting.
        fs::write(folder.path().join("known-masters"), "https://").unwrap();
        assert_eq!(load(folder.path(), &[master(1)]).servers().admitted(), [master(1)]);
    }

    #[test]
    fn after_a_recovery_only_masters_that_have_answered_with_its_revisions_are_used() {
        let (folder, recovered) = (tempfile::tempdir().unwrap(), revisions::after_recovery(0, Timestamp::UNIX_EPOCH));
        let all = [master(1), master(2), master(3)];
        let mut known = load(folder.path(), &all);
        answer(&mut known, &[(master(2), 900)]);
        assert_eq!(known.servers().admitted(), all);
        answer(&mut known, &[(master(1), recovered), (master(2), 950)]);
        assert_eq!(known.servers().admitted(), [master(1)]);
        // After a restart, too, and while the recovered one is down.
        let mut known = load(folder.path(), &all);
        answer(&mut known, &[(master(2), 999), (master(3), 999)]);
        assert_eq!(known.servers().admitted(), [master(1)]);
        answer(&mut known, &[(master(3), recovered + 70)]);
        assert_eq!(known.servers().admitted(), [master(1), master(3)], "it was reset, and has joined");
    }

    #[test]
    fn a_node_that_follows_old_masters_goes_over_to_the_one_they_no_longer_list() {
        let (folder, recovered) = (tempfile::tempdir().unwrap(), revisions::after_recovery(0, Timestamp::UNIX_EPOCH));
        let mut known = load(folder.path(), &[]);
        known.set_listed(vec![master(1), master(2), master(3)]);
        known.set_listed(vec![master(2), master(3)]);
        assert_eq!(known.unlisted, [master(1)]);
        answer(&mut known, &[(master(1), recovered)]);
        assert_eq!(known.servers().admitted(), [master(1)]);
        assert_eq!(load(folder.path(), &[]).servers().all(), [master(1)]);
    }
}
