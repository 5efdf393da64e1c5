//! Publishes the authority of the API's certificate as the one ClusterTrustBundle of its signer. Follows
//! `ClusterTrustBundlePublisher`.

use api_client::{Client, Reflector, Selection};
use controller_runtime::{Action, Controller, Key, Watches};
use jiff::{SignedDuration, Timestamp};
use objects::{certificates::bundle_prefix, signer};
use parking_lot::Mutex;
use process_runtime::clock::later;
use proto::{
    Kind, Resource as _,
    k8s::certificates::v1::{ClusterTrustBundle, ClusterTrustBundleSpec},
    schema::Resource,
};
use ring::digest::{SHA256, digest};
use tracing::debug;

/// Of the content's hash, in the bundle's name.
const HASH_BYTES: usize = 12;
const RETRY: SignedDuration = SignedDuration::from_secs(30);

pub struct ServingBundle {
    client: Client,
    root_ca_pem: String,
    /// The signer's bundles as they were fetched. Those of other signers are not kept in memory.
    present: Mutex<Option<Vec<ClusterTrustBundle>>>,
}

#[derive(Debug)]
pub struct Snapshot {
    wanted: ClusterTrustBundle,
    /// `None` if they cannot be read, as from an older master.
    present: Option<Vec<ClusterTrustBundle>>,
    now: Timestamp,
}

impl ServingBundle {
    pub fn new(client: Client, root_ca_pem: String) -> Self {
        Self { client, root_ca_pem, present: Mutex::default() }
    }
}

fn only_key() -> Key {
    Key::new("", signer::APISERVER_SERVING)
}

fn bundle_of(root_ca_pem: &str) -> ClusterTrustBundle {
    let spec = ClusterTrustBundleSpec {
        signer_name: signer::APISERVER_SERVING.to_owned(),
        trust_bundle: root_ca_pem.to_owned(),
    };
    let mut bundle = ClusterTrustBundle { metadata: None, spec: Some(spec) };
    let hash = digest(&SHA256, root_ca_pem.as_bytes());
    bundle.meta_mut().name = bundle_prefix(signer::APISERVER_SERVING) + &hex::encode(&hash.as_ref()[..HASH_BYTES]);
    bundle
}

impl Controller for ServingBundle {
    type Snapshot = Snapshot;
    const NAME: &'static str = "kube-apiserver-serving-clustertrustbundle-publisher";

    fn watches(&self, watches: Watches) -> Watches {
        watches.queue().add(only_key());
        watches
    }

    fn watches_of(&self, watches: Watches, resource: &Resource) -> Watches {
        if resource.group != ClusterTrustBundle::GROUP || resource.plural != ClusterTrustBundle::PLURAL {
            return watches;
        }
        let prefix = bundle_prefix(signer::APISERVER_SERVING);
        watches.map_metadata(&resource.group, &resource.plural, move |_, bundle| {
            bundle.metadata.name.starts_with(&prefix).then(only_key).into_iter().collect()
        })
    }

    async fn fetch(&self, _: &Reflector, _: &Key, _: Timestamp) {
        let of_signer =
            Selection { fields: format!("spec.signerName={}", signer::APISERVER_SERVING), ..Default::default() };
        let listed = self.client.list::<ClusterTrustBundle>("", of_signer).await;
        let listed = listed.inspect_err(|error| debug!(%error, "cannot list ClusterTrustBundles; retrying"));
        *self.present.lock() = listed.ok().map(|(bundles, _)| bundles);
    }

    fn observe(&self, _: &Reflector, _: &Key, now: Timestamp) -> Option<Snapshot> {
        let snapshot = || Snapshot { wanted: bundle_of(&self.root_ca_pem), present: self.present.lock().clone(), now };
        (!self.root_ca_pem.is_empty()).then(snapshot)
    }

    /// Others go once the wanted one is there: pods are never without.
    fn plan(Snapshot { wanted, present, now }: &Snapshot) -> Vec<Action> {
        let Some(present) = present else { return vec![Action::WakeAt(later(*now, RETRY))] };
        let is_wanted = |bundle: &&ClusterTrustBundle| bundle.meta().name == wanted.meta().name;
        match present.iter().find(is_wanted) {
            None => vec![Action::create(wanted)],
            Some(found) if found.spec != wanted.spec => {
                vec![Action::update(&ClusterTrustBundle { spec: wanted.spec.clone(), ..found.clone() })]
            }
            Some(_) => {
                let others =
                    present.iter().filter(|bundle| !is_wanted(bundle) && !objects::meta::is_deleting(bundle.meta()));
                others.map(Action::delete).collect()
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::now;

    #[test]
    fn the_authority_is_published_before_an_earlier_one_goes() {
        let (old, new) = (bundle_of("old"), bundle_of("abc"));
        assert_eq!(new.meta().name, "kubernetes.io:kube-apiserver-serving:ba7816bf8f01cfea414140de");
        let plan = |present| ServingBundle::plan(&Snapshot { wanted: new.clone(), present, now: now() });
        let changed = ClusterTrustBundle { spec: old.spec.clone(), ..new.clone() };
        assert_eq!(plan(Some(vec![old.clone()])), [Action::create(&new)]);
        assert_eq!(plan(Some(vec![changed])), [Action::update(&new)]);
        assert_eq!(plan(Some(vec![old.clone(), new.clone()])), [Action::delete(&old)]);
        assert_eq!(plan(Some(vec![new.clone()])), []);
        assert!(matches!(plan(None)[..], [Action::WakeAt(_)]));
    }
}
