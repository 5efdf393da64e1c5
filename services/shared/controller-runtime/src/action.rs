//! [`Action`]: one step of a controller's plan. Actions are plain data, so that plans can be compared, logged and
//! explained.

use std::fmt;

use api_client::{
    Partial, PatchKind, Target,
    events::{EventRecord, reference},
    target,
};
use bytes::Bytes;
use jiff::Timestamp;
use proto::{
    Kind, Object, Resource,
    k8s::{
        core::v1::ObjectReference,
        meta::v1::{DeleteOptions, ObjectMeta, Preconditions},
    },
};

/// One step towards the desired state.
///
/// The actions of a plan are independent, and may be executed in any order. A step that depends on another one is
/// planned once the result of that one is observed.
#[derive(Clone, Debug, PartialEq)]
pub enum Action {
    Create(Write),
    /// Replaces the object, or the subresource its target names.
    Update(Write),
    UpdateStatus(Write),
    Patch(Patch),
    Delete(Deletion),
    /// Deletes all objects of a resource in a namespace, by one DeleteCollection.
    Clear(Target),
    /// Records an event.
    Event(EventRecord),
    /// Reconciles the key again at this time, even if nothing changes.
    WakeAt(Timestamp),
}

/// An object to write. Its metadata's uid and resourceVersion are preconditions where they are set.
#[derive(Clone, Debug, PartialEq)]
pub struct Write {
    pub target: Target,
    pub object: Object,
    /// A remark for logs and events.
    pub remark: String,
    /// The event to record once it is done or has failed.
    pub telling: Option<OutcomeEvent>,
}

#[derive(Clone, Debug, PartialEq)]
pub struct Patch {
    pub target: Target,
    pub object_kind: String,
    pub kind: PatchKind,
    pub body: Bytes,
}

/// An object to delete, with its uid and resourceVersion as preconditions.
#[derive(Clone, Debug, PartialEq)]
pub struct Deletion {
    pub target: Target,
    pub object_kind: String,
    pub options: DeleteOptions,
    /// The event to record once it is done or has failed.
    pub telling: Option<OutcomeEvent>,
}

/// The event about a write, by its outcome: a created object's generated name is not known before.
///
/// Messages may have the placeholders `{name}` (the written object's), `{owner}` (that of `regarding`), `{remark}` (the
/// write's) and `{error}`. To one without any, name and remark are added on success, and the error on failure.
#[derive(Clone, Debug, PartialEq)]
pub struct OutcomeEvent {
    pub regarding: ObjectReference,
    /// Reason and message of success. An empty reason records no event.
    pub done: (&'static str, &'static str),
    /// Reason and message of failure.
    pub failed: (&'static str, &'static str),
}

impl Action {
    pub fn create<K: Resource>(object: &K) -> Self {
        Self::Create(Write::of(object))
    }

    pub fn update<K: Resource>(object: &K) -> Self {
        Self::Update(Write::of(object))
    }

    /// Updates through a subresource other than the status, as "finalize".
    pub fn update_part<K: Resource>(object: &K, subresource: &str) -> Self {
        let mut write = Write::of(object);
        write.target.subresource = subresource.to_owned();
        Self::Update(write)
    }

    pub fn update_status<K: Resource>(object: &K) -> Self {
        Self::UpdateStatus(Write::of(object))
    }

    /// Deletes the object in the state it was observed in.
    pub fn delete<K: Resource>(object: &K) -> Self {
        let meta = object.meta();
        Self::Delete(Deletion {
            target: target::<K>(&meta.namespace, &meta.name),
            object_kind: K::KIND.to_owned(),
            options: DeleteOptions { preconditions: Some(preconditions(meta)), ..Default::default() },
            telling: None,
        })
    }

    /// Deletes the object without a grace period, even if it has changed since it was observed.
    pub fn remove<K: Resource>(object: &K) -> Self {
        let Self::Delete(mut deletion) = Self::delete(object) else { unreachable!("delete makes a deletion") };
        deletion.options.grace_period_seconds = Some(0);
        deletion.options.preconditions =
            Some(Preconditions { uid: Some(object.meta().uid.clone()), resource_version: None });
        Self::Delete(deletion)
    }

    /// Deletes an object of any resource, of which only the metadata is known.
    pub fn delete_partial(group: &str, plural: &str, object: &Partial) -> Self {
        let meta = &object.metadata;
        let target = partial_target(group, plural, meta);
        let options = DeleteOptions { preconditions: Some(preconditions(meta)), ..Default::default() };
        Self::Delete(Deletion { target, object_kind: object.kind.clone(), options, telling: None })
    }

    /// Changes an object of any resource by a merge patch, in the state it was observed in.
    pub fn patch_partial(group: &str, plural: &str, object: &Partial, metadata: serde_json::Value) -> Self {
        let meta = &object.metadata;
        let mut body = serde_json::json!({ "metadata": { "uid": meta.uid, "resourceVersion": meta.resource_version } });
        if let (Some(fields), serde_json::Value::Object(changed)) = (body["metadata"].as_object_mut(), metadata) {
            fields.extend(changed);
        }
        Self::Patch(Patch {
            target: partial_target(group, plural, meta),
            object_kind: object.kind.clone(),
            kind: PatchKind::Merge,
            body: body.to_string().into(),
        })
    }

    pub fn event<K: Kind>(regarding: &K, r#type: &str, reason: &str, message: impl Into<String>) -> Self {
        Self::Event(EventRecord::new(regarding, r#type, reason, message))
    }

    /// Adds a remark for logs and events.
    #[must_use]
    pub fn remark(mut self, remark: impl Into<String>) -> Self {
        if let Self::Create(write) | Self::Update(write) | Self::UpdateStatus(write) = &mut self {
            write.remark = remark.into();
        }
        self
    }

    /// Records an event about `regarding` once a creation, an update or a deletion is done or has failed.
    /// [`OutcomeEvent`] says what messages may contain.
    #[must_use]
    pub fn with_event<K: Kind>(
        mut self,
        regarding: &K,
        done: (&'static str, &'static str),
        failed: (&'static str, &'static str),
    ) -> Self {
        if let Self::Create(Write { telling, .. })
        | Self::Update(Write { telling, .. })
        | Self::UpdateStatus(Write { telling, .. })
        | Self::Delete(Deletion { telling, .. }) = &mut self
        {
            *telling = Some(OutcomeEvent { regarding: reference(regarding), done, failed });
        }
        self
    }

    /// As [`Action::with_event`], without an event for success, an outage, or a race with another writer.
    #[must_use]
    pub fn with_failure_event<K: Kind>(self, regarding: &K, failed: (&'static str, &'static str)) -> Self {
        self.with_event(regarding, ("", ""), failed)
    }

    /// Whether it is not idempotent: repeating a creation with a generated name creates a second object.
    pub fn would_double(&self) -> bool {
        matches!(self, Self::Create(write) if write.target.name.is_empty())
    }

    pub(crate) fn target(&self) -> Option<&Target> {
        match self {
            Self::Create(write) | Self::Update(write) | Self::UpdateStatus(write) => Some(&write.target),
            Self::Patch(Patch { target, .. }) | Self::Delete(Deletion { target, .. }) | Self::Clear(target) => {
                Some(target)
            }
            Self::Event(_) | Self::WakeAt(_) => None,
        }
    }

    /// Whether it changes the cluster; events and wake-ups do not count.
    pub fn is_write(&self) -> bool {
        !matches!(self, Self::Event(_) | Self::WakeAt(_))
    }
}

impl Write {
    fn of<K: Resource>(object: &K) -> Self {
        let meta = object.meta();
        Self {
            target: target::<K>(&meta.namespace, &meta.name),
            object: Object::of(object),
            remark: String::new(),
            telling: None,
        }
    }

    fn name(&self) -> String {
        if !self.target.name.is_empty() {
            return self.target.name.clone();
        }
        let meta = Partial::of(&self.object).unwrap_or_default().metadata;
        format!("{}*", meta.generate_name)
    }
}

fn partial_target(group: &str, plural: &str, meta: &ObjectMeta) -> Target {
    Target {
        group: group.to_owned(),
        resource: plural.to_owned(),
        namespace: meta.namespace.clone(),
        name: meta.name.clone(),
        ..Target::default()
    }
}

fn preconditions(meta: &ObjectMeta) -> Preconditions {
    let set = |text: &String| (!text.is_empty()).then(|| text.clone());
    Preconditions { uid: set(&meta.uid), resource_version: set(&meta.resource_version) }
}

impl fmt::Display for Action {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let write = |f: &mut fmt::Formatter<'_>, verb: &str, write: &Write| {
            write!(f, "{verb} {}/{}", write.object.kind.to_lowercase(), write.name())?;
            if write.remark.is_empty() { Ok(()) } else { write!(f, " {}", write.remark) }
        };
        match self {
            Self::Create(created) => write(f, "create", created),
            Self::Update(updated) if !updated.target.subresource.is_empty() => {
                write(f, &updated.target.subresource, updated)
            }
            Self::Update(updated) => write(f, "update", updated),
            Self::UpdateStatus(updated) => write(f, "status", updated),
            Self::Patch(Patch { target, object_kind, body, .. }) => {
                write!(f, "patch {}/{} {}", object_kind.to_lowercase(), target.name, String::from_utf8_lossy(body))
            }
            Self::Delete(Deletion { target, object_kind, options, .. }) => {
                write!(f, "delete {}/{}", object_kind.to_lowercase(), target.name)?;
                if options.grace_period_seconds == Some(0) { f.write_str(" now") } else { Ok(()) }
            }
            Self::Clear(target) => write!(f, "clear {} of {}", target.resource, target.namespace),
            Self::Event(EventRecord { regarding, r#type, reason, message }) => {
                write!(f, "event {}/{} {type} {reason}: {message}", regarding.kind.to_lowercase(), regarding.name)
            }
            Self::WakeAt(time) => write!(f, "wake at {time}"),
        }
    }
}
