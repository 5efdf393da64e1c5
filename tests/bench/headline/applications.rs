//! Deployments with Services, and the simulated kubelets that run their pods.

use std::{collections::HashMap, time::Duration};

use http::Method;
use proto::{
    Kind,
    k8s::{apps::v1::Deployment, core::v1::Pod},
};
use tokio::{
    sync::{oneshot, watch},
    task::JoinSet,
};

use super::{
    bodies::{body, now, pod_template},
    kubelet::{PartialPod, PodWorker},
};
use crate::{
    rest::{JSON, MERGE_PATCH, Rest, Watch},
    rest_nodes,
};

pub const NODES: usize = 100;
pub const APPS: usize = 40;
pub const REPLICAS: i32 = 20;
const ROLLOUT_TIMEOUT: Duration = Duration::from_secs(300);

#[derive(Debug, Default)]
struct Progress {
    /// The last revision whose pods were all available.
    revision: Option<usize>,
    /// Bound pods, including terminating ones.
    pods: i32,
}

#[derive(Clone)]
pub struct Applications(Vec<watch::Sender<Progress>>);

impl Applications {
    /// Labels the registered nodes, and starts their kubelets in `tasks`.
    pub async fn start(clients: &[Rest], tasks: &mut JoinSet<()>) -> Self {
        let (rest, mut nodes) = (&clients[0], Vec::new());
        for (number, client) in clients.iter().cycle().take(NODES).enumerate() {
            let name = format!("node-{number}");
            let labels = body("node-labels", &[("NODE", &name), ("ZONE", &(number % 3))]);
            rest.request(Method::PATCH, &format!("/api/v1/nodes/{name}"), MERGE_PATCH, JSON, labels).await;
            nodes.push(client.as_node(&name));
        }
        let applications = Self((0..APPS).map(|_| watch::Sender::new(Progress::default())).collect());
        tasks.spawn(applications.clone().watch_deployments(rest.watch::<Deployment>("default").await));
        tasks.spawn(applications.clone().run_pods(rest.watch::<Pod>("default").await, nodes));
        applications
    }

    pub async fn install(&self, rest: &Rest, app: usize) {
        rest.post("/api/v1/namespaces/default/services", body("service", &[("APP", &app)])).await;
        self.roll_out(rest, app).await;
    }

    /// Applies the next revision, and waits until its pods are available and the old ones are gone.
    pub async fn roll_out(&self, rest: &Rest, app: usize) {
        let mut progress = self.0[app].subscribe();
        let revision = progress.borrow().revision.map_or(0, |last| last + 1);
        let template = pod_template(app, revision);
        let deployment = body(
            "deployment",
            &[("APP", &app), ("REVISION", &revision), ("REPLICAS", &REPLICAS), ("TEMPLATE", &template)],
        );
        rest.apply(&format!("/apis/apps/v1/namespaces/default/deployments/app-{app}"), deployment).await;
        let complete = progress.wait_for(|progress| progress.revision == Some(revision) && progress.pods == REPLICAS);
        let is_complete = tokio::time::timeout(ROLLOUT_TIMEOUT, complete).await.is_ok();
        assert!(is_complete, "revision {revision} of app-{app} did not roll out: {:?}", *self.0[app].borrow());
    }

    async fn watch_deployments(self, mut deployments: Watch) {
        loop {
            let deployment: Deployment = deployments.next().await;
            let meta = deployment.meta();
            if let Some(status) = &deployment.status
                && status.observed_generation >= meta.generation
                && [status.replicas, status.updated_replicas, status.available_replicas] == [REPLICAS; 3]
            {
                let revision: usize = meta.labels["revision"].parse().unwrap();
                self.0[number_of(&meta.name)].send_modify(|progress| progress.revision = Some(revision));
            }
        }
    }

    async fn run_pods(self, mut pods: Watch, nodes: Vec<Rest>) {
        let mut workers: JoinSet<()> = JoinSet::new();
        let mut deletions: HashMap<String, Option<oneshot::Sender<()>>> = HashMap::new();
        let mut started = [0_usize; NODES];
        loop {
            let (change, pod) = tokio::select! {
                event = pods.change::<PartialPod>() => event,
                () = first_failure(&mut workers) => return,
            };
            if pod.spec.node_name.is_empty() {
                continue;
            }
            let (uid, is_terminating) = (pod.metadata.uid.clone(), pod.metadata.deletion_timestamp.is_some());
            let progress = &self.0[number_of(&pod.metadata.name)];
            if change == "DELETED" {
                if deletions.remove(&uid).is_some() {
                    progress.send_modify(|progress| progress.pods -= 1);
                }
                continue;
            }
            let deletion = deletions.entry(uid).or_insert_with(|| {
                let (node, (sender, receiver)) = (number_of(&pod.spec.node_name), oneshot::channel());
                progress.send_modify(|progress| progress.pods += 1);
                started[node] += 1;
                let host_ip = format!("192.0.2.{}", node + 1);
                let pod_ip = rest_nodes::pod_address(node, 2 + started[node] % 250);
                workers
                    .spawn(PodWorker { rest: nodes[node].clone(), pod, host_ip, pod_ip, started: now() }.run(receiver));
                Some(sender)
            });
            if is_terminating && let Some(sender) = deletion.take() {
                sender.send(()).unwrap();
            }
        }
    }
}

/// Returns only when a task has panicked.
async fn first_failure(tasks: &mut JoinSet<()>) {
    while let Some(result) = tasks.join_next().await {
        if result.is_err() {
            return;
        }
    }
    std::future::pending::<()>().await;
}

/// The 7 in `node-7`, `app-7` or `app-7-5f6d8-x2b4q`.
fn number_of(name: &str) -> usize {
    name.split('-').nth(1).unwrap().parse().unwrap()
}
