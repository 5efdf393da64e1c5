//! Which cluster IPs Services get, and what is refused, as with Kubernetes.

use expect_test::{Expect, expect};
use proto::k8s::core::v1::{Service, ServicePort};

use super::{
    super::{super::testing::objects, Services, Settings},
    *,
};
use crate::{Pool, Strategy};

const BOTH: &[Family] = &[Family::IPv4, Family::IPv6];

fn services(families: &[Family]) -> Services {
    Services(Settings { node_ports: 30000..=32767, lost_node_seconds: 0, families: families.to_vec() })
}

/// The Service as it would be stored, or why it is refused.
fn store(services: &Services, mut service: Service, old: Option<&Service>) -> Result<Service, String> {
    let spec = service.spec.as_mut().unwrap();
    spec.ports.push(ServicePort { port: 80, protocol: "TCP".into(), ..ServicePort::default() });
    services.set_defaults(&mut service);
    let mut causes = Causes::default();
    match old {
        None => {
            services.prepare_create(&mut service, proto::k8s::meta::v1::Time::default());
            services.validate(&service, &mut causes);
        }
        Some(old) => {
            services.prepare_update(&mut service, old);
            services.validate_update(&service, old, &mut causes);
        }
    }
    if !causes.is_empty() {
        return Err(causes.lines());
    }
    let mut pick = |pool| match pool {
        Pool::ServiceAddresses(Family::IPv4) => Some("10.96.0.1".to_owned()),
        Pool::ServiceAddresses(Family::IPv6) => Some("fd00::1".to_owned()),
        Pool::NodePorts => Some("30000".to_owned()),
    };
    services.allocate(&mut service, old, &mut pick).unwrap();
    Ok(service)
}

fn line(stored: Result<Service, String>) -> String {
    match stored {
        Err(causes) => causes,
        Ok(service) => {
            let spec = service.spec.unwrap();
            assert_eq!(spec.cluster_ip, spec.cluster_ips.first().cloned().unwrap_or_default());
            let policy = spec.ip_family_policy.unwrap_or_default();
            format!("{policy} [{}] [{}]\n", spec.ip_families.join(" "), spec.cluster_ips.join(" "))
        }
    }
}

fn check_created(families: &[Family], specs: &str, expected: Expect) {
    let services = services(families);
    let created = objects(&services, specs).into_iter().map(|service| line(store(&services, service, None)));
    expected.assert_eq(&created.collect::<String>());
}

/// Compares what becomes of the first Service by an update to each other one.
fn check_updated(families: &[Family], specs: &str, expected: Expect) {
    let services = services(families);
    let mut specs = objects(&services, specs).into_iter();
    let old = store(&services, specs.next().unwrap(), None).unwrap();
    expected.assert_eq(&specs.map(|new| line(store(&services, new, Some(&old)))).collect::<String>());
}

#[test]
fn the_policy_decides_how_many_addresses_a_service_has() {
    let specs = "
        spec: {}
        ---
        spec: {ipFamilyPolicy: PreferDualStack}
        ---
        spec: {ipFamilyPolicy: RequireDualStack, ipFamilies: [IPv6]}
        ---
        spec: {ipFamilies: [IPv6]}
        ---
        spec: {clusterIP: 'fd00::9'}
        ---
        spec: {clusterIP: 10.96.0.9, clusterIPs: [10.96.0.9, 'fd00::9'], ipFamilyPolicy: PreferDualStack}
        ---
        spec: {clusterIP: 10.96.0.9, ipFamilyPolicy: RequireDualStack}
    ";
    check_created(
        BOTH,
        specs,
        expect![[r#"
            SingleStack [IPv4] [10.96.0.1]
            PreferDualStack [IPv4 IPv6] [10.96.0.1 fd00::1]
            RequireDualStack [IPv6 IPv4] [fd00::1 10.96.0.1]
            SingleStack [IPv6] [fd00::1]
            SingleStack [IPv6] [fd00::9]
            PreferDualStack [IPv4 IPv6] [10.96.0.9 fd00::9]
            RequireDualStack [IPv4 IPv6] [10.96.0.9 fd00::1]
        "#]],
    );
    check_created(
        &[Family::IPv4],
        specs,
        expect![[r#"
            SingleStack [IPv4] [10.96.0.1]
            PreferDualStack [IPv4] [10.96.0.1]
            spec.ipFamilyPolicy: Invalid value: "RequireDualStack": this cluster is not configured for dual-stack services
            spec.ipFamilies[0]: Invalid value: "IPv6": not configured on this cluster
            spec.ipFamilies[0]: Invalid value: "IPv6": not configured on this cluster
            spec.clusterIPs[0]: Invalid value: ["fd00::9"]: IPv6 is not configured on this cluster
            spec.clusterIPs[1]: Invalid value: ["10.96.0.9","fd00::9"]: IPv6 is not configured on this cluster
            spec.ipFamilyPolicy: Invalid value: "RequireDualStack": this cluster is not configured for dual-stack services
        "#]],
    );
    check_created(
        &[Family::IPv6, Family::IPv4],
        "
        spec: {}
        ---
        spec: {ipFamilyPolicy: PreferDualStack}
        ",
        expect![[r#"
            SingleStack [IPv6] [fd00::1]
            PreferDualStack [IPv6 IPv4] [fd00::1 10.96.0.1]
        "#]],
    );
}

#[test]
fn a_headless_service_without_a_selector_may_have_endpoints_of_both_families_on_every_cluster() {
    let specs = "
        spec: {clusterIP: None}
        ---
        spec: {clusterIP: None, ipFamilies: [IPv6]}
        ---
        spec: {clusterIP: None, ipFamilyPolicy: SingleStack}
        ---
        spec: {clusterIP: None, selector: {app: web}}
        ---
        spec: {clusterIP: None, selector: {app: web}, ipFamilyPolicy: PreferDualStack}
    ";
    check_created(
        &[Family::IPv4],
        specs,
        expect![[r#"
            RequireDualStack [IPv4 IPv6] [None]
            RequireDualStack [IPv6 IPv4] [None]
            SingleStack [IPv4] [None]
            SingleStack [IPv4] [None]
            PreferDualStack [IPv4] [None]
        "#]],
    );
    check_created(
        BOTH,
        specs,
        expect![[r#"
            RequireDualStack [IPv4 IPv6] [None]
            RequireDualStack [IPv6 IPv4] [None]
            SingleStack [IPv4] [None]
            SingleStack [IPv4] [None]
            PreferDualStack [IPv4 IPv6] [None]
        "#]],
    );
}

#[test]
fn fields_that_contradict_each_other_are_refused() {
    check_created(
        BOTH,
        "
        spec: {ipFamilies: [IPv4, IPv6]}
        ---
        spec: {clusterIP: 10.96.0.9, clusterIPs: [10.96.0.9, 'fd00::9']}
        ---
        spec: {clusterIP: 10.96.0.9, clusterIPs: [10.96.0.9, 10.96.0.8], ipFamilyPolicy: PreferDualStack}
        ---
        spec: {clusterIP: 10.96.0.9, clusterIPs: [10.96.0.8]}
        ---
        spec: {clusterIP: 10.96.0.9, ipFamilies: [IPv6]}
        ---
        spec: {clusterIP: None, clusterIPs: [None, 'fd00::9'], ipFamilyPolicy: PreferDualStack}
        ---
        spec: {ipFamilies: [IPv4, IPv4, IPX], ipFamilyPolicy: Both}
        ---
        spec: {type: ExternalName, externalName: a.example, clusterIP: 10.96.0.9, ipFamilies: [IPv4], ipFamilyPolicy: SingleStack}
        ",
        expect![[r#"
            spec.ipFamilyPolicy: Invalid value: "SingleStack": must be 'RequireDualStack' or 'PreferDualStack' when multiple IP families are specified
            spec.ipFamilyPolicy: Invalid value: "SingleStack": must be 'RequireDualStack' or 'PreferDualStack' when multiple cluster IPs are specified
            spec.clusterIPs: Invalid value: ["10.96.0.9","10.96.0.8"]: may specify no more than one IP for each IP family
            spec.clusterIPs: Invalid value: ["10.96.0.8"]: first value must match `clusterIP`
            spec.clusterIPs[0]: Invalid value: "10.96.0.9": expected an IPv6 value as indicated by `ipFamilies[0]`
            spec.clusterIPs: Invalid value: ["None","fd00::9"]: 'None' must be the first and only value
            spec.ipFamilies[1]: Duplicate value: "IPv4"
            spec.ipFamilies[2]: Unsupported value: "IPX": supported values: "IPv4", "IPv6"
            spec.ipFamilyPolicy: Unsupported value: "Both": supported values: "PreferDualStack", "RequireDualStack", "SingleStack"
            spec.clusterIPs: Forbidden: may not be set for ExternalName services
            spec.ipFamilies: Forbidden: may not be set for ExternalName services
            spec.ipFamilyPolicy: Forbidden: may not be set for ExternalName services
        "#]],
    );
}

#[test]
fn a_service_gets_a_second_address_and_releases_it_by_its_policy() {
    check_updated(
        BOTH,
        "
        spec: {clusterIP: 10.96.0.9}
        ---
        spec: {}
        ---
        spec: {ipFamilyPolicy: PreferDualStack}
        ---
        spec: {ipFamilyPolicy: RequireDualStack, clusterIP: 10.96.0.9, clusterIPs: [10.96.0.9, 'fd00::9']}
        ---
        spec: {ipFamilies: [IPv6]}
        ---
        spec: {clusterIP: 10.96.0.8}
        ---
        spec: {clusterIP: None}
        ---
        spec: {type: ExternalName, externalName: a.example}
        ",
        expect![[r#"
            SingleStack [IPv4] [10.96.0.9]
            PreferDualStack [IPv4 IPv6] [10.96.0.9 fd00::1]
            RequireDualStack [IPv4 IPv6] [10.96.0.9 fd00::9]
            spec.clusterIPs[0]: Invalid value: "10.96.0.9": expected an IPv6 value as indicated by `ipFamilies[0]`
            spec.clusterIPs[0]: Invalid value: ["10.96.0.8"]: may not change once set
            spec.clusterIPs[0]: Invalid value: ["None"]: may not change once set
             [] []
        "#]],
    );
    check_updated(
        BOTH,
        "
        spec: {ipFamilyPolicy: RequireDualStack}
        ---
        spec: {}
        ---
        spec: {ipFamilyPolicy: SingleStack}
        ---
        spec: {ipFamilyPolicy: SingleStack, ipFamilies: [IPv4, IPv6], clusterIP: 10.96.0.1, clusterIPs: [10.96.0.1, 'fd00::1']}
        ---
        spec: {clusterIP: 10.96.0.1, clusterIPs: [10.96.0.1]}
        ---
        spec: {ipFamilies: [IPv4]}
        ---
        spec: {ipFamilyPolicy: SingleStack, clusterIP: 'fd00::1', clusterIPs: ['fd00::1']}
        ",
        expect![[r#"
            RequireDualStack [IPv4 IPv6] [10.96.0.1 fd00::1]
            SingleStack [IPv4] [10.96.0.1]
            SingleStack [IPv4] [10.96.0.1]
            spec.ipFamilyPolicy: Invalid value: "RequireDualStack": must be 'SingleStack' to release the secondary cluster IP
            spec.ipFamilyPolicy: Invalid value: "RequireDualStack": must be 'SingleStack' to release the secondary IP family
            spec.clusterIPs[0]: Invalid value: ["fd00::1"]: may not change once set
            spec.ipFamilies[0]: Invalid value: ["IPv6"]: may not change once set
        "#]],
    );
}

#[test]
fn a_service_that_prefers_two_families_keeps_what_it_has_when_the_cluster_changes() {
    let (single, both) = (services(&[Family::IPv4]), services(BOTH));
    let service = |policy: &str| objects(&single, &format!("spec: {{ipFamilyPolicy: {policy}}}")).remove(0);
    let one = store(&single, service("PreferDualStack"), None).unwrap();
    let mut unchanged = one.clone();
    unchanged.spec.as_mut().unwrap().ports.clear();
    assert_eq!(line(store(&both, unchanged, Some(&one))), "PreferDualStack [IPv4] [10.96.0.1]\n");
    let two = store(&both, service("PreferDualStack"), None).unwrap();
    let mut unchanged = two.clone();
    unchanged.spec.as_mut().unwrap().ports.clear();
    assert_eq!(line(store(&single, unchanged, Some(&two))), "PreferDualStack [IPv4 IPv6] [10.96.0.1 fd00::1]\n");
}
