//! Which resources the server has: what namespace deletion, garbage collection and quotas go through.
//!
//! The list is replaced when the server has others; see [`crate::discovery`].

use std::{collections::HashMap, sync::Arc};

use parking_lot::RwLock;
use proto::schema::Resource;

/// Events tell of objects but are not their content: they come by the thousand and leave by themselves.
const LEFT_OUT: [(&str, &str); 3] = [("", "events"), ("events.k8s.io", "events"), ("", "namespaces")];

/// Resources that can be watched.
#[derive(Debug, Default)]
pub struct Catalog(RwLock<Arc<Resources>>);

#[derive(Debug, Default)]
struct Resources {
    all: Vec<Resource>,
    /// The place in `all` by apiVersion and kind.
    by_kind: HashMap<(String, String), usize>,
}

impl Catalog {
    /// The watchable ones among all that the server lists.
    pub fn new(resources: Vec<Resource>) -> Self {
        Self(RwLock::new(Arc::new(Resources::new(resources))))
    }

    /// Takes over a newer list of the server.
    pub fn replace(&self, resources: Vec<Resource>) {
        *self.0.write() = Arc::new(Resources::new(resources));
    }

    /// All resources, each in one of its versions.
    pub fn all(&self) -> Vec<Resource> {
        self.0.read().all.clone()
    }

    /// Group and plural of every resource whose objects live in namespaces.
    pub fn namespaced(&self) -> Vec<(String, String)> {
        let resources = self.0.read().clone();
        let namespaced = resources.all.iter().filter(|resource| resource.namespaced);
        namespaced.map(|resource| (resource.group.clone(), resource.plural.clone())).collect()
    }

    pub fn is_namespaced(&self, group: &str, plural: &str) -> bool {
        self.0.read().all.iter().any(|it| it.namespaced && it.group == group && it.plural == plural)
    }

    /// The resource of a kind, in whatever version. As in Kubernetes, kinds may also be written in lowercase.
    pub fn of_group_kind(&self, group: &str, kind: &str) -> Option<Resource> {
        let is_kind = |found: &str| found == kind || found.to_ascii_lowercase() == kind;
        self.0.read().all.iter().find(|resource| resource.group == group && is_kind(&resource.kind)).cloned()
    }

    /// Where the objects of a kind are found.
    pub fn of_kind(&self, api_version: &str, kind: &str) -> Option<Resource> {
        let resources = self.0.read();
        let at = resources.by_kind.get(&(api_version.to_owned(), kind.to_owned()))?;
        resources.all.get(*at).cloned()
    }
}

impl Resources {
    fn new(resources: Vec<Resource>) -> Self {
        let mut found = Self::default();
        let mut places: HashMap<(String, String), usize> = HashMap::new();
        for resource in resources.into_iter().filter(is_watched) {
            // Two versions of one resource are one set of objects.
            let place = places.entry((resource.group.clone(), resource.plural.clone())).or_insert(found.all.len());
            found.by_kind.entry((api_version(&resource), resource.kind.to_ascii_lowercase())).or_insert(*place);
            found.by_kind.insert((api_version(&resource), resource.kind.clone()), *place);
            if *place == found.all.len() {
                found.all.push(resource);
            }
        }
        found
    }
}

/// Whether the controllers follow the metadata of a resource's objects.
pub fn is_watched(resource: &Resource) -> bool {
    resource.verbs.iter().any(|verb| verb == "watch")
        && !LEFT_OUT.contains(&(resource.group.as_str(), resource.plural.as_str()))
}

fn api_version(resource: &Resource) -> String {
    if resource.group.is_empty() {
        resource.version.clone()
    } else {
        format!("{}/{}", resource.group, resource.version)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn versions_of_a_resource_are_one_entry_and_events_none() {
        let resource = |group: &str, version: &str, plural: &str, kind: &str| Resource {
            group: group.into(),
            version: version.into(),
            plural: plural.into(),
            kind: kind.into(),
            namespaced: true,
            verbs: vec!["watch".into()],
            ..Default::default()
        };
        let catalog = Catalog::new(vec![resource("", "v1", "pods", "Pod"), resource("", "v1", "events", "Event")]);
        assert_eq!(catalog.namespaced(), [(String::new(), "pods".to_owned())]);
        let widgets = |version| resource("example.com", version, "widgets", "Widget");
        catalog.replace(vec![widgets("v2"), widgets("v1")]);
        assert_eq!(catalog.all().len(), 1);
        for (kind, is_found) in [("widget", true), ("WIDGET", false), ("widgets", false)] {
            assert_eq!(catalog.of_group_kind("example.com", kind).is_some(), is_found);
            assert_eq!(catalog.of_kind("example.com/v1", kind).is_some(), is_found);
        }
        for version in ["example.com/v1", "example.com/v2"] {
            assert_eq!(catalog.of_kind(version, "Widget").unwrap().plural, "widgets");
        }
        assert!(catalog.of_kind("example.com/v3", "Widget").is_none() && catalog.of_kind("v1", "Pod").is_none());
    }
}
