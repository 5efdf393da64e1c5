//! Output formats with a template: JSONPath and Go's.

use std::io::Write;

use anyhow::{Context as _, bail};
use model::jsonpath::{JsonPath, MissingKeys};
use serde_json::Value;

use super::{go_template::GoTemplate, json, sorted};

/// A parsed template, and what it makes of missing fields.
#[derive(Clone, Debug, PartialEq)]
pub struct Template {
    language: Language,
    missing: MissingKeys,
}

#[derive(Clone, Debug, PartialEq)]
enum Language {
    JsonPath(JsonPath),
    JsonPathAsJson(JsonPath),
    Go(GoTemplate),
}

/// `--template` and `--allow-missing-template-keys`.
#[derive(Clone, Debug, Default)]
pub struct TemplateFlags {
    pub template: Option<String>,
    pub refuses_missing_keys: bool,
}

impl Template {
    /// Reads `-o FORMAT=ARGUMENT`. `None` if the format has no template.
    ///
    /// # Errors
    /// The template is missing or wrong, or its file cannot be read.
    pub fn parse(format: &str, argument: &str, flags: &TemplateFlags) -> anyhow::Result<Option<Self>> {
        let text = |is_file: bool| match flags.template.as_deref().unwrap_or(argument) {
            "" => bail!("template format specified but no template given"),
            path if is_file => user_files::text::read(path).with_context(|| format!("error reading {path}")),
            text => Ok(text.to_owned()),
        };
        let language = match format {
            "jsonpath" | "jsonpath-file" => Language::JsonPath(JsonPath::parse(&text(format.ends_with("file"))?)?),
            "jsonpath-as-json" => Language::JsonPathAsJson(JsonPath::parse(&text(false)?)?),
            "go-template" | "go-template-file" | "template" | "templatefile" => {
                Language::Go(GoTemplate::parse(&text(format.ends_with("file"))?)?)
            }
            _ => return Ok(None),
        };
        let missing = if flags.refuses_missing_keys { MissingKeys::Error } else { MissingKeys::Nothing };
        Ok(Some(Self { language, missing }))
    }

    /// # Errors
    /// The template does not fit the value; nothing is printed then.
    pub fn print(&self, out: &mut dyn Write, value: &Value) -> anyhow::Result<()> {
        const FAILED: &str = "error executing jsonpath";
        match &self.language {
            Language::JsonPath(path) => {
                out.write_all(path.try_text(value, self.missing).context(FAILED)?.as_bytes())?
            }
            Language::JsonPathAsJson(path) => {
                for values in path.results(value, self.missing).context(FAILED)? {
                    writeln!(out, "{}", json(&sorted(values.into_iter().cloned().collect())))?;
                }
            }
            Language::Go(template) => {
                out.write_all(&template.render(value, self.missing).context("error executing template")?)?;
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use serde_json::Value;

    use crate::{
        args::{self, Verb},
        output,
    };

    /// `testdata/record.py` writes kubectl's answers: the output, or null where it fails.
    #[test]
    fn templates_print_what_kubectl_prints() {
        let object: Value = serde_json::from_str(include_str!("../../testdata/object.json")).unwrap();
        let print = |flags: &str| {
            let words = ["stay", "get"].into_iter().chain(flags.split('\t'));
            let Verb::Get(get) = args::parse(words)?.verb else { panic!() };
            let mut printed = Vec::new();
            output::print_value(&mut printed, &get.print_flags.output.unwrap(), &object)?;
            anyhow::Ok(String::from_utf8(printed)?)
        };
        let lines: Vec<&str> = include_str!("../../testdata/templates.txt").lines().collect();
        let mut differences = Vec::new();
        for case in lines.chunks(2) {
            let (printed, expected) = (print(case[0]), serde_json::from_str::<Option<String>>(case[1]).unwrap());
            if printed.as_ref().ok() != expected.as_ref() {
                let printed = printed.map_err(|error| format!("{error:#}"));
                differences.push(format!("{}\n  kubectl: {expected:?}\n  stay:    {printed:?}", case[0]));
            }
        }
        assert!(differences.is_empty(), "{}", differences.join("\n"));
    }
}
