//! Finds what the garbage collector would delete along with an object.

use std::collections::{BTreeMap, BTreeSet};

use apiserver_request::status_error::Result;
use apiserver_storage::{
    Entry,
    history::{ObjectKey, Row},
    keys,
};
use proto::envelope;

use super::record::is_made_by_machine;
use crate::Api;

/// Searched even if the history has no record of them.
const ALWAYS_SEARCHED: [(&str, &str); 4] =
    [("", "configmaps"), ("", "persistentvolumeclaims"), ("", "secrets"), ("apps", "statefulsets")];

/// The uids and keys of objects, by the uids of their owners.
#[derive(Default)]
pub struct Dependents(BTreeMap<String, Vec<(String, ObjectKey)>>);

impl Dependents {
    /// Direct and indirect dependents.
    pub fn of(&self, uid: &str) -> BTreeSet<ObjectKey> {
        let (mut found, mut owners) = (BTreeSet::new(), vec![uid]);
        while let Some(owner) = owners.pop() {
            for (uid, object) in self.0.get(owner).into_iter().flatten() {
                owners.extend(found.insert(object.clone()).then_some(uid.as_str()));
            }
        }
        found
    }
}

impl Api {
    /// The owned objects of a namespace, or of all for "", except those that the cluster's controllers derive.
    pub(super) async fn dependents_in(&self, namespace: &str, revision: i64) -> Result<Dependents> {
        let mut resources =
            BTreeSet::from(ALWAYS_SEARCHED.map(|(group, plural)| (group.to_owned(), plural.to_owned())));
        let is_first = |row: &Row| resources.insert((row.object.group.clone(), row.object.plural.clone()));
        self.objects
            .history_rows(&ObjectKey::new(namespace, "", "", "").selection_prefix(), revision)
            .filter(is_first)
            .await?;
        let mut dependents = Dependents::default();
        for (group, plural) in &resources {
            let Some(info) = self.find(group, plural).filter(|info| info.resource.namespaced || namespace.is_empty())
            else {
                continue;
            };
            let add = |entry: &Entry| {
                let Some(meta) = envelope::metadata(&entry.raw).ok().filter(|meta| !is_made_by_machine(info, meta))
                else {
                    return;
                };
                for owner in meta.owner_references {
                    let object = ObjectKey::new(&meta.namespace, group, plural, &meta.name);
                    dependents.0.entry(owner.uid).or_default().push((meta.uid.clone(), object));
                }
            };
            self.objects.for_each(&keys::prefix(info, namespace), revision, add).await?;
        }
        Ok(dependents)
    }
}
