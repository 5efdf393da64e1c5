//! The flow schemas and priority levels that every cluster has, with Kubernetes' names and numbers.

use proto::{
    Kind,
    k8s::flowcontrol::v1::{
        ExemptPriorityLevelConfiguration, FlowDistinguisherMethod, FlowSchema, FlowSchemaSpec, GroupSubject,
        LimitResponse, LimitedPriorityLevelConfiguration, NonResourcePolicyRule, PolicyRulesWithSubjects,
        PriorityLevelConfiguration, PriorityLevelConfigurationReference, PriorityLevelConfigurationSpec,
        QueuingConfiguration, ResourcePolicyRule, ServiceAccountSubject, Subject, UserSubject,
    },
};

/// Users set it to "false" on a default that they change.
pub const AUTO_UPDATE: &str = "apf.kubernetes.io/autoupdate-spec";
/// These follow the defaults whatever their annotation says.
pub const MANDATORY: [&str; 2] = ["exempt", "catch-all"];
const CONTROLLER_MANAGER: &str = "system:kube-controller-manager";
const SCHEDULER: &str = "system:kube-scheduler";
const EVERYBODY: [&str; 2] = ["system:unauthenticated", "system:authenticated"];

/// What the rules of a default schema cover.
enum Covers<'a> {
    Everything,
    Resources(Vec<ResourcePolicyRule>),
    Paths(&'a [&'a str]),
}

pub fn priority_levels() -> Vec<PriorityLevelConfiguration> {
    vec![
        level(
            "exempt",
            PriorityLevelConfigurationSpec {
                r#type: "Exempt".to_owned(),
                limited: None,
                exempt: Some(ExemptPriorityLevelConfiguration {
                    nominal_concurrency_shares: Some(0),
                    lendable_percent: Some(0),
                }),
            },
        ),
        limited("catch-all", 5, 0, None),
        limited("system", 30, 33, Some((64, 6))),
        limited("node-high", 40, 25, Some((64, 6))),
        limited("leader-election", 10, 0, Some((16, 4))),
        limited("workload-high", 40, 50, Some((128, 6))),
        limited("workload-low", 100, 90, Some((128, 6))),
        limited("global-default", 20, 50, Some((128, 6))),
    ]
}

/// `queues`: their number, and those of one flow; without any, requests beyond the limit are rejected.
fn limited(name: &str, shares: i32, lendable: i32, queues: Option<(i32, i32)>) -> PriorityLevelConfiguration {
    let queuing = queues.map(|(queues, hand_size)| QueuingConfiguration { queues, hand_size, queue_length_limit: 50 });
    let response = if queuing.is_some() { "Queue" } else { "Reject" };
    let limited = LimitedPriorityLevelConfiguration {
        nominal_concurrency_shares: Some(shares),
        lendable_percent: Some(lendable),
        borrowing_limit_percent: None,
        limit_response: Some(LimitResponse { r#type: response.to_owned(), queuing }),
    };
    level(name, PriorityLevelConfigurationSpec { r#type: "Limited".to_owned(), limited: Some(limited), exempt: None })
}

fn level(name: &str, spec: PriorityLevelConfigurationSpec) -> PriorityLevelConfiguration {
    let mut level = PriorityLevelConfiguration { spec: Some(spec), ..Default::default() };
    name_default(&mut level, name);
    level
}

fn name_default(object: &mut impl Kind, name: &str) {
    let meta = object.meta_mut();
    meta.name = name.to_owned();
    meta.annotations.insert(AUTO_UPDATE.to_owned(), "true".to_owned());
}

pub fn flow_schemas() -> Vec<FlowSchema> {
    let all = ["*"];
    let leases = |verbs: &[&str]| resources(verbs, "coordination.k8s.io", &["leases"], false);
    let nodes = resources(&all, "", &["nodes", "nodes/status"], true);
    let system_accounts = || vec![service_account("kube-system")];
    let components = [users(&[CONTROLLER_MANAGER, SCHEDULER]), system_accounts()].concat();
    let leader_election = Covers::Resources(vec![leases(&["get", "create", "update"])]);
    let node_high = Covers::Resources(vec![nodes, leases(&all)]);
    let probes = Covers::Paths(&["/healthz", "/readyz", "/livez"]);
    let everything = || Covers::Everything;
    vec![
        schema("exempt", "exempt", 1, "", groups(&["system:masters"]), everything()),
        schema("probes", "exempt", 2, "", groups(&EVERYBODY), probes),
        schema("system-leader-election", "leader-election", 100, "ByUser", components, leader_election),
        schema("system-node-high", "node-high", 400, "ByUser", groups(&["system:nodes"]), node_high),
        schema("system-nodes", "system", 500, "ByUser", groups(&["system:nodes"]), everything()),
        schema(
            "kube-controller-manager",
            "workload-high",
            800,
            "ByNamespace",
            users(&[CONTROLLER_MANAGER]),
            everything(),
        ),
        schema("kube-scheduler", "workload-high", 800, "ByNamespace", users(&[SCHEDULER]), everything()),
        schema("kube-system-service-accounts", "workload-high", 900, "ByNamespace", system_accounts(), everything()),
        schema("service-accounts", "workload-low", 9000, "ByUser", groups(&["system:serviceaccounts"]), everything()),
        schema("global-default", "global-default", 9900, "ByUser", groups(&EVERYBODY), everything()),
        schema("catch-all", "catch-all", 10000, "ByUser", groups(&EVERYBODY), everything()),
    ]
}

fn schema(
    name: &str,
    level: &str,
    precedence: i32,
    distinguisher: &str,
    subjects: Vec<Subject>,
    covers: Covers<'_>,
) -> FlowSchema {
    let paths =
        |verb: &str, paths: &[&str]| NonResourcePolicyRule { verbs: owned(&[verb]), non_resource_urls: owned(paths) };
    let (resource_rules, non_resource_rules) = match covers {
        Covers::Everything => (vec![resources(&["*"], "*", &["*"], true)], vec![paths("*", &["*"])]),
        Covers::Resources(rules) => (rules, Vec::new()),
        Covers::Paths(covered) => (Vec::new(), vec![paths("get", covered)]),
    };
    let distinguisher = Some(distinguisher).filter(|method| !method.is_empty());
    let spec = FlowSchemaSpec {
        priority_level_configuration: Some(PriorityLevelConfigurationReference { name: level.to_owned() }),
        matching_precedence: precedence,
        distinguisher_method: distinguisher.map(|method| FlowDistinguisherMethod { r#type: method.to_owned() }),
        rules: vec![PolicyRulesWithSubjects { subjects, resource_rules, non_resource_rules }],
    };
    let mut schema = FlowSchema { spec: Some(spec), ..Default::default() };
    name_default(&mut schema, name);
    schema
}

fn owned(texts: &[&str]) -> Vec<String> {
    texts.iter().map(|text| (*text).to_owned()).collect()
}

/// In every namespace.
fn resources(verbs: &[&str], group: &str, plurals: &[&str], cluster_scope: bool) -> ResourcePolicyRule {
    let (verbs, api_groups, resources) = (owned(verbs), owned(&[group]), owned(plurals));
    ResourcePolicyRule { verbs, api_groups, resources, cluster_scope, namespaces: owned(&["*"]) }
}

fn users(names: &[&str]) -> Vec<Subject> {
    let user = |name: &&str| Subject {
        kind: "User".to_owned(),
        user: Some(UserSubject { name: (*name).to_owned() }),
        ..Subject::default()
    };
    names.iter().map(user).collect()
}

fn groups(names: &[&str]) -> Vec<Subject> {
    let group = |name: &&str| Subject {
        kind: "Group".to_owned(),
        group: Some(GroupSubject { name: (*name).to_owned() }),
        ..Subject::default()
    };
    names.iter().map(group).collect()
}

/// All service accounts of a namespace.
fn service_account(namespace: &str) -> Subject {
    let account = ServiceAccountSubject { namespace: namespace.to_owned(), name: "*".to_owned() };
    Subject { kind: "ServiceAccount".to_owned(), service_account: Some(account), ..Subject::default() }
}
