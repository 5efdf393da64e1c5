//! `stay logs` for deleted pods, which their nodes retain.

use anyhow::{bail, ensure};
use api_client::Error;
use diagnosis::history::local_time;
use model::table::{Cell, printer};
use prost::Message as _;
use proto::{
    Kind as _,
    forestay::node::v1::{DeletedPod, HistorySelector, ListDeletedPodsRequest},
    k8s::core::v1::Pod,
};
use tonic::Code;

use super::{Logs, selector_of};
use crate::{
    output::{ResourceObject, Streams, columns},
    resource,
    session::Session,
};

const PODS_MAX: u32 = 1000;

impl Logs {
    pub(super) async fn run_deleted(&self, session: &Session, streams: &mut Streams<'_>) -> anyhow::Result<()> {
        let pods = self.find_deleted(session).await?;
        if self.target.is_some() || self.selector.is_some() || self.uid.is_some() {
            ensure!(
                !pods.is_empty(),
                "no matching deleted pod found: run `stay logs --deleted` to list the retained pods"
            );
            return self.print_deleted(session, pods, streams).await;
        }
        if pods.is_empty() {
            return Ok(writeln!(streams.err, "No deleted pods are retained in {} namespace.", session.namespace())?);
        }
        let header = ["NAME", "STATUS", "RESTARTS", "DELETED", "NODE", "UID"].map(str::to_owned).to_vec();
        let rows: Vec<_> = [header].into_iter().chain(pods.into_iter().map(row)).collect();
        Ok(columns::print(streams.out, &rows)?)
    }

    /// Returns false if no deleted pod matches. Someone who follows a log waits for a live pod, so gets none.
    pub(super) async fn fall_back_to_deleted(
        &self,
        session: &Session,
        streams: &mut Streams<'_>,
    ) -> anyhow::Result<bool> {
        let pods = if self.follow { Vec::new() } else { self.find_deleted(session).await.unwrap_or_default() };
        let is_found = !pods.is_empty();
        self.print_deleted(session, pods, streams).await?;
        Ok(is_found)
    }

    async fn find_deleted(&self, session: &Session) -> anyhow::Result<Vec<DeletedPod>> {
        let [labels, uid] = [&self.selector, &self.uid].map(|flag| flag.clone().unwrap_or_default());
        let mut selector =
            HistorySelector { namespace: session.namespace(), labels, uid, ..HistorySelector::default() };
        if let Some(target) = &self.target {
            let (kind, name) = target.split_once('/').unwrap_or(("pods", target));
            ensure!(!name.is_empty(), "resource name may not be empty");
            let info = resource::lookup(kind)?;
            match info.resource.kind.as_str() {
                "Pod" => selector.name = name.to_owned(),
                "Service" => {
                    let object = session.get(session.target(info, name)).await?;
                    selector.labels = selector_of(&ResourceObject { info, object })?;
                    ensure!(!selector.labels.is_empty(), "{target} does not select any pods");
                }
                kind => selector.owner = format!("{kind}/{name}"),
            }
        }
        let request = ListDeletedPodsRequest { selector: Some(selector), limit: PODS_MAX };
        let found = match session.client()?.node_history().list_deleted_pods(request).await {
            Err(status) if status.code() == Code::Unimplemented => {
                bail!("--deleted requires Forestay 0.4 or later on the masters")
            }
            found => found.map_err(Error::from)?.into_inner(),
        };
        session.warn_if_partial(&found.skipped_nodes, found.is_truncated);
        Ok(found.pods)
    }

    /// Prints the most recently deleted pod that has logs, or all pods, oldest first.
    async fn print_deleted(
        &self,
        session: &Session,
        mut pods: Vec<DeletedPod>,
        streams: &mut Streams<'_>,
    ) -> anyhow::Result<()> {
        if pods.iter().any(|pod| !pod.logs.is_empty()) {
            pods.retain(|pod| !pod.logs.is_empty());
        }
        if pods.len() > 1 && !self.all_pods && self.selector.is_none() {
            writeln!(
                streams.err,
                "Found {} deleted pods, using the most recent; pass --all-pods to show all of them",
                pods.len()
            )?;
            pods.truncate(1);
        }
        for record in pods.into_iter().rev() {
            let pod = record.pod.unwrap_or_default();
            let part = if record.logs.iter().any(|log| log.is_truncated) { "the end of its logs" } else { "its logs" };
            let (name, time) = (&pod.meta().name, local_time(record.deleted_ms));
            writeln!(streams.err, "pod/{name} was deleted at {time}; node {} retained {part}", record.node)?;
            let mut containers = self.containers(&pod, streams)?;
            containers.retain(|name| !self.all_containers || record.logs.iter().any(|log| log.container == *name));
            for container in containers {
                let request = self.request(session, &pod, &container);
                if let Err(error) = self.print(session, request, Some(record.node.clone()), streams).await {
                    self.failed(error, streams)?;
                }
            }
        }
        Ok(())
    }
}

/// Has the status that `stay get` showed before the deletion.
fn row(record: DeletedPod) -> Vec<String> {
    let mut pod = record.pod.unwrap_or_default();
    (pod.meta_mut().deletion_timestamp, pod.status) = (None, record.status_before_deletion);
    let shown = printer(Pod::API_VERSION, Pod::KIND).row(&pod.encode_to_vec(), 0).unwrap_or_default();
    let status = match shown.cells.as_slice() {
        [_name, _ready, Cell::Text(status), ..] if pod.status.is_some() => status.as_str(),
        _ => "<unknown>",
    };
    let containers =
        pod.status.iter().flat_map(|status| status.container_statuses.iter().chain(&status.init_container_statuses));
    let restarts: i64 = containers.map(|container| i64::from(container.restart_count)).sum();
    let meta = pod.meta();
    vec![
        meta.name.clone(),
        status.to_owned(),
        restarts.to_string(),
        local_time(record.deleted_ms),
        record.node,
        meta.uid.clone(),
    ]
}
