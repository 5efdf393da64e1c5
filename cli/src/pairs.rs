//! Arguments that change pairs: `KEY=VALUE` sets a key, `KEY-` removes it.

use std::collections::BTreeMap;

use anyhow::bail;

/// Pairs to set and keys to remove, in the order of the arguments.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Pairs {
    pub set: Vec<(String, String)>,
    pub remove: Vec<String>,
}

impl Pairs {
    pub fn is_empty(&self) -> bool {
        self.set.is_empty() && self.remove.is_empty()
    }

    /// Keys that are both set and removed.
    pub fn contradictions(&self) -> Vec<&str> {
        let is_set = |key: &&String| self.set.iter().any(|(set, _)| set == *key);
        self.remove.iter().filter(is_set).map(String::as_str).collect()
    }
}

/// Splits arguments into resources and the changes behind them. `what` names a pair in errors: "label".
///
/// # Errors
/// If a resource follows a change.
pub fn split(words: &[String], what: &str) -> anyhow::Result<(Vec<String>, Vec<String>)> {
    split_by(words, what, |word| (word.contains('=') && !word.starts_with('=')) || (word.ends_with('-') && word != "-"))
}

/// As [`split`], with another rule for what is a change.
///
/// # Errors
/// If a resource follows a change.
pub fn split_by(
    words: &[String],
    what: &str,
    is_change: impl Fn(&str) -> bool,
) -> anyhow::Result<(Vec<String>, Vec<String>)> {
    let first = words.iter().position(|word| is_change(word)).unwrap_or(words.len());
    let (resources, changes) = words.split_at(first);
    if let Some(late) = changes.iter().find(|word| !is_change(word)) {
        bail!("all resources must be specified before {what} changes: {late}");
    }
    Ok((resources.to_vec(), changes.to_vec()))
}

/// Parses changes.
///
/// # Errors
/// Lists the invalid ones.
pub fn parse(changes: &[String], what: &str) -> anyhow::Result<Pairs> {
    let (mut pairs, mut invalid) = (Pairs::default(), Vec::new());
    for change in changes {
        match (change.split_once('='), change.strip_suffix('-')) {
            (Some((key, value)), _) if !key.is_empty() => pairs.set.push((key.to_owned(), value.to_owned())),
            (None, Some(key)) if !key.is_empty() => pairs.remove.push(key.to_owned()),
            _ => invalid.push(change.as_str()),
        }
    }
    if !invalid.is_empty() {
        bail!("invalid {what} format: {}", invalid.join(", "));
    }
    Ok(pairs)
}

/// The labels that `KEY=VALUE` words set.
pub fn labels(words: &[String]) -> anyhow::Result<BTreeMap<String, String>> {
    Ok(parse(words, "label")?.set.into_iter().collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn words(line: &str) -> Vec<String> {
        line.split_whitespace().map(str::to_owned).collect()
    }

    #[test]
    fn resources_come_before_changes() {
        let (resources, changes) = split(&words("pods web a=1 b-"), "label").unwrap();
        assert_eq!((resources, &changes), (words("pods web"), &words("a=1 b-")));
        let pairs = parse(&changes, "label").unwrap();
        assert_eq!(pairs, Pairs { set: vec![("a".into(), "1".into())], remove: vec!["b".into()] });
        let error = split(&words("pods a=1 web"), "label").unwrap_err().to_string();
        assert_eq!(error, "all resources must be specified before label changes: web");
    }

    #[test]
    fn a_value_may_contain_equals_signs_and_end_with_a_dash() {
        assert_eq!(parse(&words("a=b=c-"), "label").unwrap().set, [("a".to_owned(), "b=c-".to_owned())]);
        assert_eq!(parse(&words("=b x"), "label").unwrap_err().to_string(), "invalid label format: =b, x");
    }
}
