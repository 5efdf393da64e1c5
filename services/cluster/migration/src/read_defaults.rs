//! What Kubernetes adds at each read to objects that it stored long ago, and Forestay's clients rely on. Pure.

use apiserver_kinds::AnyObject;
use objects::{ip_family::Family, label};
use proto::{
    Kind,
    k8s::core::v1::{Namespace, Service, ServiceSpec},
};

/// `primary` is the family of the cluster's first range of Services.
pub fn set(object: &mut dyn AnyObject, primary: Family) {
    if let Some(namespace) = object.as_kind_mut::<Namespace>() {
        let meta = Kind::meta_mut(namespace);
        meta.labels.insert(label::NAMESPACE_NAME.to_owned(), meta.name.clone());
    }
    if let Some(spec) = object.as_kind_mut::<Service>().and_then(|service| service.spec.as_mut()) {
        set_for_service(spec, primary);
    }
}

fn set_for_service(spec: &mut ServiceSpec, primary: Family) {
    if spec.cluster_ip.is_empty() {
        return;
    }
    spec.internal_traffic_policy.get_or_insert_with(|| "Cluster".to_owned());
    if spec.cluster_ips.is_empty() {
        spec.cluster_ips.push(spec.cluster_ip.clone());
    }
    if !spec.ip_families.is_empty() {
        return;
    }
    let mut families: Vec<Family> =
        spec.cluster_ips.iter().map(|address| address.parse().map_or(primary, Family::of)).collect();
    if spec.cluster_ip == "None" && spec.selector.is_empty() {
        families.extend(Family::ALL.into_iter().filter(|family| *family != primary));
    }
    spec.ip_family_policy = Some(if families.len() == 1 { "SingleStack" } else { "RequireDualStack" }.to_owned());
    spec.ip_families = families.into_iter().map(|family| family.name().to_owned()).collect();
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_service_from_before_dual_stack_gets_its_families() {
        let read = |address: &str| {
            let mut service = Service {
                spec: Some(ServiceSpec { cluster_ip: address.to_owned(), ..Default::default() }),
                ..Default::default()
            };
            set(&mut service, Family::IPv6);
            let spec = service.spec.unwrap();
            format!("{} {} {}", spec.cluster_ips.join(","), spec.ip_families.join(","), spec.ip_family_policy.unwrap())
        };
        assert_eq!(["10.96.0.7", "None"].map(read), ["10.96.0.7 IPv4 SingleStack", "None IPv6,IPv4 RequireDualStack"]);
    }
}
