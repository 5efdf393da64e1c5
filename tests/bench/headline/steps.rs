//! One round: the same requests to a new control plane of either kind.
//!
//! Each step lasts for a fixed time. Only the last one leaves more objects (Events) in a faster system.

use std::{
    cell::RefCell,
    collections::VecDeque,
    time::{Duration, Instant},
};

use futures::{StreamExt, future::join_all, stream};
use http::Method;
use tests::usage::cpu_seconds;

use super::{
    applications::{APPS, Applications, NODES, REPLICAS},
    bodies::{body, fill, now, pod_template},
    planes::ControlPlane,
};
use crate::{
    rest::{JSON, MERGE_PATCH, Rest},
    rest_nodes::{self, OnRefusal},
    rest_setup,
};

/// Each has its own connection, and they divide evenly among three masters.
const CLIENTS: usize = 18;
const CONCURRENT_ROLLOUTS: usize = 10;
const BALANCERS: &str = "/apis/bench.example/v1/namespaces/default/balancers";
const BALANCERS_PER_CLIENT: usize = 10;
const BACKENDS: usize = 20;
const WARM_UP: Duration = Duration::from_secs(5);
const QUIET_WINDOW: Duration = Duration::from_millis(250);
const DRAIN_TIMEOUT: Duration = Duration::from_secs(120);

/// In the order in which they run.
#[derive(Clone, Copy, PartialEq, Eq, clap::ValueEnum)]
pub enum Step {
    Idle,
    List,
    Create,
    Apply,
    Reapply,
    Status,
    Rollout,
}

/// What is measured, and its figure.
pub type Row = (String, f64);

struct Round<'a> {
    plane: &'a ControlPlane,
    clients: Vec<Rest>,
    applications: Applications,
    duration: Duration,
}

/// Elapsed time and the control plane's CPU time, each divided by the number of operations.
struct Cost {
    seconds: f64,
    cpu_seconds: f64,
}

impl Cost {
    fn rows(&self, what: &str) -> [Row; 2] {
        [(format!("{what}, per second"), 1.0 / self.seconds), (format!("{what}, CPU ms each"), self.cpu_seconds * 1e3)]
    }
}

pub async fn round(plane: &ControlPlane, steps: &[Step], duration: Duration) -> Vec<Row> {
    let mut tasks = rest_nodes::register(&plane.endpoints[0], NODES, rest_nodes::LEASE_SECONDS, OnRefusal::Fail).await;
    let clients = plane.connect(CLIENTS).await;
    let applications = Applications::start(&clients, &mut tasks).await;
    let round = Round { plane, clients, applications, duration };
    rest_nodes::beside(tasks, Box::pin(round.measure(steps))).await
}

impl Round<'_> {
    async fn measure(&self, steps: &[Step]) -> Vec<Row> {
        let (mut rows, pods): (Vec<Row>, usize) = (Vec::new(), APPS * REPLICAS as usize);
        if steps.contains(&Step::Idle) {
            tokio::time::sleep(WARM_UP).await;
            let before = self.plane.cpu_seconds();
            tokio::time::sleep(self.duration).await;
            let cores = (self.plane.cpu_seconds() - before) / self.duration.as_secs_f64();
            rows.push((format!("CPU with {NODES} idle nodes, % of a core"), cores * 100.0));
            rows.push((format!("Memory with {NODES} idle nodes, MiB"), self.plane.rss_mib()));
        }
        if steps.contains(&Step::List) || steps.contains(&Step::Rollout) {
            let install = |app: usize| self.applications.install(&self.clients[app % CLIENTS], app);
            stream::iter(0..APPS).for_each_concurrent(CONCURRENT_ROLLOUTS, install).await;
            self.drain().await;
            rows.push((format!("Memory with {pods} pods, MiB"), self.plane.rss_mib()));
        }
        if steps.contains(&Step::List) {
            let list = async |_: usize, turn: usize| {
                self.clients[turn % CLIENTS].read("/api/v1/namespaces/default/pods", JSON, |_| {}).await;
            };
            rows.push((format!("Listing {pods} pods in JSON, ms"), self.sustain(1, list).await.seconds * 1e3));
        }
        if steps.contains(&Step::Create) {
            rows.extend(self.create_pods().await.rows("Pods created and deleted in JSON"));
        }
        if steps.iter().any(|step| matches!(step, Step::Apply | Step::Reapply | Step::Status)) {
            rows.extend(self.write_custom_objects(steps).await);
        }
        if steps.contains(&Step::Rollout) {
            rows.extend(self.roll_out().await.rows("Pods replaced by rolling updates"));
        }
        rows
    }

    /// No scheduler picks up these pods, so each deletion is immediate.
    async fn create_pods(&self) -> Cost {
        const PODS: &str = "/api/v1/namespaces/unscheduled/pods";
        rest_setup::create_namespace(&self.clients[0], "unscheduled").await;
        let pod = |app: usize| {
            let mut pod = pod_template(app, 0);
            pod["apiVersion"] = "v1".into();
            pod["kind"] = "Pod".into();
            pod["metadata"]["name"] = "%NAME%".into();
            pod["spec"]["schedulerName"] = "none".into();
            pod.to_string()
        };
        let pods: Vec<String> = (0..APPS).map(pod).collect();
        let create = async |client: usize, turn: usize| {
            let (rest, name) = (&self.clients[client], format!("pod-{client}-{turn}"));
            rest.post(PODS, fill(&pods[(client + turn) % APPS], &[("NAME", &name)])).await;
            rest.request(Method::DELETE, &format!("{PODS}/{name}"), JSON, JSON, String::new()).await;
        };
        self.sustain(CLIENTS, create).await
    }

    async fn write_custom_objects(&self, steps: &[Step]) -> Vec<Row> {
        rest_setup::define(&self.clients, body("definition", &[]), BALANCERS).await;
        let balancers: Vec<String> = (0..CLIENTS * BALANCERS_PER_CLIENT).map(balancer).collect();
        let mut rows = Vec::new();
        for (step, what) in [
            (Step::Apply, "Changed custom objects applied"),
            (Step::Reapply, "Unchanged custom objects applied"),
            (Step::Status, "Custom object statuses patched"),
        ] {
            if !steps.contains(&step) {
                continue;
            }
            let reset = async |client: usize| {
                for turn in 0..BALANCERS_PER_CLIENT {
                    self.write_balancer(&balancers, Step::Apply, client, turn, 0).await;
                    self.write_balancer(&balancers, Step::Status, client, turn, 0).await;
                }
            };
            join_all((0..CLIENTS).map(reset)).await;
            let write = async |client: usize, turn: usize| {
                let revision = if step == Step::Reapply { 0 } else { turn + 1 };
                self.write_balancer(&balancers, step, client, turn, revision).await;
            };
            rows.extend(self.sustain(CLIENTS, write).await.rows(what));
        }
        rows
    }

    async fn write_balancer(&self, balancers: &[String], step: Step, client: usize, turn: usize, revision: usize) {
        let object = client * BALANCERS_PER_CLIENT + turn % BALANCERS_PER_CLIENT;
        let (rest, path) = (&self.clients[client], format!("{BALANCERS}/balancer-{object}"));
        if step == Step::Status {
            let status = body("balancer-status", &[("REVISION", &revision), ("NOW", &now())]);
            rest.request(Method::PATCH, &format!("{path}/status"), MERGE_PATCH, JSON, status).await;
        } else {
            let balancer = fill(&balancers[object], &[("REVISION", &revision), ("WEIGHT", &(revision % 97))]);
            rest.apply(&path, balancer).await;
        }
    }

    /// Returns the cost per pod.
    async fn roll_out(&self) -> Cost {
        let waiting: RefCell<VecDeque<usize>> = RefCell::new((0..APPS).collect());
        let update = async |client: usize, _: usize| {
            let app = waiting.borrow_mut().pop_front().unwrap();
            self.applications.roll_out(&self.clients[client], app).await;
            waiting.borrow_mut().push_back(app);
        };
        let (cost, pods) = (self.sustain(CONCURRENT_ROLLOUTS, update).await, f64::from(REPLICAS));
        Cost { seconds: cost.seconds / pods, cpu_seconds: cost.cpu_seconds / pods }
    }

    /// Each client repeats `operation(client, turn)` until the time is up. The cost includes deferred work.
    async fn sustain(&self, clients: usize, operation: impl AsyncFn(usize, usize)) -> Cost {
        self.drain().await;
        let (before, own_before, began) = (self.plane.cpu_seconds(), cpu_seconds(std::process::id()), Instant::now());
        let repeat = async |client: usize| {
            let mut turn: usize = 0;
            while began.elapsed() < self.duration {
                operation(client, turn).await;
                turn += 1;
            }
            turn
        };
        let count = join_all((0..clients).map(repeat)).await.into_iter().sum::<usize>() as f64;
        let (ended, after) = self.drain().await;
        let (seconds, used) = ((ended - began).as_secs_f64(), after - before);
        let (own, memory) = (cpu_seconds(std::process::id()) - own_before, self.plane.rss_mib());
        eprintln!(
            "{count} operations in {seconds:.1} s; servers {used:.1} CPU s, {memory:.0} MiB; client {own:.1} CPU s"
        );
        Cost { seconds: seconds / count, cpu_seconds: used / count }
    }

    /// Waits until the control plane uses less than half a core. Returns when that began, and its CPU time then.
    async fn drain(&self) -> (Instant, f64) {
        let deadline = Instant::now() + DRAIN_TIMEOUT;
        loop {
            let (began, before) = (Instant::now(), self.plane.cpu_seconds());
            assert!(began < deadline, "the control plane is still busy {DRAIN_TIMEOUT:?} after the last request");
            tokio::time::sleep(QUIET_WINDOW).await;
            if self.plane.cpu_seconds() - before < QUIET_WINDOW.as_secs_f64() / 2.0 {
                return (began, before);
            }
        }
    }
}

/// A custom object with placeholders for its revision and for the weight of one backend.
fn balancer(object: usize) -> String {
    let backend = |number: usize| {
        let weight = if number == object % BACKENDS { "%WEIGHT%".to_owned() } else { number.to_string() };
        body("backend", &[("ID", &format!("{object}-{number}")), ("WEIGHT", &weight)])
    };
    let backends = (0..BACKENDS).map(backend).collect::<Vec<_>>().join(",");
    body("balancer", &[("OBJECT", &object), ("REVISION", &"%REVISION%"), ("BACKENDS", &backends)])
}
