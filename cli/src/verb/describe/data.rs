//! ConfigMaps and Secrets in full; of secrets only how long they are. Quotas with what is used, and LimitRanges.

use std::collections::{BTreeMap, BTreeSet};

use objects::{resources::Amount, secret_type};
use proto::{
    Kind as _,
    k8s::{
        core::v1::{ConfigMap, LimitRange, ResourceQuota, Secret},
        resource::Quantity,
    },
};

use super::{head, head_and_labels, or};
use crate::output::description::Description;

pub fn describe_config(description: &mut Description, map: &ConfigMap) {
    head_and_labels(description, map.meta());
    title(description, "Data");
    for (key, text) in &map.data {
        description.line(0, [format!("{key}:")]);
        description.line(0, ["----"]);
        text.lines().for_each(|line| description.line(0, [line]));
        description.line(0, [""]);
    }
    title(description, "BinaryData");
    for (key, bytes) in &map.binary_data {
        description.line(0, [format!("{key}: {} bytes", bytes.len())]);
    }
    description.line(0, [""]);
}

pub fn describe_secret(description: &mut Description, secret: &Secret) {
    head_and_labels(description, secret.meta());
    description.line(0, [""]);
    description.line(0, ["Type:".to_owned(), or(&secret.r#type, secret_type::OPAQUE).to_owned()]);
    title(description, "Data");
    for (key, bytes) in &secret.data {
        description.field(0, key, format!("{} bytes", bytes.len()));
    }
}

pub fn describe_quota(description: &mut Description, quota: &ResourceQuota) {
    let meta = quota.metadata.clone().unwrap_or_default();
    let (spec, status) = (quota.spec.clone().unwrap_or_default(), quota.status.clone().unwrap_or_default());
    description.field(0, "Name", &meta.name);
    description.field(0, "Namespace", &meta.namespace);
    description.field_if(0, "Scopes", &spec.scopes.join(", "));
    description.titles(0, &["Resource", "Used", "Hard"]);
    let used: BTreeMap<_, _> = status.used;
    for (name, hard) in if status.hard.is_empty() { spec.hard } else { status.hard } {
        let used = used.get(&name).map_or_else(|| Amount::default().to_string(), |used| used.string.clone());
        description.line(0, [name, used, hard.string]);
    }
}

pub fn describe_limits(description: &mut Description, range: &LimitRange) {
    head(description, &range.metadata.clone().unwrap_or_default());
    limits(description, "", std::slice::from_ref(range));
}

/// A table of the limits of several LimitRanges, indented by `prefix`.
pub fn limits(description: &mut Description, prefix: &str, ranges: &[LimitRange]) {
    let titles = ["Type", "Resource", "Min", "Max", "Default Request", "Default Limit", "Max Limit/Request Ratio"];
    let indented = |mut cells: [String; 7]| {
        cells[0].insert_str(0, prefix);
        cells
    };
    description.line(0, indented(titles.map(str::to_owned)));
    description.line(0, indented(titles.map(|title| "-".repeat(title.len()))));
    for item in ranges.iter().filter_map(|range| range.spec.as_ref()).flat_map(|spec| &spec.limits) {
        let columns = [&item.min, &item.max, &item.default_request, &item.default, &item.max_limit_request_ratio];
        let resources: BTreeSet<&String> = columns.iter().flat_map(|column| column.keys()).collect();
        for resource in resources {
            let cell = |column: &BTreeMap<String, Quantity>| {
                column.get(resource).map_or_else(|| "-".to_owned(), |amount| amount.string.clone())
            };
            let [min, max, request, limit, ratio] = columns.map(cell);
            let cells = [item.r#type.clone(), resource.clone(), min, max, request, limit, ratio];
            description.line(0, indented(cells));
        }
    }
}

fn title(description: &mut Description, name: &str) {
    description.line(0, [""]);
    description.line(0, [name]);
    description.line(0, ["====".to_owned()]);
}
