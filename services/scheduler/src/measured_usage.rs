//! CPU and memory that a node was measured to use. Its kubelet writes them on the node's Lease when they change much.

use objects::annotation;
use proto::{Kind, k8s::coordination::v1::Lease};

use crate::resources::CpuMemory;

/// Namespace of the node Leases; each has its node's name.
pub const NAMESPACE: &str = "kube-node-lease";

/// The usage on a node's Lease; `None` if there is none, or it cannot be parsed.
pub fn of_lease(lease: &Lease) -> Option<CpuMemory> {
    parse(lease.meta().annotations.get(annotation::MEASURED_USE)?)
}

fn parse(text: &str) -> Option<CpuMemory> {
    let (mut cpu_milli, mut memory_bytes) = (None, None);
    for part in text.split(',') {
        match part.trim().split_once('=')? {
            ("cpu", amount) => cpu_milli = Some(amount.strip_suffix('m')?.parse().ok()?),
            ("memory", amount) => memory_bytes = Some(amount.parse().ok()?),
            // A newer kubelet may measure more.
            _ => {}
        }
    }
    Some(CpuMemory { cpu_milli: cpu_milli?, memory_bytes: memory_bytes? })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn usage_is_parsed_from_the_annotation() {
        assert_eq!(parse("cpu=1500m,memory=1048576"), Some(CpuMemory { cpu_milli: 1500, memory_bytes: 1_048_576 }));
    }

    #[test]
    fn unknown_resources_are_ignored() {
        assert_eq!(parse("cpu=1m,disk=7,memory=2"), Some(CpuMemory { cpu_milli: 1, memory_bytes: 2 }));
    }

    #[test]
    fn invalid_usage_counts_as_none() {
        for text in ["", "cpu=1m", "cpu=one,memory=2", "memory=2,cpu=3"] {
            assert_eq!(parse(text), None, "{text:?}");
        }
    }
}
