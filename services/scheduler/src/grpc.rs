//! The gRPC service `forestay.scheduler.v1`: explains where a pod fits, and simulates copies of a pod.

use std::sync::Arc;

use api_client::Cache;
use parking_lot::RwLock;
use proto::{
    forestay::scheduler::v1::{
        ExplainRequest, ExplainResponse, NodeRefusals, NodeVerdict, Placement, Refusal, SimulateRequest,
        SimulateResponse, scheduler_server::Scheduler,
    },
    k8s::{core::v1::Pod, policy::v1::PodDisruptionBudget},
};
use tonic::{Request, Response, Status};

use crate::{
    cache::ClusterCache,
    config::Configuration,
    preemption::{self, Budget, Preemption},
    requirements::PodRequirements,
    schedule::{Decision, NodeSample, Verdict, explain, schedule, simulate},
    verdicts::FilterVerdict,
};

/// Copies in one simulation: more than a cluster holds, few enough to simulate in about a second.
const COPIES_MAX: u32 = 100_000;

pub struct SchedulerService {
    pub pods: Cache<Pod>,
    pub budgets: Cache<PodDisruptionBudget>,
    pub configuration: Configuration,
    /// `None` while this scheduler is not the leader.
    pub cache: Arc<RwLock<Option<ClusterCache>>>,
}

#[tonic::async_trait]
impl Scheduler for SchedulerService {
    async fn explain(&self, request: Request<ExplainRequest>) -> Result<Response<ExplainResponse>, Status> {
        let ExplainRequest { namespace, name } = request.into_inner();
        let pod = self
            .pods
            .get(&namespace, &name)
            .ok_or_else(|| Status::not_found(format!("pods \"{name}\" not found in namespace \"{namespace}\"")))?;
        let budgets: Arc<[Budget]> = self.budgets.list().iter().map(|budget| Budget::of(budget)).collect();
        let cache = self.cache.read();
        let cache = cache.as_ref().ok_or_else(not_leader)?;
        let requirements = self.configuration.requirements(&pod);
        Ok(Response::new(explain_response(cache, &pod, &requirements, &budgets)))
    }

    async fn simulate(&self, request: Request<SimulateRequest>) -> Result<Response<SimulateResponse>, Status> {
        let SimulateRequest { pod, copies } = request.into_inner();
        let pod = pod.ok_or_else(|| Status::invalid_argument("pod: specify the pod to simulate"))?;
        if copies > COPIES_MAX {
            return Err(Status::invalid_argument(format!("copies: {copies} exceeds the maximum of {COPIES_MAX}")));
        }
        let requirements = self.configuration.requirements(&pod);
        // On a copy: the simulation must not block the scheduling loop.
        let mut cache = self.cache.read().as_ref().ok_or_else(not_leader)?.clone();
        let simulate = move || simulate(&mut cache, &requirements, copies.max(1));
        let simulation = tokio::task::spawn_blocking(simulate)
            .await
            .map_err(|error| Status::internal(format!("the simulation failed: {error}")))?;
        let placement = |(node, copies): (Arc<str>, u32)| Placement { node: node.to_string(), copies };
        Ok(Response::new(SimulateResponse {
            placements: simulation.placements.into_iter().map(placement).collect(),
            message: simulation.fit_error.map(|error| error.to_string()).unwrap_or_default(),
        }))
    }
}

fn not_leader() -> Status {
    Status::failed_precondition(
        "this scheduler is not the leader: send the request to the holder of the lease kube-system/kube-scheduler",
    )
}

fn explain_response(
    cache: &ClusterCache,
    pod: &Pod,
    requirements: &PodRequirements,
    budgets: &Arc<[Budget]>,
) -> ExplainResponse {
    let verdicts = explain(cache, requirements);
    let bound_to = objects::pod::spec(pod).node_name.clone();
    let best = verdicts.first().filter(|verdict| verdict.score.is_some()).map(|verdict| verdict.node.to_string());
    let message = match (&best, bound_to.is_empty()) {
        (_, false) => format!("bound to {bound_to}"),
        (Some(best), true) => format!("would be bound to {best}"),
        (None, true) => why_unschedulable(cache, requirements, budgets),
    };
    let node = if bound_to.is_empty() { best.unwrap_or_default() } else { bound_to };
    let kept = cache.verdicts.get(&requirements.key);
    let last_attempt = kept.iter().flat_map(|kept| kept.iter()).map(node_refusals).collect();
    ExplainResponse { node, message, verdicts: verdicts.into_iter().map(node_verdict).collect(), last_attempt }
}

fn node_refusals((node, verdicts): (&str, &[FilterVerdict])) -> NodeRefusals {
    let refusal = |said: &FilterVerdict| Refusal { plugin: said.plugin.to_owned(), reason: said.reason.clone() };
    NodeRefusals { node: node.to_owned(), refusals: verdicts.iter().map(refusal).collect() }
}

/// The message of the pod's condition, and which pods would be evicted for it.
fn why_unschedulable(cache: &ClusterCache, pod: &PodRequirements, budgets: &Arc<[Budget]>) -> String {
    let Decision::Unschedulable(error) = schedule(cache, pod, NodeSample::default()) else { return String::new() };
    match preemption::plan(cache, pod, &error, budgets, 0) {
        Preemption::Evict { node, victims } => {
            let victims: Vec<String> = victims.iter().map(|victim| victim.key.to_string()).collect();
            format!("{error} preemption: would evict {} from {node}", victims.join(", "))
        }
        preemption => format!("{error}{preemption}"),
    }
}

fn node_verdict(Verdict { node, reasons, score }: Verdict) -> NodeVerdict {
    let score = score.unwrap_or_default();
    NodeVerdict {
        node: node.to_string(),
        reasons,
        scores: score.by_rule.into_iter().map(|(rule, score)| (rule.to_owned(), score)).collect(),
        total: score.total,
    }
}
