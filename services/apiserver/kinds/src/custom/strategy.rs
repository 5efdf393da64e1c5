//! The rules of a custom resource's objects, as its definition has them.

use std::{any::Any, collections::BTreeSet, sync::LazyLock};

use apiserver_request::{Causes, GroupVersionKind};
use expressions::rules::{Findings, Rules};
use model::{
    structural::{Structural, Violation, rules_blocked},
    table::custom::CustomPrinter,
};
use objects::{
    finalizer,
    json::{are_equal, are_equal_objects},
    validate,
};
use proto::{
    codec::ResourceInfo,
    k8s::{
        apiextensions::v1::{
            CustomResourceDefinition, CustomResourceDefinitionVersion, CustomResourceSubresourceScale,
            WebhookConversion,
        },
        meta::v1::Time,
    },
};
use serde_json::Value;

use super::{CustomValue, printer::printer, scale, version_order};
use crate::{Allocation, AnyObject, DecodeError, Draft, DynStrategy, Pool};

const STANDARD_FINALIZERS: [&str; 3] = [finalizer::FOREGROUND_DELETION, finalizer::NAMESPACE, finalizer::ORPHAN];

/// Compiled on first use, because most versions of most definitions have no objects.
pub type LazySchema = LazyLock<Structural, Box<dyn FnOnce() -> Structural + Send>>;

/// One version of a custom resource.
pub struct CustomStrategy {
    gvk: GroupVersionKind,
    pub schema: LazySchema,
    rules: Rules,
    pub printer: &'static CustomPrinter,
    /// Fields that lists can select by, without the leading dot.
    pub selectable_fields: Vec<String>,
    /// Shown with every answer, if the version is deprecated.
    pub deprecation: Option<String>,
    has_status: bool,
    pub scale: Option<CustomResourceSubresourceScale>,
    /// Converts between versions; `None` if only their apiVersion differs.
    pub conversion: Option<WebhookConversion>,
    /// The definition has one version and was never changed: stored objects have no unknown fields, and all defaults.
    is_original: bool,
    /// No new objects are wanted.
    pub is_terminating: bool,
}

impl CustomStrategy {
    pub fn new(
        definition: &CustomResourceDefinition,
        version: &CustomResourceDefinitionVersion,
        info: &'static ResourceInfo,
        schema: LazySchema,
    ) -> Self {
        let meta = proto::Kind::meta(definition);
        let subresources = version.subresources.clone().unwrap_or_default();
        let gvk = GroupVersionKind::of(info);
        let deprecation = version.deprecated.then(|| {
            let written = version.deprecation_warning.clone();
            written.unwrap_or_else(|| deprecation_warning(definition, &version.name, gvk))
        });
        let selectable =
            version.selectable_fields.iter().map(|field| field.json_path.trim_start_matches('.').to_owned());
        let version_count = definition.spec.as_ref().map_or(0, |spec| spec.versions.len());
        let conversion = definition.spec.as_ref().and_then(|spec| spec.conversion.as_ref());
        let conversion = conversion.filter(|conversion| conversion.strategy == "Webhook");
        Self {
            gvk,
            conversion: conversion.and_then(|conversion| conversion.webhook.clone()),
            schema,
            rules: Rules::default(),
            printer: printer(&version.additional_printer_columns),
            selectable_fields: selectable.collect(),
            deprecation,
            has_status: subresources.status.is_some(),
            scale: subresources.scale,
            is_original: meta.generation <= 1 && version_count == 1,
            is_terminating: meta.deletion_timestamp.is_some(),
        }
    }

    /// Removes unknown fields and sets defaults; returns the unknown ones.
    fn complete(&self, object: &mut CustomValue) -> Vec<String> {
        let mut whole = Value::Object(std::mem::take(&mut object.fields));
        let unknown = self.schema.prune(&mut whole);
        self.schema.set_defaults(&mut whole);
        object.set_fields(whole);
        unknown
    }

    fn check_scale(&self, new: &dyn AnyObject, old: Option<&dyn AnyObject>, causes: &mut Causes) {
        if let Some(paths) = &self.scale {
            scale::validate(paths, custom(new), old.map(custom), causes);
        }
    }

    fn check(&self, new: &dyn AnyObject, old: Option<&dyn AnyObject>, causes: &mut Causes) {
        self.check_scale(new, old, causes);
        let (new, old) = (custom(new), old.map(custom));
        if self.needs_whole_objects(new, old) {
            let (new, old) = (new.to_json(self.gvk), old.map(|old| old.to_json(self.gvk)));
            let violations = self.schema.validate(&new, old.as_ref());
            self.check_rules(violations, || self.rules.validate(&self.schema, &new, old.as_ref()), causes);
        } else {
            let (new, old) = (&new.fields, old.map(|old| &old.fields));
            let violations = self.schema.validate_fields(new, old);
            self.check_rules(violations, || self.rules.validate_fields(&self.schema, new, old), causes);
        }
    }

    /// Equal metadata matters for ratcheting. In a request, only the old object has a resourceVersion.
    fn needs_whole_objects(&self, new: &CustomValue, old: Option<&CustomValue>) -> bool {
        self.schema.needs_whole_object() || old.is_some_and(|old| old.meta == new.meta)
    }

    /// Adds what the rules in CEL say, if the object is valid enough for them.
    fn check_rules(&self, mut violations: Vec<Violation>, evaluate: impl FnOnce() -> Findings, causes: &mut Causes) {
        if self.schema.contents.has_rules {
            match rules_blocked(&violations) {
                Some(blocked) => violations.push(blocked),
                None => {
                    let findings = evaluate();
                    findings.warnings.into_iter().for_each(|text| causes.warn(text));
                    violations.extend(findings.violations);
                }
            }
        }
        causes.extend(violations.into_iter().map(Into::into));
    }
}

/// Names the best version that replaces a deprecated one. Follows `defaultDeprecationWarning`.
fn deprecation_warning(definition: &CustomResourceDefinition, deprecated: &str, gvk: GroupVersionKind) -> String {
    let GroupVersionKind { api_version, kind, .. } = gvk;
    let successor = definition.spec.as_ref().and_then(|spec| {
        let usable = spec.versions.iter().filter(|version| version.served && !version.deprecated);
        let best = usable.map(|version| version.name.as_str()).min_by_key(|name| version_order(name))?;
        (version_order(best) < version_order(deprecated)).then(|| format!("; use {}/{best} {kind}", spec.group))
    });
    format!("{api_version} {kind} is deprecated{}", successor.unwrap_or_default())
}

const DECODED: &str = "objects of custom resources are decoded by their own strategy";

fn custom(object: &dyn AnyObject) -> &CustomValue {
    object.as_custom().expect(DECODED)
}

fn custom_mut(object: &mut dyn AnyObject) -> &mut CustomValue {
    object.as_custom_mut().expect(DECODED)
}

impl dyn DynStrategy {
    /// What the definition of a custom resource says; `None` for built-in ones.
    pub fn custom(&self) -> Option<&CustomStrategy> {
        (self as &dyn Any).downcast_ref()
    }
}

impl DynStrategy for CustomStrategy {
    fn structural(&self) -> Option<&Structural> {
        Some(&self.schema)
    }

    fn has_status(&self) -> bool {
        self.has_status
    }

    fn has_generation(&self) -> bool {
        true
    }

    fn decode(&self, raw: &[u8]) -> Result<Box<dyn AnyObject>, DecodeError> {
        Ok(Box::new(CustomValue::decode(raw)?))
    }

    fn drop_unknown_fields(&self, object: &mut dyn AnyObject) -> Vec<String> {
        self.complete(custom_mut(object))
    }

    fn read(&self, raw: &[u8]) -> Result<Option<Vec<u8>>, DecodeError> {
        if self.is_original {
            return Ok(None);
        }
        let mut object = CustomValue::decode(raw)?;
        self.complete(&mut object);
        Ok(Some(object.encode()))
    }

    fn set_defaults(&self, object: &mut dyn AnyObject) {
        self.complete(custom_mut(object));
    }

    fn prepare_create(&self, object: &mut dyn AnyObject, _now: Time) -> Vec<String> {
        if self.has_status {
            custom_mut(object).fields.shift_remove("status");
        }
        Vec::new()
    }

    fn rename(&self, object: &mut dyn AnyObject, name: String) {
        object.meta_mut().name = name;
    }

    fn prepare_update(&self, new: &mut dyn AnyObject, old: &dyn AnyObject) -> bool {
        let (new, old) = (custom_mut(new), custom(old));
        if self.has_status {
            let sent = new.fields.get_mut("status").map(Value::take);
            set_status(new, old.fields.get("status").map(|stored| copy_of(stored, sent)));
        }
        !are_equal_objects(&new.fields, &old.fields)
    }

    fn prepare_status(&self, new: &mut dyn AnyObject, old: &dyn AnyObject) {
        let (new, old) = (custom_mut(new), custom(old));
        let mut sent = std::mem::take(&mut new.fields);
        set_status(new, sent.swap_remove("status"));
        self.complete(new);
        let status = new.fields.swap_remove("status");
        new.fields.clear();
        for (name, stored) in &old.fields {
            let kept = if name == "status" { Value::Null } else { copy_of(stored, sent.swap_remove(name)) };
            new.fields.insert(name.clone(), kept);
        }
        set_status(new, status);
        new.meta.labels.clone_from(&old.meta.labels);
        new.meta.annotations.clone_from(&old.meta.annotations);
    }

    fn validate(&self, object: &Draft, causes: &mut Causes) {
        self.check(object.object(), None, causes);
    }

    fn validate_update(&self, new: &Draft, old: &dyn AnyObject, causes: &mut Causes) {
        self.check(new.object(), Some(old), causes);
    }

    fn validate_status(&self, new: &Draft, old: &dyn AnyObject, causes: &mut Causes) {
        let new = new.object();
        self.check_scale(new, Some(old), causes);
        let (new, old) = (custom(new), custom(old));
        let evaluate = || {
            if self.needs_whole_objects(new, Some(old)) {
                self.rules.validate(&self.schema, &new.to_json(self.gvk), Some(&old.to_json(self.gvk)))
            } else {
                self.rules.validate_fields(&self.schema, &new.fields, Some(&old.fields))
            }
        };
        self.check_rules(self.schema.validate_status_fields(&new.fields, &old.fields), evaluate, causes);
    }

    /// Follows `generateWarningsFromObj`.
    fn warnings(&self, new: &dyn AnyObject, old: Option<&dyn AnyObject>) -> Vec<String> {
        let is_added = |name: &&String| old.is_none_or(|old| !old.meta().finalizers.contains(name));
        let is_plain = |name: &&String| !name.contains('/') && !STANDARD_FINALIZERS.contains(&name.as_str());
        let added: BTreeSet<&String> = new.meta().finalizers.iter().filter(is_plain).filter(is_added).collect();
        let warning = |name: &String| {
            let path = if name.contains('.') { " including a path (/)" } else { "" };
            format!(
                "metadata.finalizers: {name:?}: prefer a domain-qualified finalizer name{path} to avoid accidental \
                 conflicts with other finalizer writers"
            )
        };
        added.into_iter().map(warning).collect()
    }

    fn validate_name(&self, name: &str) -> Vec<String> {
        validate::dns_subdomain(name)
    }

    fn has_allocations(&self) -> bool {
        false
    }

    fn allocations(&self, _object: &dyn AnyObject) -> Vec<Allocation> {
        Vec::new()
    }

    fn allocate(
        &self,
        _object: &mut dyn AnyObject,
        _old: Option<&dyn AnyObject>,
        _pick: &mut dyn FnMut(Pool) -> Option<String>,
    ) -> Result<(), Pool> {
        Ok(())
    }

    fn grace_seconds(&self, _object: &dyn AnyObject, _requested: Option<i64>) -> Option<i64> {
        None
    }

    fn mark_deleted(&self, _object: &mut dyn AnyObject) {}

    fn is_held(&self, _object: &dyn AnyObject) -> bool {
        false
    }

    fn ttl_seconds(&self) -> i64 {
        0
    }
}

/// Reuses `sent` if it is equal, which it is after most patches.
fn copy_of(stored: &Value, sent: Option<Value>) -> Value {
    sent.filter(|sent| are_equal(sent, stored)).unwrap_or_else(|| stored.clone())
}

fn set_status(object: &mut CustomValue, status: Option<Value>) {
    match status {
        Some(status) => {
            object.fields.insert("status".to_owned(), status);
        }
        None => {
            object.fields.shift_remove("status");
        }
    }
}
