//! Ingresses, network policies and the addresses of Services.

use std::collections::BTreeSet;

use objects::annotation;
use prost::Message;
use proto::{
    Kind,
    k8s::networking::v1::{Ingress, IngressClass, IngressRule, IpAddress, NetworkPolicy, ServiceCidr},
};

use super::{AGE, Column, NAME, Printer, Row, age, text, workloads::labels};

pub static INGRESSES: Printer = printer!(
    &[
        NAME,
        Column::text("Class", "The IngressClass of this Ingress."),
        Column::text("Hosts", "The host names that this Ingress routes, or * for all hosts."),
        Column::text("Address", "The address assigned by the ingress controller."),
        Column::text("Ports", "The ports: 80, and 443 if TLS is configured."),
        AGE,
    ],
    Ingress,
    |ingress: &Ingress, now| {
        let spec = ingress.spec.clone().unwrap_or_default();
        Row::of([
            text(&ingress.meta().name),
            text(spec.ingress_class_name.as_deref().unwrap_or("<none>")),
            hosts(&spec.rules).into(),
            addresses(ingress).into(),
            text(if spec.tls.is_empty() { "80" } else { "80, 443" }),
            age(ingress.meta().creation_timestamp.as_ref(), now).into(),
        ])
    }
);

/// The hosts of the first three rules; `*` where no rule names one.
fn hosts(rules: &[IngressRule]) -> String {
    const SHOWN: usize = 3;
    let named: Vec<&str> = rules.iter().map(|rule| rule.host.as_str()).filter(|host| !host.is_empty()).collect();
    match named.len() {
        0 => "*".to_owned(),
        SHOWN.. if rules.len() > SHOWN => format!("{} + {} more...", named[..SHOWN].join(","), rules.len() - SHOWN),
        _ => named.join(","),
    }
}

fn addresses(ingress: &Ingress) -> String {
    let balancer = ingress.status.as_ref().and_then(|status| status.load_balancer.as_ref());
    let points = balancer.into_iter().flat_map(|balancer| &balancer.ingress);
    let addresses: BTreeSet<&str> =
        points.map(|point| if point.ip.is_empty() { &point.hostname } else { &point.ip }).map(String::as_str).collect();
    addresses.into_iter().filter(|address| !address.is_empty()).collect::<Vec<_>>().join(",")
}

pub static INGRESS_CLASSES: Printer = printer!(
    &[
        NAME,
        Column::text("Controller", "The controller that serves Ingresses of this class."),
        Column::text("Parameters", "The object that configures the controller."),
        AGE,
    ],
    IngressClass,
    |class: &IngressClass, now| {
        let (meta, spec) = (class.meta(), class.spec.clone().unwrap_or_default());
        let is_default =
            meta.annotations.get(annotation::IS_DEFAULT_INGRESS_CLASS).is_some_and(|value| value == "true");
        let parameters = spec.parameters.map(|parameters| {
            let group = parameters.api_group.map(|group| format!(".{group}")).unwrap_or_default();
            format!("{}{group}/{}", parameters.kind, parameters.name)
        });
        Row::of([
            format!("{}{}", meta.name, if is_default { " (default)" } else { "" }).into(),
            text(&spec.controller),
            parameters.unwrap_or_else(|| "<none>".to_owned()).into(),
            age(meta.creation_timestamp.as_ref(), now).into(),
        ])
    }
);

pub static NETWORK_POLICIES: Printer = printer!(
    &[NAME, Column::text("Pod-Selector", "The pods that this policy applies to; <none> means all pods."), AGE],
    NetworkPolicy,
    |policy: &NetworkPolicy, now| {
        let selector = policy.spec.as_ref().and_then(|spec| spec.pod_selector.as_ref());
        let age = age(policy.meta().creation_timestamp.as_ref(), now);
        Row::of([text(&policy.meta().name), labels(selector).into(), age.into()])
    }
);

pub static SERVICE_CIDRS: Printer = printer!(
    &[NAME, Column::text("CIDRs", "The ranges from which Service addresses are allocated."), AGE],
    ServiceCidr,
    |ranges: &ServiceCidr, now| {
        let cidrs = ranges.spec.as_ref().map(|spec| spec.cidrs.join(",")).unwrap_or_default();
        Row::of([text(&ranges.meta().name), cidrs.into(), age(ranges.meta().creation_timestamp.as_ref(), now).into()])
    }
);

pub static IP_ADDRESSES: Printer = printer!(
    &[NAME, Column::text("ParentRef", "The object that the address is assigned to.")],
    IpAddress,
    |address: &IpAddress, _now| {
        let parent = address.spec.as_ref().and_then(|spec| spec.parent_ref.clone()).map(|parent| {
            let group = if parent.group.is_empty() { String::new() } else { format!(".{}", parent.group) };
            let namespace = if parent.namespace.is_empty() { String::new() } else { format!("/{}", parent.namespace) };
            format!("{}{namespace}/{}", format!("{}{group}", parent.resource).to_lowercase(), parent.name)
        });
        Row::of([text(&address.meta().name), parent.unwrap_or_else(|| "<none>".to_owned()).into()])
    }
);

#[cfg(test)]
mod tests {
    use expect_test::expect;

    use super::super::show::rows;

    #[test]
    fn an_ingress_shows_its_hosts_and_addresses() {
        rows(
            "
            apiVersion: networking.k8s.io/v1
            kind: Ingress
            metadata: {name: shop}
            spec:
              ingressClassName: nginx
              rules: [{host: a.example.com}, {host: b.example.com}, {host: c.example.com}, {host: d.example.com}]
              tls: [{secretName: shop}]
            status: {loadBalancer: {ingress: [{ip: 192.0.2.7}, {hostname: lb.example.com}]}}
            ---
            apiVersion: networking.k8s.io/v1
            kind: Ingress
            metadata: {name: all}
            ---
            apiVersion: networking.k8s.io/v1
            kind: IngressClass
            metadata: {name: nginx, annotations: {ingressclass.kubernetes.io/is-default-class: 'true'}}
            spec: {controller: example.com/nginx, parameters: {apiGroup: example.com, kind: Config, name: a}}
            ",
            &expect![[r#"
                Name     shop
                Class    nginx
                Hosts    a.example.com,b.example.com,c.example.com + 1 more...
                Address  192.0.2.7,lb.example.com
                Ports    80, 443
                Age      <unknown>
                ---
                Name     all
                Class    <none>
                Hosts    *
                Address  
                Ports    80
                Age      <unknown>
                ---
                Name        nginx (default)
                Controller  example.com/nginx
                Parameters  Config.example.com/a
                Age         <unknown>
            "#]],
        );
    }

    #[test]
    fn a_network_policy_shows_its_pods_and_an_address_its_service() {
        rows(
            "
            apiVersion: networking.k8s.io/v1
            kind: NetworkPolicy
            metadata: {name: web}
            spec: {podSelector: {matchLabels: {app: web}}}
            ---
            apiVersion: networking.k8s.io/v1
            kind: NetworkPolicy
            metadata: {name: all}
            spec: {podSelector: {}}
            ---
            apiVersion: networking.k8s.io/v1
            kind: IPAddress
            metadata: {name: 10.96.0.10}
            spec: {parentRef: {resource: services, namespace: default, name: web}}
            ---
            apiVersion: networking.k8s.io/v1
            kind: ServiceCIDR
            metadata: {name: kubernetes}
            spec: {cidrs: [10.96.0.0/16, fd00::/112]}
            ",
            &expect![[r#"
                Name          web
                Pod-Selector  app=web
                Age           <unknown>
                ---
                Name          all
                Pod-Selector  <none>
                Age           <unknown>
                ---
                Name       10.96.0.10
                ParentRef  services/default/web
                ---
                Name   kubernetes
                CIDRs  10.96.0.0/16,fd00::/112
                Age    <unknown>
            "#]],
        );
    }
}
