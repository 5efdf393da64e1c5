//! Messages with fields of which at most one is set: `x-kubernetes-unions`.

use serde_json::{Map, Value, json};

/// The message without "k8s.api.", the field that says which member is set, and the members.
const UNIONS: &[(&str, Option<&str>, &[&str])] = &[
    ("core.v1.AppArmorProfile", Some("type"), &["localhostProfile"]),
    ("core.v1.PodSchedulingGroup", None, &["podGroupName"]),
    ("core.v1.SeccompProfile", Some("type"), &["localhostProfile"]),
    ("flowcontrol.v1.LimitResponse", Some("type"), &["queuing"]),
    ("flowcontrol.v1.PriorityLevelConfigurationSpec", Some("type"), &["exempt", "limited"]),
    ("flowcontrol.v1.Subject", Some("kind"), &["group", "serviceAccount", "user"]),
];

/// The unions of a message, by its full name.
pub fn of(message: &str) -> Option<Value> {
    let (_, discriminator, members) =
        UNIONS.iter().find(|(name, ..)| *name == message.trim_start_matches("k8s.api."))?;
    let member = |name: &&str| ((*name).to_owned(), Value::from(name[..1].to_ascii_uppercase() + &name[1..]));
    let mut union = json!({ "fields-to-discriminateBy": members.iter().map(member).collect::<Map<_, _>>() });
    if let Some(discriminator) = discriminator {
        union["discriminator"] = (*discriminator).into();
    }
    Some(json!([union]))
}
