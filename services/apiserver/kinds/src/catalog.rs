//! [`Catalog`]: all stored resources with their rules, the built-in ones and those of CustomResourceDefinitions.

use std::{collections::HashMap, sync::Arc};

use apiserver_request::CUSTOM_ARM;
use bytes::Bytes;
use prost::Message as _;
use proto::{
    codec::{ResourceInfo, schema},
    k8s::apiextensions::v1::CustomResourceDefinition,
};
use tracing::warn;

use crate::{
    Settings, conversion,
    custom::{CustomResources, Definition, SharedCustomResources, version_order},
    kind,
    resource::RegisteredResource,
};

/// All stored resources. Other API versions of a built-in resource lead to the stored one.
pub struct Catalog {
    resources: Vec<Arc<RegisteredResource>>,
    by_plural: HashMap<&'static str, Vec<usize>>,
    by_arm: HashMap<u32, usize>,
    /// All versions of the built-in resources by plural, preferred versions first.
    built_in: HashMap<&'static str, Vec<&'static ResourceInfo>>,
    /// With the rules of a subresource, by its name.
    parts: Vec<(&'static str, Arc<RegisteredResource>)>,
    custom: SharedCustomResources,
}

impl Catalog {
    pub fn new(settings: Settings) -> Self {
        let custom = SharedCustomResources::default();
        let mut strategies = kind::all(settings, &custom);
        let (mut resources, mut by_plural) = (Vec::new(), HashMap::<&'static str, Vec<usize>>::new());
        let mut by_arm = HashMap::new();
        for info in schema().resources() {
            let Some(strategy) = strategies.remove(&info.arm) else { continue };
            by_plural.entry(&info.resource.plural).or_default().push(resources.len());
            by_arm.insert(info.arm, resources.len());
            resources.push(Arc::new(RegisteredResource { info, stored: info, strategy }));
        }
        let parts = kind::parts().into_iter().filter_map(|(arm, part, strategy)| {
            let info = schema().resources().iter().find(|info| info.arm == arm)?;
            Some((part, Arc::new(RegisteredResource { info, stored: info, strategy })))
        });
        let parts = parts.collect();
        for info in schema().resources() {
            let stored = conversion::of(info).and_then(|found| by_arm.get(&found.storage_arm()).copied());
            by_arm.extend(stored.map(|index| (info.arm, index)));
        }
        let mut built_in = HashMap::<&'static str, Vec<&'static ResourceInfo>>::new();
        for info in schema().resources() {
            let versions = built_in.entry(&info.resource.plural).or_default();
            versions.push(info);
            versions.sort_by_key(|info| version_order(&info.resource.version));
        }
        Self { resources, by_plural, by_arm, built_in, parts, custom }
    }

    /// A resource with the rules of a subresource that has its own, such as `resize` of pods.
    pub fn part(&self, resource: &ResourceInfo, subresource: &str) -> Option<Arc<RegisteredResource>> {
        let is_meant =
            |part: &&(&str, Arc<RegisteredResource>)| part.0 == subresource && part.1.info.arm == resource.arm;
        self.parts.iter().find(is_meant).map(|(_, registered)| registered.clone())
    }

    /// A resource in the version that is stored.
    pub fn find(&self, group: &str, plural: &str) -> Option<Arc<RegisteredResource>> {
        let indices = self.by_plural.get(plural).into_iter().flatten();
        let built_in = indices.map(|index| &self.resources[*index]).find(|found| found.info.resource.group == group);
        built_in.cloned().or_else(|| Some(self.definition(group, plural)?.storage().clone()))
    }

    /// The rules for a version of a resource.
    pub fn of(&self, resource: &ResourceInfo) -> Option<Arc<RegisteredResource>> {
        if resource.arm == CUSTOM_ARM {
            let named = &resource.resource;
            return self.definition(&named.group, &named.plural)?.version(&named.version).cloned();
        }
        self.by_arm.get(&resource.arm).map(|index| self.resources[*index].clone())
    }

    /// The definition of a custom resource that is served.
    pub fn definition(&self, group: &str, plural: &str) -> Option<Arc<Definition>> {
        self.custom.read().find(group, plural).cloned()
    }

    pub fn custom(&self) -> Arc<CustomResources> {
        self.custom.read().clone()
    }

    /// All resources in the version that is stored.
    pub fn all(&self) -> Vec<Arc<RegisteredResource>> {
        let custom = self.custom();
        self.resources.iter().chain(custom.all().map(|definition| definition.storage())).cloned().collect()
    }

    /// Everything that is served, in every version, stored or not: the built-in resources by their field numbers, then the
    /// custom ones by group and name.
    pub fn served(&self) -> Vec<&'static ResourceInfo> {
        let custom = self.custom();
        let versions = custom.all().flat_map(|definition| definition.served());
        let mut versions: Vec<_> = versions.map(|registered| registered.info).collect();
        versions.sort_by_key(|info| (&info.resource.group, &info.resource.plural));
        schema().resources().iter().chain(versions).collect()
    }

    /// A served resource by group, version ("" for the preferred one) and plural.
    pub fn resource(&self, group: &str, version: &str, plural: &str) -> Option<&'static ResourceInfo> {
        let is_version = |info: &ResourceInfo| version.is_empty() || info.resource.version == version;
        let mut built_in = self.built_in.get(plural).into_iter().flatten().copied();
        let by_preference = |info: &&'static ResourceInfo| version_order(&info.resource.version);
        built_in.find(|info| info.resource.group == group && is_version(info)).or_else(|| {
            let definition = self.definition(group, plural)?;
            let served = definition.served().map(|registered| registered.info).filter(|info| is_version(info));
            served.min_by_key(by_preference)
        })
    }

    /// Replaces all CustomResourceDefinitions. Each is given by its name and its message.
    pub fn replace_definitions(&self, definitions: &[(String, Bytes)]) {
        let mut found = CustomResources::default();
        for (name, raw) in definitions {
            set(&mut found, name, raw);
        }
        let before = std::mem::replace(&mut *self.custom.write(), Arc::new(found));
        for definition in before.all() {
            definition.replaced.trigger();
        }
    }

    /// Applies a change of a CustomResourceDefinition; `None` removes it.
    pub fn set_definition(&self, name: &str, raw: Option<&[u8]>) {
        // One task calls this. Schemas are compiled while others read the catalog.
        let mut changed = CustomResources::clone(&self.custom());
        let before = match raw {
            Some(raw) => set(&mut changed, name, raw),
            None => changed.remove(name),
        };
        *self.custom.write() = Arc::new(changed);
        if let Some(before) = before {
            before.replaced.trigger();
        }
    }

    /// Whether the catalog depends on the objects of this resource.
    pub fn covers(resource: &ResourceInfo) -> bool {
        resource.arm == <CustomResourceDefinition as proto::Kind>::ARM
    }
}

/// Returns the definition that was replaced.
fn set(resources: &mut CustomResources, name: &str, raw: &[u8]) -> Option<Arc<Definition>> {
    match CustomResourceDefinition::decode(raw) {
        Ok(definition) => resources.set(&definition),
        Err(error) => {
            warn!(name, %error, "cannot decode a CustomResourceDefinition, ignoring it");
            None
        }
    }
}
