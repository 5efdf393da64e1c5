//! Leases, for leader election and node heartbeats.

use apiserver_request::Causes;
use objects::validate;
use proto::k8s::coordination::v1::Lease;

use crate::Strategy;

/// How the candidates for a lease choose its holder, other than by names of their own with a domain.
const STRATEGIES: &[&str] = &["OldestEmulationVersion"];

pub(super) struct Leases;

impl Strategy for Leases {
    type Object = Lease;

    fn validate(&self, lease: &Lease, causes: &mut Causes) {
        let Some(spec) = &lease.spec else { return };
        if let Some(seconds) = spec.lease_duration_seconds.filter(|seconds| *seconds <= 0) {
            causes.invalid_number("spec.leaseDurationSeconds", i64::from(seconds), "must be greater than 0");
        }
        causes.not_negative("spec.leaseTransitions", spec.lease_transitions.unwrap_or(0).into());
        let strategy = spec.strategy.as_deref();
        match strategy {
            Some(name) if name.contains('/') => {
                causes.invalid_each("spec.strategy.strategy", name, validate::qualified_name(name));
            }
            Some(name) if !STRATEGIES.contains(&name) => {
                causes.not_supported("spec.strategy.strategy", name, STRATEGIES);
            }
            _ => {}
        }
        if spec.preferred_holder.as_ref().is_some_and(|holder| !holder.is_empty()) && strategy.is_none_or(str::is_empty)
        {
            causes.forbidden("spec.preferredHolder", "may only be specified if `strategy` is defined");
        }
    }
}

#[cfg(test)]
mod tests {
    use expect_test::expect;

    use super::*;
    use crate::kind::testing::check;

    #[test]
    fn a_lease_has_a_duration_and_a_known_strategy() {
        check(
            &Leases,
            "
            spec: {leaseDurationSeconds: 15, strategy: OldestEmulationVersion, preferredHolder: a}
            ---
            spec: {leaseDurationSeconds: 0, leaseTransitions: -1, strategy: Newest}
            ---
            spec: {preferredHolder: a}
            ",
            expect![[r#"
                ---
                spec.leaseDurationSeconds: Invalid value: 0: must be greater than 0
                spec.leaseTransitions: Invalid value: -1: must be greater than or equal to 0
                spec.strategy.strategy: Unsupported value: "Newest": supported values: "OldestEmulationVersion"
                ---
                spec.preferredHolder: Forbidden: may only be specified if `strategy` is defined
            "#]],
        );
    }
}
