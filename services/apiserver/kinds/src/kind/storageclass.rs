//! StorageClasses: how volumes for claims are made. What decides about a volume does not change.

use std::collections::{BTreeMap, BTreeSet};

use apiserver_request::Causes;
use objects::validate;
use proto::k8s::{core::v1::TopologySelectorTerm, storage::v1::StorageClass};

use crate::{Strategy, deprecated_labels, strategy::set_defaults};

const RECLAIM_POLICIES: &[&str] = &["Delete", "Retain"];
/// Parameters of a provisioner: their number, and their size together.
const PARAMETERS_MAX: usize = 512;
const PARAMETERS_BYTES_MAX: usize = 256 << 10;

pub(super) struct StorageClasses;

impl Strategy for StorageClasses {
    type Object = StorageClass;

    fn validate(&self, class: &StorageClass, causes: &mut Causes) {
        validate_provisioner(&class.provisioner, "provisioner", causes);
        validate_parameters(&class.parameters, causes);
        if let Some(policy) = class.reclaim_policy.as_deref().filter(|policy| !policy.is_empty()) {
            causes.one_of("reclaimPolicy", policy, RECLAIM_POLICIES);
        }
        // Kubernetes takes an empty term for a duplicate.
        let mut terms = BTreeSet::from([BTreeMap::new()]);
        for (index, term) in class.allowed_topologies.iter().enumerate() {
            let field = format!("allowedTopologies[{index}].matchLabelExpressions");
            if !terms.insert(labels_of(term, &field, causes)) {
                causes.duplicate(field, "");
            }
        }
    }

    fn warnings(&self, class: &StorageClass, _old: Option<&StorageClass>) -> Vec<String> {
        let mut warnings = Vec::new();
        for (term, topology) in class.allowed_topologies.iter().enumerate() {
            for (index, expression) in topology.match_label_expressions.iter().enumerate() {
                let warning =
                    |advice| format!("allowedTopologies[{term}].matchLabelExpressions[{index}].key: {advice}");
                warnings.extend(deprecated_labels::advice(&expression.key).map(warning));
            }
        }
        warnings
    }

    fn validate_update(&self, new: &StorageClass, old: &StorageClass, causes: &mut Causes) {
        self.validate(new, causes);
        // An earlier version may have stored it without defaults.
        let mut old = old.clone();
        set_defaults(self, &mut old);
        if new.parameters != old.parameters {
            causes.immutable("parameters", &new.parameters.keys().cloned().collect::<Vec<_>>().join(","));
        }
        for (field, new, old) in [
            ("provisioner", Some(&new.provisioner), Some(&old.provisioner)),
            ("reclaimPolicy", new.reclaim_policy.as_ref(), old.reclaim_policy.as_ref()),
            ("volumeBindingMode", new.volume_binding_mode.as_ref(), old.volume_binding_mode.as_ref()),
        ] {
            if new != old {
                causes.immutable(field, new.map_or("", String::as_str));
            }
        }
    }
}

pub(super) fn validate_provisioner(name: &str, field: &str, causes: &mut Causes) {
    if !name.is_empty() {
        causes.invalid_each(field, name, validate::qualified_name(&name.to_lowercase()));
    }
}

pub(super) fn validate_parameters(parameters: &BTreeMap<String, String>, causes: &mut Causes) {
    if parameters.len() > PARAMETERS_MAX {
        return causes.too_long("parameters", PARAMETERS_MAX);
    }
    if parameters.contains_key("") {
        causes.invalid("parameters", "", "field can not be empty.");
    }
    if parameters.iter().map(|(name, value)| name.len() + value.len()).sum::<usize>() > PARAMETERS_BYTES_MAX {
        causes.too_long("parameters", PARAMETERS_BYTES_MAX);
    }
}

/// The values of each label of a term. A label may stand once.
fn labels_of<'a>(
    term: &'a TopologySelectorTerm,
    field: &str,
    causes: &mut Causes,
) -> BTreeMap<&'a str, BTreeSet<&'a String>> {
    let mut labels = BTreeMap::new();
    for (index, expression) in term.match_label_expressions.iter().enumerate() {
        if labels.insert(expression.key.as_str(), expression.values.iter().collect()).is_some() {
            causes.duplicate(format!("{field}[{index}].key"), &expression.key);
        }
    }
    labels
}
