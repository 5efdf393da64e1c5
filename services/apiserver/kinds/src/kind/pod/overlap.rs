//! Warnings about files of a volume that have the same path, or of which one is in the place of the other's directory. Follows
//! `warningsForOverlappingVirtualPaths`.

use std::fmt;

use proto::k8s::core::v1::{KeyToPath, LocalObjectReference, VolumeProjection, VolumeSource};

use super::warning_list::{COMPARED_MAX, Warnings};

/// A file of a volume.
struct File<'a> {
    path: &'a str,
    /// Which part of a projected volume has it; empty in other volumes.
    origin: String,
}

impl fmt::Display for File<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:?}", self.path)?;
        if self.origin.is_empty() { Ok(()) } else { write!(f, " ({})", self.origin) }
    }
}

pub(super) fn warn(volume: &str, source: &VolumeSource, warnings: &mut Warnings) {
    let mut compare = |kind: &str, files: Vec<File<'_>>| {
        let files = &files[..files.len().min(COMPARED_MAX)];
        for (index, file) in files.iter().enumerate() {
            for other in files[..index].iter().filter(|other| overlap(file.path, other.path)) {
                warnings.add(format_args!("volume {volume:?} ({kind}): overlapping paths: {file} with {other}"));
            }
        }
    };
    if let Some(map) = &source.config_map {
        compare(&named("ConfigMap", map.local_object_reference.as_ref()), files("", paths(&map.items)));
    }
    if let Some(secret) = &source.secret {
        compare(&format!("Secret {:?}", secret.secret_name), files("", paths(&secret.items)));
    }
    if let Some(fields) = &source.downward_api {
        compare("DownwardAPI", files("", fields.items.iter().map(|item| &item.path).collect()));
    }
    if let Some(projected) = &source.projected {
        compare("Projected", projected.sources.iter().flat_map(files_of).take(COMPARED_MAX).collect());
        if projected.sources.contains(&VolumeProjection::default()) {
            warnings.add(format_args!("volume {volume:?} (Projected) has no sources provided"));
        }
    }
}

fn files_of(projection: &VolumeProjection) -> Vec<File<'_>> {
    if let Some(map) = &projection.config_map {
        files(&named("ConfigMap", map.local_object_reference.as_ref()), paths(&map.items))
    } else if let Some(secret) = &projection.secret {
        files(&named("Secret", secret.local_object_reference.as_ref()), paths(&secret.items))
    } else if let Some(fields) = &projection.downward_api {
        files("DownwardAPI", fields.items.iter().map(|item| &item.path).collect())
    } else if let Some(token) = &projection.service_account_token {
        files("ServiceAccountToken", vec![&token.path])
    } else if let Some(bundle) = &projection.cluster_trust_bundle {
        let name = bundle.name.as_deref().unwrap_or(bundle.signer_name());
        files(&format!("ClusterTrustBundle {name:?}"), vec![&bundle.path])
    } else if let Some(certificate) = &projection.pod_certificate {
        let parts = [
            ("PodCertificate chain", &certificate.certificate_chain_path),
            ("PodCertificate key", &certificate.key_path),
            ("PodCertificate credential bundle", &certificate.credential_bundle_path),
        ];
        parts.into_iter().flat_map(|(origin, path)| files(origin, vec![path])).collect()
    } else {
        Vec::new()
    }
}

fn files<'a>(origin: &str, paths: Vec<&'a String>) -> Vec<File<'a>> {
    let paths = paths.into_iter().map(|path| path.trim_end_matches('/')).filter(|path| !path.is_empty());
    paths.take(COMPARED_MAX).map(|path| File { path, origin: origin.to_owned() }).collect()
}

fn paths(items: &[KeyToPath]) -> Vec<&String> {
    items.iter().map(|item| &item.path).collect()
}

/// The name is cut where no valid one is longer: each file of the source has a copy.
fn named(kind: &str, reference: Option<&LocalObjectReference>) -> String {
    let name: String = reference.map_or("", |reference| &reference.name).chars().take(253).collect();
    format!("{kind} {name:?}")
}

fn overlap(one: &str, other: &str) -> bool {
    let (short, long) = if one.len() <= other.len() { (one, other) } else { (other, one) };
    long.strip_prefix(short).is_some_and(|rest| rest.is_empty() || rest.starts_with('/'))
}
