//! The difference of two objects in JSON, and how it is reverted on a third. Pure.

use serde_json::{Map, Value};

/// Both without the fields that they have in common. A list that differs stays whole.
pub fn difference(before: &Value, after: &Value) -> (Value, Value) {
    let (Value::Object(old), Value::Object(new)) = (before, after) else { return (before.clone(), after.clone()) };
    let (mut removed, mut added) = (Map::new(), Map::new());
    for (name, value) in old.iter().filter(|(name, value)| new.get(*name) != Some(value)) {
        let Some(other) = new.get(name) else {
            removed.insert(name.clone(), value.clone());
            continue;
        };
        let (before, after) = difference(value, other);
        removed.insert(name.clone(), before);
        added.insert(name.clone(), after);
    }
    added.extend(
        new.iter().filter(|(name, _)| !old.contains_key(*name)).map(|(name, value)| (name.clone(), value.clone())),
    );
    (removed.into(), added.into())
}

/// A field before and after a change; `None` where it is absent.
#[derive(Clone, Copy)]
pub struct Changed<'a> {
    pub before: Option<&'a Value>,
    pub after: Option<&'a Value>,
}

impl Changed<'_> {
    /// `present` with what the change has replaced. Fields that have a third value now are overwritten too, and added to `conflicts`.
    pub fn revert(self, present: Option<Value>, path: &str, conflicts: &mut Vec<String>) -> Option<Value> {
        let Self { before, after } = self;
        if before == after {
            return present;
        }
        if [before, after].contains(&present.as_ref()) {
            return before.cloned();
        }
        if [before, after, present.as_ref()].into_iter().flatten().all(Value::is_object) {
            return self.revert_fields(present, path, conflicts);
        }
        if let [Some(before), Some(after), Some(present)] = [before, after, present.as_ref()].map(named_elements) {
            return Some(revert_elements(&before, &after, &present, path, conflicts).into());
        }
        add_conflict(conflicts, path);
        before.cloned()
    }

    fn revert_fields(self, present: Option<Value>, path: &str, conflicts: &mut Vec<String>) -> Option<Value> {
        let [before, after] = [self.before, self.after].map(|side| side.and_then(Value::as_object));
        let stays_if_empty = before.is_some() && (present.is_some() || after.is_none());
        let mut fields = match present {
            Some(Value::Object(fields)) => fields,
            _ => Map::new(),
        };
        let added =
            after.into_iter().flat_map(Map::keys).filter(|name| before.is_none_or(|old| !old.contains_key(*name)));
        for name in before.into_iter().flat_map(Map::keys).chain(added) {
            let field =
                Changed { before: before.and_then(|old| old.get(name)), after: after.and_then(|new| new.get(name)) };
            let path = format!("{}{}{}", cut(path), if path.is_empty() { "" } else { "." }, cut(name));
            match field.revert(fields.get_mut(name).map(Value::take), &path, conflicts) {
                Some(value) => fields.insert(name.clone(), value),
                None => fields.swap_remove(name),
            };
        }
        (stays_if_empty || !fields.is_empty()).then(|| fields.into())
    }
}

/// Users choose the names of fields, and how many there are.
const PATH_BYTES_MAX: usize = 256;
const CONFLICTS_MAX: usize = 100;

fn cut(path: &str) -> &str {
    &path[..path.floor_char_boundary(PATH_BYTES_MAX)]
}

fn add_conflict(conflicts: &mut Vec<String>, path: &str) {
    conflicts.extend((conflicts.len() < CONFLICTS_MAX).then(|| path.to_owned()));
}

type Elements<'a> = Vec<(&'a str, &'a Value)>;

/// Longer lists are not merged: that takes the square of their length.
const ELEMENTS_MAX: usize = 1000;

/// Of a list whose elements all have names of their own, such as containers.
fn named_elements(list: Option<&Value>) -> Option<Elements<'_>> {
    let list = list?.as_array().filter(|list| list.len() <= ELEMENTS_MAX)?;
    let named: Elements<'_> =
        list.iter().map(|element| Some((element["name"].as_str()?, element))).collect::<Option<_>>()?;
    named
        .iter()
        .all(|(name, element)| find(&named, name).is_some_and(|first| std::ptr::eq(first, *element)))
        .then_some(named)
}

fn find<'a>(elements: &Elements<'a>, name: &str) -> Option<&'a Value> {
    elements.iter().find(|(own, _)| *own == name).map(|(_, element)| *element)
}

fn revert_elements(
    before: &Elements<'_>,
    after: &Elements<'_>,
    present: &Elements<'_>,
    path: &str,
    conflicts: &mut Vec<String>,
) -> Vec<Value> {
    let order = |own: &Elements<'_>, other: &Elements<'_>| -> Vec<String> {
        own.iter().filter(|(name, _)| find(other, name).is_some()).map(|(name, _)| (*name).to_owned()).collect()
    };
    if order(before, after) != order(after, before) {
        add_conflict(conflicts, path);
        return before.iter().map(|(_, element)| (*element).clone()).collect();
    }
    let mut revert = |name: &str| {
        let (changed, now) = (Changed { before: find(before, name), after: find(after, name) }, find(present, name));
        let path = format!("{}[{}]", cut(path), cut(name));
        let is_whole = [changed.before, changed.after, now].contains(&None) && changed.before != changed.after;
        if !is_whole {
            return changed.revert(now.cloned(), &path, conflicts);
        }
        if ![changed.before, changed.after].contains(&now) {
            add_conflict(conflicts, &path);
        }
        changed.before.cloned()
    };
    let mut list: Vec<Value> = present.iter().filter_map(|(name, _)| revert(name)).collect();
    for (place, (name, _)) in before.iter().enumerate().filter(|(_, (name, _))| find(present, name).is_none()) {
        if let Some(element) = revert(name) {
            list.insert(place.min(list.len()), element);
        }
    }
    list
}

/// The JSON merge patch (RFC 7386) that makes a difference.
pub fn merge_patch(before: &Value, after: &Value) -> Value {
    let (Value::Object(old), Value::Object(new)) = (before, after) else { return after.clone() };
    let removed = old.keys().filter(|name| !new.contains_key(*name)).map(|name| (name.clone(), Value::Null));
    let set = new.iter().map(|(name, value)| (name.clone(), merge_patch(&before[name], value)));
    removed.chain(set).collect::<Map<_, _>>().into()
}

pub fn remove_annotations(object: &mut Value, names: &[&str]) {
    let Some(meta) = object.get_mut("metadata").and_then(Value::as_object_mut) else { return };
    let Some(annotations) = meta.get_mut("annotations").and_then(Value::as_object_mut) else { return };
    annotations.retain(|name, _| !names.contains(&name.as_str()));
    if annotations.is_empty() {
        meta.shift_remove("annotations");
    }
}

#[cfg(test)]
mod tests {
    use rand::{RngExt, SeedableRng, rngs::StdRng};
    use serde_json::json;

    use super::*;
    use crate::history::custom::extend_difference;

    fn reverted(before: &Value, after: &Value, present: Value) -> (Value, Vec<String>) {
        let ((before, after), mut conflicts) = (difference(before, after), Vec::new());
        (
            Changed { before: Some(&before), after: Some(&after) }.revert(Some(present), "", &mut conflicts).unwrap(),
            conflicts,
        )
    }

    fn object(random: &mut StdRng, depth: u32) -> Value {
        let mut fields = Map::new();
        for name in ["a", "b", "c"] {
            let value = match random.random_range(0..if depth == 0 { 3 } else { 6 }) {
                0 => continue,
                number @ (1 | 2) => number.into(),
                3 => json!([{"name": random.random_range(0..2).to_string(), "of": object(random, depth - 1)}]),
                _ => object(random, depth - 1),
            };
            fields.insert(name.to_owned(), value);
        }
        fields.into()
    }

    #[test]
    fn any_change_is_reverted_exactly_and_made_by_its_patch() {
        let mut random = StdRng::seed_from_u64(test_seeds::seed(1));
        for _ in 0..3000 {
            let (before, after) = (object(&mut random, 3), object(&mut random, 3));
            assert_eq!(reverted(&before, &after, after.clone()), (before.clone(), Vec::new()), "{after}");
            let (old, new) = difference(&before, &after);
            assert_eq!(model::patch::merge(&before, merge_patch(&old, &new).to_string().as_bytes()).unwrap(), after);
        }
    }

    #[test]
    fn decoded_custom_objects_have_the_same_difference() {
        fn outline(value: &Value) -> Value {
            let Value::Object(fields) = value else { return Value::Null };
            fields.iter().map(|(name, value)| (name.clone(), outline(value))).collect()
        }
        let mut random = StdRng::seed_from_u64(test_seeds::seed(1));
        for round in 0..1000 {
            let (mut own, other) = (object(&mut random, 3), object(&mut random, 3));
            let mut expected = if round < 500 { difference(&own, &other).0 } else { difference(&other, &own).1 };
            let mut part = json!({});
            if random.random_bool(0.5) {
                part["metadata"] = json!({});
                expected["metadata"] = json!({});
            }
            own["status"] = json!(1);
            let text = extend_difference(&mut part, own.as_object().unwrap(), other.as_object().unwrap());
            assert_eq!(serde_json::from_str::<Value>(&text).unwrap(), expected);
            assert_eq!(part, outline(&expected));
        }
    }

    #[test]
    fn conflicts_are_few_and_short_whatever_the_object() {
        let wide = |value: u8| json!({"k".repeat(100_000): Map::from_iter((0..500).map(|name| (name.to_string(), value.into())))});
        let (object, conflicts) = reverted(&wide(1), &wide(2), wide(3));
        assert!(object == wide(1) && conflicts.len() == 100 && conflicts.iter().all(|path| path.len() < 300));
    }

    #[test]
    fn later_changes_of_other_fields_stay_and_of_the_same_one_conflict() {
        let pod = |image: &str, cpu: u32, more: &[Value]| {
            let containers: Vec<Value> =
                [json!({"name": "web", "image": image, "cpu": cpu})].into_iter().chain(more.to_vec()).collect();
            json!({"spec": {"containers": containers}})
        };
        let (old, new) = ([json!({"name": "old"})], [json!({"name": "new"})]);
        let (before, after) = (pod("1", 1, &old), pod("2", 1, &[]));
        assert_eq!(
            reverted(&before, &after, pod("2", 4, &new)),
            (pod("1", 4, &[old.clone(), new].concat()), Vec::new())
        );
        assert_eq!(
            reverted(&before, &after, pod("3", 1, &[])),
            (pod("1", 1, &old), vec!["spec.containers[web].image".to_owned()])
        );
        let labels = |labels: Value| json!({"labels": labels});
        assert_eq!(
            reverted(&json!({}), &labels(json!({"a": 1})), labels(json!({"a": 1, "b": 2}))).0,
            labels(json!({"b": 2}))
        );
    }
}
