//! Runs one part of the checks of `stay doctor` and `stay why -A` in a child process.

use std::{collections::BTreeMap, time::Duration};

use anyhow::{Result, ensure};
use api_client::{Partial, Selection, target};
use diagnosis::alerts::{self, Scope};
use health::{Cluster, Source, machines::Failure};
use jiff::Timestamp;
use process_runtime::tls::Identity;
use proto::{forestay::api::v1::View, k8s::core::v1::Namespace};
use serde::{Deserialize, Serialize};
use subprocess::{Budget, Job};

use crate::findings::{Finding, id_of, of_diagnosis, of_problem, one_line};

const COMMAND: &str = "internal-notification-check";
const SUCCEEDED: u16 = 0;
const FAILED: u16 = 1;
const REPORT_BYTES_MAX: usize = 2 << 20;
/// More than the tracker keeps, so that it rarely loses sight of a problem.
const NAMESPACE_FINDINGS_MAX: usize = 500;

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Part {
    Doctor,
    /// Doctor's checks that read no objects of tenants.
    Machines,
    Survey(Scope),
    ListNamespaces,
}

/// Not `Debug`, because it has the administrator's key.
#[derive(Serialize, Deserialize)]
pub struct Checker {
    pub servers: Vec<String>,
    pub ca_pem: String,
    pub cert_pem: String,
    pub key_pem: String,
    pub includes_logs: bool,
}

#[derive(Default, Serialize, Deserialize)]
pub struct Report {
    pub findings: Vec<Finding>,
    /// The namespaces whose findings are incomplete because there are too many; "" for the cluster.
    pub truncated: Vec<String>,
    /// The machines that could not be examined.
    pub unreachable: Vec<String>,
    /// A failed read or an unreachable node may hide the problems of some objects.
    pub is_partial: bool,
    /// The IDs of the objects for which no successful request was observed.
    pub unverified: Vec<String>,
    /// The result of [`Part::ListNamespaces`].
    pub namespaces: Vec<String>,
}

/// Runs a check and exits if this process was started for one.
pub fn exit_if_asked() {
    subprocess::exit_if_asked(COMMAND, async |request| match Box::pin(serve(&request)).await {
        Ok(report) => (SUCCEEDED, report),
        Err(error) => (FAILED, one_line(&format!("{error:#}")).into_bytes()),
    });
}

impl Checker {
    pub async fn run(&self, part: Part) -> Result<Report> {
        let timeout = Duration::from_secs(match part {
            Part::Doctor | Part::Machines => 300,
            Part::Survey(Scope::Cluster) => 120,
            Part::Survey(_) | Part::ListNamespaces => 60,
        });
        let (request, memory_bytes) = (serde_json::to_vec(&(self, part))?, Budget::current().notifier_bytes);
        let reply =
            subprocess::start(Job { command: COMMAND, request, memory_bytes, timeout, channel: None, slot: None })
                .await?;
        let (code, body) = (reply.code, reply.into_bytes(REPORT_BYTES_MAX).await?);
        ensure!(code == SUCCEEDED, "{}", String::from_utf8_lossy(&body));
        Ok(serde_json::from_slice(&body)?)
    }
}

async fn serve(request: &[u8]) -> Result<Vec<u8>> {
    let (Checker { servers, ca_pem, cert_pem, key_pem, includes_logs }, part) = serde_json::from_slice(request)?;
    let config = api_client::Config {
        servers,
        ca_pem,
        identity: Some(Identity::new(cert_pem, key_pem)),
        namespace: String::new(),
    };
    let source = Source { channel: config.channel()?, config, kubeconfig: None, probes_disks: false };
    let report = match part {
        Part::Doctor | Part::Machines => {
            of_cluster(Box::pin(Cluster::examine_with(&source, part == Part::Doctor)).await)
        }
        Part::Survey(scope) => {
            let survey = Box::pin(alerts::problems(&source.client(), &scope, includes_logs)).await?;
            // Failed reads have their reason in parentheses, unlike the survey's fixed limits.
            let is_partial = survey.unreadable.iter().any(|what| what.contains('('));
            let unverified = survey.unverified.iter().map(id_of).collect();
            Report {
                is_partial,
                unverified,
                ..bounded(survey.problems.iter().map(|found| of_diagnosis(found, !includes_logs)))
            }
        }
        Part::ListNamespaces => {
            let (all, _) =
                source.client().list_objects(target::<Namespace>("", ""), Selection::default(), View::Metadata).await?;
            let names = all.iter().map(|object| Ok(Partial::of(object)?.metadata.name));
            Report { namespaces: names.collect::<Result<_>>()?, ..Report::default() }
        }
    };
    Ok(serde_json::to_vec(&report)?)
}

fn of_cluster(cluster: Cluster) -> Report {
    // The master renews its own client certificate, which is not a user's kubeconfig.
    let cluster = Cluster { credentials: None, ..cluster };
    let nodes = cluster.examined.nodes.iter().filter(|(_, node)| matches!(node, Err(Failure::Unreachable(_))));
    let masters = cluster.masters.iter().filter(|(_, master)| master.is_err()).map(|(name, _)| name.clone());
    Report {
        is_partial: nodes.clone().next().is_some(),
        unreachable: masters.chain(nodes.map(|(name, _)| name.clone())).collect(),
        ..bounded(cluster.problems(Timestamp::now()).iter().map(of_problem))
    }
}

fn bounded(findings: impl Iterator<Item = Finding>) -> Report {
    let mut counts = BTreeMap::<String, usize>::new();
    let findings = Vec::from_iter(findings.filter(|finding| {
        let count = counts.entry(finding.namespace.clone()).or_default();
        *count += 1;
        *count <= NAMESPACE_FINDINGS_MAX
    }));
    counts.retain(|_, count| *count > NAMESPACE_FINDINGS_MAX);
    Report { findings, truncated: counts.into_keys().collect(), ..Report::default() }
}
