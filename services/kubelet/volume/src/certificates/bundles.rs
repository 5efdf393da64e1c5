//! The file of a `clusterTrustBundle` source. Pure. Follows `GetTrustAnchorsByName` and `GetTrustAnchorsBySigner`.

use std::{collections::BTreeSet, path::Path, sync::Arc};

use kubelet_pod::expansion::Allowance;
use objects::{pem, selector::Labels};
use proto::{
    Kind,
    k8s::{certificates::v1::ClusterTrustBundle, core::v1::ClusterTrustBundleProjection},
};

use super::Error;
use crate::payload;

/// Whether the source names this bundle. Without a label selector it names none of its signer's.
pub fn selects(source: &ClusterTrustBundleProjection, bundle: &ClusterTrustBundle) -> bool {
    if let Some(name) = &source.name {
        return *name == bundle.meta().name;
    }
    bundle.spec.as_ref().is_some_and(|spec| source.signer_name.as_ref() == Some(&spec.signer_name))
        && Labels::of(source.label_selector.as_ref()).is_ok_and(|labels| labels.matches(&bundle.meta().labels))
}

/// The certificates of the selected bundles, each once, without the text between them.
///
/// # Errors
/// None is selected, and the source is not optional. They do not fit the allowance.
pub fn anchors(
    source: &ClusterTrustBundleProjection,
    all: &[Arc<ClusterTrustBundle>],
    allowance: &mut Allowance,
) -> Result<Vec<u8>, Error> {
    let selected = all.iter().filter(|bundle| selects(source, bundle)).filter_map(|bundle| bundle.spec.as_ref());
    let texts: Vec<&str> = selected.map(|spec| spec.trust_bundle.as_str()).collect();
    if texts.is_empty() && !source.optional() {
        return Err(source.name.clone().map_or(Error::NoBundleMatches, Error::BundleNotFound));
    }
    payload::count(allowance, Path::new(""), texts.iter().map(|text| text.len()).sum()).map_err(Error::TooLarge)?;
    let anchors: BTreeSet<Vec<u8>> = texts.into_iter().flat_map(pem::blocks).map(|block| block.der).collect();
    Ok(anchors.iter().flat_map(|der| pem::encode(pem::CERTIFICATE, der).into_bytes()).collect())
}
