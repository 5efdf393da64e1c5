//! Finds the label selectors that may match a set of labels, without trying all of them. Pure.

use std::collections::{BTreeMap, HashMap};

use objects::selector::{Labels, Operator};

/// Values by their selector.
#[derive(Debug)]
pub struct SelectorIndex<T> {
    /// By the first label that the selector requires: key and value.
    by_label: HashMap<String, HashMap<String, Vec<T>>>,
    /// Those that require none.
    others: Vec<T>,
}

impl<T> Default for SelectorIndex<T> {
    fn default() -> Self {
        Self { by_label: HashMap::new(), others: Vec::new() }
    }
}

impl<T: PartialEq> SelectorIndex<T> {
    pub fn insert(&mut self, selector: &Labels, value: T) {
        match required_label(selector) {
            Some((key, label)) => {
                let by_value = self.by_label.entry(key.to_owned()).or_default();
                by_value.entry(label.to_owned()).or_default().push(value);
            }
            None => self.others.push(value),
        }
    }

    /// Removes one occurrence of a value.
    pub fn remove(&mut self, selector: &Labels, value: &T) {
        let remove = |values: &mut Vec<T>| {
            if let Some(at) = values.iter().position(|present| present == value) {
                values.swap_remove(at);
            }
        };
        let Some((key, label)) = required_label(selector) else { return remove(&mut self.others) };
        let Some(by_value) = self.by_label.get_mut(key) else { return };
        if let Some(values) = by_value.get_mut(label) {
            remove(values);
            if values.is_empty() {
                by_value.remove(label);
            }
        }
        if by_value.is_empty() {
            self.by_label.remove(key);
        }
    }

    /// The values whose selectors may match; all that do are among them.
    pub fn candidates(&self, labels: &BTreeMap<String, String>) -> impl Iterator<Item = &T> {
        let labelled = labels.iter().filter_map(|(key, label)| self.by_label.get(key)?.get(label));
        self.others.iter().chain(labelled.flatten())
    }
}

/// The first label that a selector requires with a certain value.
pub fn required_label(selector: &Labels) -> Option<(&str, &str)> {
    selector.requirements().iter().find_map(|requirement| match (requirement.operator, &requirement.values[..]) {
        (Operator::Equals | Operator::In, [value]) => Some((requirement.key.as_str(), value.as_str())),
        _ => None,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn selectors_are_found_by_a_label_that_they_require() {
        let selectors = ["app=web", "app in (web,api)", "tier,app in (web)", "app!=web", "tier=x,app=web", ""];
        let mut index = SelectorIndex::default();
        for selector in selectors {
            index.insert(&selector.parse().unwrap(), selector);
        }
        let found = |index: &SelectorIndex<&'static str>, labels: &[(&str, &str)]| {
            let labels = labels.iter().map(|(key, value)| (key.to_string(), value.to_string())).collect();
            let mut found: Vec<&str> = index.candidates(&labels).copied().collect();
            found.sort_unstable();
            found
        };
        assert_eq!(found(&index, &[]), ["", "app in (web,api)", "app!=web"]);
        assert_eq!(found(&index, &[("app", "web"), ("tier", "y")]).len(), selectors.len());
        for selector in selectors {
            index.remove(&selector.parse().unwrap(), &selector);
        }
        assert!(index.others.is_empty() && index.by_label.is_empty());
    }
}
