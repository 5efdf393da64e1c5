//! Lists a namespace's objects of the resources that the caches cannot read. The unreadable objects may all be elsewhere.

use std::{collections::BTreeMap, sync::Arc};

use api_client::{Client, Error, Partial, Selection, Target, unreadable::qualified};
use proto::forestay::api::v1::View;

use super::RemainingObjects;

/// By group and plural: the objects, or why they are unknown.
pub type Lists = BTreeMap<(String, String), Result<RemainingObjects, String>>;

pub async fn list_all(client: &Client, resources: Vec<(String, String)>, namespace: &str) -> Lists {
    let mut lists = Lists::new();
    for (group, plural) in resources {
        let listed = list(client, group.clone(), plural.clone(), namespace.to_owned()).await;
        let listed = listed.map_err(|error| format!("cannot list {}: {error}", qualified(&group, &plural)));
        lists.insert((group, plural), listed);
    }
    lists
}

async fn list(client: &Client, group: String, plural: String, namespace: String) -> Result<RemainingObjects, Error> {
    let target = Target { group: group.clone(), resource: plural.clone(), namespace, ..Target::default() };
    let (objects, _) = client.list_objects(target, Selection::default(), View::Metadata).await?;
    let objects = objects.iter().map(|object| Partial::of(object).map(Arc::new)).collect::<Result<Vec<_>, _>>()?;
    let mut finalizers = BTreeMap::new();
    for finalizer in objects.iter().flat_map(|object| &object.metadata.finalizers) {
        *finalizers.entry(finalizer.clone()).or_default() += 1;
    }
    Ok(RemainingObjects { group, plural, count: objects.len(), finalizers, objects })
}
