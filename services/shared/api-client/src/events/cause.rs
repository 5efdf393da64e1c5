//! [`EventCause`]: what an Event's message says and its reason does not, for programs to read.
//!
//! Reasons and messages are Kubernetes' own, so the cause travels in an annotation: `ProbeFailed/Readiness/503`.

use proto::{Kind, k8s::core::v1::Event};

use crate::denied_by::DeniedBy;

const ANNOTATION: &str = "forestay.dev/cause";

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum EventCause {
    /// The API server answered a controller's write with a Status of this reason.
    WriteFailed { reason: String },
    /// Of an Event with the reason `Unhealthy`.
    ProbeFailed { probe: ProbeType, failure: ProbeFailure },
    /// Of an Event with the reason `Killing`.
    KilledByProbe(ProbeType),
    /// As `WriteFailed`, where the Status says what has denied the write.
    WriteDenied { reason: String, by: DeniedBy },
    /// A pod fits none of `nodes`. `reasons` has the scheduler's codes, each with its number of nodes.
    Unschedulable { nodes: usize, reasons: Vec<(String, usize)> },
    /// A pod was evicted because its node was short of this resource.
    NodeShortOf(String),
    /// A node did not admit a pod because it had these conditions.
    NodeConditions(Vec<String>),
    /// A pod was evicted because this `emptyDir` volume was over its `sizeLimit`.
    VolumeOverLimit(String),
    /// A container needs this ConfigMap or Secret, or a key that it lacks.
    MissingReference { kind: String, name: String },
    /// A container has `runAsNonRoot`, and a user that is root or may be.
    MayRunAsRoot,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ProbeType {
    Startup,
    Liveness,
    Readiness,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum ProbeFailure {
    HttpStatus(u16),
    /// No answer within the probe's `timeoutSeconds`.
    Timeout,
    /// The message has the error of the kernel, or the output of the command.
    #[default]
    Other,
}

impl ProbeType {
    pub const ALL: [Self; 3] = [Self::Startup, Self::Liveness, Self::Readiness];

    pub fn as_str(self) -> &'static str {
        match self {
            Self::Startup => "Startup",
            Self::Liveness => "Liveness",
            Self::Readiness => "Readiness",
        }
    }
}

impl EventCause {
    /// `None` if the Event has no cause, or one of a later version.
    pub fn of(event: &Event) -> Option<Self> {
        let parts: Vec<&str> = event.meta().annotations.get(ANNOTATION)?.splitn(3, '/').collect();
        let probe = |name: &str| ProbeType::ALL.into_iter().find(|probe| probe.as_str() == name);
        Some(match parts[..] {
            ["WriteFailed", reason] => Self::WriteFailed { reason: reason.to_owned() },
            ["KilledByProbe", name] => Self::KilledByProbe(probe(name)?),
            ["ProbeFailed", name, failure] => {
                let failure = match failure {
                    "Timeout" => ProbeFailure::Timeout,
                    other => other.parse().map_or(ProbeFailure::Other, ProbeFailure::HttpStatus),
                };
                Self::ProbeFailed { probe: probe(name)?, failure }
            }
            ["WriteDenied", reason, by] => Self::WriteDenied { reason: reason.to_owned(), by: DeniedBy::decode(by)? },
            ["Unschedulable", nodes, reasons] => {
                let reasons = reasons.split_terminator(',').map(|counted| {
                    let (code, count) = counted.rsplit_once('=')?;
                    Some((code.to_owned(), count.parse().ok()?))
                });
                Self::Unschedulable { nodes: nodes.parse().ok()?, reasons: reasons.collect::<Option<_>>()? }
            }
            ["NodeShortOf", resource] => Self::NodeShortOf(resource.to_owned()),
            ["NodeConditions", all] => Self::NodeConditions(all.split(',').map(str::to_owned).collect()),
            ["VolumeOverLimit", volume] => Self::VolumeOverLimit(volume.to_owned()),
            ["MissingReference", kind, name] => Self::MissingReference { kind: kind.to_owned(), name: name.to_owned() },
            ["MayRunAsRoot"] => Self::MayRunAsRoot,
            _ => return None,
        })
    }

    pub(super) fn annotate(&self, event: &mut Event) {
        let value = match self {
            Self::WriteFailed { reason } => format!("WriteFailed/{reason}"),
            Self::KilledByProbe(probe) => format!("KilledByProbe/{}", probe.as_str()),
            Self::ProbeFailed { probe, failure } => {
                let failure = match failure {
                    ProbeFailure::HttpStatus(code) => &code.to_string(),
                    ProbeFailure::Timeout => "Timeout",
                    ProbeFailure::Other => "Other",
                };
                format!("ProbeFailed/{}/{failure}", probe.as_str())
            }
            Self::WriteDenied { reason, by } => format!("WriteDenied/{reason}/{by}"),
            Self::Unschedulable { nodes, reasons } => {
                let reasons: Vec<String> = reasons.iter().map(|(code, count)| format!("{code}={count}")).collect();
                format!("Unschedulable/{nodes}/{}", reasons.join(","))
            }
            Self::NodeShortOf(resource) => format!("NodeShortOf/{resource}"),
            Self::NodeConditions(all) => format!("NodeConditions/{}", all.join(",")),
            Self::VolumeOverLimit(volume) => format!("VolumeOverLimit/{volume}"),
            Self::MissingReference { kind, name } => format!("MissingReference/{kind}/{name}"),
            Self::MayRunAsRoot => "MayRunAsRoot".to_owned(),
        };
        event.meta_mut().annotations.insert(ANNOTATION.to_owned(), value);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_cause_is_read_as_it_was_written() {
        let failures = [ProbeFailure::HttpStatus(503), ProbeFailure::Timeout, ProbeFailure::Other];
        let mut causes = vec![EventCause::WriteFailed { reason: "Forbidden".to_owned() }];
        causes.extend(ProbeType::ALL.map(EventCause::KilledByProbe));
        causes.extend(failures.map(|failure| EventCause::ProbeFailed { probe: ProbeType::Readiness, failure }));
        let named = [DeniedBy::Quota, DeniedBy::Webhook, DeniedBy::Policy].map(|by| by("a.b".to_owned()));
        let denials = named.into_iter().chain([DeniedBy::PodSecurity]);
        causes.extend(denials.map(|by| EventCause::WriteDenied { reason: String::new(), by }));
        causes.extend([
            EventCause::Unschedulable { nodes: 0, reasons: Vec::new() },
            EventCause::Unschedulable { nodes: 3, reasons: vec![("Taint:a/b:".into(), 1), ("HostPorts".into(), 2)] },
            EventCause::NodeShortOf("memory".into()),
            EventCause::NodeConditions(vec!["DiskPressure".into(), "PIDPressure".into()]),
            EventCause::VolumeOverLimit("cache".into()),
            EventCause::MissingReference { kind: "Secret".into(), name: "login".into() },
            EventCause::MayRunAsRoot,
        ]);
        for cause in causes {
            let mut event = Event::default();
            cause.annotate(&mut event);
            assert_eq!(EventCause::of(&event), Some(cause));
        }
    }
}
