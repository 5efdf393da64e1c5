//! [`EventCause`]: what an Event's message says and its reason does not, for programs to read.
//!
//! Reasons and messages are Kubernetes' own, so the cause travels in an annotation: `ProbeFailed/Readiness/503`.

use proto::{Kind, k8s::core::v1::Event};

const ANNOTATION: &str = "forestay.dev/cause";

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum EventCause {
    /// The API server answered a controller's write with a Status of this reason.
    WriteFailed { reason: String },
    /// Of an Event with the reason `Unhealthy`.
    ProbeFailed { probe: ProbeType, failure: ProbeFailure },
    /// Of an Event with the reason `Killing`.
    KilledByProbe(ProbeType),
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
        let parts: Vec<&str> = event.meta().annotations.get(ANNOTATION)?.split('/').collect();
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
        for cause in causes {
            let mut event = Event::default();
            cause.annotate(&mut event);
            assert_eq!(EventCause::of(&event), Some(cause));
        }
    }
}
