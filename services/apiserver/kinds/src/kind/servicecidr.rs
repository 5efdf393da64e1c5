//! ServiceCIDRs: ranges from which Services get their cluster IPs.

use apiserver_request::Causes;
use objects::validate;
use proto::{Kind, k8s::networking::v1::ServiceCidr};

use crate::{Strategy, meta};

const FIELD: &str = "spec.cidrs";

pub(super) struct ServiceCidrs;

impl Strategy for ServiceCidrs {
    type Object = ServiceCidr;

    fn prepare_status(&self, new: &mut ServiceCidr, old: &ServiceCidr) {
        meta::reset_for_status(new.meta_mut(), old.meta());
    }

    fn validate(&self, range: &ServiceCidr, causes: &mut Causes) {
        let cidrs = cidrs(range);
        if cidrs.is_empty() {
            causes.required(FIELD, "at least one CIDR required");
        }
        if cidrs.len() > 2 {
            return causes.invalid(FIELD, &cidrs.join(","), "may only hold up to 2 values");
        }
        for (index, cidr) in cidrs.iter().enumerate() {
            causes.invalid_each(format!("{FIELD}[{index}]"), cidr, validate::canonical_cidr(cidr));
        }
        if let [first, second] = cidrs
            && is_v6(first).zip(is_v6(second)).is_some_and(|(first, second)| first == second)
        {
            let detail = "may specify no more than one IP for each IP family, i.e 192.168.0.0/24 and 2001:db8::/64";
            causes.invalid(FIELD, &cidrs.join(","), detail);
        }
    }

    /// A range may only get one of the other IP family. Follows `ValidateServiceCIDRUpdate`.
    fn validate_update(&self, new: &ServiceCidr, old: &ServiceCidr, causes: &mut Causes) {
        let (new_cidrs, old_cidrs) = (cidrs(new), cidrs(old));
        let is_extended = (old_cidrs.len(), new_cidrs.len()) == (1, 2);
        if new_cidrs.len() != old_cidrs.len() && !is_extended {
            return causes.invalid_json(FIELD, serde_json::json!(new_cidrs), "field is immutable");
        }
        for (index, (cidr, former)) in new_cidrs.iter().zip(old_cidrs).enumerate() {
            if cidr != former {
                causes.immutable(format!("{FIELD}[{index}]"), cidr);
            }
        }
        if is_extended {
            self.validate(new, causes);
        }
    }
}

fn cidrs(range: &ServiceCidr) -> &[String] {
    range.spec.as_ref().map(|spec| spec.cidrs.as_slice()).unwrap_or_default()
}

fn is_v6(cidr: &str) -> Option<bool> {
    validate::sloppy_cidr(cidr).map(|range| range.addr().is_ipv6())
}

#[cfg(test)]
mod tests {
    use expect_test::expect;

    use super::{
        super::testing::{check, check_updates},
        *,
    };

    #[test]
    fn a_range_has_one_cidr_per_family() {
        check(
            &ServiceCidrs,
            "
            spec: {cidrs: [10.0.0.0/16, 'fd00::/112']}
            ---
            spec: {cidrs: []}
            ---
            spec: {cidrs: [10.0.0.1/16, 10.1.0.0/16]}
            ",
            expect![[r#"
                ---
                spec.cidrs: Required value: at least one CIDR required
                ---
                spec.cidrs[0]: Invalid value: "10.0.0.1/16": must not have bits set beyond the prefix length
                spec.cidrs: Invalid value: "10.0.0.1/16,10.1.0.0/16": may specify no more than one IP for each IP family, i.e 192.168.0.0/24 and 2001:db8::/64
            "#]],
        );
    }

    #[test]
    fn a_range_stays_and_may_get_the_other_family() {
        check_updates(
            &ServiceCidrs,
            "
            spec: {cidrs: [10.0.0.0/16]}
            ---
            spec: {cidrs: [10.0.0.0/16, 'fd00::/112']}
            ---
            spec: {cidrs: [10.0.0.0/15]}
            ",
            expect![[r#"
                ---
                spec.cidrs[0]: Invalid value: "10.0.0.0/15": field is immutable
            "#]],
        );
    }
}
