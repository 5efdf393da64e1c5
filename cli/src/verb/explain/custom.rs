//! Fields of custom resources, as their CustomResourceDefinition describes them.

use std::io::Write;

use anyhow::Context as _;
use proto::{
    codec::ResourceInfo,
    k8s::apiextensions::v1::{CustomResourceDefinition, JsonSchemaProps},
};

use super::{print_resource, unknown, wrapped};
use crate::{output::Streams, session::Session};

/// What every object has, beside its schema.
const COMMON: &[(&str, &str, &str)] = &[
    ("apiVersion", "string", "APIVersion defines the schema of this object, by group and version, such as apps/v1."),
    ("kind", "string", "The type of this object, such as Pod."),
    ("metadata", "ObjectMeta", "Standard object's metadata, such as its name."),
];

/// Explains a resource, or a field of it.
pub async fn explain(
    session: &Session,
    info: &ResourceInfo,
    path: &str,
    is_recursive: bool,
    streams: &mut Streams<'_>,
) -> anyhow::Result<()> {
    let name = format!("{}.{}", info.resource.plural, info.resource.group);
    if session.is_aggregated(&session.target(info, "")) {
        anyhow::bail!(
            "{name} is served by another API server: to see its schema, run `stay get --raw /openapi/v3/apis/{}`",
            info.api_version()
        );
    }
    let definition: CustomResourceDefinition = session.get_as("", &name).await?;
    let versions = definition.spec.unwrap_or_default().versions;
    let version = versions.into_iter().find(|version| version.name == info.resource.version);
    let version = version.with_context(|| format!("{name} no longer has version {}", info.resource.version))?;
    let schema = version.schema.and_then(|schema| schema.open_apiv3_schema).unwrap_or_default();

    let (mut found, mut field) = (&schema, None);
    for part in path.split('.').filter(|part| !part.is_empty()) {
        let parent = fields_of(found);
        let inner = parent.properties.get(part).ok_or_else(|| unknown(part, parent.properties.keys().cloned()))?;
        field = Some((part, is_required(parent, part)));
        found = inner;
    }
    let out = &mut *streams.out;
    print_resource(out, info)?;
    if let Some((name, required)) = field {
        writeln!(out, "FIELD: {name} <{}>{required}\n\n", type_of(found))?;
    }
    writeln!(out, "DESCRIPTION:")?;
    print_description(out, found, 4)?;
    let inner = fields_of(found);
    if field.is_none() || !inner.properties.is_empty() {
        writeln!(out, "    \nFIELDS:")?;
        print_fields(out, inner, field.is_none(), is_recursive, 2)?;
    }
    writeln!(out)?;
    Ok(())
}

/// The schema whose fields are explained: of a list's elements or of a map's values.
fn fields_of(schema: &JsonSchemaProps) -> &JsonSchemaProps {
    let items = schema.items.as_ref().and_then(|items| items.schema.as_deref());
    let values = schema.additional_properties.as_ref().and_then(|additional| additional.schema.as_deref());
    items.or(values).map_or(schema, fields_of)
}

fn is_required(schema: &JsonSchemaProps, name: &str) -> &'static str {
    if schema.required.iter().any(|required| required == name) { " -required-" } else { "" }
}

/// `string`, `[]Object`, `map[string]integer`
fn type_of(schema: &JsonSchemaProps) -> String {
    let items = schema.items.as_ref().and_then(|items| items.schema.as_deref());
    let values = schema.additional_properties.as_ref().and_then(|additional| additional.schema.as_deref());
    match (schema.r#type.as_str(), items, values) {
        ("array", Some(items), _) => format!("[]{}", type_of(items)),
        ("object", _, Some(values)) => format!("map[string]{}", type_of(values)),
        ("object", ..) => "Object".to_owned(),
        ("", ..) if schema.x_kubernetes_int_or_string => "IntOrString".to_owned(),
        ("", ..) => "Object".to_owned(),
        (name, ..) => name.to_owned(),
    }
}

fn print_description(out: &mut dyn Write, schema: &JsonSchemaProps, indent: usize) -> anyhow::Result<()> {
    match schema.description.trim() {
        "" => writeln!(out, "{}<empty>", " ".repeat(indent))?,
        text => print_text(out, text, indent)?,
    }
    Ok(())
}

/// Descriptions of definitions may have any lines, also empty ones.
fn print_text(out: &mut dyn Write, text: &str, indent: usize) -> anyhow::Result<()> {
    let paragraphs = text.split("\n\n").filter(|paragraph| !paragraph.trim().is_empty());
    wrapped(out, &paragraphs.collect::<Vec<_>>().join("\n\n"), indent)
}

fn print_fields(
    out: &mut dyn Write,
    schema: &JsonSchemaProps,
    is_top: bool,
    is_recursive: bool,
    indent: usize,
) -> anyhow::Result<()> {
    let pad = " ".repeat(indent);
    let common = COMMON.iter().filter(|_| is_top);
    let common = common.map(|(name, type_name, text)| (*name, (*type_name).to_owned(), *text, None));
    let own = schema.properties.iter().filter(|(name, _)| !is_top || !COMMON.iter().any(|(known, ..)| known == name));
    let own = own.map(|(name, field)| (name.as_str(), type_of(field), field.description.trim(), Some(field)));
    let mut fields: Vec<_> = common.chain(own).collect();
    fields.sort_by_key(|(name, ..)| *name);
    for (name, type_name, text, field) in fields {
        writeln!(out, "{pad}{name}\t<{type_name}>{}", is_required(schema, name))?;
        let allowed = field.iter().flat_map(|field| &field.r#enum);
        let allowed: Vec<_> = allowed.map(|value| String::from_utf8_lossy(&value.raw).replace('"', "")).collect();
        if !allowed.is_empty() {
            writeln!(out, "{pad}enum: {}", allowed.join(", "))?;
        }
        if is_recursive {
            if let Some(field) = field {
                print_fields(out, fields_of(field), false, true, indent + 2)?;
            }
            continue;
        }
        if !text.is_empty() {
            print_text(out, text, indent + 2)?;
        }
        writeln!(out)?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use expect_test::expect;

    use crate::verb::fixture::Fixture;

    #[tokio::test]
    async fn fields_of_a_custom_resource_are_explained() {
        let fixture = Fixture::new().await;
        let definition = "
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata: {name: widgets.example.com}
spec:
  group: example.com
  scope: Namespaced
  names: {plural: widgets, singular: widget, kind: Widget, listKind: WidgetList}
  versions:
  - name: v1
    served: true
    storage: true
    schema:
      openAPIV3Schema:
        type: object
        description: Something small.
        properties:
          spec:
            type: object
            required: [size]
            properties:
              size: {type: integer, description: In metres.}
              color: {type: string, enum: [red, blue]}
              parts: {type: array, items: {type: object, properties: {name: {type: string}}}}
";
        fixture.create(definition).await;
        fixture.fake.establish("widgets.example.com");
        fixture
            .check(
                "explain widget.spec",
                expect![[r#"
                    GROUP:      example.com
                    KIND:       Widget
                    VERSION:    v1

                    FIELD: spec <Object>


                    DESCRIPTION:
                        <empty>
                        
                    FIELDS:
                      color	<string>
                      enum: red, blue

                      parts	<[]Object>

                      size	<integer> -required-
                        In metres.


                "#]],
            )
            .await;
        let recursive = fixture.run("explain widgets.example.com --recursive").await;
        assert!(recursive.contains("    parts\t<[]Object>\n      name\t<string>\n"), "{recursive}");
        let labels = fixture.run("explain widget.metadata.labels").await;
        assert!(labels.contains("FIELD: labels <map[string]string>"), "{labels}");
        let wrong = fixture.run("explain widget.spec.colour").await;
        assert!(wrong.contains("did you mean \"color\"?"), "{wrong}");
    }
}
