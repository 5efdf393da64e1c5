//! The documents that clients get, with the custom resources that are served now.
//!
//! Hashes of documents with custom resources are those of their definitions, so that clients learn of a change before anything
//! is generated. Such documents of v3 are generated for each request, from the stored definitions; v2 is kept until one changes.

use std::{collections::BTreeMap, sync::Arc};

use apiserver_kinds::custom::CustomResources;
use apiserver_request::status_error::{Result, StatusError};
use apiserver_storage::keys;
use apiserver_verbs::Api;
use axum::response::Response;
use http::HeaderMap;
use prost::Message;
use proto::{
    Resource,
    codec::{ResourceInfo, schema},
    k8s::apiextensions::v1::CustomResourceDefinition,
};
use serde_json::{Map, Value, json};
use sha2::{Digest, Sha256};
use tokio::sync::Mutex;

use super::{
    super::{accept::JSON, generated},
    Section, built_in,
    custom::CustomKind,
    document::{is_known, not_modified},
    sections, v2,
};

/// The documents of one API server.
#[derive(Default)]
pub struct Published {
    /// The hash of the custom resources that it has, and v2.
    v2: Mutex<Option<(String, Arc<v2::Documents>)>>,
    /// Held by the thread that generates a document, which continues if its request is canceled.
    generating: Arc<Mutex<()>>,
}

/// A served version: what changes with its definition, and the resource.
type Served = (u64, &'static ResourceInfo);

/// The custom resources by the path of their document: "apis/example.com/v1".
fn by_path(custom: &CustomResources) -> BTreeMap<String, Vec<Served>> {
    let mut paths = BTreeMap::<String, Vec<Served>>::new();
    for definition in custom.all() {
        for registered in definition.served() {
            let path = format!("apis/{}", registered.info.api_version());
            paths.entry(path).or_default().push((definition.fingerprint(), registered.info));
        }
    }
    for served in paths.values_mut() {
        served.sort_by_key(|(_, info)| &info.resource.plural);
    }
    paths
}

/// The hash of a document with these custom resources.
fn hash<'a>(served: impl IntoIterator<Item = &'a Served>) -> String {
    let mut hash = Sha256::new();
    hash.update(crate::git_version());
    for (fingerprint, info) in served {
        hash.update(format!("{}/{} {fingerprint}\n", info.api_version(), info.resource.plural));
    }
    hex::encode_upper(hash.finalize())
}

impl Published {
    /// `/openapi/v3`: the URLs of the documents. They contain the hash, so that clients can cache the documents.
    ///
    /// # Errors
    /// If the server stops.
    pub async fn index(&self, api: &Api) -> Result<Value> {
        let built_in = generated(built_in).await?;
        let mut hashes: BTreeMap<&str, String> =
            built_in.iter().map(|(path, document)| (path.as_str(), document.hash.clone())).collect();
        let custom = by_path(&api.catalog.custom());
        hashes.extend(custom.iter().map(|(path, served)| (path.as_str(), hash(served))));
        let entry = |(path, hash): (&str, String)| {
            (path.to_owned(), json!({ "serverRelativeURL": format!("/openapi/v3/{path}?hash={hash}") }))
        };
        Ok(json!({ "paths": hashes.into_iter().map(entry).collect::<Map<_, _>>() }))
    }

    /// A document of v3, and its hash.
    ///
    /// # Errors
    /// 404 for an unknown path.
    pub async fn v3(&self, api: &Api, path: &str, request: &HeaderMap) -> Result<(Response, String)> {
        let Some(served) = by_path(&api.catalog.custom()).remove(path) else {
            let document = generated(built_in).await?.get(path).ok_or_else(StatusError::unknown_resource)?;
            return Ok((document.response(request, JSON), document.hash.clone()));
        };
        let hash = hash(&served);
        if is_known(&hash, request) {
            return Ok((not_modified(&hash, JSON), hash));
        }
        let turn = self.generating.clone().lock_owned().await;
        let kinds = stored_kinds(api, &served).await?;
        let path = path.to_owned();
        let mut document =
            generated(move || {
                let _turn = turn;
                let mut section = sections()
                    .into_iter()
                    .find(|section| section.path == path)
                    .unwrap_or_else(|| Section { path, discovery: None, resources: Vec::new(), custom: Vec::new() });
                section.custom = kinds;
                section.document()
            })
            .await?;
        document.hash.clone_from(&hash);
        Ok((document.response(request, JSON), hash))
    }

    /// `/openapi/v2` in the format that a client accepts; `None` if it accepts neither.
    ///
    /// # Errors
    /// If the definitions cannot be read.
    pub async fn v2(&self, api: &Api, accept: &str, request: &HeaderMap) -> Result<Option<Response>> {
        let Some(format) = v2::Format::of(accept) else { return Ok(None) };
        let served = by_path(&api.catalog.custom());
        let others = api.aggregation.openapi_v2();
        let mut hash = hash(served.values().flatten());
        others.iter().for_each(|other| hash.push_str(&other.hash));
        // Others wait for the document that the first of them generates.
        let mut kept = self.v2.lock().await;
        let documents = match kept.as_ref().filter(|(known, _)| *known == hash) {
            Some((_, documents)) => documents.clone(),
            None => {
                let turn = self.generating.clone().lock_owned().await;
                let mut custom = Vec::new();
                for (path, served) in &served {
                    let kinds = stored_kinds(api, served).await?;
                    custom.push(Section { path: path.clone(), discovery: None, resources: Vec::new(), custom: kinds });
                }
                let documents = generated(move || {
                    let _turn = turn;
                    let mut sections = sections();
                    // A path that has built-in resources, too, is described with them.
                    for mut section in custom {
                        match sections.iter_mut().find(|known| known.path == section.path) {
                            Some(known) => known.custom.append(&mut section.custom),
                            None => sections.push(section),
                        }
                    }
                    sections.retain(|section| !others.iter().any(|other| other.path == section.path));
                    Arc::new(v2::Documents::generate(&sections, &others))
                })
                .await?;
                *kept = Some((hash, documents.clone()));
                documents
            }
        };
        drop(kept);
        let (document, media_type) = match format {
            v2::Format::Json => (&documents.json, JSON),
            v2::Format::Protobuf => (&documents.protobuf, v2::PROTOBUF_ANSWER),
        };
        Ok(Some(document.response(request, media_type)))
    }
}

/// Reads the definitions of these resources.
async fn stored_kinds(api: &Api, served: &[Served]) -> Result<Vec<CustomKind>> {
    let definitions = schema().resource(CustomResourceDefinition::GROUP, CustomResourceDefinition::PLURAL);
    let definitions = definitions.ok_or_else(StatusError::unknown_resource)?;
    let mut kinds = Vec::with_capacity(served.len());
    for (_, info) in served {
        let name = format!("{}.{}", info.resource.plural, info.resource.group);
        // One that is gone by now has left the catalog, too, or is about to.
        let Some(entry) = api.objects.get(&keys::object(definitions, "", &name)).await? else { continue };
        let definition = CustomResourceDefinition::decode(&*entry.raw).map_err(StatusError::internal)?;
        kinds.extend(CustomKind::of(&definition, info));
    }
    Ok(kinds)
}
