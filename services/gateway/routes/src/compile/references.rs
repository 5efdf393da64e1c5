//! Resolves references between objects, and records which objects the result depends on.

use std::{
    cell::RefCell,
    collections::{HashMap, HashSet},
};

use gateway_table::KeyPair;

use super::ledger::{Ledger, Total};
use crate::{
    credentials::Credentials,
    desired::Problem,
    entry::Content,
    key::{Key, Kind},
    snapshot::Snapshot,
    spec::{self, Reference},
};

pub struct Resolver<'a> {
    pub snapshot: &'a Snapshot,
    /// The BackendTLSPolicies of each Service, oldest first.
    pub policies: HashMap<Key, Vec<PolicyTarget<'a>>>,
    dependencies: RefCell<HashSet<Key>>,
    pub ledger: RefCell<Ledger>,
}

pub struct PolicyTarget<'a> {
    pub key: &'a Key,
    pub spec: &'a spec::Policy,
    pub port_name: Option<&'a str>,
}

impl<'a> Resolver<'a> {
    pub fn new(snapshot: &'a Snapshot, ledger: Ledger) -> Self {
        let mut dependencies = HashSet::new();
        let mut policies: HashMap<Key, Vec<PolicyTarget<'a>>> = HashMap::new();
        for (key, entry) in snapshot.oldest_first(Kind::BackendTlsPolicy) {
            let Content::Policy(spec) = &entry.content else { continue };
            let bundles = spec.validation.ca_certificate_refs.iter();
            dependencies.extend(bundles.filter_map(|bundle| bundle.key(&[Kind::ConfigMap, Kind::Secret], key)));
            for target in spec.target_refs.iter().filter(|target| target.is(Kind::Service)) {
                let service = Key::new(Kind::Service, &key.namespace, &target.name);
                policies.entry(service).or_default().push(PolicyTarget {
                    key,
                    spec,
                    port_name: target.section_name.as_deref(),
                });
            }
        }
        Self { snapshot, policies, dependencies: RefCell::new(dependencies), ledger: RefCell::new(ledger) }
    }

    pub fn count(&self, route: &Key, total: Total, amount: usize) {
        self.ledger.borrow_mut().add(route, total, amount);
    }

    pub fn total(&self, total: &Total) -> usize {
        self.ledger.borrow().get(total)
    }

    /// The objects that were read since the last call.
    pub fn dependencies(&self) -> HashSet<Key> {
        self.dependencies.take()
    }

    pub fn get(&self, key: &Key) -> Option<&'a Content> {
        self.dependencies.borrow_mut().insert(key.clone());
        self.snapshot.content(key)
    }

    /// Checks that a reference stays in its namespace, or has a ReferenceGrant.
    pub fn permit(&self, from: &Key, to: &Key) -> Result<(), Problem> {
        let is_source =
            |source: &Reference| source.is(from.kind) && source.namespace.as_deref() == Some(&*from.namespace);
        let is_target = |target: &Reference| target.is(to.kind) && (target.name.is_empty() || target.name == *to.name);
        let permits = |content: &Content| matches!(content, Content::Grant(grant) if grant.from.iter().any(is_source) && grant.to.iter().any(is_target));
        if from.namespace == to.namespace
            || self.snapshot.in_namespace(Kind::ReferenceGrant, &to.namespace).any(|(_, entry)| permits(&entry.content))
        {
            return Ok(());
        }
        Err(Problem::new(
            "RefNotPermitted",
            format!("the reference to {to} requires a ReferenceGrant in namespace {}", to.namespace),
        ))
    }

    /// Whether `allowed`, in the spec of `owner`, admits objects from `namespace`. If unset, it admits the owner's.
    pub fn admits(&self, allowed: &spec::Namespaces, owner: &Key, namespace: &str) -> bool {
        match (allowed.from.as_str(), &allowed.selector) {
            ("All", _) => true,
            ("Same" | "", _) => &*owner.namespace == namespace,
            ("Selector", Some(selector)) => {
                let found = self.get(&Key::new(Kind::Namespace, "", namespace));
                matches!(found, Some(Content::Namespace { labels, .. }) if selector.0.matches(labels))
            }
            _ => false,
        }
    }

    pub fn credentials(&self, key: &Key, reason: &'static str) -> Result<&'a Credentials, Problem> {
        match self.get(key) {
            Some(Content::Credentials(credentials)) => Ok(credentials),
            Some(_) => Err(Problem::new(reason, format!("{key} is managed by the gateway and cannot be referenced"))),
            None => Err(Problem::new(reason, format!("{key} does not exist"))),
        }
    }

    /// Returns the key pair in a Secret, and its expiry.
    pub fn key_pair(&self, secret: &Key, reason: &'static str) -> Result<(&'a KeyPair, i64), Problem> {
        self.credentials(secret, reason)?.key_pair().map_err(|error| Problem::new(reason, format!("{secret}: {error}")))
    }

    pub fn certificate(
        &self,
        from: &Key,
        reference: &Reference,
        reason: &'static str,
    ) -> Result<(Key, &'a KeyPair), Problem> {
        let wrong_kind = || Problem::new(reason, format!("certificate {:?} must be a Secret", reference.name));
        let secret = reference.key(&[Kind::Secret], from).ok_or_else(wrong_kind)?;
        self.permit(from, &secret)?;
        let (pair, _) = self.key_pair(&secret, reason)?;
        Ok((secret, pair))
    }

    pub fn ca(&self, key: &Key) -> Result<&'a [u8], Problem> {
        const REASON: &str = "InvalidCACertificateRef";
        let invalid = || {
            Problem::new(
                REASON,
                format!("{key} must contain PEM certificates totaling at most 256 KiB under the key ca.crt"),
            )
        };
        self.credentials(key, REASON)?.ca_pem().ok_or_else(invalid)
    }

    /// Returns the valid CA certificates, and the problem of the first invalid reference.
    pub fn ca_bundle(
        &self,
        from: &Key,
        references: &[Reference],
        kind_reason: &'static str,
    ) -> (Vec<u8>, Option<Problem>) {
        let (mut parts, mut problem) = (Vec::new(), None);
        for reference in references {
            let wrong_kind = || {
                Problem::new(kind_reason, format!("CA certificate {:?} must be a ConfigMap or Secret", reference.name))
            };
            let key = reference.key(&[Kind::ConfigMap, Kind::Secret], from).ok_or_else(wrong_kind);
            match key.and_then(|key| self.permit(from, &key).and_then(|()| self.ca(&key))) {
                Ok(pem) => parts.push(pem),
                Err(error) => problem = problem.or(Some(error)),
            }
        }
        (parts.join(&b'\n'), problem)
    }
}
