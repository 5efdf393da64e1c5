//! Request bodies from `bodies.json`, filled in as text so that the client uses little CPU time.
//!
//! `%NAME%` is a placeholder within a string, and `"<%NAME%>"` is one for JSON text.

use std::{
    collections::BTreeMap,
    fmt::{Display, Write as _},
    sync::LazyLock,
};

use serde_json::{Value, json};

pub type Placeholders<'a> = [(&'a str, &'a dyn Display)];

static BODIES: LazyLock<BTreeMap<String, String>> = LazyLock::new(|| {
    let bodies: BTreeMap<String, Value> = serde_json::from_str(include_str!("bodies.json")).unwrap();
    bodies.into_iter().map(|(name, body)| (name, body.to_string().replace("\"<%", "%").replace("%>\"", "%"))).collect()
});

pub fn body(name: &str, values: &Placeholders<'_>) -> String {
    fill(&BODIES[name], values)
}

pub fn fill(text: &str, values: &Placeholders<'_>) -> String {
    let mut filled = String::with_capacity(2 * text.len());
    for (index, part) in text.split('%').enumerate() {
        if index.is_multiple_of(2) {
            filled.push_str(part);
        } else {
            let Some((_, value)) = values.iter().find(|(name, _)| *name == part) else { panic!("{part} has no value") };
            write!(filled, "{value}").unwrap();
        }
    }
    filled
}

/// Applications differ in their environment, their number of containers and their scheduling constraints.
pub fn pod_template(app: usize, revision: usize) -> Value {
    let mut template: Value = body("template", &[("APP", &app), ("REVISION", &revision)]).parse().unwrap();
    let spec = template["spec"].as_object_mut().unwrap();
    for (field, every) in [("affinity", 3), ("topologySpreadConstraints", 5), ("tolerations", 7)] {
        if !app.is_multiple_of(every) {
            spec.remove(field);
        }
    }
    let containers = spec["containers"].as_array_mut().unwrap();
    containers.truncate(1 + app % 2);
    let variable = |number: usize| json!({"name": format!("APP_{app}_OPTION_{number}"), "value": number.to_string()});
    containers[0]["env"].as_array_mut().unwrap().extend((0..4 + app % 13).map(variable));
    template
}

pub fn now() -> String {
    format!("{:.0}", jiff::Timestamp::now())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn placeholders_are_replaced_in_strings_and_as_json() {
        let text =
            body("deployment", &[("APP", &3), ("REVISION", &2), ("REPLICAS", &5), ("TEMPLATE", &pod_template(3, 2))]);
        let deployment: Value = text.parse().unwrap();
        assert_eq!(deployment["spec"]["replicas"], 5);
        assert_eq!(deployment["spec"]["template"]["spec"]["containers"][0]["image"], "registry.example/app-3:1.2");
    }
}
