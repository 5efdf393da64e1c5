//! `--prune` of `apply` and `diff`: finds the objects that an earlier apply has made and the manifests no longer have.
//!
//! Follows kubectl's `pruner`. An object without the annotation of `apply` is never pruned.

use std::collections::BTreeSet;

use anyhow::{Context as _, bail};
use api_client::Selection;
use proto::codec::ResourceInfo;

use crate::{
    output::ResourceObject,
    resource::{self, qualified_name},
    session::{Session, target},
};

/// The kinds that are pruned without `--prune-allowlist`, in kubectl's order.
const KINDS: [&str; 16] = [
    "core/v1/ConfigMap",
    "core/v1/Endpoints",
    "core/v1/PersistentVolumeClaim",
    "core/v1/Pod",
    "core/v1/ReplicationController",
    "core/v1/Secret",
    "core/v1/Service",
    "batch/v1/Job",
    "batch/v1/CronJob",
    "networking.k8s.io/v1/Ingress",
    "apps/v1/DaemonSet",
    "apps/v1/Deployment",
    "apps/v1/ReplicaSet",
    "apps/v1/StatefulSet",
    "core/v1/Namespace",
    "core/v1/PersistentVolume",
];

/// Flags that choose what is applied and pruned.
#[derive(Clone, Debug, Default, clap::Args)]
pub struct PruneFlags {
    /// Apply and prune only objects that match this label selector, such as key1=value1,key2!=value2
    #[arg(short = 'l', long, value_name = "LABELS")]
    pub selector: Option<String>,
    /// Delete previously applied objects that are not in the files, including Namespaces and PersistentVolumes
    #[arg(long, num_args = 0..=1, require_equals = true, default_value_t = false, default_missing_value = "true")]
    pub prune: bool,
    /// Kind to prune instead of the default kinds, such as core/v1/ConfigMap or apps/v1/Deployment; can be repeated
    #[arg(long, value_name = "GROUP/VERSION/KIND")]
    pub prune_allowlist: Vec<String>,
}

/// What the manifests of a command have.
#[derive(Default)]
pub struct Visited {
    pub namespaces: BTreeSet<String>,
    pub uids: BTreeSet<String>,
}

impl PruneFlags {
    pub fn labels(&self) -> &str {
        self.selector.as_deref().unwrap_or_default().trim()
    }

    /// The resources to prune; none without `--prune`.
    ///
    /// # Errors
    /// If the server has no such kind.
    pub async fn resources(&self, session: &Session) -> anyhow::Result<Vec<&'static ResourceInfo>> {
        let names: Vec<&str> = match &self.prune_allowlist[..] {
            _ if !self.prune => Vec::new(),
            [] => KINDS.to_vec(),
            given => given.iter().map(String::as_str).collect(),
        };
        let mut resources = Vec::new();
        for name in names {
            let [group, version, kind] = name.split('/').collect::<Vec<_>>()[..] else {
                bail!("invalid GroupVersionKind format: {name}, please follow <group/version/kind>");
            };
            let version = if matches!(group, "core" | "") { version.to_owned() } else { format!("{group}/{version}") };
            let info = match resource::of_kind(&version, kind) {
                None => session.resources().await?.of_kind(&version, kind),
                built_in => built_in,
            };
            resources.push(info.with_context(|| format!("no matches for kind {kind:?} in version {version:?}"))?);
        }
        Ok(resources)
    }

    /// The objects to prune of one resource in one namespace.
    ///
    /// # Errors
    /// If they cannot be listed.
    pub async fn surplus(
        &self,
        session: &Session,
        (info, namespace): (&'static ResourceInfo, &str),
        visited: &Visited,
    ) -> anyhow::Result<Vec<ResourceObject>> {
        let selection = Selection { labels: self.labels().to_owned(), fields: String::new() };
        let listed = session.list(target(info, namespace, ""), selection).await;
        let mut surplus = Vec::new();
        for object in listed.with_context(|| format!("error pruning {}", qualified_name(info)))?.0 {
            let found = ResourceObject { info, object };
            let meta = found.meta()?;
            if meta.annotations.contains_key(objects::annotation::LAST_APPLIED) && !visited.uids.contains(&meta.uid) {
                surplus.push(found);
            }
        }
        Ok(surplus)
    }
}

impl Visited {
    /// Where to look, in order: each namespaced resource in each visited namespace, then the other resources.
    pub fn places(&self, resources: &[&'static ResourceInfo]) -> Vec<(&'static ResourceInfo, &str)> {
        let of_scope = |namespaced: bool| resources.iter().filter(move |info| info.resource.namespaced == namespaced);
        // The empty namespace, that of cluster-scoped manifests, would list all namespaces.
        let namespaces = self.namespaces.iter().filter(|namespace| !namespace.is_empty());
        let inside = namespaces.flat_map(|namespace| of_scope(true).map(move |info| (*info, namespace.as_str())));
        inside.chain(of_scope(false).map(|info| (*info, ""))).collect()
    }
}
