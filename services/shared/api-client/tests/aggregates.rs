//! Aggregates, read counts, and what several readers share.

use std::{collections::BTreeMap, sync::Arc};

use api_client::{Aggregate, MetaAggregate, ObjectName, Reflector, Selection};
use client_testing::FakeApi;
use eventually::eventually;
use process_runtime::shutdown::{Shutdown, Tasks};
use proto::{
    Kind,
    k8s::{core::v1::Pod, meta::v1::ObjectMeta},
};

/// The label `app` of each pod, and the number of updates that did not continue the previous one.
#[derive(Clone, Debug, Default, PartialEq)]
struct Apps(BTreeMap<String, String>, usize);

impl Aggregate<Pod> for Apps {
    type Summary = String;

    fn summarize(pod: &Pod) -> Option<String> {
        app(pod.meta())
    }

    fn update(&mut self, name: &ObjectName, before: Option<String>, after: Option<String>) {
        self.1 += usize::from(self.0.remove(&*name.name) != before || before == after);
        self.0.extend(after.map(|app| (String::from(&*name.name), app)));
    }
}

#[derive(Default)]
struct Count(usize);

impl MetaAggregate for Count {
    type Summary = ();

    fn summarize(_: &ObjectMeta) -> Option<()> {
        Some(())
    }

    fn update(&mut self, _: &(String, String), _: &ObjectName, before: Option<()>, after: Option<()>) {
        self.0 = self.0 + usize::from(after.is_some()) - usize::from(before.is_some());
    }
}

fn app(meta: &ObjectMeta) -> Option<String> {
    meta.labels.get("app").filter(|app| !app.is_empty()).cloned()
}

fn pod(name: &str, app: &str) -> Pod {
    let labels = [("app".to_owned(), app.to_owned())].into();
    let metadata = ObjectMeta { namespace: "default".into(), name: name.into(), labels, ..ObjectMeta::default() };
    Pod { metadata: Some(metadata), ..Pod::default() }
}

async fn caught_up(reflector: &Reflector, fake: &FakeApi) {
    eventually("the caches are current", async || reflector.is_synced() && reflector.revision() >= fake.revision())
        .await;
}

#[tokio::test]
async fn aggregates_and_indices_equal_a_recount_across_batches_relists_and_unwatch() {
    let (client, fake) = FakeApi::start().await;
    let (tasks, shutdown) = (Tasks::new(), Shutdown::new());
    let reflector = Reflector::builder(client)
        .aggregate_meta::<Count>("", "pods")
        .watch::<Pod>(Selection::default())
        .aggregate::<Pod, Apps>()
        .aggregate::<Pod, Apps>()
        .index::<Pod>("app", |pod| app(pod.meta()).into_iter().collect())
        .start(&tasks, shutdown.clone());
    let is_one_value = reflector.aggregate(|one: &Apps| reflector.aggregate(|other: &Apps| std::ptr::eq(one, other)));
    assert!(is_one_value, "the aggregate exists before its first update");
    let mut seed = u32::try_from(test_seeds::seed(1) & 0xffff_ffff).unwrap();
    let mut below = |bound: u32| {
        seed = seed.wrapping_mul(1_664_525).wrapping_add(1_013_904_223);
        usize::try_from((seed >> 16) % bound).unwrap()
    };
    for round in 0..30 {
        let is_relisted = round % 5 == 4;
        if is_relisted {
            fake.hold_watches(true);
        }
        for _ in 0..=below(40) {
            let name = format!("pod-{}", below(8));
            if fake.get::<Pod>("default", &name).is_some() && below(3) == 0 {
                fake.remove::<Pod>("default", &name);
            } else {
                fake.put(&pod(&name, ["", "web", "db"][below(3)]));
            }
        }
        if is_relisted {
            fake.compact();
            fake.hold_watches(false);
        }
        caught_up(&reflector, &fake).await;
        let pods = fake.list::<Pod>();
        let apps = Apps(pods.iter().filter_map(|pod| Some((pod.meta().name.clone(), app(pod.meta())?))).collect(), 0);
        assert_eq!(reflector.aggregate(Apps::clone), apps);
        assert_eq!(reflector.aggregate(|count: &Count| count.0), pods.len());
        let web = apps.0.iter().filter(|(_, app)| *app == "web").map(|(name, _)| ObjectName::new("default", name));
        assert_eq!(reflector.cache::<Pod>().names_by_index("app", "web", usize::MAX), web.collect::<Vec<_>>());
    }
    assert_ne!(reflector.aggregate(Apps::clone), Apps::default());
    reflector.unwatch("", "pods");
    eventually("pods are not watched", async || !reflector.is_watched("", "pods")).await;
    assert_eq!(reflector.aggregate(Apps::clone), Apps::default());
    shutdown.trigger();
}

#[tokio::test]
async fn one_pod_serves_all_reflectors_and_the_readers_of_metadata() {
    let (client, fake) = FakeApi::start().await;
    let (tasks, shutdown) = (Tasks::new(), Shutdown::new());
    let [one, other] = [client.clone(), client].map(|client| {
        let builder = Reflector::builder(client).watch_metadata("", "pods");
        let builder = builder.index_metadata("", "pods", "index", |pod| vec![pod.kind.clone()]);
        let builder = builder.watch::<Pod>(Selection::default()).index::<Pod>("index", |_| vec!["whole".into()]);
        builder.start(&tasks, shutdown.clone())
    });
    fake.put(&pod("shared", "web"));
    caught_up(&one, &fake).await;
    caught_up(&other, &fake).await;
    let handle = one.cache::<Pod>().handle("default", "shared").unwrap();
    assert!(Arc::ptr_eq(&handle.load(), &other.cache::<Pod>().by_index("index", "whole")[0]));
    assert_eq!(one.metadata_by_index("index", "Pod")[0].2.metadata, *handle.load().meta());
    assert_eq!(one.metadata_count_by_index("index", "whole"), 0, "indices of metadata have their own names");
    assert!(one.cache::<Pod>().select_in("default", |_| false).is_empty());
    assert_eq!((one.reads(), other.cache::<Pod>().reads()), (3, 1));

    fake.put(&pod("shared", "db"));
    caught_up(&one, &fake).await;
    assert_eq!(handle.load().meta().labels["app"], "web");
    shutdown.trigger();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn long_list_is_not_kept_decoded_and_does_not_block_other_tasks() {
    let (client, fake) = FakeApi::start().await;
    let (tasks, shutdown) = (Tasks::new(), Shutdown::new());
    for number in 0..2500 {
        fake.put(&pod(&format!("pod-{number:04}"), "web"));
    }
    let (report, reports) = std::sync::mpsc::channel();
    let builder = Reflector::builder(client).watch::<Pod>(Selection::default()).aggregate::<Pod, Apps>();
    let builder = builder.on::<Pod>(move |_, _, pod| {
        let pod = pod.unwrap();
        let other_task = (pod.meta().name == "pod-2499").then(|| {
            let (sender, receiver) = std::sync::mpsc::channel();
            tokio::spawn(async move { sender.send(()) });
            receiver.recv_timeout(std::time::Duration::from_secs(20))
        });
        report.send((other_task, Arc::downgrade(pod))).unwrap();
    });
    let reflector = builder.start(&tasks, shutdown.clone());
    caught_up(&reflector, &fake).await;
    let reports: Vec<_> = reports.try_iter().collect();
    assert_eq!((reports.len(), reports.iter().find_map(|(other_task, _)| *other_task)), (2500, Some(Ok(()))));
    let decoded = reports.iter().filter(|(_, pod)| pod.strong_count() > 0).count();
    assert!(decoded < 1024 + 128, "{decoded} pods are decoded");
    assert_eq!(reflector.aggregate(|apps: &Apps| apps.0.len()), 2500);
    shutdown.trigger();
}
