//! IPAddresses: addresses of the Service ranges that are taken, and by what.
//!
//! The apiserver writes those of Services. One that a user creates reserves its address.

use apiserver_request::Causes;
use objects::{ip_family::Family, validate};
use proto::{
    Kind,
    k8s::networking::v1::{IpAddress, ParentReference},
};

use crate::{Allocation, Pool, Strategy};

pub const MANAGED_BY: &str = "ipaddress.kubernetes.io/managed-by";
pub const ALLOCATOR: &str = "ipallocator.k8s.io";

const PARENT: &str = "spec.parentRef";

pub(super) struct IpAddresses;

impl Strategy for IpAddresses {
    type Object = IpAddress;

    fn validate_update(&self, new: &IpAddress, old: &IpAddress, causes: &mut Causes) {
        if parent(new) != parent(old) {
            let name = parent(new).map(|parent| parent.name.as_str()).unwrap_or_default();
            causes.immutable(PARENT, name);
        }
    }

    fn validate_name(&self, name: &str) -> Vec<String> {
        validate::canonical_ip(name)
    }

    fn has_allocations(&self) -> bool {
        true
    }

    fn allocations(&self, address: &IpAddress) -> Vec<Allocation> {
        if is_of_service(address) {
            return Vec::new();
        }
        let value = address.meta().name.clone();
        let family = if value.contains(':') { Family::IPv6 } else { Family::IPv4 };
        vec![Allocation { pool: Pool::ServiceAddresses(family), value, field: "metadata.name".to_owned() }]
    }
}

fn parent(address: &IpAddress) -> Option<&ParentReference> {
    address.spec.as_ref().and_then(|spec| spec.parent_ref.as_ref())
}

/// Whether the apiserver has written this address for a Service.
pub fn is_of_service(address: &IpAddress) -> bool {
    address.meta().labels.get(MANAGED_BY).is_some_and(|by| by == ALLOCATOR)
}

#[cfg(test)]
mod tests {
    use expect_test::expect;

    use super::super::testing::check;
    use crate::ipaddress::*;

    #[test]
    fn an_address_belongs_to_something() {
        check(
            &IpAddresses,
            "
            spec: {parentRef: {resource: services, namespace: default, name: web}}
            ---
            spec: {}
            ---
            spec: {parentRef: {group: My_Group, name: a/b}}
            ",
            expect![[r#"
                ---
                spec.parentRef: Required value
                ---
                spec.parentRef.group: Invalid value: "My_Group": a lowercase RFC 1123 subdomain must consist of lower case alphanumeric characters, '-' or '.', and must start and end with an alphanumeric character (e.g. 'example.com', regex used for validation is '[a-z0-9]([-a-z0-9]*[a-z0-9])?(\.[a-z0-9]([-a-z0-9]*[a-z0-9])?)*')
                spec.parentRef.resource: Required value
                spec.parentRef.name: Invalid value: "a/b": may not contain '/'
            "#]],
        );
        assert_eq!(IpAddresses.validate_name("10.0.0.7"), Vec::<String>::new());
        assert!(!IpAddresses.validate_name("web").is_empty());
    }
}
