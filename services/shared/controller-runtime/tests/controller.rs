//! The controller loop and the executor against the fake API server.
#![allow(clippy::result_large_err)]

use std::{
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering},
    },
    time::{Duration, Instant},
};

use api_client::{Client, Reflector, error::failure};
use client_testing::{FakeApi, Logs};
use controller_runtime::{Action, Controller, Key, Manager, Running, Watches};
use eventually::eventually;
use jiff::Timestamp;
use process_runtime::shutdown::{Shutdown, Tasks};
use proto::{
    Kind,
    k8s::core::v1::{ConfigMap, Namespace, Secret},
};

const LAGGING: &str = "the caches are lagging behind";

/// Creates as many secrets as a config map's data asks for.
struct Copies;

#[derive(Debug)]
struct Snapshot {
    map: Arc<ConfigMap>,
    secrets: Vec<Arc<Secret>>,
}

impl Controller for Copies {
    type Snapshot = Snapshot;
    const NAME: &'static str = "copies";

    fn watches(&self, watches: Watches) -> Watches {
        watches.each::<ConfigMap>().map::<Secret>(|caches, secret| {
            caches
                .cache::<ConfigMap>()
                .list_in(&secret.meta().namespace)
                .iter()
                .map(|map| Key::of(map.as_ref()))
                .collect()
        })
    }

    fn observe(&self, caches: &Reflector, key: &Key, _: Timestamp) -> Option<Snapshot> {
        let map = caches.cache::<ConfigMap>().get(&key.namespace, &key.name)?;
        Some(Snapshot { map, secrets: caches.cache::<Secret>().list_in(&key.namespace) })
    }

    fn plan(Snapshot { map, secrets }: &Snapshot) -> Vec<Action> {
        let wanted: usize = map.data["copies"].parse().unwrap();
        let mut secret = Secret::default();
        secret.meta_mut().namespace = map.meta().namespace.clone();
        secret.meta_mut().generate_name = "copy-".into();
        let missing = (secrets.len()..wanted).map(|_| Action::create(&secret));
        missing.chain(secrets.iter().skip(wanted).map(|secret| Action::delete(secret.as_ref()))).collect()
    }
}

fn copies(count: usize) -> ConfigMap {
    let mut map = ConfigMap::default();
    (map.meta_mut().namespace, map.meta_mut().name) = ("default".into(), "m".into());
    map.data.insert("copies".into(), count.to_string());
    map
}

fn start(client: Client, tasks: &Tasks, shutdown: &Shutdown) -> Running {
    Manager::new(client, process_runtime::clock::system()).with(Copies).start("test", tasks, shutdown.clone())
}

#[tokio::test]
async fn a_controller_never_does_twice_what_it_cannot_see_yet() {
    let (client, fake) = FakeApi::start().await;
    let (tasks, shutdown) = (Tasks::new(), Shutdown::new());
    let _running = start(client.clone(), &tasks, &shutdown);
    client.create(&copies(100)).await.unwrap();
    fake.until("100 secrets are there", |fake| fake.list::<Secret>().len() == 100).await;
    let mut map = client.get::<ConfigMap>("default", "m").await.unwrap();
    map.data.insert("copies".into(), "10".into());
    client.update(&map).await.unwrap();
    fake.until("10 secrets are left", |fake| fake.list::<Secret>().len() == 10).await;
    shutdown.trigger();
    tasks.join(Duration::from_secs(5)).await;
    let count = |verb: &str| fake.writes().iter().filter(|write| write.starts_with(&format!("{verb} secrets"))).count();
    assert_eq!((count("create"), count("delete")), (100, 90));
}

#[tokio::test]
async fn a_refused_creation_stops_the_others_and_is_tried_again() {
    let (client, fake) = FakeApi::start().await;
    let (tasks, shutdown) = (Tasks::new(), Shutdown::new());
    let refusals = AtomicUsize::new(0);
    fake.refuse(move |verb, target, _| match (verb, &*target.resource) {
        ("create", "secrets") if refusals.fetch_add(1, Ordering::SeqCst) < 4 => {
            Err(failure(403, "Forbidden", "exceeded quota"))
        }
        _ => Ok(()),
    });
    let _running = start(client.clone(), &tasks, &shutdown);
    client.create(&copies(500)).await.unwrap();
    fake.until("500 secrets are there", |fake| fake.list::<Secret>().len() == 500).await;
    assert_eq!(fake.writes().iter().filter(|write| write.starts_with("create secrets")).count(), 504);
    shutdown.trigger();
}

#[tokio::test]
async fn a_plan_can_be_asked_for_without_being_done() {
    let (client, fake) = FakeApi::start().await;
    let (tasks, shutdown) = (Tasks::new(), Shutdown::new());
    fake.refuse(|_, target, _| match &*target.resource {
        "secrets" => Err(failure(403, "Forbidden", "no secrets")),
        _ => Ok(()),
    });
    let running = start(client.clone(), &tasks, &shutdown);
    client.create(&copies(2)).await.unwrap();
    tokio::time::timeout(Duration::from_secs(20), running.caches().synced()).await.unwrap();
    running.caches().reached(fake.revision()).await;
    let explanation = running.explain("copies", &Key::new("default", "m")).unwrap();
    assert_eq!(explanation.plan, ["create secret/copy-*", "create secret/copy-*"]);
    assert!(running.explain("nobody", &Key::default()).is_none());
    shutdown.trigger();
}

#[tokio::test]
async fn a_warning_names_its_controller_and_key() {
    let logs = Logs::capture("warn");
    let (client, fake) = FakeApi::start().await;
    let (tasks, shutdown) = (Tasks::new(), Shutdown::new());
    fake.refuse(|verb, target, _| match (verb, &*target.resource) {
        ("create", "secrets") => Err(failure(403, "Forbidden", "no secrets")),
        _ => Ok(()),
    });
    let _running = start(client.clone(), &tasks, &shutdown);
    client.create(&copies(1)).await.unwrap();
    logs.until("WARN reconcile{controller=copies key=default/m}: reconcile failed; retrying with backoff error=").await;
    shutdown.trigger();
}

/// Wants a secret, and to look again at once.
struct Hasty;

impl Controller for Hasty {
    type Snapshot = Timestamp;
    const NAME: &'static str = "hasty";

    fn watches(&self, watches: Watches) -> Watches {
        watches.each::<ConfigMap>()
    }

    fn observe(&self, _: &Reflector, _: &Key, now: Timestamp) -> Option<Timestamp> {
        Some(now)
    }

    fn plan(now: &Timestamp) -> Vec<Action> {
        let mut secret = Secret::default();
        (secret.meta_mut().namespace, secret.meta_mut().name) = ("default".into(), "s".into());
        vec![Action::create(&secret), Action::WakeAt(*now)]
    }
}

#[tokio::test]
async fn a_plan_that_failed_waits_for_its_backoff_even_if_it_wanted_to_look_again_at_once() {
    let (client, fake) = FakeApi::start().await;
    let (tasks, shutdown) = (Tasks::new(), Shutdown::new());
    let (sender, mut attempts) = tokio::sync::mpsc::unbounded_channel();
    fake.refuse(move |_, target, _| match &*target.resource {
        "secrets" => {
            let _ = sender.send(Instant::now());
            Err(failure(403, "Forbidden", "no secrets"))
        }
        _ => Ok(()),
    });
    let manager = Manager::new(client.clone(), process_runtime::clock::system()).with(Hasty);
    let _running = manager.start("test", &tasks, shutdown.clone());
    client.create(&copies(0)).await.unwrap();
    let mut times: Vec<Instant> = Vec::new();
    while times.len() < 7 {
        times.extend(tokio::time::timeout(Duration::from_secs(20), attempts.recv()).await.unwrap());
    }
    // The backoff begins with 5 ms and doubles: 315 ms in all.
    let passed = times[6].duration_since(times[0]);
    assert!(passed > Duration::from_millis(150), "7 attempts within {passed:?}");
    shutdown.trigger();
}

/// Counts in a config map's annotation, with what it fetched and what it remembers.
#[derive(Default)]
struct Counter {
    fetched: AtomicUsize,
    remembered: AtomicUsize,
}

impl Controller for Counter {
    type Snapshot = (Arc<ConfigMap>, [usize; 2]);
    const NAME: &'static str = "counter";

    fn watches(&self, watches: Watches) -> Watches {
        watches.each::<ConfigMap>()
    }

    async fn fetch(&self, _: &Reflector, _: &Key, _: Timestamp) {
        tokio::task::yield_now().await;
        self.fetched.fetch_add(1, Ordering::SeqCst);
    }

    fn observe(&self, caches: &Reflector, key: &Key, _: Timestamp) -> Option<Self::Snapshot> {
        let map = caches.cache::<ConfigMap>().get(&key.namespace, &key.name)?;
        Some((map, [&self.fetched, &self.remembered].map(|count| count.load(Ordering::SeqCst))))
    }

    fn plan((map, [fetched, remembered]): &Self::Snapshot) -> Vec<Action> {
        let mut counted = ConfigMap::clone(map);
        counted.data.insert("counted".into(), format!("{fetched} {remembered}"));
        if *remembered < 2 { vec![Action::update(&counted)] } else { Vec::new() }
    }

    fn remember(&self, _: &Key, _: &Self::Snapshot, result: Result<(), &api_client::Error>) {
        self.remembered.fetch_add(usize::from(result.is_ok()), Ordering::SeqCst);
    }
}

#[tokio::test]
async fn a_plan_has_what_was_fetched_before_it_and_what_earlier_plans_left() {
    let (client, fake) = FakeApi::start().await;
    let (tasks, shutdown) = (Tasks::new(), Shutdown::new());
    client.create(&copies(0)).await.unwrap();
    let manager = Manager::new(client, process_runtime::clock::system()).with(Counter::default());
    let _running = manager.start("test", &tasks, shutdown.clone());
    // The change that the first plan makes leads to the second.
    let counted = |fake: &FakeApi| fake.get::<ConfigMap>("default", "m").unwrap().data.get("counted").cloned();
    fake.until("two plans were carried out", |fake| counted(fake).as_deref() == Some("2 1")).await;
    shutdown.trigger();
}

#[tokio::test]
async fn nothing_is_created_twice_while_the_watch_is_held_up() {
    let logs = Logs::capture("controller_runtime=debug");
    let (client, fake) = FakeApi::start().await;
    let (tasks, shutdown) = (Tasks::new(), Shutdown::new());
    let running = Manager::new(client.clone(), process_runtime::clock::system()).with(Copies);
    let running = running.start("test", &tasks, shutdown.clone());
    running.caches().synced().await;
    client.create(&copies(0)).await.unwrap();
    running.caches().reached(fake.revision()).await;

    // The change is seen, its consequences are not: the stream goes away with the first creation.
    let holder = fake.clone();
    fake.refuse(move |verb, target, _| {
        if (verb, &*target.resource) == ("create", "secrets") {
            holder.hold_watches(true);
        }
        Ok(())
    });
    let mut map = client.get::<ConfigMap>("default", "m").await.unwrap();
    map.data.insert("copies".into(), "20".into());
    client.update(&map).await.unwrap();
    fake.until("20 secrets are there", |fake| fake.list::<Secret>().len() == 20).await;
    logs.until(LAGGING).await;
    let plan = running.explain("copies", &Key::new("default", "m")).unwrap().plan;
    assert!(!plan.is_empty(), "the caches were to lack what was made");
    fake.hold_watches(false);
    fake.refuse_nothing();
    running.caches().reached(fake.revision()).await;
    fake.until("20 secrets are there", |fake| fake.list::<Secret>().len() == 20).await;
    assert_eq!(fake.writes().iter().filter(|write| write.starts_with("create secrets")).count(), 20);
    shutdown.trigger();
}

/// A Job got two pods for one index.
#[tokio::test]
async fn a_creation_whose_answer_is_lost_is_not_repeated() {
    let logs = Logs::capture("controller_runtime=debug");
    let (client, fake) = FakeApi::start().await;
    let (tasks, shutdown) = (Tasks::new(), Shutdown::new());
    fake.put(&copies(1));
    let server = fake.clone();
    fake.refuse(move |_, _, object| {
        server.hold_watches(true);
        let mut secret: Secret = object.unwrap().decode_as().unwrap();
        secret.meta_mut().name = "stored".into();
        server.put(&secret);
        Err(failure(504, "Timeout", "the store did not respond in time"))
    });
    let _running = start(client, &tasks, &shutdown);
    logs.until(LAGGING).await;

    fake.refuse_nothing();
    fake.put(&copies(2));
    fake.hold_watches(false);
    fake.until("the controller goes on", |fake| fake.list::<Secret>().len() == 2).await;
    assert_eq!(fake.writes().len(), 2);
    shutdown.trigger();
}

/// A ReplicaSet got a pod too many.
#[tokio::test]
async fn a_creation_that_may_still_arrive_is_not_repeated_before_it_is_fenced() {
    let logs = Logs::capture("controller_runtime=debug");
    let (client, fake) = FakeApi::start().await;
    let (tasks, shutdown) = (Tasks::new(), Shutdown::new());
    let fence = api_client::Fence::new(objects::fencing::Token { lease: "kube-controller-manager", revision: 1 });
    fake.put(&copies(1));
    let (sent, mut in_flight) = tokio::sync::mpsc::unbounded_channel::<Secret>();
    fake.refuse(move |_, _, object| {
        sent.send(object.unwrap().decode_as().unwrap()).unwrap();
        Err(failure(504, "Timeout", "the store did not respond in time"))
    });
    let _running = start(client.with_fence(fence.clone()), &tasks, &shutdown);
    logs.until(LAGGING).await;
    assert!(fence.is_outdated());

    let mut late = in_flight.recv().await.unwrap();
    late.meta_mut().name = "late".into();
    fake.put(&late);
    fake.refuse_nothing();
    fake.put(&copies(2));
    fence.advance(2);
    fake.until("the controller goes on", |fake| fake.list::<Secret>().len() == 2).await;
    assert_eq!(fake.writes().len(), 2);
    shutdown.trigger();
}

/// Gives each config map without a number the lowest free one.
struct Numbers;

impl Controller for Numbers {
    type Snapshot = Vec<Arc<ConfigMap>>;
    const NAME: &'static str = "numbers";

    fn watches(&self, watches: Watches) -> Watches {
        watches.map::<ConfigMap>(|_, _| vec![Key::default()])
    }

    fn observe(&self, caches: &Reflector, _: &Key, _: Timestamp) -> Option<Self::Snapshot> {
        Some(caches.cache().list())
    }

    fn plan(maps: &Self::Snapshot) -> Vec<Action> {
        let taken: Vec<&String> = maps.iter().filter_map(|map| map.data.get("number")).collect();
        let mut free = (0..).map(|number: usize| number.to_string()).filter(|number| !taken.contains(&number));
        let needy = maps.iter().filter(|map| map.data.is_empty());
        needy
            .map(|map| {
                let mut given = ConfigMap::clone(map);
                given.data.extend(free.next().map(|number| ("number".to_owned(), number)));
                Action::update(&given)
            })
            .collect()
    }
}

/// Two nodes got the same pod network: the second was planned before the cache had the first one's.
#[tokio::test]
async fn nothing_is_allocated_while_the_cache_lags_behind_own_writes() {
    let (client, fake) = FakeApi::start().await;
    let (tasks, shutdown, logs) = (Tasks::new(), Shutdown::new(), Logs::capture("controller_runtime=debug"));
    let running = Manager::new(client.clone(), process_runtime::clock::system()).with(Numbers);
    let running = running.start("test", &tasks, shutdown.clone());
    running.caches().synced().await;
    let map = |name: &str| {
        let mut map = ConfigMap::default();
        (map.meta_mut().namespace, map.meta_mut().name) = ("default".into(), name.into());
        map
    };
    let holder = fake.clone();
    fake.refuse(move |verb, _, _| {
        if verb == "update" {
            holder.hold_watches(true);
        }
        Ok(())
    });
    client.create(&map("b")).await.unwrap();
    let numbers = |fake: &FakeApi| {
        fake.list::<ConfigMap>().into_iter().filter_map(|map| map.data.get("number").cloned()).collect::<Vec<_>>()
    };
    fake.until("b has its number", |fake| numbers(fake) == ["0"]).await;
    logs.until(LAGGING).await;
    let updates = || fake.writes().iter().filter(|write| write.starts_with("update")).count();
    assert_eq!(updates(), 1, "allocated again from a stale cache");

    fake.refuse_nothing();
    fake.hold_watches(false);
    client.create(&map("a")).await.unwrap();
    fake.until("both have one", |fake| numbers(fake) == ["1", "0"]).await;
    shutdown.trigger();
    tasks.join(Duration::from_secs(5)).await;
}

/// [`Copies`] panics on a count that is no number.
#[tokio::test]
async fn a_panic_fails_one_key_which_is_counted_and_retried() {
    let (client, fake) = FakeApi::start().await;
    let (tasks, shutdown) = (Tasks::new(), Shutdown::new());
    let mut bad = copies(0);
    bad.meta_mut().name = "bad".into();
    bad.data.insert("copies".into(), "many".into());
    let mut bad = client.create(&bad).await.unwrap();
    let running = start(client.clone(), &tasks, &shutdown);
    // Nothing changes meanwhile, and there are more attempts than workers.
    let panics = || api_client::panics::counts().get("copies").copied().unwrap_or_default();
    eventually("the key is retried", async || panics() >= 9).await;
    let explanation = running.explain("copies", &Key::of(&bad)).unwrap();
    assert!(explanation.error.starts_with("internal error (panic): "), "{explanation:?}");
    let metrics = controller_runtime::metrics::text();
    let count = metrics
        .lines()
        .find_map(|line| line.strip_prefix(r#"controller_runtime_reconcile_panics_total{controller="copies"} "#));
    assert!(count.unwrap().parse::<u64>().unwrap() >= 9, "{metrics}");

    client.create(&copies(1)).await.unwrap();
    fake.until("another key is reconciled", |fake| fake.list::<Secret>().len() == 1).await;
    client.delete::<ConfigMap>("default", "m", Default::default()).await.unwrap();
    bad.data.insert("copies".into(), "2".into());
    client.update(&bad).await.unwrap();
    fake.until("the mended object is reconciled", |fake| fake.list::<Secret>().len() == 2).await;
    assert_eq!(tasks.check(), Ok(()));
    shutdown.trigger();
}

/// Has work from the start, and fetches without end.
struct Stuck(Arc<tokio::sync::Notify>);

impl Controller for Stuck {
    type Snapshot = ();
    const NAME: &'static str = "stuck";

    fn watches(&self, watches: Watches) -> Watches {
        watches.queue().add(Key::new("", "only"));
        watches.each::<ConfigMap>()
    }

    async fn fetch(&self, _: &Reflector, _: &Key, _: Timestamp) {
        self.0.notify_one();
        std::future::pending::<()>().await;
    }

    fn observe(&self, _: &Reflector, _: &Key, _: Timestamp) -> Option<()> {
        None
    }

    fn plan((): &()) -> Vec<Action> {
        Vec::new()
    }
}

#[tokio::test]
async fn a_worker_that_waits_for_its_caches_or_fetches_stops_at_shutdown() {
    for are_caches_empty in [true, false] {
        let (client, fake) = FakeApi::start().await;
        let (tasks, shutdown, fetches) = (Tasks::new(), Shutdown::new(), Arc::new(tokio::sync::Notify::new()));
        fake.hold_watches(are_caches_empty);
        let manager = Manager::new(client, process_runtime::clock::system()).with(Stuck(fetches.clone()));
        let _running = manager.start("test", &tasks, shutdown.clone());
        if are_caches_empty {
            // The workers have their turn, and the first takes the key.
            tokio::task::yield_now().await;
        } else {
            fetches.notified().await;
        }
        shutdown.trigger();
        let stopped = tokio::time::timeout(Duration::from_secs(20), tasks.join(Duration::from_secs(3600))).await;
        assert!(stopped.is_ok(), "with empty caches: {are_caches_empty}");
    }
}

/// As [`Copies`], with a cooldown in the config map's `cooldown`, in milliseconds.
struct Cooling;

impl Controller for Cooling {
    type Snapshot = Snapshot;
    const NAME: &'static str = "cooling";

    fn watches(&self, watches: Watches) -> Watches {
        Copies.watches(watches)
    }

    fn observe(&self, caches: &Reflector, key: &Key, now: Timestamp) -> Option<Snapshot> {
        Copies.observe(caches, key, now)
    }

    fn plan(snapshot: &Snapshot) -> Vec<Action> {
        let mut actions = Copies::plan(snapshot);
        actions.push(Action::WakeAt(Timestamp::now() + Duration::from_hours(1)));
        actions
    }

    fn cooldown(snapshot: &Snapshot) -> Duration {
        Duration::from_millis(snapshot.map.data["cooldown"].parse().unwrap())
    }
}

#[tokio::test]
async fn cooldown_delays_only_its_own_key() {
    let (client, fake) = FakeApi::start().await;
    let (tasks, shutdown) = (Tasks::new(), Shutdown::new());
    let manager = Manager::new(client.clone(), process_runtime::clock::system()).with(Cooling);
    let _running = manager.start("test", &tasks, shutdown.clone());
    // More keys cool down for an hour than there are workers.
    let cooldowns = std::iter::repeat_n(3_600_000, 20).chain([50]);
    for (number, cooldown) in cooldowns.enumerate() {
        let (mut namespace, mut map) = (Namespace::default(), copies(1));
        namespace.meta_mut().name = format!("n{number}");
        client.create(&namespace).await.unwrap();
        map.meta_mut().namespace = format!("n{number}");
        map.data.insert("cooldown".into(), cooldown.to_string());
        let mut map = client.create(&map).await.unwrap();
        let has_secret = |secret: &Secret| secret.meta().namespace == map.meta().namespace;
        fake.until("the first change is not delayed", |fake| fake.list::<Secret>().iter().any(has_secret)).await;
        map.data.insert("copies".into(), "0".into());
        client.update(&map).await.unwrap();
    }
    let is_last = |secret: &Secret| secret.meta().namespace == "n20";
    fake.until("the short cooldown has ended", |fake| !fake.list::<Secret>().iter().any(is_last)).await;
    assert_eq!(fake.list::<Secret>().len(), 20);
    shutdown.trigger();
}

#[tokio::test]
async fn plan_without_writes_starts_no_cooldown() {
    let (client, fake) = FakeApi::start().await;
    let (tasks, shutdown) = (Tasks::new(), Shutdown::new());
    let manager = Manager::new(client.clone(), process_runtime::clock::system()).with(Cooling);
    let running = manager.start("test", &tasks, shutdown.clone());
    let mut map = copies(0);
    map.data.insert("cooldown".into(), "3600000".into());
    let mut map = client.create(&map).await.unwrap();
    let (queue, key) = (running.queue("cooling").unwrap(), Key::of(&map));
    eventually("the wake-up is scheduled", async || queue.due_in(&key)).await;
    map.data.insert("copies".into(), "1".into());
    client.update(&map).await.unwrap();
    fake.until("the secret is created", |fake| fake.list::<Secret>().len() == 1).await;
    shutdown.trigger();
}

/// As [`Copies`], but keys in `kube-public` hang until the gate opens.
struct HangingCopies {
    gate: Shutdown,
    entered: Arc<AtomicUsize>,
}

impl Controller for HangingCopies {
    type Snapshot = Snapshot;
    const NAME: &'static str = "gated";

    fn watches(&self, watches: Watches) -> Watches {
        Copies.watches(watches)
    }

    async fn fetch(&self, _: &Reflector, key: &Key, _: Timestamp) {
        if key.namespace == "kube-public" {
            self.entered.fetch_add(1, Ordering::SeqCst);
            self.gate.triggered().await;
        }
    }

    fn observe(&self, caches: &Reflector, key: &Key, now: Timestamp) -> Option<Snapshot> {
        Copies.observe(caches, key, now)
    }

    fn plan(snapshot: &Snapshot) -> Vec<Action> {
        Copies::plan(snapshot)
    }
}

#[tokio::test]
async fn hanging_keys_of_one_namespace_do_not_starve_others() {
    let (client, fake) = FakeApi::start().await;
    let (tasks, shutdown, gate) = (Tasks::new(), Shutdown::new(), Shutdown::new());
    for number in 0..200 {
        let mut map = copies(0);
        (map.meta_mut().namespace, map.meta_mut().name) = ("kube-public".into(), format!("m{number}"));
        fake.put(&map);
    }
    let entered = Arc::new(AtomicUsize::new(0));
    let gated = HangingCopies { gate: gate.clone(), entered: entered.clone() };
    let manager = Manager::new(client, process_runtime::clock::system()).with(gated);
    let running = manager.start("test", &tasks, shutdown.clone());
    running.caches().synced().await;
    fake.put(&copies(1));
    fake.until("the other namespace is served", |fake| fake.list::<Secret>().len() == 1).await;
    assert!(entered.load(Ordering::SeqCst) < 16);
    gate.trigger();
    eventually("no key is lost", async || entered.load(Ordering::SeqCst) == 200).await;
    shutdown.trigger();
}

#[tokio::test]
async fn controller_is_paused_while_a_resource_that_it_needs_is_unreadable() {
    let (client, fake) = FakeApi::start().await;
    let (tasks, shutdown, logs) = (Tasks::new(), Shutdown::new(), Logs::capture("warn"));
    fake.set_unreadable(&["secrets"]);
    let running = start(client, &tasks, &shutdown);
    // First with a cache that was never filled, then with an outdated one.
    for count in [1, 2] {
        eventually("Secrets are suspended", async || running.caches().is_unreadable("", "secrets")).await;
        let key = Key::of(&fake.put(&copies(count)));
        running.caches().reached(fake.revision()).await;
        logs.until(r#"resource="secrets" error=cannot decrypt"#).await;
        assert!(running.explain("copies", &key).unwrap().error.contains("secrets"));
        assert_eq!((fake.writes().len(), running.caches().is_synced()), (count - 1, count == 2));
        fake.set_unreadable(&[]);
        fake.until("the controller resumes", |fake| fake.list::<Secret>().len() == count).await;
        fake.set_unreadable(&["secrets"]);
    }
    shutdown.trigger();
}
