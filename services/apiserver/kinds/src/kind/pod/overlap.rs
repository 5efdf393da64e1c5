//! Warnings about files of a volume that have the same path, or of which one is in the place of the other's directory. Follows
//! `warningsForOverlappingVirtualPaths`.

use std::fmt;

use proto::k8s::core::v1::{KeyToPath, LocalObjectReference, VolumeProjection, VolumeSource};
use smallvec::SmallVec;

use super::warning_list::{COMPARED_MAX, Warnings};

/// A file of a volume.
struct File<'a> {
    path: &'a str,
    origin: Origin<'a>,
}

type Files<'a> = SmallVec<[File<'a>; 4]>;

/// The type of a volume or of a part of a projected volume, and the name of its object.
#[derive(Clone, Copy)]
struct Origin<'a>(&'static str, Option<&'a str>);

impl fmt::Display for Origin<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.0)?;
        self.1.map_or(Ok(()), |name| write!(f, " {name:?}"))
    }
}

pub(super) fn warn(volume: &str, source: &VolumeSource, warnings: &mut Warnings) {
    let map = source
        .config_map
        .as_ref()
        .map(|map| files(named("ConfigMap", map.local_object_reference.as_ref()), paths(&map.items)));
    let secret =
        source.secret.as_ref().map(|secret| files(Origin("Secret", Some(&secret.secret_name)), paths(&secret.items)));
    let fields = source
        .downward_api
        .as_ref()
        .map(|fields| files(Origin("DownwardAPI", None), fields.items.iter().map(|item| &item.path)));
    for files in [map, secret, fields].iter().flatten() {
        for (File { path, origin }, File { path: other, .. }) in overlapping(files) {
            warnings.add(format_args!("volume {volume:?} ({origin}): overlapping paths: {path:?} with {other:?}"));
        }
    }
    if let Some(projected) = &source.projected {
        let files: Files<'_> = projected.sources.iter().flat_map(files_of).take(COMPARED_MAX).collect();
        for (file, other) in overlapping(&files) {
            warnings.add(format_args!(
                "volume {volume:?} (Projected): overlapping paths: {:?} ({}) with {:?} ({})",
                file.path, file.origin, other.path, other.origin
            ));
        }
        if projected.sources.contains(&VolumeProjection::default()) {
            warnings.add(format_args!("volume {volume:?} (Projected) has no sources provided"));
        }
    }
}

fn overlapping<'a>(files: &'a [File<'a>]) -> impl Iterator<Item = (&'a File<'a>, &'a File<'a>)> {
    let pairs =
        files.iter().enumerate().flat_map(move |(index, file)| files[..index].iter().map(move |other| (file, other)));
    pairs.filter(|(file, other)| overlap(file.path, other.path))
}

fn files_of(projection: &VolumeProjection) -> Files<'_> {
    if let Some(map) = &projection.config_map {
        files(named("ConfigMap", map.local_object_reference.as_ref()), paths(&map.items))
    } else if let Some(secret) = &projection.secret {
        files(named("Secret", secret.local_object_reference.as_ref()), paths(&secret.items))
    } else if let Some(fields) = &projection.downward_api {
        files(Origin("DownwardAPI", None), fields.items.iter().map(|item| &item.path))
    } else if let Some(token) = &projection.service_account_token {
        files(Origin("ServiceAccountToken", None), [&token.path])
    } else if let Some(bundle) = &projection.cluster_trust_bundle {
        let name = bundle.name.as_deref().unwrap_or(bundle.signer_name());
        files(Origin("ClusterTrustBundle", Some(name)), [&bundle.path])
    } else if let Some(certificate) = &projection.pod_certificate {
        let parts = [
            ("PodCertificate chain", &certificate.certificate_chain_path),
            ("PodCertificate key", &certificate.key_path),
            ("PodCertificate credential bundle", &certificate.credential_bundle_path),
        ];
        parts.into_iter().flat_map(|(origin, path)| files(Origin(origin, None), [path])).collect()
    } else {
        Files::new()
    }
}

fn files<'a>(origin: Origin<'a>, paths: impl IntoIterator<Item = &'a String>) -> Files<'a> {
    let paths = paths.into_iter().map(|path| path.trim_end_matches('/')).filter(|path| !path.is_empty());
    paths.take(COMPARED_MAX).map(|path| File { path, origin }).collect()
}

fn paths(items: &[KeyToPath]) -> impl Iterator<Item = &String> {
    items.iter().map(|item| &item.path)
}

/// The name is truncated to the longest valid one, because each warning repeats it.
fn named<'a>(kind: &'static str, reference: Option<&'a LocalObjectReference>) -> Origin<'a> {
    let name = reference.map_or("", |reference| &reference.name);
    Origin(kind, Some(&name[..name.floor_char_boundary(253)]))
}

fn overlap(one: &str, other: &str) -> bool {
    let (short, long) = if one.len() <= other.len() { (one, other) } else { (other, one) };
    long.strip_prefix(short).is_some_and(|rest| rest.is_empty() || rest.starts_with('/'))
}
