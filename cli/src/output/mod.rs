//! Printing objects: tables, YAML, JSON, names.

pub mod columns;
mod custom_columns;
pub mod description;
pub mod escaping;
mod go_template;
mod kyaml;
mod template;
pub mod usage;

use std::{io::Write, str::FromStr};

use proto::{
    Object,
    codec::{ResourceInfo, proto_to_value, value_to_proto},
    envelope,
    k8s::meta::v1::ObjectMeta,
};
use serde::Serialize;
use serde_json::Value;

use crate::{
    flags::DryRun,
    resource::{self, line_name},
};
pub use custom_columns::CustomColumns;
use escaping::Output;
pub use model::{
    json::{compact, sorted},
    jsonpath::JsonPath,
};
use objects::json::escaped;
pub use template::{Template, TemplateFlags};

/// Output flags.
#[derive(Clone, Debug, Default, clap::Args)]
pub struct PrintFlags {
    /// Output format: wide, yaml, kyaml, json, name, jsonpath=TEMPLATE, jsonpath-as-json=TEMPLATE,
    /// go-template=TEMPLATE, custom-columns=TITLE:PATH,...; jsonpath-file=, go-template-file= and custom-columns-file=
    /// read the template from a file
    #[arg(short = 'o', long = "output", global = true, value_name = "FORMAT")]
    pub output: Option<Format>,
    /// Show managedFields in YAML and JSON output
    #[arg(long, global = true, num_args = 0..=1, require_equals = true, default_value_t = false, default_missing_value = "true")]
    pub show_managed_fields: bool,
}

/// Standard output and standard error.
pub struct Streams<'a> {
    pub out: &'a mut dyn Output,
    pub err: &'a mut dyn Output,
}

/// `-o`.
#[derive(Clone, Debug, PartialEq)]
pub enum Format {
    Wide,
    Yaml,
    Kyaml,
    Json,
    Name,
    Template(Template),
    CustomColumns(CustomColumns),
}

/// All formats; those with `=` take a template or a file.
pub const FORMATS: &str = "custom-columns=,custom-columns-file=,go-template=,go-template-file=,json,jsonpath=,\
                           jsonpath-as-json=,jsonpath-file=,kyaml,name,template=,templatefile=,wide,yaml";

impl Format {
    /// # Errors
    /// The format is unknown, or its template is wrong.
    pub fn parse(text: &str, flags: &TemplateFlags) -> Result<Self, String> {
        let (name, argument) = text.split_once('=').unwrap_or((text, ""));
        let parsed = match (text, name) {
            ("wide", _) => Ok(Some(Self::Wide)),
            ("yaml", _) => Ok(Some(Self::Yaml)),
            ("kyaml", _) => Ok(Some(Self::Kyaml)),
            ("json", _) => Ok(Some(Self::Json)),
            ("name", _) => Ok(Some(Self::Name)),
            (_, "custom-columns") => CustomColumns::parse(argument).map(Self::CustomColumns).map(Some),
            (_, "custom-columns-file") => CustomColumns::read(argument).map(Self::CustomColumns).map(Some),
            _ => Template::parse(name, argument, flags).map(|template| template.map(Self::Template)),
        };
        parsed.map_err(|problem| format!("{problem:#}"))?.ok_or_else(|| {
            format!("unable to match a printer suitable for the output format {text:?}, allowed formats are: {FORMATS}")
        })
    }
}

impl FromStr for Format {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        Self::parse(text, &TemplateFlags::default())
    }
}

/// An object with its resource.
#[derive(Clone)]
pub struct ResourceObject {
    pub info: &'static ResourceInfo,
    pub object: Object,
}

impl ResourceObject {
    /// The answer for an object of a resource, or for one of its subresources.
    pub fn of_answer(info: &'static ResourceInfo, object: Object) -> Self {
        Self { info: if object.arm == resource::scale().arm { resource::scale() } else { info }, object }
    }

    /// Encodes an object.
    ///
    /// # Errors
    /// If the value does not match the schema.
    pub fn of_value(info: &'static ResourceInfo, value: &Value) -> anyhow::Result<Self> {
        let bytes = value_to_proto(info.message, value)?.bytes;
        let object = Object::from_raw(&info.api_version(), &info.resource.kind, info.arm, bytes.into());
        Ok(Self { info, object })
    }

    pub fn meta(&self) -> anyhow::Result<ObjectMeta> {
        Ok(envelope::metadata(&self.object.raw)?)
    }

    /// As JSON, with apiVersion and kind.
    pub fn value(&self) -> anyhow::Result<Value> {
        let api_version = self.info.api_version();
        Ok(proto_to_value(self.info.message, &self.object.raw, Some((&api_version, &self.info.resource.kind)))?)
    }

    /// For printing: sorted fields, by default without managedFields.
    pub fn shown_value(&self, with_managed_fields: bool) -> anyhow::Result<Value> {
        let mut value = self.value()?;
        if !with_managed_fields {
            without_managed_fields(&mut value);
        }
        Ok(sorted(value))
    }
}

/// Prints the results of a command that changes objects: `deployment.apps/web scaled`, or the objects with `-o`.
pub struct ResultPrinter<'a> {
    flags: &'a PrintFlags,
    dry_run: DryRun,
    is_first: bool,
}

impl<'a> ResultPrinter<'a> {
    pub fn new(flags: &'a PrintFlags, dry_run: DryRun) -> Self {
        Self { flags, dry_run, is_first: true }
    }

    pub fn print(&mut self, streams: &mut Streams<'_>, object: &ResourceObject, operation: &str) -> anyhow::Result<()> {
        let Some(format) = &self.flags.output else {
            let name = object.meta()?.name;
            writeln!(streams.out, "{}/{name} {operation}{}", line_name(object.info), self.dry_run.suffix())?;
            return Ok(streams.out.flush()?);
        };
        separate(streams.out, format, std::mem::take(&mut self.is_first))?;
        print_one(streams.out, format, object, self.flags.show_managed_fields)
    }
}

pub fn without_managed_fields(value: &mut Value) {
    if let Some(meta) = value.get_mut("metadata").and_then(Value::as_object_mut) {
        meta.shift_remove("managedFields");
    }
}

/// Prints one object in a format other than a table.
pub fn print_one(
    out: &mut dyn Output,
    format: &Format,
    found: &ResourceObject,
    with_managed_fields: bool,
) -> anyhow::Result<()> {
    match format {
        Format::Name | Format::Wide => writeln!(out, "{}/{}", line_name(found.info), found.meta()?.name)?,
        Format::Yaml | Format::Json | Format::Kyaml => {
            print_value(out, format, &found.shown_value(with_managed_fields)?)?
        }
        Format::Template(_) | Format::CustomColumns(_) => print_value(out, format, &found.shown_value(true)?)?,
    }
    Ok(())
}

/// Prints several objects: as a `List` in YAML and JSON.
pub fn print_list(
    out: &mut dyn Output,
    format: &Format,
    found: &[ResourceObject],
    with_managed_fields: bool,
) -> anyhow::Result<()> {
    if matches!(format, Format::Name | Format::Wide) {
        return found.iter().try_for_each(|one| print_one(out, format, one, with_managed_fields));
    }
    // Templates see the whole object.
    let is_whole = with_managed_fields || !matches!(format, Format::Yaml | Format::Kyaml | Format::Json);
    let items = found.iter().map(|one| one.shown_value(is_whole)).collect::<anyhow::Result<Vec<_>>>()?;
    print_value(out, format, &list(items))
}

/// A `List` of objects.
pub fn list(items: Vec<Value>) -> Value {
    serde_json::json!({"apiVersion": "v1", "items": items, "kind": "List", "metadata": {"resourceVersion": ""}})
}

/// Separates objects that are printed one by one: YAML documents need a line between them.
pub fn separate(out: &mut dyn Write, format: &Format, is_first: bool) -> std::io::Result<()> {
    if *format == Format::Yaml && !is_first { writeln!(out, "---") } else { Ok(()) }
}

/// Prints a value in YAML or JSON, or the objects of a List in columns.
pub fn print_value(out: &mut dyn Output, format: &Format, value: &Value) -> anyhow::Result<()> {
    match format {
        Format::Json => writeln!(out.raw(), "{}", json(value))?,
        Format::Kyaml => out.raw().write_all(kyaml::to_string(&sorted(value.clone())).as_bytes())?,
        Format::Template(template) => template.print(out.raw(), value)?,
        Format::CustomColumns(custom) => {
            let items = value["items"].as_array().filter(|_| value["kind"] == "List");
            let objects = items.map_or(std::slice::from_ref(value), Vec::as_slice);
            let rows = std::iter::once(Ok(custom.header())).chain(objects.iter().map(|one| custom.row(one)));
            columns::print(out, &rows.collect::<anyhow::Result<Vec<_>>>()?)?;
        }
        _ => out.raw().write_all(objects::yaml::to_string(value).as_bytes())?,
    }
    Ok(())
}

/// Prints the result of a command that is no object of the API: as text, or in the format that is asked for.
pub fn print_result<T: Serialize + std::fmt::Display>(
    out: &mut dyn Output,
    format: Option<&Format>,
    result: &T,
) -> anyhow::Result<()> {
    match format {
        Some(format) => print_value(out, format, &serde_json::to_value(result)?),
        None => Ok(write!(out, "{result}")?),
    }
}

/// JSON with four spaces.
fn json(value: &Value) -> String {
    let mut text = Vec::new();
    let mut serializer =
        serde_json::Serializer::with_formatter(&mut text, serde_json::ser::PrettyFormatter::with_indent(b"    "));
    value.serialize(&mut serializer).expect("a value has a text, and memory takes it");
    escaped(&String::from_utf8(text).expect("JSON is UTF-8"))
}
