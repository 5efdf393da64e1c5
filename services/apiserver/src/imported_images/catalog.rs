//! The stored list of images that were imported for all nodes.

use apiserver_verbs::Api;
use prost::Message;
use proto::{
    etcdserverpb::{
        Compare, PutRequest, RangeRequest, RequestOp, TxnRequest,
        compare::{CompareResult, CompareTarget, TargetUnion},
        request_op::Request,
    },
    forestay::node::v1::{ImageArchive, ImageCatalog},
};
use tonic::Status;

pub const KEY: &str = "/registry/forestay/imported-images";
/// Beyond these limits, the oldest entries are forgotten. Their images stay where they are.
const BYTES_MAX: usize = 256 << 10;
const REMOVED_NAMES_MAX: usize = 256;
const NAME_BYTES_MAX: usize = 512;

/// The catalog, and the revision of its last change.
pub async fn read(api: &Api) -> Result<(ImageCatalog, i64), Status> {
    let found = api.objects.store().range(RangeRequest { key: KEY.into(), ..RangeRequest::default() }).await?;
    let Some(stored) = found.kvs.first() else { return Ok((ImageCatalog::default(), 0)) };
    let catalog = ImageCatalog::decode(&stored.value[..])
        .map_err(|error| Status::data_loss(format!("cannot decode {KEY}: {error}")))?;
    Ok((catalog, stored.mod_revision))
}

pub async fn update(api: &Api, change: &(dyn Fn(&mut ImageCatalog) + Sync)) -> Result<(), Status> {
    loop {
        let (before, revision) = read(api).await?;
        let mut catalog = before.clone();
        change(&mut catalog);
        if catalog == before {
            return Ok(());
        }
        let unchanged = Compare {
            result: CompareResult::Equal.into(),
            target: CompareTarget::Mod.into(),
            key: KEY.into(),
            target_union: Some(TargetUnion::ModRevision(revision)),
            ..Compare::default()
        };
        let put = PutRequest { key: KEY.into(), value: catalog.encode_to_vec().into(), ..PutRequest::default() };
        let success = vec![RequestOp { request: Some(Request::RequestPut(put)) }];
        let request = TxnRequest { compare: vec![unchanged], success, ..TxnRequest::default() };
        if api.objects.store().txn(request).await?.succeeded {
            return Ok(());
        }
    }
}

/// False for an import that omitted layers. Its node packs the images when another node needs them.
pub fn is_complete(archive: &ImageArchive) -> bool {
    archive.size_bytes > 0
}

/// Earlier archives of the same architecture lose the names of this one. An adopted archive replaces only an incomplete import.
pub fn add(catalog: &mut ImageCatalog, archive: &ImageArchive) {
    let overlaps = |names: &[String]| names.iter().any(|name| archive.names.contains(name));
    let rival = catalog.archives.iter().find(|it| it.architecture == archive.architecture && overlaps(&it.names));
    let is_known = rival.is_some_and(is_complete) || overlaps(&catalog.removed_names);
    if (archive.is_adopted && is_known) || archive.encoded_len() > BYTES_MAX / 8 {
        return;
    }
    let is_adopted = archive.is_adopted && rival.is_none();
    for other in catalog.archives.iter_mut().filter(|other| other.architecture == archive.architecture) {
        other.names.retain(|name| !archive.names.contains(name));
    }
    catalog.removed_names.retain(|name| !archive.names.contains(name));
    catalog.archives.push(ImageArchive { is_adopted, ..archive.clone() });
    trim(catalog);
}

/// Makes nodes delete the image that a user has named.
pub fn remove(catalog: &mut ImageCatalog, name: &str) {
    let name = full_name(name);
    if name.len() <= NAME_BYTES_MAX && !catalog.removed_names.contains(&name) {
        catalog.removed_names.push(name.clone());
    }
    withdraw(catalog, &[name]);
}

/// Only stops copying these images. A node's report must not delete images on other nodes.
pub fn withdraw(catalog: &mut ImageCatalog, names: &[String]) {
    for name in names.iter().map(|name| full_name(name)) {
        catalog.archives.iter_mut().for_each(|archive| archive.names.retain(|other| *other != name));
    }
    trim(catalog);
}

fn trim(catalog: &mut ImageCatalog) {
    catalog.archives.retain(|archive| !archive.names.is_empty());
    let surplus = catalog.removed_names.len().saturating_sub(REMOVED_NAMES_MAX);
    catalog.removed_names.drain(..surplus);
    while catalog.encoded_len() > BYTES_MAX && !catalog.archives.is_empty() {
        catalog.archives.remove(0);
    }
}

/// Adds the default registry and tag.
pub fn full_name(name: &str) -> String {
    let has_registry = |(first, _): &(&str, &str)| first.contains(['.', ':']) || *first == "localhost";
    let (registry, path) = name.split_once('/').filter(has_registry).unwrap_or(("docker.io", name));
    let registry = if registry == "index.docker.io" { "docker.io" } else { registry };
    let library = if registry == "docker.io" && !path.contains('/') { "library/" } else { "" };
    let tag = if path.contains(':') { "" } else { ":latest" };
    format!("{registry}/{library}{path}{tag}")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn archive(digest: &str, architecture: &str) -> ImageArchive {
        let names = vec!["docker.io/library/web:latest".to_owned()];
        ImageArchive {
            digest: digest.into(),
            architecture: architecture.into(),
            names,
            size_bytes: 1,
            ..ImageArchive::default()
        }
    }

    #[test]
    fn last_import_or_removal_of_a_name_wins() {
        let mut catalog = ImageCatalog::default();
        let adopted = ImageArchive { is_adopted: true, ..archive("adopted", "amd64") };
        let imports = [archive("old", "amd64"), archive("arm", "arm64"), archive("new", "amd64")];
        imports.iter().chain([&adopted]).for_each(|archive| add(&mut catalog, archive));
        assert_eq!(catalog.archives, imports[1..]);

        remove(&mut catalog, "web");
        add(&mut catalog, &adopted);
        assert_eq!((catalog.archives.len(), catalog.removed_names.len()), (0, 1));
        add(&mut catalog, &imports[0]);
        assert_eq!((catalog.archives.len(), catalog.removed_names.len()), (1, 0));

        add(&mut catalog, &ImageArchive { size_bytes: 0, ..archive("incomplete", "amd64") });
        add(&mut catalog, &adopted);
        assert_eq!(catalog.archives, [archive("adopted", "amd64")]);
    }
}
