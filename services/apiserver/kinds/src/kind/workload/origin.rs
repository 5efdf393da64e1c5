//! Who set a field of a stored template, as far as managedFields and kubectl's last applied configuration tell.

use std::collections::HashSet;

use model::managed_fields::LAST_APPLIED;
use proto::k8s::meta::v1::{ManagedFieldsEntry, ObjectMeta};
use serde_json::{Map, Value};

/// A field of a pod's spec. Containers are given by name.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(super) enum Field {
    ServiceLinks,
    /// Hardly a manifest has it, so its owner owns the defaults too.
    SchedulerName,
    PullPolicy {
        container: String,
    },
    Request {
        container: String,
        resource: String,
    },
    Limit {
        container: String,
        resource: String,
    },
    HostPort {
        container: String,
        container_port: i64,
    },
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Origin {
    User,
    /// Client-side apply owns it, and its configuration lacks it.
    Default,
    /// It has no owner: a default after server-side apply, or the work of a webhook.
    Unowned,
    /// An update owns it, and updates own the defaults too.
    Unknown,
}

/// What an object's metadata says about the fields of its template.
pub(super) struct Origins {
    /// In the last applied configuration.
    declared: HashSet<Field>,
    managers: Vec<Manager>,
}

struct Manager {
    is_server_side: bool,
    is_client_side: bool,
    fields: HashSet<Field>,
}

impl Origins {
    /// `template` is the path of the template, such as `spec.template`.
    pub fn of(meta: &ObjectMeta, template: &str) -> Self {
        let pointer = format!("/{}/spec", template.replace('.', "/"));
        let fields_of = |object: &Value| object.pointer(&pointer).map(fields).unwrap_or_default();
        let applied = meta.annotations.get(LAST_APPLIED).and_then(|text| serde_json::from_str::<Value>(text).ok());
        let manager = |entry: &ManagedFieldsEntry| {
            let owned = as_object(serde_json::from_slice(&entry.fields_v1.as_ref()?.raw).ok()?);
            Some(Manager {
                is_server_side: entry.operation == "Apply",
                is_client_side: applied.is_some() && !owned["metadata"]["annotations"][LAST_APPLIED].is_null(),
                fields: fields_of(&owned),
            })
        };
        let managers = meta.managed_fields.iter().filter_map(manager).collect();
        Self { declared: applied.as_ref().map(fields_of).unwrap_or_default(), managers }
    }

    /// Whether an applied configuration has the field.
    pub fn is_declared(&self, field: &Field) -> bool {
        self.declared.contains(field) || self.managers.iter().any(|it| it.is_server_side && it.fields.contains(field))
    }

    pub fn origin(&self, field: &Field) -> Origin {
        let owners: Vec<&Manager> = self.managers.iter().filter(|manager| manager.fields.contains(field)).collect();
        if self.declared.contains(field) || owners.iter().any(|owner| owner.has_written(field)) {
            Origin::User
        } else if self.managers.is_empty() || owners.iter().any(|owner| !owner.is_client_side) {
            Origin::Unknown
        } else if owners.is_empty() {
            Origin::Unowned
        } else {
            Origin::Default
        }
    }
}

impl Manager {
    /// Whether a field that it owns cannot be a default.
    fn has_written(&self, field: &Field) -> bool {
        match field.clone() {
            // On their way to server-side apply, kubectl and Helm hand it all fields of their updates.
            _ if self.is_server_side => !self.fields.contains(&Field::SchedulerName),
            // A default comes with the write of its limit.
            Field::Request { container, resource } => {
                !self.is_client_side && !self.fields.contains(&Field::Limit { container, resource })
            }
            _ => false,
        }
    }
}

/// A set of managedFields in the shape of its object, with `{}` for the values.
fn as_object(set: Value) -> Value {
    let Value::Object(set) = set else { return Value::Null };
    let (mut object, mut elements) = (Map::new(), Vec::new());
    for (name, children) in set {
        match (name.split_at_checked(2), as_object(children)) {
            (Some(("f:", name)), value) => {
                object.insert(name.to_owned(), value);
            }
            (Some(("k:", key)), Value::Object(mut element)) => {
                element.extend(serde_json::from_str::<Map<String, Value>>(key).unwrap_or_default());
                elements.push(Value::Object(element));
            }
            _ => {}
        }
    }
    if elements.is_empty() { Value::Object(object) } else { Value::Array(elements) }
}

/// The fields that a pod's spec in JSON has.
fn fields(spec: &Value) -> HashSet<Field> {
    let mut found = HashSet::new();
    for (name, field) in [("enableServiceLinks", Field::ServiceLinks), ("schedulerName", Field::SchedulerName)] {
        found.extend((!spec[name].is_null()).then_some(field));
    }
    for one in elements(&spec["initContainers"]).chain(elements(&spec["containers"])) {
        let container = || one["name"].as_str().unwrap_or_default().to_owned();
        if !one["imagePullPolicy"].is_null() && one["imagePullPolicy"] != "" {
            found.insert(Field::PullPolicy { container: container() });
        }
        let resources = &one["resources"];
        found.extend(names(&resources["requests"]).map(|resource| Field::Request { container: container(), resource }));
        found.extend(names(&resources["limits"]).map(|resource| Field::Limit { container: container(), resource }));
        let ports = elements(&one["ports"]).filter(|port| !port["hostPort"].is_null() && port["hostPort"] != 0);
        let ports = ports.filter_map(|port| port["containerPort"].as_i64());
        found.extend(ports.map(|container_port| Field::HostPort { container: container(), container_port }));
    }
    found
}

fn elements(list: &Value) -> impl Iterator<Item = &Value> {
    list.as_array().into_iter().flatten()
}

fn names(map: &Value) -> impl Iterator<Item = String> {
    map.as_object().into_iter().flatten().filter(|(_, value)| !value.is_null()).map(|(name, _)| name.clone())
}
