//! Watches the Secrets and the wanted hosts, and starts the planned steps.

use std::{
    collections::{BTreeMap, BTreeSet, HashMap, HashSet},
    sync::Arc,
    time::Duration,
};

use api_client::{Client, Reflector, Selection};
use gateway_table::managed::{
    LOCAL_CA_KEY, LOCAL_CA_NAME, LOCAL_CA_NAMESPACE, NAMESPACE, Record, SECRET_TYPE, Wanted, secret_name,
};
use process_runtime::shutdown::{Shutdown, Tasks};
use proto::k8s::core::v1::{ConfigMap, Secret};
use tokio::{
    sync::watch,
    task::{Id, JoinError, JoinSet},
    time::{Instant, sleep},
};
use tracing::warn;

use crate::{
    acme::Options,
    error::Error,
    issuer::{self, Issuer},
    local_ca,
    plan::{self, HOUR, MINUTE, RecentOrders, Snapshot, Step},
    secrets,
};

/// After a step, the cache gets this long to catch up.
const SETTLE_DELAY: Duration = Duration::from_millis(500);
const RETRY_DELAY: Duration = Duration::from_secs(10);
/// Takes the place of a host name for the job that maintains the CA.
const CA_JOB: &str = "local CA";

struct Controller {
    issuer: Arc<Issuer>,
    reflector: Reflector,
    jobs: JoinSet<()>,
    /// The host of each job.
    running: HashMap<Id, String>,
    orders: RecentOrders,
    /// The wanted hosts of the last reconcile.
    hosts: BTreeMap<String, String>,
    /// The [`Wanted::version`] of `hosts`.
    version: usize,
    /// The number of hosts that need the local CA.
    private_hosts: usize,
    has_address: bool,
    /// The wanted hosts, by the name of their Secret.
    by_secret: HashMap<String, String>,
    /// The names of the Secrets whose hosts have to be planned.
    changed: HashSet<String>,
    /// What all plans depend on: the local CA, whether it is published, and whether the Gateway has an address.
    shared_inputs: (Option<String>, bool, bool),
    /// When to plan each Secret's host again. An outdated entry only causes an extra plan.
    timers: BTreeSet<(i64, String)>,
    reconciled_at: Option<i64>,
}

/// Runs until `shutdown`. It makes no request before the first host is wanted.
pub async fn run(options: Options, client: Client, mut wanted: watch::Receiver<Option<Wanted>>, shutdown: Shutdown) {
    let tasks = Tasks::of(&shutdown);
    let work = async {
        if wanted.wait_for(|wanted| wanted.as_ref().is_some_and(|wanted| !wanted.hosts.is_empty())).await.is_err() {
            return;
        }
        let with_fields = |fields| Selection { fields, ..Selection::default() };
        let reflector = Reflector::builder(client.clone())
            .watch_in::<Secret>(NAMESPACE, with_fields(format!("type={SECRET_TYPE}")))
            .watch_in::<ConfigMap>(LOCAL_CA_NAMESPACE, with_fields(format!("metadata.name={LOCAL_CA_NAME}")))
            .start(&tasks, shutdown.clone());
        reflector.synced().await;
        let issuer = Arc::new(Issuer::new(options, client, wanted.clone()));
        Controller::new(issuer, reflector).run(wanted).await;
    };
    tokio::select! {
        () = shutdown.triggered() => {}
        () = work => shutdown.triggered().await,
    }
    tasks.join(Duration::from_secs(5)).await;
}

impl Controller {
    fn new(issuer: Arc<Issuer>, reflector: Reflector) -> Self {
        let (jobs, running, orders, hosts, by_secret, changed, shared_inputs, timers) = Default::default();
        Self {
            issuer,
            reflector,
            jobs,
            running,
            orders,
            hosts,
            version: 0,
            private_hosts: 0,
            has_address: false,
            by_secret,
            changed,
            shared_inputs,
            timers,
            reconciled_at: None,
        }
    }

    async fn run(mut self, mut wanted: watch::Receiver<Option<Wanted>>) {
        let mut changes = self.reflector.changes();
        loop {
            while let Some(result) = self.jobs.try_join_next_with_id() {
                self.finish(result);
            }
            self.changed.extend(changes.take().into_iter().map(|change| change.name));
            let (started, now) = (Instant::now(), issuer::now());
            let compared = wanted.borrow_and_update().as_ref().map(|wanted| self.update_hosts(wanted));
            let next = compared.map_or(i64::MAX, |_| self.reconcile(now));
            // With thousands of hosts, changes are handled in batches.
            sleep((started.elapsed() * 20).min(Duration::from_secs(2))).await;
            tokio::select! {
                // Timers do not follow the wall clock, for example through a suspend.
                () = sleep(Duration::from_secs((next - now).clamp(1, HOUR).unsigned_abs())) => {}
                Some(result) = self.jobs.join_next_with_id() => self.finish(result),
                result = wanted.changed() => if result.is_err() { return },
                batch = changes.recv_all() => {
                    if batch.is_empty() {
                        return;
                    }
                    self.changed.extend(batch.into_iter().map(|change| change.name));
                }
            }
        }
    }

    /// Returns when the next step is due.
    fn reconcile(&mut self, now: i64) -> i64 {
        let busy: HashSet<String> = self.running.values().cloned().collect();
        let (cache, issuer) = (self.reflector.cache::<Secret>(), self.issuer.clone());
        let ca = cache.get(NAMESPACE, LOCAL_CA_NAME).filter(|secret| !secret.data.is_empty());
        let snapshot = Snapshot {
            now,
            directory: issuer.options.accept_terms.then_some(issuer.options.directory.as_str()),
            local_ca: ca.as_ref().map(|secret| secrets::text(secret, LOCAL_CA_KEY)),
            has_address: self.has_address,
        };
        let published = self.reflector.cache::<ConfigMap>().get(LOCAL_CA_NAMESPACE, LOCAL_CA_NAME);
        let has_ca = published
            .is_some_and(|map| map.data.get(LOCAL_CA_KEY).is_some_and(|pem| Some(pem.as_str()) == snapshot.local_ca));
        if !has_ca && !busy.contains(CA_JOB) && self.private_hosts > 0 {
            let client = issuer.client.clone();
            self.start(CA_JOB.to_owned(), async move { local_ca::ensure(&client).await });
        }

        let inputs = (snapshot.local_ca.map(str::to_owned), has_ca, snapshot.has_address);
        // Plans also become invalid when the clock is set back.
        if self.reconciled_at.replace(now).is_none_or(|last| now < last) || inputs != self.shared_inputs {
            self.shared_inputs = inputs;
            self.timers.clear();
            self.changed.extend(cache.names().into_iter().map(|(_, name)| name).chain(self.by_secret.keys().cloned()));
        }
        while self.timers.first().is_some_and(|(time, _)| *time <= now) {
            self.changed.extend(self.timers.pop_first().map(|(_, name)| name));
        }
        let mut records = BTreeMap::new();
        for name in std::mem::take(&mut self.changed) {
            match cache.get(NAMESPACE, &name).map(|secret| secrets::record(&secret)) {
                Some(record) if name == secret_name(&record.host) => _ = records.insert(record.host.clone(), record),
                _ => records.extend(self.by_secret.get(&name).map(|host| (host.clone(), Record::default()))),
            }
        }
        // Busy namespaces and hosts that keep failing must not use up the orders of the others.
        let mut records: Vec<_> = records.into_iter().filter(|(host, _)| !busy.contains(host)).collect();
        records.sort_by_cached_key(|(host, record)| {
            (self.hosts.get(host).map(|namespace| self.orders.count(namespace)), record.attempts)
        });
        let mut next = now + HOUR;
        for (host, record) in records {
            let step = match self.hosts.get(&host).map(|namespace| (namespace, plan::plan(&snapshot, &host, &record))) {
                None => plan::plan_unused(now, &record),
                Some((_, Step::SignLocally)) if !has_ca => continue,
                Some((namespace, Step::Order)) if !self.orders.admit(now, namespace, record.expires > 0) => {
                    // It keeps competing with new hosts for the next free order.
                    self.changed.insert(secret_name(&host));
                    next = next.min(now + MINUTE);
                    plan::report(&record, plan::THROTTLED)
                }
                Some((_, step)) => step,
            };
            if let Step::WaitUntil(time) = step {
                self.timers.extend((time < i64::MAX).then(|| (time, secret_name(&host))));
            } else {
                let issuer = issuer.clone();
                self.start(host.clone(), async move { issuer.execute(&host, record, step).await });
            }
        }
        self.timers.first().map_or(next, |(time, _)| next.min(*time))
    }

    /// Copies the changes of `wanted`, and returns the number of hosts compared.
    fn update_hosts(&mut self, wanted: &Wanted) -> usize {
        let hosts = wanted.changed_since(self.version, &self.hosts);
        (self.version, self.has_address) = (wanted.version, !wanted.addresses.is_empty());
        for host in &hosts {
            if self.hosts.get(host) == wanted.hosts.get(host) {
                continue;
            }
            let (name, private) = (secret_name(host), usize::from(plan::is_private(host)));
            if self.hosts.remove(host).is_some() {
                self.by_secret.remove(&name);
                self.private_hosts -= private;
            }
            if let Some(namespace) = wanted.hosts.get(host) {
                self.hosts.insert(host.clone(), namespace.clone());
                self.by_secret.insert(name.clone(), host.clone());
                self.private_hosts += private;
            }
            self.changed.insert(name);
        }
        hosts.len()
    }

    fn start(&mut self, host: String, job: impl Future<Output = Result<(), Error>> + Send + 'static) {
        let name = host.clone();
        let handle = self.jobs.spawn(async move {
            let result = job.await.inspect_err(|error| warn!(name, %error, "cannot update a gateway certificate"));
            sleep(if result.is_ok() { SETTLE_DELAY } else { RETRY_DELAY }).await;
        });
        self.running.insert(handle.id(), host);
    }

    fn finish(&mut self, result: Result<(Id, ()), JoinError>) {
        let host = self.running.remove(&result.map_or_else(|error| error.id(), |(id, ())| id));
        self.changed.extend(host.as_deref().map(secret_name));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn only_changed_and_due_hosts_are_read() {
        let (mut reads, shop) = (Vec::new(), "shop".to_owned());
        for size in [100, 1000] {
            let (client, api) = client_testing::FakeApi::start().await;
            let (mut wanted, shutdown) = (Wanted::default(), Shutdown::new());
            for host in (0..size).map(|number| format!("h{number}.example.com")) {
                let expires = if host == "h1.example.com" { "12000" } else { "120000" };
                let data = [("host", host.as_str()), ("tls.crt", "chain"), ("tls.key", "key"), ("expires", expires)];
                let data = data.map(|(key, value)| (key.to_owned(), value.as_bytes().to_vec())).into();
                api.put(&Secret {
                    metadata: Some(secrets::metadata(NAMESPACE, &secret_name(&host))),
                    data,
                    ..Secret::default()
                });
                wanted.set(&host, Some(&shop));
            }
            let tasks = Tasks::of(&shutdown);
            let reflector = Reflector::builder(client.clone())
                .watch_in::<Secret>(NAMESPACE, Selection::default())
                .watch_in::<ConfigMap>(LOCAL_CA_NAMESPACE, Selection::default())
                .start(&tasks, shutdown.clone());
            reflector.synced().await;
            let options = Options { accept_terms: false, email: None, directory: String::new(), ca_file: None };
            let mut controller =
                Controller::new(Arc::new(Issuer::new(options, client, watch::channel(None).1)), reflector);
            assert_eq!(controller.update_hosts(&wanted), size);
            assert_eq!(controller.reconcile(5000), 6000);

            let before = controller.reflector.reads();
            wanted.set("h0.example.com", None);
            wanted.set("new.example.com", Some(&shop));
            assert_eq!(controller.update_hosts(&wanted), 2);
            assert_eq!(controller.update_hosts(&wanted), 0);
            assert_eq!((controller.reconcile(5001), controller.running.len()), (6000, 1));
            assert_eq!((controller.reconcile(6000), controller.running.len()), (6000 + HOUR, 2));
            controller.reconcile(6000 + HOUR);
            reads.push(controller.reflector.reads() - before);

            controller.reconcile(60000);
            assert_eq!(controller.running.len(), size);

            // The controller also catches up after more changes than are kept.
            for (namespace, private_hosts) in [(Some(&shop), 2000), (None, 0)] {
                for number in 0..2000 {
                    wanted.set(&format!("h{number}.test"), namespace);
                }
                controller.update_hosts(&wanted);
                assert_eq!((&controller.hosts, controller.private_hosts), (&wanted.hosts, private_hosts));
            }
            shutdown.trigger();
        }
        assert_eq!(reads[0], reads[1]);
    }
}
