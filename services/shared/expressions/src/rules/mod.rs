//! Rules of custom resources: `x-kubernetes-validations`.

mod definition;
mod field_path;
mod node;
mod shape;
#[cfg(test)]
mod tests;
mod validate;

use std::sync::{Arc, OnceLock};

use model::structural::{Structural, Violation};
use serde_json::{Map, Value as Json};

pub use self::definition::check_rules;
use self::node::Node;
use crate::{REQUEST_COST_MAX, Shape};

/// The rules of a schema. They are compiled when the first object is validated.
#[derive(Debug, Default)]
pub struct Rules(OnceLock<Option<Node>>);

/// What rules say about an object.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct Findings {
    pub violations: Vec<Violation>,
    /// Broken rules of parts that were as wrong before: the user is told, and may go on.
    pub warnings: Vec<String>,
}

impl Rules {
    /// Holds an object, which is valid by its schema, against the schema's rules. `old` is the object before an update.
    ///
    /// The schema must be the same each time.
    pub fn validate(&self, schema: &Structural, new: &Json, old: Option<&Json>) -> Findings {
        if !schema.contents.has_rules {
            return Findings::default();
        }
        let root = self.0.get_or_init(|| Node::compile(schema, true));
        root.as_ref().map_or_else(Findings::default, |root| validate::validate(root, schema, new, old))
    }

    /// As [`Rules::validate`], with the arguments and conditions of [`Structural::validate_fields`].
    pub fn validate_fields(
        &self,
        schema: &Structural,
        new: &Map<String, Json>,
        old: Option<&Map<String, Json>>,
    ) -> Findings {
        let root = self.0.get_or_init(|| Node::compile(schema, true));
        root.as_ref().map_or_else(Findings::default, |root| validate::validate_fields(root, schema, new, old))
    }
}

/// How the defaults of a schema break its rules. `field` is the schema's own path. Follows `ValidateDefaults`.
pub fn check_defaults(schema: &Structural, field: &str) -> Vec<Violation> {
    let (mut found, mut cost_left) = (Vec::new(), REQUEST_COST_MAX);
    let mut open = vec![(schema, field.to_owned())];
    while let Some((schema, field)) = open.pop() {
        if !schema.contents.has_rules || cost_left == 0 {
            continue;
        }
        found.extend(validate::validate_default(schema, &format!("{field}.default"), &mut cost_left));
        open.extend(schema.items.as_deref().map(|items| (items, format!("{field}.items"))));
        open.extend(schema.properties.iter().map(|(name, inner)| (inner, format!("{field}.properties[{name}]"))));
    }
    found
}

/// What expressions see of the objects with this schema; `None` if it has no type. Of the metadata, that is the names.
pub fn shape_of_objects(schema: &Structural) -> Option<Arc<Shape>> {
    shape::shape_of(schema, true)
}
