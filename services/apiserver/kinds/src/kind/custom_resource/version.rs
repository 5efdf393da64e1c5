//! The versions of a custom resource: their schemas, subresources, columns and selectable fields.

use std::collections::BTreeSet;

use apiserver_request::Causes;
use model::structural::{Structural, ValueType};
use objects::validate;
use proto::k8s::apiextensions::v1::{
    CustomResourceColumnDefinition, CustomResourceDefinitionVersion, CustomResourceSubresourceScale, SelectableField,
};

use super::schema;

const COLUMN_TYPES: &[&str] = &["boolean", "date", "integer", "number", "string"];
const COLUMN_FORMATS: &[&str] = &["byte", "date", "date-time", "double", "float", "int32", "int64", "password"];
const WARNING_BYTES_MAX: usize = 256;
const SELECTABLE_FIELDS_MAX: usize = 8;

/// Validates the versions of a definition.
///
/// A part that is the same in all versions is checked once, and blamed directly below `spec`, where `v1beta1` had it. Follows
/// `Convert_v1_CustomResourceDefinitionSpec_To_apiextensions_CustomResourceDefinitionSpec`.
pub(super) fn validate_all(versions: &[CustomResourceDefinitionVersion], causes: &mut Causes) {
    let Some(first) = versions.first() else { return };
    let shares_schema = versions.iter().all(|version| version.schema == first.schema);
    let shares_subresources = versions.iter().all(|version| version.subresources == first.subresources);
    let shares_columns =
        versions.iter().all(|version| version.additional_printer_columns == first.additional_printer_columns);
    let shares_selectable =
        shares_schema && versions.iter().all(|version| version.selectable_fields == first.selectable_fields);
    let has_status = |version: &CustomResourceDefinitionVersion| {
        version.subresources.as_ref().is_some_and(|subresources| subresources.status.is_some())
    };
    for (index, version) in versions.iter().enumerate() {
        let own = format!("spec.versions[{index}]");
        let parent = |is_shared: bool| if is_shared { (index == 0).then_some("spec") } else { Some(own.as_str()) };
        validate_name_and_warning(version, &own, causes);
        let root = version.schema.as_ref().and_then(|validation| validation.open_apiv3_schema.as_ref());
        match root {
            None => causes.required(format!("{own}.schema.openAPIV3Schema"), ""),
            Some(root) if !shares_schema => {
                schema::validate(root, has_status(version), &format!("{own}.schema.openAPIV3Schema"), causes);
            }
            Some(root) if index == 0 => {
                schema::validate(root, versions.iter().any(has_status), "spec.validation.openAPIV3Schema", causes);
            }
            Some(_) => {}
        }
        if let Some(parent) = parent(shares_selectable).filter(|_| !version.selectable_fields.is_empty()) {
            let field = format!("{parent}.selectableFields");
            match root.map(Structural::compile) {
                None => causes.invalid(field, "", "may only be set when validations.schema is included"),
                Some(Ok(root)) => validate_selectable(&version.selectable_fields, &root, &field, causes),
                Some(Err(_)) => {}
            }
        }
        let scale = version.subresources.as_ref().and_then(|subresources| subresources.scale.as_ref());
        if let (Some(parent), Some(scale)) = (parent(shares_subresources), scale) {
            validate_scale(scale, &format!("{parent}.subresources.scale"), causes);
        }
        if let Some(parent) = parent(shares_columns) {
            for (index, column) in version.additional_printer_columns.iter().enumerate() {
                validate_column(column, &format!("{parent}.additionalPrinterColumns[{index}]"), causes);
            }
        }
    }
    let problems = validate::dns1035_label(&first.name);
    if !first.name.is_empty() && !problems.is_empty() {
        causes.invalid("spec.version", &first.name, problems.join(","));
    }
}

fn validate_name_and_warning(version: &CustomResourceDefinitionVersion, field: &str, causes: &mut Causes) {
    let problems = validate::dns1035_label(&version.name);
    if !problems.is_empty() {
        causes.invalid(format!("{field}.name"), &version.name, problems.join(","));
    }
    if let Some(warning) = &version.deprecation_warning {
        let field = format!("{field}.deprecationWarning");
        if !version.deprecated {
            causes.invalid(&field, warning, "can only be set for deprecated versions");
        } else if warning.is_empty() {
            causes.invalid(&field, warning, "must not be an empty string");
        } else if warning.len() > WARNING_BYTES_MAX {
            causes.invalid(&field, warning, format!("must be <= {WARNING_BYTES_MAX} characters long"));
        } else if let Some((at, _)) = warning.char_indices().find(|(_, letter)| letter.is_control()) {
            let detail =
                format!("must only contain printable UTF-8 characters; non-printable character found at index {at}");
            causes.invalid(&field, warning, detail);
        }
    }
}

fn validate_scale(scale: &CustomResourceSubresourceScale, field: &str, causes: &mut Causes) {
    let selector = scale.label_selector_path.as_deref().unwrap_or_default();
    for (name, path, roots, place) in [
        ("specReplicasPath", scale.spec_replicas_path.as_str(), &[".spec."][..], "under .spec"),
        ("statusReplicasPath", &scale.status_replicas_path, &[".status."], "under .status"),
        ("labelSelectorPath", selector, &[".spec.", ".status."], "under either .spec or .status"),
    ] {
        let field = format!("{field}.{name}");
        if path.is_empty() {
            if name != "labelSelectorPath" {
                causes.required(field, "");
            }
        } else if !path.starts_with('.') {
            causes.invalid(field, path, "must be a simple json path starting with .");
        } else if !roots.iter().any(|root| path.starts_with(root)) {
            causes.invalid(field, path, format!("should be a json path {place}"));
        }
    }
}

fn validate_column(column: &CustomResourceColumnDefinition, field: &str, causes: &mut Causes) {
    if column.name.is_empty() {
        causes.required(format!("{field}.name"), "");
    }
    let types = format!("must be one of {}", COLUMN_TYPES.join(","));
    if column.r#type.is_empty() {
        causes.required(format!("{field}.type"), &types);
    } else if !COLUMN_TYPES.contains(&column.r#type.as_str()) {
        causes.invalid(format!("{field}.type"), &column.r#type, types);
    }
    if !column.format.is_empty() && !COLUMN_FORMATS.contains(&column.format.as_str()) {
        let detail = format!("must be one of {}", COLUMN_FORMATS.join(","));
        causes.invalid(format!("{field}.format"), &column.format, detail);
    }
    if column.json_path.is_empty() {
        causes.required(format!("{field}.JSONPath"), "");
    } else if !column.json_path.starts_with('.') {
        let detail = "must be a simple json path starting with .";
        causes.invalid(format!("{field}.JSONPath"), &column.json_path, detail);
    }
}

/// Fields that lists and watches can select by have text, a truth value or a whole number.
fn validate_selectable(fields: &[SelectableField], schema: &Structural, field: &str, causes: &mut Causes) {
    let mut paths = BTreeSet::new();
    for (index, selectable) in fields.iter().enumerate() {
        let (at, path) = (format!("{field}[{index}].jsonPath"), selectable.json_path.as_str());
        if path.is_empty() {
            causes.required(at, "");
            continue;
        }
        let found = match schema.at_path(path, false) {
            Ok(found) => found,
            Err(why) => {
                causes.invalid(at, path, format!("is an invalid path: {why}"));
                continue;
            }
        };
        if path == ".metadata" || path.starts_with(".metadata.") {
            causes.invalid(&at, path, "must not point to fields in metadata");
        }
        if !matches!(found.value_type, Some(ValueType::String | ValueType::Boolean | ValueType::Integer)) {
            let detail = "must point to a field of type string, boolean or integer. Enum string fields and strings with \
                          formats are allowed.";
            causes.invalid(&at, path, detail);
        }
        if !paths.insert(path) {
            causes.duplicate(at, path);
        }
    }
    causes.limit_items(field, paths.len(), SELECTABLE_FIELDS_MAX);
}
