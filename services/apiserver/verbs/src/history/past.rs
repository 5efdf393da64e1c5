//! An object on its way back through its changes. Pure.

use std::collections::BTreeSet;

use proto::forestay::api::v1::{Change, change::Operation};
use serde_json::Value;

use super::difference::Changed;

#[derive(Default)]
pub struct Past {
    /// As declared; `None` while it does not exist.
    pub object: Option<Value>,
    /// Keys of a Secret whose values at that time are not known. `object` has later ones, or empty ones.
    pub lost_keys: BTreeSet<String>,
    /// The values of some annotations of a Secret at that time are not known.
    pub has_lost_annotations: bool,
    /// Why `object` may be wrong.
    pub gap: Option<&'static str>,
    /// Fields that did not have the value that a change left.
    pub conflicts: Vec<String>,
    /// It is another object than the one of the same name at the beginning.
    pub is_earlier_object: bool,
}

impl Past {
    pub fn of(object: Option<Value>) -> Self {
        Self { object, ..Self::default() }
    }

    pub fn revert(&mut self, change: &Change) {
        let [before, after] = [&change.before, &change.after].map(|text| serde_json::from_str::<Value>(text).ok());
        match (change.operation(), before, after) {
            (Operation::Create, ..) => {
                *self = Self { conflicts: std::mem::take(&mut self.conflicts), ..Self::default() }
            }
            (Operation::Delete, Some(object @ Value::Object(_)), _) => {
                let (lost_keys, conflicts) =
                    (change.withheld_keys.iter().cloned().collect(), std::mem::take(&mut self.conflicts));
                *self = Self { lost_keys, conflicts, is_earlier_object: true, ..Self::of(Some(object)) };
            }
            (Operation::Update, Some(before), Some(after)) if self.object.is_some() => {
                self.revert_update(change, before, after)
            }
            _ if change.terminating && self.object.is_none() => return,
            (Operation::Update, Some(_), Some(_)) => self.gap = Some("it has since been deleted"),
            (Operation::Erase, ..) => self.gap = Some("its history was erased"),
            _ if change.too_large => self.gap = Some("a change was too large to record"),
            _ => self.gap = Some("a change cannot be decrypted or read"),
        }
        self.has_lost_annotations |= change.withheld_annotations;
    }

    fn revert_update(&mut self, change: &Change, mut before: Value, mut after: Value) {
        if change.withheld_annotations {
            for meta in
                [&mut before, &mut after].into_iter().filter_map(|part| part.get_mut("metadata")?.as_object_mut())
            {
                meta.shift_remove("annotations");
            }
        }
        for key in &change.withheld_keys {
            let present =
                self.object.as_ref().and_then(|object| object["data"].get(key)).cloned().unwrap_or_else(|| "".into());
            if before["data"].get(key).is_some() {
                self.lost_keys.insert(key.clone());
            } else {
                self.lost_keys.remove(key);
            }
            for value in [&mut before, &mut after].into_iter().filter_map(|part| part.get_mut("data")?.get_mut(key)) {
                value.clone_from(&present);
            }
        }
        self.object =
            Changed { before: Some(&before), after: Some(&after) }.revert(self.object.take(), "", &mut self.conflicts);
    }

    pub fn empty_lost_values(&mut self) {
        let Some(data) = self.object.as_mut().and_then(|object| object.get_mut("data")?.as_object_mut()) else {
            return;
        };
        data.extend(self.lost_keys.iter().map(|key| (key.clone(), "".into())));
    }

    /// What a reader has to know.
    pub fn warning(&self) -> Option<String> {
        let annotations = self.has_lost_annotations.then_some("its annotations");
        let keys = Vec::from_iter(self.lost_keys.iter().map(String::as_str).chain(annotations)).join(", ");
        self.gap
            .map(str::to_owned)
            .or_else(|| (!keys.is_empty()).then(|| format!("the values of Secrets are not kept: {keys}")))
    }
}
