//! What each route and Ingress refers to, and which of them must be compiled together.

use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet};

use crate::{
    access::{add_references, server_host},
    compile::Resolver,
    entry::Content,
    hostname::{is_top_level, scope, scopes},
    key::{Key, Kind},
};

/// The part of the cluster that a change affects.
#[derive(Default)]
pub struct Selection {
    /// Routes and Ingresses, including deleted ones.
    pub routes: BTreeSet<Key>,
    pub hosts: BTreeSet<String>,
    /// What the routes refer to, before or after the change.
    pub objects: BTreeSet<Key>,
}

#[derive(Debug, Default, PartialEq, Eq)]
pub struct Links {
    references: HashMap<Key, References>,
    by_object: BTreeMap<Key, BTreeSet<Key>>,
    /// The keys are reversed, so that the names below a wildcard are adjacent.
    by_scope: BTreeMap<String, BTreeSet<Key>>,
}

#[derive(Debug, PartialEq, Eq)]
struct References {
    objects: Vec<Key>,
    /// The host names that the route may claim on the shared Gateway, and that of its authentication server.
    hosts: Vec<String>,
}

impl References {
    fn of(resolver: &Resolver<'_>, key: &Key) -> Option<Self> {
        let mut objects = vec![Key::new(Kind::Namespace, "", &key.namespace)];
        let (backends, hosts) = match resolver.snapshot.content(key)? {
            Content::Route(route) => {
                objects.extend(route.tls_secret.clone());
                add_references(key, route.rules.iter(), &mut objects);
                let may_be_shared = route
                    .parents
                    .iter()
                    .any(|(parent, _)| parent.is_shared_gateway() || parent.kind == Kind::ListenerSet);
                (&route.backends, if may_be_shared { route.hostnames.clone() } else { Vec::new() })
            }
            Content::Ingress(ingress) => {
                objects.extend(ingress.hosts.values().filter_map(|host| host.secret.clone()));
                objects.extend(ingress.upstream_tls.as_ref().and_then(|tls| tls.secret.clone()));
                let paths = ingress.hosts.values().flat_map(|host| &host.paths);
                let server = paths.clone().find_map(|path| server_host(&path.rule));
                add_references(key, paths.map(|path| &path.rule), &mut objects);
                (&ingress.backends, ingress.hosts.keys().cloned().chain(server).collect())
            }
            _ => return None,
        };
        for backend in backends {
            objects.push(backend.service.clone());
            objects
                .extend(resolver.policies.get(&backend.service).into_iter().flatten().map(|policy| policy.key.clone()));
        }
        objects.sort_unstable();
        objects.dedup();
        Some(Self { objects, hosts })
    }
}

impl Links {
    pub fn routes_of(&self, object: &Key) -> impl Iterator<Item = &Key> {
        self.by_object.get(object).into_iter().flatten()
    }

    pub fn insert(&mut self, resolver: &Resolver<'_>, route: &Key) {
        let Some(references) = References::of(resolver, route) else { return };
        for object in &references.objects {
            self.by_object.entry(object.clone()).or_default().insert(route.clone());
        }
        for host in &references.hosts {
            self.by_scope.entry(reversed(scope(host))).or_default().insert(route.clone());
        }
        self.references.insert(route.clone(), references);
    }

    fn remove(&mut self, route: &Key) -> Option<References> {
        let references = self.references.remove(route)?;
        for object in &references.objects {
            unlink(&mut self.by_object, object, route);
        }
        for host in &references.hosts {
            unlink(&mut self.by_scope, &reversed(scope(host)), route);
        }
        Some(references)
    }

    /// Indexes the `changed` routes again. Returns them with all routes that share a host name, a wildcard or a
    /// BackendTLSPolicy with them, directly or through other routes.
    pub fn update(&mut self, resolver: &Resolver<'_>, changed: Selection) -> Selection {
        let (mut routes, mut hosts) = (Vec::from_iter(changed.routes), Vec::from_iter(changed.hosts));
        let mut objects = Vec::new();
        for route in &routes {
            if let Some(old) = self.remove(route) {
                hosts.extend(old.hosts);
                objects.extend(old.objects);
            }
            self.insert(resolver, route);
        }
        let (mut selection, mut visited) = (Selection::default(), HashSet::new());
        loop {
            if let Some(route) = routes.pop() {
                if selection.routes.insert(route.clone())
                    && let Some(references) = self.references.get(&route)
                {
                    hosts.extend_from_slice(&references.hosts);
                    objects.extend_from_slice(&references.objects);
                }
            } else if let Some(object) = objects.pop() {
                if selection.objects.insert(object.clone()) && object.kind == Kind::BackendTlsPolicy {
                    routes.extend(self.routes_of(&object).cloned());
                }
            } else if let Some(host) = hosts.pop() {
                if selection.hosts.insert(host.clone()) {
                    let new = self.competing(&host).into_iter().filter(|(scope, _)| visited.insert(*scope));
                    routes.extend(new.flat_map(|(_, competitors)| competitors).cloned());
                }
            } else {
                return selection;
            }
        }
    }

    /// The index entries of `host`, of the wildcards above it, and of the names below it.
    fn competing(&self, host: &str) -> Vec<(&String, &BTreeSet<Key>)> {
        let own = scope(host);
        let covering = scopes(host).filter(|wider| !is_top_level(wider)).chain([own]);
        let mut entries: Vec<_> = covering.filter_map(|scope| self.by_scope.get_key_value(&reversed(scope))).collect();
        if own.starts_with('.') && !is_top_level(own) {
            let prefix = reversed(own);
            entries.extend(self.by_scope.range(prefix.clone()..).take_while(|(below, _)| below.starts_with(&prefix)));
        }
        entries
    }
}

fn reversed(scope: &str) -> String {
    scope.chars().rev().collect()
}

fn unlink<K: Ord>(index: &mut BTreeMap<K, BTreeSet<Key>>, key: &K, route: &Key) {
    if index.get_mut(key).is_some_and(|routes| routes.remove(route) && routes.is_empty()) {
        index.remove(key);
    }
}
