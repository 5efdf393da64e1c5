//! A namespace in full, with its quotas and limits.

use proto::{
    Kind as _,
    k8s::core::v1::{LimitRange, Namespace, ResourceQuota},
};

use super::head_and_labels;
use crate::output::description::Description;

pub fn describe(description: &mut Description, namespace: &Namespace, quotas: &[ResourceQuota], limits: &[LimitRange]) {
    let status = namespace.status.clone().unwrap_or_default();
    head_and_labels(description, namespace.meta());
    description.field(0, "Status", status.phase);
    if !status.conditions.is_empty() {
        description.heading(0, "Conditions");
        description.line(1, ["Type", "Status", "Reason", "Message"]);
        for condition in status.conditions {
            description.line(1, [condition.r#type, condition.status, condition.reason, condition.message]);
        }
    }
    description.line(0, [""]);
    if quotas.is_empty() {
        description.line(0, ["No resource quota."]);
    } else {
        description.line(0, ["Resource Quotas"]);
    }
    for quota in quotas {
        let status = quota.status.clone().unwrap_or_default();
        let hard = if status.hard.is_empty() { quota.spec.clone().unwrap_or_default().hard } else { status.hard };
        description.field(1, "Name", quota.metadata.clone().unwrap_or_default().name);
        description.line(1, ["Resource", "Used", "Hard"]);
        description.line(1, ["--------", "---", "---"]);
        for (name, limit) in hard {
            let used = status.used.get(&name).map_or_else(|| "0".to_owned(), |used| used.string.clone());
            description.line(1, [name, used, limit.string]);
        }
    }
    description.line(0, [""]);
    if limits.is_empty() {
        description.line(0, ["No LimitRange resource."]);
    } else {
        description.line(0, ["Resource Limits"]);
        super::data::limits(description, " ", limits);
    }
}
