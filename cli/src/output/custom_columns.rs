//! `-o custom-columns=NAME:.metadata.name,IMAGE:.spec.containers[*].image`

use anyhow::{Context as _, bail};
use model::jsonpath::JsonPath;
use serde_json::Value;

use super::go_template;

/// Columns by title and path.
#[derive(Clone, Debug, PartialEq)]
pub struct CustomColumns {
    columns: Vec<(String, JsonPath)>,
}

impl CustomColumns {
    /// # Errors
    /// Names the invalid column.
    pub fn parse(spec: &str) -> anyhow::Result<Self> {
        if spec.is_empty() {
            bail!("custom-columns format specified but no custom columns given");
        }
        let column = |column: &str| {
            let pair = column.split_once(':');
            let (title, path) = pair.with_context(|| {
                format!("unexpected custom-columns spec: {column}, expected <header>:<json-path-expr>")
            })?;
            Ok((title.to_owned(), JsonPath::parse_path(path)?))
        };
        Ok(Self { columns: split(spec).into_iter().map(column).collect::<anyhow::Result<_>>()? })
    }

    /// Reads a file with a line of titles and a line of paths.
    ///
    /// # Errors
    /// If it cannot be read, or is not of this form.
    pub fn read(file: &str) -> anyhow::Result<Self> {
        let text = user_files::text::read(file).with_context(|| format!("error reading template {file}"))?;
        let mut lines = text.lines().map(|line| line.split_whitespace().collect::<Vec<_>>());
        let (titles, paths) = (lines.next().unwrap_or_default(), lines.next().unwrap_or_default());
        if titles.is_empty() || titles.len() != paths.len() {
            bail!(
                "{file} must contain a line of headers and a line with one path per header (headers: {}, paths: {})",
                titles.len(),
                paths.len()
            );
        }
        let column = |(title, path): (&str, &str)| Ok((title.to_owned(), JsonPath::parse_path(path)?));
        Ok(Self { columns: titles.into_iter().zip(paths).map(column).collect::<anyhow::Result<_>>()? })
    }

    pub fn header(&self) -> Vec<String> {
        self.columns.iter().map(|(title, _)| title.clone()).collect()
    }

    /// Several values of a column are separated by commas; missing ones are `<none>`.
    pub fn row(&self, object: &Value) -> anyhow::Result<Vec<String>> {
        let shown = |value: &Value| String::from_utf8_lossy(&go_template::Value::of(value).plain()).into_owned();
        let cell = |path: &JsonPath| {
            let values: Vec<String> = path.try_values(object)?.into_iter().map(shown).collect();
            Ok(if values.is_empty() { "<none>".to_owned() } else { values.join(",") })
        };
        self.columns.iter().map(|(_, path)| cell(path)).collect()
    }
}

/// Splits at commas outside of brackets.
fn split(spec: &str) -> Vec<&str> {
    let (mut columns, mut start, mut depth) = (Vec::new(), 0, 0);
    for (at, c) in spec.char_indices() {
        match c {
            '[' => depth += 1,
            ']' => depth -= 1,
            ',' if depth == 0 => {
                columns.push(&spec[start..at]);
                start = at + 1;
            }
            _ => {}
        }
    }
    columns.push(&spec[start..]);
    columns
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn columns_are_paths_with_titles() {
        let columns = CustomColumns::parse("NAME:.metadata.name,SOME:.list[0,1],NONE:{.x}").unwrap();
        assert_eq!(columns.header(), ["NAME", "SOME", "NONE"]);
        assert_eq!(
            columns.row(&json!({"metadata": {"name": "a"}, "list": [1, {"b": [2]}]})).unwrap(),
            ["a", "1,map[b:[2]]", "<none>"]
        );
        assert!(columns.row(&json!({"list": []})).unwrap_err().to_string().contains("out of bounds"));
        for invalid in ["", "NAME", "A:.b,"] {
            assert!(CustomColumns::parse(invalid).is_err(), "{invalid}");
        }
    }
}
