//! What shapes the API itself: webhooks, admission policies, other API servers, and how requests share the server.

use objects::condition;
use prost::Message;
use proto::{
    Kind,
    k8s::{
        admissionregistration::v1::{
            MutatingAdmissionPolicy, MutatingAdmissionPolicyBinding, MutatingWebhookConfiguration, ParamKind, ParamRef,
            ValidatingAdmissionPolicy, ValidatingAdmissionPolicyBinding, ValidatingWebhookConfiguration,
        },
        apiregistration::v1::ApiService,
        flowcontrol::v1::{FlowSchema, PriorityLevelConfiguration},
        meta::v1::ObjectMeta,
        storagemigration::v1::StorageVersionMigration,
    },
};

use super::{AGE, Cell, Column, NAME, NAME_AND_AGE, Printer, Row, age, text, workloads::labels};

/// The printer of a kind of `admissionregistration.k8s.io`.
pub fn admission(kind: &str) -> &'static Printer {
    match kind {
        "MutatingAdmissionPolicy" => &MUTATING_POLICIES,
        "MutatingAdmissionPolicyBinding" => &MUTATING_POLICY_BINDINGS,
        "MutatingWebhookConfiguration" => &MUTATING_WEBHOOKS,
        "ValidatingAdmissionPolicy" => &VALIDATING_POLICIES,
        "ValidatingAdmissionPolicyBinding" => &VALIDATING_POLICY_BINDINGS,
        "ValidatingWebhookConfiguration" => &VALIDATING_WEBHOOKS,
        _ => &NAME_AND_AGE,
    }
}

const WEBHOOK_COLUMNS: &[Column] = &[NAME, Column::integer("Webhooks", "The number of webhooks."), AGE];
const BINDING_COLUMNS: &[Column] = &[
    NAME,
    Column::text("PolicyName", "The policy that this binding applies."),
    Column::text("ParamRef", "The parameters of the policy."),
    AGE,
];
const PARAM_KIND: Column = Column::text("ParamKind", "The kind of the policy's parameters.");

static MUTATING_WEBHOOKS: Printer =
    printer!(WEBHOOK_COLUMNS, MutatingWebhookConfiguration, |hooks: &MutatingWebhookConfiguration, now| {
        counted(hooks.meta(), hooks.webhooks.len(), now)
    });
static VALIDATING_WEBHOOKS: Printer =
    printer!(WEBHOOK_COLUMNS, ValidatingWebhookConfiguration, |hooks: &ValidatingWebhookConfiguration, now| {
        counted(hooks.meta(), hooks.webhooks.len(), now)
    });

fn counted(meta: &ObjectMeta, count: usize, now: i64) -> Row {
    Row::of([text(&meta.name), (count as i64).into(), age(meta.creation_timestamp.as_ref(), now).into()])
}

static MUTATING_POLICIES: Printer = printer!(
    &[NAME, Column::integer("Mutations", "The number of mutations."), PARAM_KIND, AGE],
    MutatingAdmissionPolicy,
    |policy: &MutatingAdmissionPolicy, now| {
        let spec = policy.spec.clone().unwrap_or_default();
        policy_row(policy.meta(), spec.mutations.len(), spec.param_kind.as_ref(), now)
    }
);
static VALIDATING_POLICIES: Printer = printer!(
    &[NAME, Column::integer("Validations", "The number of rules."), PARAM_KIND, AGE],
    ValidatingAdmissionPolicy,
    |policy: &ValidatingAdmissionPolicy, now| {
        let spec = policy.spec.clone().unwrap_or_default();
        policy_row(policy.meta(), spec.validations.len(), spec.param_kind.as_ref(), now)
    }
);

fn policy_row(meta: &ObjectMeta, count: usize, params: Option<&ParamKind>, now: i64) -> Row {
    let params = params.map(|params| format!("{}/{}", params.api_version, params.kind));
    let params = params.unwrap_or_else(|| "<unset>".to_owned());
    let age = age(meta.creation_timestamp.as_ref(), now);
    Row::of([text(&meta.name), (count as i64).into(), params.into(), age.into()])
}

static MUTATING_POLICY_BINDINGS: Printer =
    printer!(BINDING_COLUMNS, MutatingAdmissionPolicyBinding, |binding: &MutatingAdmissionPolicyBinding, now| {
        let spec = binding.spec.clone().unwrap_or_default();
        binding_row(binding.meta(), &spec.policy_name, spec.param_ref.as_ref(), now)
    });
static VALIDATING_POLICY_BINDINGS: Printer =
    printer!(BINDING_COLUMNS, ValidatingAdmissionPolicyBinding, |binding: &ValidatingAdmissionPolicyBinding, now| {
        let spec = binding.spec.clone().unwrap_or_default();
        binding_row(binding.meta(), &spec.policy_name, spec.param_ref.as_ref(), now)
    });

fn binding_row(meta: &ObjectMeta, policy: &str, params: Option<&ParamRef>, now: i64) -> Row {
    let params = match params {
        None => "<unset>".to_owned(),
        Some(params) if params.name.is_empty() => labels(params.selector.as_ref()),
        Some(params) if params.namespace.is_empty() => format!("*/{}", params.name),
        Some(params) => format!("{}/{}", params.namespace, params.name),
    };
    Row::of([text(&meta.name), text(policy), params.into(), age(meta.creation_timestamp.as_ref(), now).into()])
}

pub static API_SERVICES: Printer = printer!(
    &[
        NAME,
        Column::text("Service", "The Service for the backing API server, or Local."),
        Column::text("Available", "Whether the backing API server is available."),
        AGE,
    ],
    ApiService,
    |object: &ApiService, now| {
        let service = object.spec.as_ref().and_then(|spec| spec.service.as_ref());
        let service = service.map(|service| format!("{}/{}", service.namespace, service.name));
        let conditions = object.status.as_ref().map_or(&[][..], |status| &status.conditions);
        let available = match condition::find(conditions, condition::AVAILABLE) {
            None => condition::UNKNOWN.to_owned(),
            Some(found) if found.status == condition::TRUE || found.reason.is_empty() => found.status.clone(),
            Some(found) => format!("{} ({})", found.status, found.reason),
        };
        Row::of([
            text(&object.meta().name),
            service.unwrap_or_else(|| "Local".to_owned()).into(),
            available.into(),
            age(object.meta().creation_timestamp.as_ref(), now).into(),
        ])
    }
);

pub static FLOW_SCHEMAS: Printer = printer!(
    &[
        NAME,
        Column::text("PriorityLevel", "The priority level assigned to matching requests."),
        Column::text(
            "MatchingPrecedence",
            "The matching precedence. The matching schema with the lowest value is used."
        ),
        Column::text("DistinguisherMethod", "The method used to divide requests into flows."),
        AGE,
        Column::text("MissingPL", "Whether the priority level is missing."),
    ],
    FlowSchema,
    |schema: &FlowSchema, now| {
        let spec = schema.spec.clone().unwrap_or_default();
        let conditions = schema.status.iter().flat_map(|status| &status.conditions);
        let dangling = conditions.into_iter().find(|condition| condition.r#type == "Dangling");
        Row::of([
            text(&schema.meta().name),
            text(&spec.priority_level_configuration.unwrap_or_default().name),
            i64::from(spec.matching_precedence).into(),
            text(spec.distinguisher_method.as_ref().map_or("<none>", |method| &method.r#type)),
            age(schema.meta().creation_timestamp.as_ref(), now).into(),
            text(dangling.map_or("?", |condition| &condition.status)),
        ])
    }
);

pub static PRIORITY_LEVELS: Printer = printer!(
    &[
        NAME,
        Column::text("Type", "The priority level type: Limited or Exempt (no limits)."),
        Column::text("NominalConcurrencyShares", "The priority level's share of concurrent requests."),
        Column::text("Queues", "The number of queues for waiting requests."),
        Column::text("HandSize", "The number of queues that one flow of requests may use."),
        Column::text("QueueLengthLimit", "The maximum length of a queue."),
        AGE,
    ],
    PriorityLevelConfiguration,
    |level: &PriorityLevelConfiguration, now| {
        let spec = level.spec.clone().unwrap_or_default();
        let queuing = spec.limited.as_ref().and_then(|limited| limited.limit_response.as_ref()?.queuing);
        let number =
            |number: Option<i32>| number.map_or_else(|| text("<none>"), |number| Cell::from(i64::from(number)));
        Row::of([
            text(&level.meta().name),
            text(&spec.r#type),
            number(spec.limited.as_ref().map(|limited| limited.nominal_concurrency_shares.unwrap_or(0))),
            number(queuing.map(|queuing| queuing.queues)),
            number(queuing.map(|queuing| queuing.hand_size)),
            number(queuing.map(|queuing| queuing.queue_length_limit)),
            age(level.meta().creation_timestamp.as_ref(), now).into(),
        ])
    }
);

/// Of both versions, which have the same fields.
pub static STORAGE_MIGRATIONS: Printer = printer!(
    &[
        Column::text("Name", NAME.description),
        Column::text("Resource", "The resource whose objects are being migrated."),
        Column::text("Status", "The migration status: Running, Succeeded or Failed."),
    ],
    StorageVersionMigration,
    |migration: &StorageVersionMigration, _now| {
        let named = migration.spec.clone().and_then(|spec| spec.resource).unwrap_or_default();
        let resource =
            if named.group.is_empty() { named.resource } else { format!("{}.{}", named.resource, named.group) };
        let conditions = migration.status.as_ref().map_or(&[][..], |status| &status.conditions);
        let last = conditions.iter().rfind(|condition| {
            condition.status == condition::TRUE
                && matches!(condition.r#type.as_str(), condition::RUNNING | condition::SUCCEEDED | condition::FAILED)
        });
        let status = text(last.map_or(condition::UNKNOWN, |condition| &condition.r#type));
        Row::of([text(&migration.meta().name), resource.into(), status])
    }
);

#[cfg(test)]
mod tests {
    use expect_test::expect;

    use super::super::show::rows;

    #[test]
    fn webhooks_and_policies_are_counted() {
        rows(
            "
            apiVersion: admissionregistration.k8s.io/v1
            kind: ValidatingWebhookConfiguration
            metadata: {name: checks}
            webhooks: [{name: a}, {name: b}]
            ---
            apiVersion: admissionregistration.k8s.io/v1
            kind: ValidatingAdmissionPolicy
            metadata: {name: replicas}
            spec: {paramKind: {apiVersion: v1, kind: ConfigMap}, validations: [{expression: 'true'}]}
            ---
            apiVersion: admissionregistration.k8s.io/v1
            kind: ValidatingAdmissionPolicyBinding
            metadata: {name: replicas}
            spec: {policyName: replicas, paramRef: {name: limits}}
            ",
            &expect![[r#"
                Name      checks
                Webhooks  2
                Age       <unknown>
                ---
                Name         replicas
                Validations  1
                ParamKind    v1/ConfigMap
                Age          <unknown>
                ---
                Name        replicas
                PolicyName  replicas
                ParamRef    */limits
                Age         <unknown>
            "#]],
        );
    }

    #[test]
    fn a_group_of_another_server_shows_its_service_and_why_it_is_missing() {
        rows(
            "
            apiVersion: apiregistration.k8s.io/v1
            kind: APIService
            metadata: {name: v1.apps}
            status: {conditions: [{type: Available, status: 'True', reason: Local}]}
            ---
            apiVersion: apiregistration.k8s.io/v1
            kind: APIService
            metadata: {name: v1beta1.metrics.k8s.io}
            spec: {service: {namespace: kube-system, name: metrics-server}}
            status: {conditions: [{type: Available, status: 'False', reason: MissingEndpoints}]}
            ",
            &expect![[r#"
                Name       v1.apps
                Service    Local
                Available  True
                Age        <unknown>
                ---
                Name       v1beta1.metrics.k8s.io
                Service    kube-system/metrics-server
                Available  False (MissingEndpoints)
                Age        <unknown>
            "#]],
        );
    }

    #[test]
    fn a_priority_level_shows_its_queues() {
        rows(
            "
            apiVersion: flowcontrol.apiserver.k8s.io/v1
            kind: PriorityLevelConfiguration
            metadata: {name: batch}
            spec:
              type: Limited
              limited:
                nominalConcurrencyShares: 5
                limitResponse: {type: Queue, queuing: {queues: 64, handSize: 8, queueLengthLimit: 50}}
            ---
            apiVersion: flowcontrol.apiserver.k8s.io/v1
            kind: PriorityLevelConfiguration
            metadata: {name: exempt}
            spec: {type: Exempt}
            ---
            apiVersion: flowcontrol.apiserver.k8s.io/v1
            kind: FlowSchema
            metadata: {name: batch}
            spec: {priorityLevelConfiguration: {name: batch}, matchingPrecedence: 500}
            ",
            &expect![[r#"
                Name                      batch
                Type                      Limited
                NominalConcurrencyShares  5
                Queues                    64
                HandSize                  8
                QueueLengthLimit          50
                Age                       <unknown>
                ---
                Name                      exempt
                Type                      Exempt
                NominalConcurrencyShares  <none>
                Queues                    <none>
                HandSize                  <none>
                QueueLengthLimit          <none>
                Age                       <unknown>
                ---
                Name                 batch
                PriorityLevel        batch
                MatchingPrecedence   500
                DistinguisherMethod  <none>
                Age                  <unknown>
                MissingPL            ?
            "#]],
        );
    }
}
