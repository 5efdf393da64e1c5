//! Moves the cluster towards what its objects say: a folder per controller, each a pure plan behind one loop.
#![cfg_attr(test, allow(clippy::unwrap_used))]

mod address_set;
mod adoption;
mod attachdetach;
mod autoscaler;
mod availability;
mod bootstrapsigner;
mod catalog;
mod certificates;
mod clusterrole_aggregation;
mod content_hash;
mod cooldown;
mod cronjob;
mod customresource;
mod daemonset;
mod deletion_order;
mod deployment;
mod discovery;
mod disruption;
mod endpoint;
mod explain_service;
mod garbage;
#[cfg(test)]
mod growth;
mod job;
mod loadbalancer;
mod namespace;
mod node;
mod ownership;
mod packed;
mod podcidr;
mod podgc;
#[cfg(test)]
mod random_changes;
#[cfg(test)]
mod recount;
mod remaining;
mod replicas;
mod resourceclaim;
mod resourcequota;
mod revisions;
mod run;
mod selection;
mod serviceaccount;
mod servicecidr;
mod statefulset;
mod storageversionmigrator;
mod tally;
#[cfg(test)]
mod testing;
mod time;
mod tokens;
mod volume_moves;
mod volumes;

use attachdetach::Attachments;
use autoscaler::Autoscalers;
use bootstrapsigner::BootstrapSigner;
use certificates::{CertificateRequests, PodCertificateCleaner, ServingBundle};
use clusterrole_aggregation::AggregatedClusterRoles;
/// Metrics of the controllers and of leader election in this process.
pub use controller_runtime::metrics::text as metrics_text;
use cronjob::CronJobs;
use customresource::CustomResources;
use daemonset::DaemonSets;
use deployment::Deployments;
use disruption::DisruptionBudgets;
use endpoint::EndpointsOfServices;
use garbage::Garbage;
use job::{Jobs, OrphanedJobPods};
pub use loadbalancer::{AddressRange, Family, RangeError};
use loadbalancer::{GatewayEndpoints, LoadBalancers};
use namespace::Namespaces;
use node::Nodes;
pub use node::failover::MachineProbe;
use podcidr::PodCidrs;
use podgc::PodGarbage;
use replicas::Replicas;
use resourceclaim::{PodResourceClaims, ResourceClaims};
use resourcequota::ResourceQuotas;
pub use run::{Options, run};
use serviceaccount::ServiceAccounts;
use servicecidr::ServiceCidrs;
use statefulset::StatefulSets;
use storageversionmigrator::StorageMigrations;
use tokens::TokenSecrets;
use volumes::{AttributesClasses, Claims, EphemeralClaims, Replication, Volumes};
