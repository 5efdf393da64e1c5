//! Which flow schema a request belongs to, and which flow of it. Pure.

use apiserver_request::RequestContext;
use proto::k8s::flowcontrol::v1::{
    FlowSchema, NonResourcePolicyRule, PolicyRulesWithSubjects, ResourcePolicyRule, Subject,
};
use sha2::{Digest, Sha256};

use crate::request_info::RequestInfo;

const ALL: &str = "*";
const SERVICE_ACCOUNT: &str = "system:serviceaccount:";

/// Whether a flow schema covers a request of this user.
pub(super) fn matches(schema: &FlowSchema, user: &RequestContext, request: &RequestInfo) -> bool {
    schema.spec.as_ref().is_some_and(|spec| spec.rules.iter().any(|rule| is_covered(rule, user, request)))
}

fn is_covered(rule: &PolicyRulesWithSubjects, user: &RequestContext, request: &RequestInfo) -> bool {
    rule.subjects.iter().any(|subject| is_subject(subject, user))
        && if request.is_resource {
            rule.resource_rules.iter().any(|rule| covers_resource(rule, request))
        } else {
            rule.non_resource_rules.iter().any(|rule| covers_path(rule, request))
        }
}

fn is_subject(subject: &Subject, user: &RequestContext) -> bool {
    let is_named = |name: &str, value: &str| name == ALL || name == value;
    match subject.kind.as_str() {
        "User" => subject.user.as_ref().is_some_and(|subject| is_named(&subject.name, &user.user)),
        "Group" => {
            subject.group.as_ref().is_some_and(|subject| subject.name == ALL || user.groups.contains(&subject.name))
        }
        "ServiceAccount" => {
            let account = user.user.strip_prefix(SERVICE_ACCOUNT).and_then(|account| account.split_once(':'));
            let subject = subject.service_account.as_ref();
            account.zip(subject).is_some_and(|((namespace, name), subject)| {
                subject.namespace == namespace && is_named(&subject.name, name)
            })
        }
        _ => false,
    }
}

fn has(values: &[String], value: &str) -> bool {
    values.iter().any(|found| found == ALL || found == value)
}

fn covers_resource(rule: &ResourcePolicyRule, request: &RequestInfo) -> bool {
    let is_resource = |found: &String| match found.split_once('/') {
        Some((resource, subresource)) => resource == request.resource && subresource == request.subresource,
        None => found == ALL || (request.subresource.is_empty() && *found == request.resource),
    };
    has(&rule.verbs, &request.verb)
        && has(&rule.api_groups, &request.group)
        && rule.resources.iter().any(is_resource)
        && if request.namespace.is_empty() { rule.cluster_scope } else { has(&rule.namespaces, &request.namespace) }
}

/// A path covers those below it, too.
fn covers_path(rule: &NonResourcePolicyRule, request: &RequestInfo) -> bool {
    let is_below = |path: &String| {
        let rest = request.path.strip_prefix(path.trim_end_matches('*').trim_end_matches('/'));
        path == ALL || *path == request.path || rest.is_some_and(|rest| rest.starts_with('/'))
    };
    has(&rule.verbs, &request.verb) && rule.non_resource_urls.iter().any(is_below)
}

/// The hash of a request's flow: all requests of a schema, or those of one user or namespace.
pub(super) fn flow(schema: &FlowSchema, user: &RequestContext, request: &RequestInfo) -> u64 {
    let method = schema.spec.as_ref().and_then(|spec| spec.distinguisher_method.as_ref());
    let distinguisher = match method.map(|method| method.r#type.as_str()) {
        Some("ByUser") => user.user.as_str(),
        Some("ByNamespace") => request.namespace.as_str(),
        _ => "",
    };
    let name = schema.metadata.as_ref().map_or("", |meta| meta.name.as_str());
    let hash = Sha256::new().chain_update(name).chain_update(b"\0").chain_update(distinguisher).finalize();
    let first: [u8; 8] = hash[..8].try_into().expect("SHA-256 has 32 bytes");
    u64::from_le_bytes(first)
}

#[cfg(test)]
mod tests {
    use apiserver_kinds::flow_defaults;
    use expect_test::expect;
    use proto::Kind;

    use super::*;
    use crate::flow_control::configuration::sorted;

    #[test]
    fn requests_find_their_default_schema() {
        let schemas = sorted(flow_defaults::flow_schemas());
        let group = |name: &str| vec![name.to_owned(), "system:authenticated".to_owned()];
        let of = |user: &str, groups: Vec<String>, method: &str, uri: &str| {
            let context = RequestContext { user: user.to_owned(), groups, ..Default::default() };
            let request = RequestInfo::of_rest(&method.parse().unwrap(), &uri.parse().unwrap());
            let found = schemas.iter().find(|schema| matches(schema, &context, &request)).unwrap();
            let level = found.spec.as_ref().unwrap().priority_level_configuration.as_ref().unwrap();
            format!("{user} {method} {uri}: {} -> {}\n", found.meta().name, level.name)
        };
        let node = || group("system:nodes");
        let accounts = || group("system:serviceaccounts");
        let lease = "/apis/coordination.k8s.io/v1/namespaces/kube-node-lease/leases/n1";
        let shown = [
            of("admin", group("system:masters"), "GET", "/api/v1/pods"),
            of("system:node:n1", node(), "PUT", lease),
            of("system:node:n1", node(), "PATCH", "/api/v1/nodes/n1/status"),
            of("system:node:n1", node(), "PATCH", "/api/v1/namespaces/a/pods/web/status"),
            of("system:kube-scheduler", group("x"), "PUT", lease),
            of("system:kube-scheduler", group("x"), "GET", "/api/v1/pods"),
            of("system:serviceaccount:kube-system:dns", accounts(), "GET", "/api/v1/pods"),
            of("system:serviceaccount:shop:web", accounts(), "GET", "/api/v1/pods"),
            of("jane", group("devs"), "GET", "/livez/ping"),
            of("jane", group("devs"), "GET", "/version"),
        ];
        expect![[r#"
            admin GET /api/v1/pods: exempt -> exempt
            system:node:n1 PUT /apis/coordination.k8s.io/v1/namespaces/kube-node-lease/leases/n1: system-node-high -> node-high
            system:node:n1 PATCH /api/v1/nodes/n1/status: system-node-high -> node-high
            system:node:n1 PATCH /api/v1/namespaces/a/pods/web/status: system-nodes -> system
            system:kube-scheduler PUT /apis/coordination.k8s.io/v1/namespaces/kube-node-lease/leases/n1: system-leader-election -> leader-election
            system:kube-scheduler GET /api/v1/pods: kube-scheduler -> workload-high
            system:serviceaccount:kube-system:dns GET /api/v1/pods: kube-system-service-accounts -> workload-high
            system:serviceaccount:shop:web GET /api/v1/pods: service-accounts -> workload-low
            jane GET /livez/ping: probes -> exempt
            jane GET /version: global-default -> global-default
        "#]]
        .assert_eq(&shown.concat());
    }

    #[test]
    fn flows_are_told_apart_as_the_schema_says() {
        let user = |name: &str| RequestContext { user: name.to_owned(), ..Default::default() };
        let request = |namespace: &str| RequestInfo { namespace: namespace.to_owned(), ..Default::default() };
        let schemas = flow_defaults::flow_schemas();
        let find = |name: &str| schemas.iter().find(|schema| schema.meta().name == name).unwrap();
        let (by_user, by_namespace, as_one) = (find("global-default"), find("kube-scheduler"), find("exempt"));
        let differ = |schema, one: (&str, &str), other: (&str, &str)| {
            flow(schema, &user(one.0), &request(one.1)) != flow(schema, &user(other.0), &request(other.1))
        };
        assert!(differ(by_user, ("a", "x"), ("b", "x")) && !differ(by_user, ("a", "x"), ("a", "y")));
        assert!(!differ(by_namespace, ("a", "x"), ("b", "x")) && differ(by_namespace, ("a", "x"), ("a", "y")));
        assert!(!differ(as_one, ("a", "x"), ("b", "y")));
    }
}
