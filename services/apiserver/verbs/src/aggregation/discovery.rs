//! Adds the groups of aggregated API servers to this server's discovery documents, and orders all groups by their priorities.

use std::{cmp::Reverse, sync::Arc};

use apiserver_kinds::custom::version_order;
use serde_json::{Map, Value, json};

use super::{AggregatedApi, Aggregation, OWN_GROUP, documents::OpenApiPart, priorities::priorities};

/// The priorities of groups that no APIService orders: behind all others.
const LAST: (i32, i32) = (0, 0);

/// The form of a discovery document.
#[derive(Clone, Copy, PartialEq)]
pub enum Form {
    /// `APIGroupList`
    Legacy,
    /// `APIGroupDiscoveryList`
    Aggregated,
}

impl Form {
    /// Where a group has its name.
    fn name(self, group: &Value) -> &str {
        let name = if self == Self::Legacy { &group["name"] } else { &group["metadata"]["name"] };
        name.as_str().unwrap_or_default()
    }

    fn group(self, name: &str) -> Value {
        match self {
            Self::Legacy => json!({ "name": name, "preferredVersion": null, "versions": [] }),
            Self::Aggregated => json!({ "metadata": { "name": name }, "versions": [] }),
        }
    }

    fn version(self, api: &AggregatedApi) -> Value {
        let (group, version) = (&api.spec.group, &api.spec.version);
        if self == Self::Legacy {
            return json!({ "groupVersion": format!("{group}/{version}"), "version": version });
        }
        let documents = api.documents();
        let mut entry = json!({ "version": version });
        if let Some(resources) = documents.resources {
            entry["resources"] = (*resources).clone();
        }
        entry["freshness"] = if documents.is_current { "Current" } else { "Stale" }.into();
        entry
    }
}

impl Aggregation {
    /// Completes the groups of a document: what `/apis` lists.
    pub fn merge_groups(&self, groups: &mut Vec<Value>, form: Form) {
        merge(groups, &self.apis(), form, |group, version| self.priorities(group, version));
    }

    /// Completes the paths that `/` lists.
    pub fn merge_paths(&self, paths: &mut Vec<Value>) {
        for api in self.apis() {
            paths.extend([Value::from(format!("/apis/{}", api.spec.group)), api.path().into()]);
        }
        paths.sort_unstable_by(|a, b| a.as_str().cmp(&b.as_str()));
        paths.dedup();
    }

    /// Completes the documents that `/openapi/v3` lists. A server that has none takes this server's away, too.
    pub fn merge_openapi(&self, documents: &mut Map<String, Value>) {
        for api in self.apis() {
            let path = api.path().trim_start_matches('/').to_owned();
            match api.documents().openapi_v3 {
                Some(url) => documents.insert(path, json!({ "serverRelativeURL": url })),
                None => documents.remove(&path),
            };
        }
    }

    /// What OpenAPI v2 has of the other servers.
    pub fn openapi_v2(&self) -> Vec<Arc<OpenApiPart>> {
        self.apis().iter().filter_map(|api| api.documents().openapi_v2).collect()
    }

    fn priorities(&self, group: &str, version: &str) -> (i32, i32) {
        let service = self.service(&format!("{version}.{group}"));
        let spec = service.as_ref().and_then(|service| service.spec.as_ref());
        let own = spec.map(|spec| (spec.group_priority_minimum, spec.version_priority));
        own.or_else(|| priorities(group, version)).unwrap_or(LAST)
    }
}

fn merge(
    groups: &mut Vec<Value>,
    apis: &[Arc<AggregatedApi>],
    form: Form,
    priorities: impl Fn(&str, &str) -> (i32, i32),
) {
    for api in apis {
        let (group, version) = (&api.spec.group, &api.spec.version);
        let at = groups.iter().position(|known| form.name(known) == group).unwrap_or_else(|| {
            groups.push(form.group(group));
            groups.len() - 1
        });
        if let Some(versions) = groups[at]["versions"].as_array_mut() {
            // The other server takes the place of this one.
            versions.retain(|known| known["version"] != version.as_str());
            versions.push(form.version(api));
        }
    }
    let version_of = |entry: &Value| entry["version"].as_str().unwrap_or_default().to_owned();
    for group in groups.iter_mut() {
        let name = form.name(group).to_owned();
        let Some(versions) = group["versions"].as_array_mut() else { continue };
        versions.sort_by(|a, b| {
            let (a, b) = (version_of(a), version_of(b));
            let key = |version: &str| Reverse(priorities(&name, version).1);
            key(&a).cmp(&key(&b)).then_with(|| version_order(&a).cmp(&version_order(&b)))
        });
        if form == Form::Legacy {
            group["preferredVersion"] = group["versions"][0].clone();
        }
    }
    groups.sort_by_cached_key(|group| {
        let name = form.name(group).to_owned();
        let versions = group["versions"].as_array().into_iter().flatten().map(version_of);
        // The highest priority of a version is that of the group. Equal ones are ordered by the APIService's name.
        let first = versions.map(|version| (Reverse(priorities(&name, &version).0), format!("{version}.{name}"))).min();
        (name != OWN_GROUP, first)
    });
}

#[cfg(test)]
mod tests {
    use expect_test::expect;
    use proto::k8s::apiregistration::v1::{ApiServiceSpec, ServiceReference};

    use super::*;

    fn aggregated(group: &str, version: &str) -> Arc<AggregatedApi> {
        let service = Some(ServiceReference::default());
        let (group, version) = (group.to_owned(), version.to_owned());
        Arc::new(AggregatedApi::new("", ApiServiceSpec { service, group, version, ..Default::default() }, true))
    }

    fn own(form: Form) -> Vec<Value> {
        let group = |name: &str, versions: &[&str]| {
            let mut group = form.group(name);
            group["versions"] = versions.iter().map(|version| json!({ "version": version })).collect();
            group
        };
        vec![group("metrics.k8s.io", &["v1beta1"]), group("apps", &["v1"]), group(OWN_GROUP, &["v1"])]
    }

    #[test]
    fn groups_of_other_servers_are_listed_in_the_order_of_their_priorities() {
        let apis = [
            aggregated("metrics.k8s.io", "v1beta1"),
            aggregated("ships.org", "v1beta1"),
            aggregated("ships.org", "v1"),
        ];
        let priority = |group: &str, _: &str| match group {
            "ships.org" => (20_000, 10),
            "apps" => (17_800, 15),
            _ => LAST,
        };
        let mut groups = own(Form::Legacy);
        merge(&mut groups, &apis, Form::Legacy, priority);
        let lines: Vec<String> = groups.iter().map(Value::to_string).collect();
        expect![[r#"
            {"name":"apiregistration.k8s.io","preferredVersion":{"version":"v1"},"versions":[{"version":"v1"}]}
            {"name":"ships.org","preferredVersion":{"groupVersion":"ships.org/v1","version":"v1"},"versions":[{"groupVersion":"ships.org/v1","version":"v1"},{"groupVersion":"ships.org/v1beta1","version":"v1beta1"}]}
            {"name":"apps","preferredVersion":{"version":"v1"},"versions":[{"version":"v1"}]}
            {"name":"metrics.k8s.io","preferredVersion":{"groupVersion":"metrics.k8s.io/v1beta1","version":"v1beta1"},"versions":[{"groupVersion":"metrics.k8s.io/v1beta1","version":"v1beta1"}]}"#]]
        .assert_eq(&lines.join("\n"));
    }

    #[test]
    fn a_server_that_does_not_answer_has_a_stale_version() {
        let api = aggregated("ships.org", "v1");
        let version = |form: Form| {
            let mut groups = Vec::new();
            merge(&mut groups, std::slice::from_ref(&api), form, |_, _| LAST);
            groups[0]["versions"][0].to_string()
        };
        assert_eq!(version(Form::Aggregated), r#"{"version":"v1","freshness":"Stale"}"#);
        let resources = Some(Arc::new(json!([{ "resource": "ships" }])));
        *api.documents.write() = super::super::Documents { resources, is_current: true, ..Default::default() };
        let current = r#"{"version":"v1","resources":[{"resource":"ships"}],"freshness":"Current"}"#;
        assert_eq!(version(Form::Aggregated), current);
    }
}
