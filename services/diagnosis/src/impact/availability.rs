//! [`Availability`]: what clients would see after the loss of nodes.

use std::fmt;

use serde::{Deserialize, Serialize};

use crate::{
    report::ObjectRef,
    steps::{listed, printable},
};

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct Availability {
    pub api: Outcome,
    /// Those with a ready pod, except for Jobs and static pods.
    pub workloads: Vec<Workload>,
    pub hosts: Vec<Host>,
}

/// Ordered from best to worst.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum Outcome {
    /// Traffic moves to other nodes within seconds.
    #[default]
    Up,
    /// It recovers without intervention.
    Interrupted,
    Down,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum Reason {
    Replicas,
    Quorum,
    NotReplaced,
    Unschedulable,
    Image,
    Volume,
    Address,
    Gateway,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct Forecast {
    pub outcome: Outcome,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub reason: Option<Reason>,
    /// From the failure until a replacement is created. Its startup takes additional time.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub replaced_after_seconds: Option<i64>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct Workload {
    pub object: ObjectRef,
    pub ready_pods: usize,
    #[serde(flatten)]
    pub forecast: Forecast,
}

/// A published host name, with the forecast of its worst route.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct Host {
    pub host: String,
    pub lost_addresses: Vec<String>,
    #[serde(flatten)]
    pub forecast: Forecast,
}

impl Forecast {
    pub(super) fn down(reason: Reason) -> Self {
        Self { outcome: Outcome::Down, reason: Some(reason), replaced_after_seconds: None }
    }
}

impl fmt::Display for Forecast {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let why = match self.reason {
            None => return out.write_str("would stay up"),
            Some(Reason::Replicas) => {
                let Some(seconds) = self.replaced_after_seconds else {
                    return out
                        .write_str("would be interrupted until a new pod has started on the volume's other copy");
                };
                return write!(out, "would be interrupted for about {seconds} s, plus the startup time of a new pod");
            }
            Some(Reason::Quorum) => "pods cannot be replaced without a quorum of masters",
            Some(Reason::NotReplaced) => "its pods would not be replaced automatically",
            Some(Reason::Unschedulable) => "its pods fit on no other node",
            Some(Reason::Image) => "no other node has its imported image",
            Some(Reason::Volume) => "no other node can access its volume",
            Some(Reason::Address) => "the address does not fail over, unless DNS or a load balancer checks its health",
            Some(Reason::Gateway) => "no other node runs the gateway",
        };
        write!(out, "would be down: {why}")
    }
}

impl fmt::Display for Availability {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        for Workload { object, forecast, .. } in self.workloads.iter().filter(|one| one.forecast.outcome != Outcome::Up)
        {
            writeln!(out, "  {object} in {} {forecast}", object.namespace)?;
        }
        for Host { host, lost_addresses, forecast } in &self.hosts {
            let mark = if forecast.outcome == Outcome::Up { ' ' } else { '!' };
            write!(out, "{mark} host {} {forecast}", printable(host))?;
            if !lost_addresses.is_empty() {
                write!(out, " (unreachable at {})", printable(&listed(lost_addresses)))?;
            }
            writeln!(out)?;
        }
        Ok(())
    }
}
