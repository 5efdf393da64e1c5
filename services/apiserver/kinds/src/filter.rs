//! Label and field selectors of lists and watches. Fields are read without decoding the whole object.

use apiserver_request::{
    Selection,
    protobuf_field::{self, FieldValue},
    status_error::{Result, StatusError},
};
use objects::selector::{Fields, Labels};
use proto::codec::{FieldType, ResourceInfo, Scalar, schema};
use serde_json::Value;

use crate::{RegisteredResource, custom::CustomValue};

/// Supported field selectors: group, resource, fields. All resources also support metadata.name and metadata.namespace.
const SELECTABLE: &[(&str, &str, &[&str])] = &[
    (
        "",
        "pods",
        &[
            "spec.host",
            "spec.nodeName",
            "spec.restartPolicy",
            "spec.schedulerName",
            "spec.serviceAccountName",
            "spec.hostNetwork",
            "status.phase",
            "status.podIP",
            "status.podIPs",
            "status.nominatedNodeName",
        ],
    ),
    (
        "",
        "events",
        &[
            "involvedObject.kind",
            "involvedObject.namespace",
            "involvedObject.name",
            "involvedObject.uid",
            "involvedObject.apiVersion",
            "involvedObject.resourceVersion",
            "involvedObject.fieldPath",
            "reason",
            "reportingComponent",
            "source",
            "type",
        ],
    ),
    (
        "events.k8s.io",
        "events",
        &[
            "regarding.kind",
            "regarding.namespace",
            "regarding.name",
            "regarding.uid",
            "regarding.apiVersion",
            "regarding.resourceVersion",
            "regarding.fieldPath",
            "reason",
            "reportingController",
            "type",
        ],
    ),
    ("", "nodes", &["spec.unschedulable"]),
    ("", "namespaces", &["status.phase"]),
    ("", "secrets", &["type"]),
    ("", "services", &["spec.clusterIP", "spec.type"]),
    ("", "replicationcontrollers", &["status.replicas"]),
    ("apps", "replicasets", &["status.replicas"]),
    ("batch", "jobs", &["status.successful"]),
    ("certificates.k8s.io", "certificatesigningrequests", &["spec.signerName"]),
    ("certificates.k8s.io", "clustertrustbundles", &["spec.signerName"]),
    ("certificates.k8s.io", "podcertificaterequests", &["spec.nodeName", "spec.podName", "spec.signerName"]),
    ("resource.k8s.io", "resourceslices", &["spec.driver", "spec.nodeName"]),
];

/// Requirements of a selector. Each is tried on every object of a list, and on every change for as long as a watch lasts.
const REQUIREMENTS_MAX: usize = 256;

/// Field number of `reportingComponent` in an Event.
const REPORTING_COMPONENT: u32 = 14;

/// The path in the stored object. A few selectors have another name.
fn stored_path(path: &str) -> String {
    match path {
        "source" => "source.component".to_owned(),
        "spec.host" => "spec.nodeName".to_owned(),
        "status.successful" => "status.succeeded".to_owned(),
        "reportingController" => "reportingComponent".to_owned(),
        path => path.replace("regarding.", "involvedObject."),
    }
}

/// A compiled [`Selection`].
#[derive(Clone, Debug)]
pub struct Filter {
    labels: Labels,
    fields: Fields,
    paths: Vec<Path>,
}

#[derive(Clone, Debug)]
struct Path {
    name: String,
    source: Source,
}

/// Where a field's value is.
#[derive(Clone, Debug)]
enum Source {
    Protobuf {
        numbers: Vec<u32>,
        scalar: Scalar,
    },
    /// In the JSON of a custom object.
    Json,
    /// Kubernetes takes the selector, but gives no object a value for it.
    Nowhere,
}

impl Filter {
    /// Compiles the selectors of a request for the resource `requested`, which may be another version of the stored one.
    ///
    /// # Errors
    /// 400 for an invalid selector or an unsupported field.
    pub fn compile(requested: &ResourceInfo, stored: &RegisteredResource, selection: &Selection) -> Result<Self> {
        let selectable = stored.strategy.custom().map_or(&[][..], |custom| &custom.selectable_fields);
        Self::of(requested, stored.info, selectable, selection)
    }

    /// Compiles the selectors of a request for a resource that is not stored.
    ///
    /// # Errors
    /// As [`Filter::compile`].
    pub fn compile_unstored(resource: &ResourceInfo, selection: &Selection) -> Result<Self> {
        Self::of(resource, resource, &[], selection)
    }

    fn of(
        requested: &ResourceInfo,
        stored: &ResourceInfo,
        selectable: &[String],
        selection: &Selection,
    ) -> Result<Self> {
        let labels = Labels::parse(&selection.labels).map_err(|error| StatusError::bad_request(error.to_string()))?;
        let fields = Fields::parse(&selection.fields).map_err(|error| StatusError::bad_request(error.to_string()))?;
        for (name, count) in [("labelSelector", labels.requirements().len()), ("fieldSelector", fields.terms().len())] {
            if count > REQUIREMENTS_MAX {
                let message =
                    format!("the {name} has {count} requirements, but at most {REQUIREMENTS_MAX} are allowed");
                return Err(StatusError::bad_request(message));
            }
        }
        let paths = fields.terms().iter().map(|term| {
            if selectable.contains(&term.path) {
                return Ok(Path { name: term.path.clone(), source: Source::Json });
            }
            path(requested, stored, &term.path)
        });
        let paths = paths.collect::<Result<Vec<_>>>()?;
        Ok(Self { labels, fields, paths })
    }

    pub fn is_everything(&self) -> bool {
        self.labels.is_everything() && self.fields.is_everything()
    }

    /// The name that the field selector requires, if any.
    pub fn required_name(&self) -> Option<&str> {
        self.fields.required("metadata.name")
    }

    /// The namespace that the field selector requires, if any.
    pub fn required_namespace(&self) -> Option<&str> {
        self.fields.required("metadata.namespace")
    }

    /// The node that the field selector requires of pods, if any.
    pub fn required_node(&self) -> Option<&str> {
        self.fields.required("spec.nodeName")
    }

    /// Whether it reads fields that a custom resource's versions may have in other places.
    pub fn reads_custom_fields(&self) -> bool {
        self.paths.iter().any(|path| matches!(path.source, Source::Json))
    }

    pub(crate) fn needs_labels(&self) -> bool {
        !self.labels.is_everything()
    }

    /// `labels` is called only if there is a label selector.
    pub fn matches<'a>(
        &self,
        labels: impl FnOnce() -> &'a std::collections::BTreeMap<String, String>,
        raw: &[u8],
    ) -> bool {
        (!self.needs_labels() || self.labels.matches(labels())) && self.matches_fields(raw)
    }

    /// As [`Filter::matches`], with the labels from the encoded object.
    pub fn matches_object(&self, raw: &[u8]) -> bool {
        if !self.matches_fields(raw) {
            return false;
        }
        !self.needs_labels() || proto::envelope::metadata(raw).is_ok_and(|meta| self.labels.matches(&meta.labels))
    }

    fn matches_fields(&self, raw: &[u8]) -> bool {
        self.fields.is_everything()
            || self.fields.matches(|name| {
                self.paths.iter().find(|path| path.name == name).map(|path| path.read(raw)).unwrap_or_default()
            })
    }
}

impl Path {
    fn read(&self, raw: &[u8]) -> String {
        let (numbers, scalar) = match &self.source {
            Source::Protobuf { numbers, scalar } => (numbers, scalar),
            Source::Json => return self.read_json(raw),
            Source::Nowhere => return String::new(),
        };
        match (protobuf_field::field(raw, numbers), scalar) {
            (Some(FieldValue::Bytes(text)), _) => String::from_utf8_lossy(text).into_owned(),
            (Some(FieldValue::Number(number)), Scalar::Bool) => (number != 0).to_string(),
            (Some(FieldValue::Number(number)), _) => number.cast_signed().to_string(),
            (None, Scalar::Bool) => "false".to_owned(),
            (None, Scalar::Int32 | Scalar::Int64) => "0".to_owned(),
            // Events of the newer API have only `reportingComponent`.
            (None, _) if self.name == "source" => protobuf_field::text(raw, &[REPORTING_COMPONENT]).to_owned(),
            (None, _) => String::new(),
        }
    }

    fn read_json(&self, raw: &[u8]) -> String {
        let object = CustomValue::decode(raw).unwrap_or_default();
        match object.field(&self.name) {
            Some(Value::String(text)) => text.clone(),
            Some(value @ (Value::Bool(_) | Value::Number(_))) => value.to_string(),
            _ => String::new(),
        }
    }
}

fn path(requested: &ResourceInfo, stored: &ResourceInfo, name: &str) -> Result<Path> {
    let named = &requested.resource;
    let is_known = matches!(name, "metadata.name" | "metadata.namespace")
        || SELECTABLE
            .iter()
            .any(|(group, plural, paths)| *group == named.group && *plural == named.plural && paths.contains(&name));
    if !is_known {
        return Err(StatusError::bad_request(format!("field label not supported: {name}")));
    }
    if name == "status.podIPs" {
        return Ok(Path { name: name.to_owned(), source: Source::Nowhere });
    }
    let mut message = stored.message;
    let mut numbers = Vec::new();
    let mut scalar = Scalar::String;
    for part in stored_path(name).split('.') {
        let field = schema()
            .json_field(message, part)
            .ok_or_else(|| StatusError::internal(format!("the selectable field {name} is not in {}", named.kind)))?;
        numbers.push(field.number);
        match field.field_type {
            FieldType::Message(inner) => message = inner,
            FieldType::Scalar(found) => scalar = found,
        }
    }
    Ok(Path { name: name.to_owned(), source: Source::Protobuf { numbers, scalar } })
}
