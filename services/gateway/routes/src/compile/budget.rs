//! Bounds the part of a proxy's memory that one namespace can fill.

use std::{
    collections::{BTreeSet, HashMap},
    hash::BuildHasher,
    sync::{Arc, LazyLock, Mutex, PoisonError},
};

use gateway_table::{Message, PathKind, Policy, Rule, compile_regex};

use super::{ledger::Total, ownership::Claim, references::Resolver};
use crate::{desired::Problem, key::Key};

/// An eighth of a proxy's default memory limit.
pub const BYTES_MAX: usize = 32 << 20;
/// Estimates of what the proxy adds to the encoded size. A host includes its automatic certificate.
const HOST_BYTES: usize = 2 << 10;
const MATCH_OR_TARGET_BYTES: usize = 256;
const USER_OR_HEADER_BYTES: usize = 256;
const TEMPLATE_BYTES: usize = 1 << 10;
/// The proxy indexes each match under each host, for HTTP and HTTPS.
const INDEX_ENTRY_BYTES: usize = 32;
const MEASUREMENTS_MAX: usize = 400_000;

pub struct Budget<'a> {
    resolver: &'a Resolver<'a>,
    usage: HashMap<Arc<str>, Usage>,
}

#[derive(Default)]
struct Usage {
    bytes: usize,
    /// The proxy compiles equal expressions once.
    expressions: BTreeSet<String>,
}

impl<'a> Budget<'a> {
    pub fn new(resolver: &'a Resolver<'a>) -> Self {
        Self { resolver, usage: HashMap::new() }
    }

    /// Counts a route against the namespace of `owner`, if it fits.
    pub fn charge_route(&mut self, owner: &Key, hosts: usize, rules: &[Rule]) -> Result<(), Problem> {
        let usage = self.usage.entry(owner.namespace.clone()).or_default();
        let (mut bytes, mut added) = (hosts.max(1) * HOST_BYTES, BTreeSet::new());
        for rule in rules {
            bytes += rule.encoded_len() + (rule.matches.len() + rule.targets.len()) * MATCH_OR_TARGET_BYTES;
            bytes += hosts * rule.matches.len() * INDEX_ENTRY_BYTES;
            bytes += rule.policy.as_deref().map_or(0, policy_bytes);
            for matched in &rule.matches {
                let values =
                    matched.headers.iter().chain(&matched.query).chain(&matched.cookies).filter(|value| value.is_regex);
                let path = (matched.path_kind() == PathKind::Regex).then_some(&matched.path);
                added.extend(values.map(|value| &value.value).chain(path));
            }
        }
        let total =
            |patterns: &BTreeSet<&String>| bytes + patterns.iter().map(|it| expression_bytes(it)).sum::<usize>();
        self.resolver.count(owner, Total::TableBytes(owner.namespace.clone()), total(&added));
        added.retain(|pattern| !usage.expressions.contains(*pattern));
        usage.add(owner, total(&added))?;
        usage.expressions.extend(added.into_iter().cloned());
        Ok(())
    }

    pub fn charge(&mut self, owner: &Key, bytes: usize) -> Result<(), Problem> {
        self.usage.entry(owner.namespace.clone()).or_default().add(owner, bytes)
    }
}

fn policy_bytes(policy: &Policy) -> usize {
    let mut entries = policy.basic_auth.as_ref().map_or(0, |basic| basic.users.len());
    let mut templates = usize::from(!policy.hash_key.is_empty());
    if let Some(external) = &policy.external_auth {
        entries +=
            external.response_headers.len() + external.filter.as_ref().map_or(0, |filter| filter.request_headers.len());
        templates += 5;
    }
    entries * USER_OR_HEADER_BYTES + templates * TEMPLATE_BYTES
}

/// The measured size of an expression. It is remembered by hash, because every pass asks again and compiling is slow.
fn expression_bytes(pattern: &str) -> usize {
    static MEASURED: LazyLock<Mutex<HashMap<u64, usize>>> = LazyLock::new(Mutex::default);
    let mut measured = MEASURED.lock().unwrap_or_else(PoisonError::into_inner);
    if measured.len() >= MEASUREMENTS_MAX {
        measured.clear();
    }
    let hash = measured.hasher().hash_one(pattern);
    *measured.entry(hash).or_insert_with(|| compile_regex(pattern).map_or(0, |expression| expression.memory_bytes()))
}

/// The Secrets of `claims`, which are sorted by age, that do not fit into [`BYTES_MAX`] with their namespace's older ones.
pub fn excess_secrets<'a>(resolver: &Resolver<'_>, claims: &[Claim<'a>]) -> BTreeSet<&'a Key> {
    excess(claims.iter().filter_map(|claim| {
        let secret = claim.secret?;
        let bytes = resolver.key_pair(secret, "").ok()?.0.encoded_len();
        resolver.count(claim.route, Total::CertificateBytes(secret.namespace.clone()), bytes);
        Some((secret, bytes))
    }))
}

fn excess<'a>(sizes: impl Iterator<Item = (&'a Key, usize)>) -> BTreeSet<&'a Key> {
    let (mut seen, mut totals, mut excess) = (BTreeSet::new(), HashMap::new(), BTreeSet::new());
    for (secret, bytes) in sizes.filter(|(secret, _)| seen.insert(*secret)) {
        let total = totals.entry(&secret.namespace).or_insert(0);
        *total += bytes;
        excess.extend((*total > BYTES_MAX).then_some(secret));
    }
    excess
}

impl Usage {
    fn add(&mut self, owner: &Key, bytes: usize) -> Result<(), Problem> {
        if self.bytes + bytes > BYTES_MAX {
            let message = format!(
                "namespace {} has too many routes, hosts or regular expressions on this Gateway; remove some",
                owner.namespace
            );
            return Err(Problem::new("NoResources", message));
        }
        self.bytes += bytes;
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::key::Kind;

    #[test]
    fn each_secret_counts_once_toward_its_namespace() {
        let secrets = [("a", "1"), ("a", "1"), ("a", "2"), ("a", "3"), ("b", "1")]
            .map(|(namespace, name)| Key::new(Kind::Secret, namespace, name));
        assert_eq!(excess(secrets.iter().map(|secret| (secret, BYTES_MAX / 2))), [&secrets[3]].into());
    }
}
