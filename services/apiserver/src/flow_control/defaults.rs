//! The flow schemas and priority levels that every cluster has, with Kubernetes' names and numbers. Created at the start,
//! and kept as they are here unless a user takes them over.

use std::{sync::Arc, time::Duration};

use proto::{
    Kind, Resource,
    k8s::flowcontrol::v1::{
        ExemptPriorityLevelConfiguration, FlowDistinguisherMethod, FlowSchema, FlowSchemaCondition, FlowSchemaSpec,
        GroupSubject, LimitResponse, LimitedPriorityLevelConfiguration, NonResourcePolicyRule, PolicyRulesWithSubjects,
        PriorityLevelConfiguration, PriorityLevelConfigurationReference, PriorityLevelConfigurationSpec,
        QueuingConfiguration, ResourcePolicyRule, ServiceAccountSubject, Subject, UserSubject,
    },
};
use tokio::time::Instant;
use tracing::debug;

use super::configuration::level_name;
use crate::{
    bootstrap::ensure,
    handlers::{
        Api,
        guaranteed_update::{UpdateRequest, UpdateScope},
    },
    status_error::{Result, StatusError},
};

/// Users set it to "false" on a default that they change.
const AUTO_UPDATE: &str = "apf.kubernetes.io/autoupdate-spec";
/// These follow the defaults whatever their annotation says.
pub(crate) const MANDATORY: [&str; 2] = ["exempt", "catch-all"];
/// Interval of the comparison with the defaults.
const INTERVAL: Duration = Duration::from_secs(60);
const RETRY: Duration = Duration::from_secs(1);

const CONTROLLER_MANAGER: &str = "system:kube-controller-manager";
const SCHEDULER: &str = "system:kube-scheduler";
const EVERYBODY: [&str; 2] = ["system:unauthenticated", "system:authenticated"];

/// Keeps the default objects, at intervals, and the condition of all schemas, after each change.
pub(crate) async fn run(api: Arc<Api>) {
    let mut due = Instant::now();
    loop {
        let is_due = tokio::select! {
            () = api.shutdown.triggered() => return,
            () = tokio::time::sleep_until(due) => true,
            () = api.flow_control.changed.notified() => false,
        };
        let written = if is_due { reconcile(&api).await } else { set_conditions(&api).await };
        match written {
            Ok(()) if is_due => due = Instant::now() + INTERVAL,
            Ok(()) => {}
            Err(error) => {
                debug!(%error, "cannot write the flow schemas yet, trying again");
                due = Instant::now() + RETRY;
            }
        }
    }
}

async fn reconcile(api: &Api) -> Result<()> {
    let cache = api.admission.cache();
    for mut level in priority_levels() {
        let stored = cache.get::<PriorityLevelConfiguration>("", &level.meta().name);
        // The shares of the level `exempt` are the operator's.
        let shares = stored.as_ref().and_then(|stored| stored.spec.as_ref()?.exempt);
        if let Some(spec) = level.spec.as_mut().filter(|spec| spec.exempt.is_some() && shares.is_some()) {
            spec.exempt = shares;
        }
        if stored.is_none_or(|stored| follows_defaults(&*stored) && stored.spec != level.spec) {
            debug!(name = level.meta().name, "writing a default priority level");
            ensure(api, level, |level, stored| {
                stored.spec.clone_from(&level.spec);
                true
            })
            .await?;
        }
    }
    for schema in flow_schemas() {
        let stored = cache.get::<FlowSchema>("", &schema.meta().name);
        if stored.is_none_or(|stored| follows_defaults(&*stored) && stored.spec != schema.spec) {
            debug!(name = schema.meta().name, "writing a default flow schema");
            ensure(api, schema, |schema, stored| {
                stored.spec.clone_from(&schema.spec);
                true
            })
            .await?;
        }
    }
    set_conditions(api).await
}

async fn set_conditions(api: &Api) -> Result<()> {
    let cache = api.admission.cache();
    for schema in cache.list::<FlowSchema>("") {
        let level = level_name(&schema);
        let condition = dangling(level, cache.get::<PriorityLevelConfiguration>("", level).is_some());
        let is_said = schema.status.iter().flat_map(|status| &status.conditions).any(|found| {
            (&found.r#type, &found.status, &found.message) == (&condition.r#type, &condition.status, &condition.message)
        });
        if !is_said {
            set_condition(api, &schema.meta().name, condition).await?;
        }
    }
    Ok(())
}

fn follows_defaults(stored: &impl Kind) -> bool {
    let meta = stored.meta();
    MANDATORY.contains(&meta.name.as_str()) || meta.annotations.get(AUTO_UPDATE).is_some_and(|value| value == "true")
}

/// Says whether the schema's priority level exists.
fn dangling(level: &str, exists: bool) -> FlowSchemaCondition {
    let (status, reason, end) =
        if exists { ("False", "Found", "and it exists") } else { ("True", "NotFound", "but there is no such object") };
    FlowSchemaCondition {
        r#type: "Dangling".to_owned(),
        status: status.to_owned(),
        reason: reason.to_owned(),
        message: format!("This FlowSchema references the PriorityLevelConfiguration object named {level:?} {end}"),
        last_transition_time: None,
    }
}

async fn set_condition(api: &Api, name: &str, mut condition: FlowSchemaCondition) -> Result<()> {
    condition.last_transition_time = Some(api.now());
    let registered =
        &*api.catalog.find(FlowSchema::GROUP, FlowSchema::PLURAL).ok_or_else(StatusError::unknown_resource)?;
    let request = UpdateRequest { registered, namespace: "", name, scope: UpdateScope::Status, dry_run: false };
    let updated = api.guaranteed_update(request, |old, _| {
        let mut new = old.duplicate();
        if let Some(schema) = new.as_kind_mut::<FlowSchema>() {
            let conditions = &mut schema.status.get_or_insert_default().conditions;
            conditions.retain(|found| found.r#type != condition.r#type);
            conditions.push(condition.clone());
        }
        Ok(new)
    });
    match updated.await {
        Err(error) if error.code() != 404 => Err(error),
        // It was deleted meanwhile.
        _ => Ok(()),
    }
}

pub(crate) fn priority_levels() -> Vec<PriorityLevelConfiguration> {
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

/// What the rules of a default schema cover.
enum Covers<'a> {
    Everything,
    Resources(Vec<ResourcePolicyRule>),
    Paths(&'a [&'a str]),
}

pub(crate) fn flow_schemas() -> Vec<FlowSchema> {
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
