//! Decides which objects of its folder a master applies, and in which order. Pure.
//!
//! Each master publishes a claim for each of its objects. Where claims differ, all masters find the same one to count:
//! that of the latest edit. No clock is involved.

use std::{
    cmp::Reverse,
    collections::{BTreeMap, BTreeSet},
};

use api_client::{Target, target_of};
use proto::schema::Resource;
use serde::{Deserialize, Serialize};

use crate::{
    digest_key::DigestKey,
    folder::{Content, Manifest, OBJECTS_MAX},
};

/// What a master publishes about its folder.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct Folder {
    pub path: String,
    /// By [`key_of`] the object.
    pub claims: BTreeMap<String, Claim>,
    pub problems: Vec<String>,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(super) struct Claim {
    digest: String,
    /// Higher for later edits of this object, on any master.
    edition: u64,
    /// It has lost to a later edit, and does not count again when that one's file or master is gone.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    is_outdated: bool,
}

#[derive(Debug, Default)]
pub(super) struct Plan<'content> {
    pub claims: BTreeMap<String, Claim>,
    pub objects: Vec<(Target, &'content Manifest)>,
    pub problems: Vec<String>,
    /// Problems that a CustomResourceDefinition may be about to solve.
    pub unknown_kinds: Vec<String>,
}

/// The same for all versions of an object.
pub(super) fn key_of(Target { group, resource, namespace, name, .. }: &Target) -> String {
    format!("{group}/{resource}/{namespace}/{name}")
}

/// `folders` is what the masters have published, by name; `own` is the name of this one.
pub(super) fn plan<'content>(
    content: &'content Content,
    resources: &[Resource],
    folders: &BTreeMap<String, Folder>,
    own: &str,
    digest_key: &DigestKey,
) -> Plan<'content> {
    let mut plan = Plan { problems: [&content.problems[..], &content.skipped].concat(), ..Plan::default() };
    let mut folders = folders.clone();
    for (key, claim) in folders.values_mut().flat_map(|folder| &mut folder.claims) {
        claim.digest = digest_key.protect(key, &claim.digest);
    }
    let mut earlier = folders.get(own).map(|folder| folder.claims.clone()).unwrap_or_default();
    let mut seen = BTreeSet::new();
    for manifest in &content.manifests {
        let Manifest { place, group, kind, name, digest, .. } = manifest;
        let Some(resource) = resources.iter().find(|known| known.group == *group && known.kind == *kind) else {
            plan.unknown_kinds.push(format!("{place}: the cluster has no kind {kind} in the group {group:?}"));
            continue;
        };
        let target = Target { version: manifest.version.clone(), ..target_of(resource, &manifest.namespace, name) };
        let key = key_of(&target);
        if !seen.insert(key.clone()) {
            plan.problems.push(format!(
                "{place}: {kind} {name} appears in the directory twice; only the first occurrence is applied"
            ));
            continue;
        }
        let digest = &digest_key.protect(&key, digest);
        // A new key is not an edit: an outdated file must not win because of it.
        if let Some(claim) = earlier.get_mut(&key).filter(|claim| digest_key.is_foreign(&claim.digest)) {
            claim.digest.clone_from(digest);
        }
        let others = folders.iter().filter(|(master, _)| *master != own);
        let rivals = others.filter_map(|(master, folder)| Some((master.as_str(), folder.claims.get(&key)?)));
        let rival = rivals
            .filter(|(_, claim)| !claim.is_outdated)
            .max_by_key(|(master, claim)| (claim.edition, Reverse(*master)));
        let edition = edition(digest, earlier.get(&key), rival.map(|(_, claim)| claim));
        let was_outdated = earlier.get(&key).is_some_and(|claim| claim.is_outdated && claim.digest == *digest);
        let problem = match rival {
            Some((_, claim)) if claim.digest == *digest => None,
            Some((master, claim)) if was_outdated || (claim.edition, Reverse(master)) > (edition, Reverse(own)) => {
                Some(format!("differs from the version on master {master}, which takes precedence"))
            }
            None if was_outdated => {
                Some("is older than an edit that another master has applied: edit or remove this manifest".to_owned())
            }
            _ => None,
        };
        // Edition 0 has never counted: it takes over when the master that it replaces is removed.
        plan.claims
            .insert(key, Claim { digest: digest.clone(), edition, is_outdated: problem.is_some() && edition > 0 });
        match problem {
            Some(problem) => plan.problems.push(format!("{place}: {kind} {name} {problem}")),
            None => plan.objects.push((target, manifest)),
        }
    }
    if !content.problems.is_empty() || !plan.unknown_kinds.is_empty() {
        // A typing error must not hand an object to a master with an outdated file.
        plan.claims.extend(earlier.into_iter().filter(|(key, _)| !seen.contains(key)).take(OBJECTS_MAX));
    }
    plan.objects.sort_by_key(|(target, _)| stage(target));
    plan
}

fn edition(digest: &str, earlier: Option<&Claim>, rival: Option<&Claim>) -> u64 {
    let of = |claim: Option<&Claim>| claim.map_or(0, |claim| claim.edition);
    let highest = of(earlier).max(of(rival));
    match (earlier, rival) {
        (_, Some(rival)) if rival.digest == digest => highest,
        (Some(earlier), _) if earlier.digest == digest => earlier.edition,
        // A master that joins with an old copy changes nothing.
        (None, Some(_)) => 0,
        _ => highest + 1,
    }
}

/// First what other objects need. Webhooks come last, since they may refuse all until their pods run.
fn stage(target: &Target) -> u8 {
    match (target.group.as_str(), target.resource.as_str()) {
        ("", "namespaces") | ("apiextensions.k8s.io", _) => 0,
        ("admissionregistration.k8s.io", _) => 2,
        _ => 1,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::folder::parse;

    const KEY: DigestKey = DigestKey([1; 32]);

    fn resources() -> [Resource; 3] {
        [("Secret", "secrets", true), ("ConfigMap", "configmaps", true), ("Namespace", "namespaces", false)].map(
            |(kind, plural, namespaced)| Resource {
                kind: kind.into(),
                plural: plural.into(),
                namespaced,
                ..Resource::default()
            },
        )
    }

    fn content(text: &str) -> Content {
        match parse(text, "f") {
            Ok(manifests) => Content { manifests, ..Content::default() },
            Err(error) => Content { problems: vec![error.to_string()], ..Content::default() },
        }
    }

    fn object(kind: &str, value: &str) -> String {
        format!("---\napiVersion: v1\nkind: {kind}\nmetadata: {{name: a}}\ndata: {{v: {value}}}\n")
    }

    /// Publishes a master's claim, and returns whether it applies its object.
    fn applies(folders: &mut BTreeMap<String, Folder>, master: &str, value: &str) -> bool {
        let content = content(&object("ConfigMap", value));
        let Plan { claims, objects, .. } = plan(&content, &resources(), folders, master, &KEY);
        folders.insert(master.to_owned(), Folder { claims, ..Folder::default() });
        !objects.is_empty()
    }

    #[test]
    fn the_latest_edit_counts_on_whichever_master() {
        let mut folders = BTreeMap::new();
        for (story, master, value, expected) in [
            ("the first", "m2", "one", true),
            ("the same file", "m3", "one", true),
            ("joins with an old copy", "m1", "old", false),
            ("an edit", "m3", "two", true),
            ("outdated by it", "m2", "one", false),
            ("a broken file", "m3", "[", false),
            ("still outdated", "m2", "one", false),
            ("a later edit", "m1", "three", true),
            ("mended, but outdated", "m3", "two", false),
            ("copied", "m3", "three", true),
        ] {
            assert_eq!(applies(&mut folders, master, value), expected, "{story}");
        }
    }

    #[test]
    fn of_two_edits_at_the_same_time_one_counts() {
        let (mut folders, mut unseen) = (BTreeMap::new(), BTreeMap::new());
        assert!(applies(&mut folders, "m1", "one") && applies(&mut unseen, "m2", "two"));
        folders.extend(unseen);
        assert!(applies(&mut folders, "m1", "one") && !applies(&mut folders, "m2", "two"));
    }

    #[test]
    fn namespaces_come_first_and_no_object_twice() {
        let content =
            content(&["ConfigMap", "Widget", "ConfigMap", "Namespace"].map(|kind| object(kind, "v")).concat());
        let plan = plan(&content, &resources(), &BTreeMap::new(), "m1", &KEY);
        let keys: Vec<String> = plan.objects.iter().map(|(target, _)| key_of(target)).collect();
        assert_eq!(keys, ["/namespaces//a", "/configmaps/default/a"]);
        assert_eq!((plan.problems.len(), plan.unknown_kinds.len()), (1, 1));
    }

    /// `rm` and `cp` of the edited file rolled its objects back, for good.
    #[test]
    fn an_outdated_copy_does_not_come_back_when_the_later_one_is_gone() {
        let mut folders = BTreeMap::new();
        assert!(applies(&mut folders, "m1", "one") && applies(&mut folders, "m2", "one"));
        assert!(applies(&mut folders, "m2", "two") && !applies(&mut folders, "m1", "one"));
        folders.remove("m2");
        assert!(!applies(&mut folders, "m1", "one"));
        assert!(applies(&mut folders, "m2", "two") && !applies(&mut folders, "m1", "one"));
        assert!(applies(&mut folders, "m1", "three") && !applies(&mut folders, "m2", "two"));

        assert!(!applies(&mut folders, "replacement", "four"));
        folders.remove("m1");
        assert!(applies(&mut folders, "replacement", "four"));
    }

    #[test]
    fn secret_digests_are_keyed_and_a_new_key_is_not_an_edit() {
        const SECRET: &str = "/secrets/default/a";
        let masters = [("m1", "old", 1), ("m2", "new", 2)]
            .map(|(master, value, edition)| (master, content(&object("Secret", value)), edition));
        // Version 0.3 published plain digests.
        let (mut folders, mut digests) = (BTreeMap::new(), BTreeSet::new());
        for (master, content, edition) in &masters {
            let claim = Claim { digest: content.manifests[0].digest.clone(), edition: *edition, is_outdated: false };
            digests.insert(claim.digest.clone());
            folders.insert(
                (*master).to_owned(),
                Folder { claims: [(SECRET.to_owned(), claim)].into(), ..Folder::default() },
            );
        }
        for key in [KEY, DigestKey([2; 32])] {
            for (master, content, edition) in &masters {
                let Plan { claims, objects, .. } = plan(content, &resources(), &folders, master, &key);
                assert!(digests.insert(claims[SECRET].digest.rsplit(':').next().unwrap().to_owned()));
                assert_eq!((claims[SECRET].edition, objects.is_empty()), (*edition, *master == "m1"));
                folders.insert((*master).to_owned(), Folder { claims, ..Folder::default() });
            }
        }
        let edited = content(&object("Secret", "edited"));
        assert_eq!(plan(&edited, &resources(), &folders, "m1", &DigestKey([2; 32])).objects.len(), 1);
    }
}
