//! All objects that the gateway reads, parsed and indexed.

use std::collections::{BTreeMap, BTreeSet};

use objects::gateway::{CLASS, GROUP};
use proto::{Object, envelope};

use crate::{
    definitions,
    entry::{Content, DecodeError, Endpoint, Entry},
    isolation::{Isolation, policies_of},
    key::{Key, Kind},
};

#[derive(Default)]
pub struct Snapshot {
    entries: BTreeMap<Key, Entry>,
    /// The EndpointSlices of each Service.
    slices: BTreeMap<Key, BTreeSet<Key>>,
    /// The Namespaces that reserve host names.
    reserving: BTreeSet<Key>,
}

/// The effect of one watch event.
pub struct Change {
    pub key: Key,
    /// The objects whose meaning changed. An EndpointSlice counts as its Service, and a new status does not count.
    pub(crate) inputs: Vec<Key>,
    /// The host names whose recorded owner, reservation or automatic certificate changed.
    pub(crate) hosts: Vec<String>,
    /// Why the object is treated as deleted.
    pub error: Option<DecodeError>,
}

impl Snapshot {
    /// Applies a watch event. Of CRDs and Namespaces, only the metadata is read.
    ///
    /// # Errors
    /// Returns an error if the object has no valid metadata.
    pub fn apply(&mut self, kind: Kind, object: &Object, is_deleted: bool) -> Result<Change, DecodeError> {
        let meta = match &object.metadata {
            Some(meta) => meta.clone(),
            None => envelope::metadata(&object.raw).map_err(|_| DecodeError::Metadata)?,
        };
        let key = Key::new(kind, &meta.namespace, &meta.name);
        let is_unrelated =
            kind == Kind::Definition && meta.name.split_once('.').is_none_or(|(_, group)| group != GROUP);
        let (new, error) = match (!is_deleted && !is_unrelated).then(|| Entry::decode(&key, meta, object)).transpose() {
            Ok(new) => (new, None),
            Err(error) => (None, Some(error)),
        };
        let old = self.entries.remove(&key);
        let [before, after] = [&old, &new].map(|entry| entry.as_ref().map(|entry| (&entry.uid, &entry.content)));
        let (mut inputs, mut hosts) = (Vec::new(), Vec::new());
        if before != after {
            inputs.push(if kind == Kind::NetworkPolicy { policies_of(&key.namespace) } else { key.clone() });
            hosts = changed_hosts(before.map(|(_, content)| content), after.map(|(_, content)| content));
            if matches!(after, Some((_, Content::Namespace { hosts, .. })) if !hosts.is_empty()) {
                self.reserving.insert(key.clone());
            } else {
                self.reserving.remove(&key);
            }
            if let Some((_, Content::Slice { service, .. })) = before {
                let slices = self.slices.entry(service.clone()).or_default();
                slices.remove(&key);
                if slices.is_empty() {
                    self.slices.remove(service);
                }
                inputs.push(service.clone());
            }
            if let Some((_, Content::Slice { service, .. })) = after {
                self.slices.entry(service.clone()).or_default().insert(key.clone());
                inputs.push(service.clone());
            }
        }
        self.entries.extend(new.map(|entry| (key.clone(), entry)));
        Ok(Change { key, inputs, hosts, error })
    }

    pub fn keys(&self) -> impl Iterator<Item = &Key> {
        self.entries.keys()
    }

    /// The built-in CRDs that the cluster lacks. There are none if it has any Gateway API CRD from elsewhere.
    pub fn missing_definitions(&self) -> Vec<Key> {
        if self
            .all(Kind::Definition)
            .any(|(_, entry)| matches!(entry.content, Content::Definition { is_built_in: false, .. }))
        {
            return Vec::new();
        }
        definitions::keys().filter(|key| !self.entries.contains_key(key)).collect()
    }

    pub(crate) fn get(&self, key: &Key) -> Option<&Entry> {
        self.entries.get(key)
    }

    pub(crate) fn content(&self, key: &Key) -> Option<&Content> {
        Some(&self.get(key)?.content)
    }

    pub(crate) fn all(&self, kind: Kind) -> impl Iterator<Item = (&Key, &Entry)> {
        self.entries.range(Key::new(kind, "", "")..).take_while(move |(key, _)| key.kind == kind)
    }

    /// In Gateway API's order of precedence: by age, then by namespace and name.
    pub(crate) fn oldest_first(&self, kind: Kind) -> Vec<(&Key, &Entry)> {
        let mut entries: Vec<_> = self.all(kind).collect();
        entries.sort_by_key(|(_, entry)| entry.created);
        entries
    }

    pub(crate) fn reserving_namespaces(&self) -> impl Iterator<Item = (&Key, &Entry)> {
        self.reserving.iter().filter_map(|key| self.entries.get_key_value(key))
    }

    /// Like [`Self::oldest_first`], for the objects among `keys`.
    pub(crate) fn oldest_first_of(&self, kind: Kind, keys: &BTreeSet<Key>) -> Vec<(&Key, &Entry)> {
        let keys = keys.iter().filter(|key| key.kind == kind);
        let mut entries: Vec<_> = keys.filter_map(|key| self.entries.get_key_value(key)).collect();
        entries.sort_by_key(|(_, entry)| entry.created);
        entries
    }

    pub(crate) fn in_namespace<'a>(
        &'a self,
        kind: Kind,
        namespace: &'a str,
    ) -> impl Iterator<Item = (&'a Key, &'a Entry)> {
        self.entries
            .range(Key::new(kind, namespace, "")..)
            .take_while(move |(key, _)| key.kind == kind && &*key.namespace == namespace)
    }

    pub(crate) fn isolations<'a>(&'a self, namespace: &'a str) -> impl Iterator<Item = &'a Isolation> {
        self.in_namespace(Kind::NetworkPolicy, namespace).filter_map(|(_, entry)| match &entry.content {
            Content::Isolation(isolation) => Some(isolation),
            _ => None,
        })
    }

    pub(crate) fn endpoints(&self, service: &Key) -> impl Iterator<Item = &Endpoint> {
        self.slices.get(service).into_iter().flatten().flat_map(|slice| match self.content(slice) {
            Some(Content::Slice { endpoints, .. }) => endpoints.as_slice(),
            _ => &[],
        })
    }

    /// The port at which clients reach a listener of the shared Gateway.
    pub(crate) fn external_port(&self, port: u16) -> u16 {
        match self.content(&Key::new(Kind::GatewayClass, "", CLASS)) {
            Some(Content::Class { external_ports, .. }) => external_ports.get(&port).copied().unwrap_or(port),
            _ => port,
        }
    }

    /// If this controller implements the class, returns whether it has parameters.
    pub(crate) fn own_class(&self, kind: Kind, name: &str) -> Option<bool> {
        match self.content(&Key::new(kind, "", name)) {
            Some(Content::Class { is_ours, has_parameters, .. }) => is_ours.then_some(*has_parameters),
            // The built-in class is about to be created again, and its traffic must not stop meanwhile.
            _ => (name == CLASS).then_some(false),
        }
    }
}

fn changed_hosts(before: Option<&Content>, after: Option<&Content>) -> Vec<String> {
    let mut changed = Vec::new();
    for versions in [(before, after), (after, before)] {
        match versions {
            (Some(Content::Certificate(record)), _) => changed.push(record.host.clone()),
            (Some(Content::Owners(owners)), Some(Content::Owners(other))) => {
                let differing = owners.iter().filter(|(host, owner)| other.get(*host) != Some(*owner));
                changed.extend(differing.map(|(host, _)| host.clone()));
            }
            (Some(Content::Owners(owners)), _) => changed.extend(owners.keys().cloned()),
            (Some(Content::Namespace { hosts, .. }), Some(Content::Namespace { hosts: other, .. }))
                if hosts == other => {}
            (Some(Content::Namespace { hosts, .. }), _) => changed.extend_from_slice(hosts),
            _ => {}
        }
    }
    changed
}
