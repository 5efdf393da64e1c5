//! Ingresses and their classes: validation of hosts, paths, backends and TLS.

use apiserver_request::Causes;
use objects::{annotation::INGRESS_CLASS, validate};
use proto::{
    Kind,
    k8s::{
        core::v1::TypedLocalObjectReference,
        networking::v1::{
            HttpIngressPath, Ingress, IngressBackend, IngressClass, IngressClassParametersReference,
            IngressLoadBalancerIngress, IngressServiceBackend, IngressSpec,
        },
    },
};

use super::service::{ingress_warnings, validate_ingress_point};
use crate::{Strategy, meta};

const PATH_TYPES: &[&str] = &["Exact", "ImplementationSpecific", "Prefix"];
/// Servers and proxies read these in different ways.
const AMBIGUOUS: &[&str] = &["//", "/./", "/../", "%2f", "%2F"];
const AMBIGUOUS_ENDS: &[&str] = &["/..", "/."];
const SCOPES: &[&str] = &["Cluster", "Namespace"];
const CONTROLLER_BYTES_MAX: usize = 250;

pub(super) struct Ingresses;

impl Strategy for Ingresses {
    type Object = Ingress;

    fn validate(&self, ingress: &Ingress, causes: &mut Causes) {
        let spec = ingress.spec.clone().unwrap_or_default();
        validate_spec(&spec, causes);
        if let (Some(annotation), Some(class)) =
            (ingress.meta().annotations.get(INGRESS_CLASS), &spec.ingress_class_name)
            && annotation != class
        {
            let detail = "must match `ingressClassName` when both are specified";
            causes.invalid(format!("annotations.{INGRESS_CLASS}"), annotation, detail);
        }
    }

    fn validate_update(&self, new: &Ingress, _old: &Ingress, causes: &mut Causes) {
        validate_spec(&new.spec.clone().unwrap_or_default(), causes);
    }

    fn validate_status(&self, new: &Ingress, old: &Ingress, causes: &mut Causes) {
        let stored: Vec<&str> = ingress_points(old).map(|point| point.ip.as_str()).collect();
        for (index, point) in ingress_points(new).enumerate() {
            validate_ingress_point(index, &point.ip, &point.hostname, &stored, causes);
        }
    }

    fn warnings(&self, new: &Ingress, old: Option<&Ingress>) -> Vec<String> {
        let has_class = new.spec.as_ref().is_some_and(|spec| spec.ingress_class_name.is_some());
        if old.is_some() || has_class || !new.meta().annotations.contains_key(INGRESS_CLASS) {
            return Vec::new();
        }
        vec![format!("annotation {INGRESS_CLASS:?} is deprecated, please use 'spec.ingressClassName' instead")]
    }

    fn status_warnings(&self, new: &Ingress, _old: &Ingress) -> Vec<String> {
        ingress_warnings(ingress_points(new).map(|point| point.ip.as_str()))
    }
}

fn ingress_points(ingress: &Ingress) -> impl Iterator<Item = &IngressLoadBalancerIngress> {
    ingress.status.iter().flat_map(|status| &status.load_balancer).flat_map(|balancer| &balancer.ingress)
}

/// Follows `ValidateIngressSpec`.
fn validate_spec(spec: &IngressSpec, causes: &mut Causes) {
    if spec.rules.is_empty() && spec.default_backend.is_none() {
        causes.invalid_json("spec", "null", "either `defaultBackend` or `rules` must be specified");
    }
    if let Some(backend) = &spec.default_backend {
        validate_backend(backend, "spec.defaultBackend", causes);
    }
    for (index, rule) in spec.rules.iter().enumerate() {
        let field = format!("spec.rules[{index}]");
        if validate::sloppy_ip(&rule.host).is_some() {
            causes.invalid(format!("{field}.host"), &rule.host, "must be a DNS name, not an IP address");
        }
        if !rule.host.is_empty() {
            causes.invalid_each(format!("{field}.host"), &rule.host, host_problems(&rule.host));
        }
        let Some(http) = rule.ingress_rule_value.as_ref().and_then(|value| value.http.as_ref()) else { continue };
        for (at, path) in http.paths.iter().enumerate() {
            validate_path(path, &format!("{field}.http.paths[{at}]"), causes);
        }
    }
    for (index, tls) in spec.tls.iter().enumerate() {
        let field = format!("spec.tls[{index}]");
        for (at, host) in tls.hosts.iter().enumerate() {
            causes.invalid_each(format!("{field}.hosts[{at}]"), host, host_problems(host));
        }
    }
}

fn host_problems(host: &str) -> Vec<String> {
    if host.contains('*') { validate::wildcard_subdomain(host) } else { validate::dns_subdomain(host) }
}

fn validate_path(path: &HttpIngressPath, field: &str, causes: &mut Causes) {
    let Some(path_type) = &path.path_type else {
        causes.required(format!("{field}.pathType"), "pathType must be specified");
        return;
    };
    let (at, text) = (format!("{field}.path"), path.path.as_str());
    let is_relative = !text.starts_with('/');
    match path_type.as_str() {
        "Exact" | "Prefix" => {
            if is_relative {
                causes.invalid(&at, text, "must be an absolute path");
            }
            for part in AMBIGUOUS.iter().filter(|part| text.contains(**part)) {
                causes.invalid(&at, text, format!("must not contain '{part}'"));
            }
            for end in AMBIGUOUS_ENDS.iter().filter(|end| text.ends_with(**end)) {
                causes.invalid(&at, text, format!("cannot end with '{end}'"));
            }
        }
        "ImplementationSpecific" if !text.is_empty() && is_relative => {
            causes.invalid(&at, text, "must be an absolute path");
        }
        "ImplementationSpecific" => {}
        other => causes.not_supported(format!("{field}.pathType"), other, PATH_TYPES),
    }
    validate_backend(&path.backend.clone().unwrap_or_default(), &format!("{field}.backend"), causes);
}

fn validate_backend(backend: &IngressBackend, field: &str, causes: &mut Causes) {
    match (&backend.resource, &backend.service) {
        (Some(_), Some(_)) => causes.invalid(field, "", "cannot set both resource and service backends"),
        (Some(resource), None) => validate_reference(resource, &format!("{field}.resource"), causes),
        (None, Some(service)) => validate_service(service, field, causes),
        (None, None) => causes.invalid(field, "", "resource or service backend is required"),
    }
}

fn validate_service(service: &IngressServiceBackend, field: &str, causes: &mut Causes) {
    causes.required_valid(format_args!("{field}.service.name"), &service.name, validate::dns_label);
    let port = service.port.clone().unwrap_or_default();
    match (port.name.as_str(), port.number) {
        ("", 0) => causes.required(field, "port name or number is required"),
        ("", number) => {
            for problem in validate::port(i64::from(number)) {
                causes.invalid_number(format!("{field}.service.port.number"), i64::from(number), problem);
            }
        }
        (name, 0) => causes.invalid_each(format!("{field}.service.port.name"), name, validate::port_name(name)),
        _ => causes.invalid(field, "", "cannot set both port name & port number"),
    }
}

/// A reference to an object of any kind.
fn validate_reference(reference: &TypedLocalObjectReference, field: &str, causes: &mut Causes) {
    if let Some(group) = &reference.api_group {
        causes.invalid_each(format!("{field}.apiGroup"), group, validate::dns_subdomain(group));
    }
    for (part, value) in [("kind", &reference.kind), ("name", &reference.name)] {
        causes.required_valid(format_args!("{field}.{part}"), value, validate::path_segment);
    }
}

pub(super) struct IngressClasses;

impl Strategy for IngressClasses {
    type Object = IngressClass;

    fn validate(&self, class: &IngressClass, causes: &mut Causes) {
        let spec = class.spec.clone().unwrap_or_default();
        validate_controller(&spec.controller, causes);
        if let Some(parameters) = &spec.parameters {
            validate_parameters(parameters, causes);
        }
    }

    fn validate_update(&self, new: &IngressClass, old: &IngressClass, causes: &mut Causes) {
        let controller = |class: &IngressClass| class.spec.clone().unwrap_or_default().controller;
        if controller(new) != controller(old) {
            causes.immutable("spec.controller", &controller(new));
        }
        self.validate(new, causes);
    }
}

/// A domain and a path: `example.com/ingress-controller`.
fn validate_controller(controller: &str, causes: &mut Causes) {
    let field = "spec.controller";
    causes.limit_bytes(field, controller.len(), CONTROLLER_BYTES_MAX);
    meta::validate_prefixed_path(controller, field, causes);
}

fn validate_parameters(parameters: &IngressClassParametersReference, causes: &mut Causes) {
    let field = "spec.parameters";
    match (parameters.scope.as_deref().unwrap_or_default(), &parameters.namespace) {
        ("Namespace", None) => {
            causes.required(format!("{field}.namespace"), "`parameters.scope` is set to 'Namespace'");
        }
        ("Namespace", Some(namespace)) => {
            causes.invalid_each(format!("{field}.namespace"), namespace, validate::dns_label(namespace));
        }
        ("Cluster", Some(_)) => {
            causes.forbidden(format!("{field}.namespace"), "`parameters.scope` is set to 'Cluster'");
        }
        ("Cluster", None) => {}
        (other, _) => causes.not_supported(format!("{field}.scope"), other, SCOPES),
    }
}

#[cfg(test)]
mod tests {
    use expect_test::expect;

    use super::*;
    use crate::kind::testing::{check, check_updates, objects};

    #[test]
    fn an_ingress_needs_a_path_type_and_a_backend_for_each_path() {
        check(
            &Ingresses,
            "
            spec:
              rules:
              - host: shop.example.com
                http: {paths: [{path: /, pathType: Prefix, backend: {service: {name: shop, port: {number: 80}}}}]}
              tls: [{hosts: ['*.example.com'], secretName: shop}]
            ---
            spec: {}
            ---
            spec:
              rules:
              - host: 10.0.0.1
                http: {paths: []}
              - host: '*.*.com'
                http:
                  paths:
                  - {path: /, backend: {service: {name: shop, port: {number: 80}}}}
                  - {path: a//b/.., pathType: Exact, backend: {service: {name: Shop}}}
                  - {path: x, pathType: ImplementationSpecific, backend: {service: {name: a, port: {name: web, number: 1}}}}
                  - {pathType: Regex, backend: {resource: {kind: Bucket}}}
                  - {path: /x, pathType: Exact, backend: {}}
              tls: [{hosts: [Shop], secretName: a_b}]
              ingressClassName: a/b
            ---
            metadata: {annotations: {kubernetes.io/ingress.class: nginx}}
            spec: {ingressClassName: traefik, defaultBackend: {service: {name: shop, port: {number: 70000}}}}
            ",
            expect![[r#"
                ---
                spec: Invalid value: null: either `defaultBackend` or `rules` must be specified
                ---
                spec.ingressClassName: Invalid value: "a/b": a lowercase RFC 1123 subdomain must consist of lower case alphanumeric characters, '-' or '.', and must start and end with an alphanumeric character (e.g. 'example.com', regex used for validation is '[a-z0-9]([-a-z0-9]*[a-z0-9])?(\.[a-z0-9]([-a-z0-9]*[a-z0-9])?)*')
                spec.tls[0].secretName: Invalid value: "a_b": a lowercase RFC 1123 subdomain must consist of lower case alphanumeric characters, '-' or '.', and must start and end with an alphanumeric character (e.g. 'example.com', regex used for validation is '[a-z0-9]([-a-z0-9]*[a-z0-9])?(\.[a-z0-9]([-a-z0-9]*[a-z0-9])?)*')
                spec.rules[0].http.paths: Required value
                spec.rules[0].host: Invalid value: "10.0.0.1": must be a DNS name, not an IP address
                spec.rules[1].host: Invalid value: "*.*.com": a wildcard DNS-1123 subdomain must start with '*.', followed by a valid DNS subdomain, which must consist of lower case alphanumeric characters, '-' or '.' and end with an alphanumeric character (e.g. '*.example.com', regex used for validation is '\*\.[a-z0-9]([-a-z0-9]*[a-z0-9])?(\.[a-z0-9]([-a-z0-9]*[a-z0-9])?)*')
                spec.rules[1].http.paths[0].pathType: Required value: pathType must be specified
                spec.rules[1].http.paths[1].path: Invalid value: "a//b/..": must be an absolute path
                spec.rules[1].http.paths[1].path: Invalid value: "a//b/..": must not contain '//'
                spec.rules[1].http.paths[1].path: Invalid value: "a//b/..": cannot end with '/..'
                spec.rules[1].http.paths[1].backend.service.name: Invalid value: "Shop": a lowercase RFC 1123 label must consist of lower case alphanumeric characters or '-', and must start and end with an alphanumeric character (e.g. 'my-name',  or '123-abc', regex used for validation is '[a-z0-9]([-a-z0-9]*[a-z0-9])?')
                spec.rules[1].http.paths[1].backend: Required value: port name or number is required
                spec.rules[1].http.paths[2].path: Invalid value: "x": must be an absolute path
                spec.rules[1].http.paths[2].backend: Invalid value: "": cannot set both port name & port number
                spec.rules[1].http.paths[3].pathType: Unsupported value: "Regex": supported values: "Exact", "ImplementationSpecific", "Prefix"
                spec.rules[1].http.paths[3].backend.resource.name: Required value
                spec.rules[1].http.paths[4].backend: Invalid value: "": resource or service backend is required
                spec.tls[0].hosts[0]: Invalid value: "Shop": a lowercase RFC 1123 subdomain must consist of lower case alphanumeric characters, '-' or '.', and must start and end with an alphanumeric character (e.g. 'example.com', regex used for validation is '[a-z0-9]([-a-z0-9]*[a-z0-9])?(\.[a-z0-9]([-a-z0-9]*[a-z0-9])?)*')
                ---
                spec.defaultBackend.service.port.number: Invalid value: 70000: must be between 1 and 65535, inclusive
                annotations.kubernetes.io/ingress.class: Invalid value: "nginx": must match `ingressClassName` when both are specified
            "#]],
        );
    }

    #[test]
    fn an_ingress_class_names_its_controller_for_good() {
        let parameters =
            &objects(&IngressClasses, "spec: {controller: example.com/x, parameters: {kind: Config, name: a}}")[0];
        assert_eq!(parameters.spec.clone().unwrap().parameters.unwrap().scope.as_deref(), Some("Cluster"));
        check(
            &IngressClasses,
            "
            spec: {controller: example.com/x}
            ---
            spec: {}
            ---
            spec: {controller: nginx, parameters: {scope: Namespace}}
            ---
            spec: {controller: Example/a b, parameters: {apiGroup: '', kind: a/b, name: x, namespace: z}}
            ",
            expect![[r#"
                ---
                spec.controller: Required value
                ---
                spec.parameters.kind: Required value
                spec.parameters.name: Required value
                spec.controller: Invalid value: "nginx": must be a domain-prefixed path (such as "acme.io/foo")
                spec.parameters.namespace: Required value: `parameters.scope` is set to 'Namespace'
                ---
                spec.parameters.apiGroup: Invalid value: "": a lowercase RFC 1123 subdomain must consist of lower case alphanumeric characters, '-' or '.', and must start and end with an alphanumeric character (e.g. 'example.com', regex used for validation is '[a-z0-9]([-a-z0-9]*[a-z0-9])?(\.[a-z0-9]([-a-z0-9]*[a-z0-9])?)*')
                spec.parameters.kind: Invalid value: "a/b": may not contain '/'
                spec.controller: Invalid value: "Example": a lowercase RFC 1123 subdomain must consist of lower case alphanumeric characters, '-' or '.', and must start and end with an alphanumeric character (e.g. 'example.com', regex used for validation is '[a-z0-9]([-a-z0-9]*[a-z0-9])?(\.[a-z0-9]([-a-z0-9]*[a-z0-9])?)*')
                spec.controller: Invalid value: "a b": Invalid path (regex used for validation is '[A-Za-z0-9/\-._~%!$&'()*+,;=:]+')
                spec.parameters.namespace: Forbidden: `parameters.scope` is set to 'Cluster'
            "#]],
        );
        check_updates(
            &IngressClasses,
            "
            spec: {controller: example.com/x}
            ---
            spec: {controller: example.com/y}
            ",
            expect![[r#"
                spec.controller: Invalid value: "example.com/y": field is immutable
            "#]],
        );
    }
}
