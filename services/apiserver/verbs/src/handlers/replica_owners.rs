//! The pods of a workload are sent with the same content, so their `managedFields` are computed once.

use std::collections::VecDeque;

use apiserver_kinds::Draft;
use apiserver_request::protobuf_field::{
    self,
    Mask::{self, Except, Nothing},
};
use model::managed_fields::Writer;
use parking_lot::Mutex;
use proto::k8s::{
    core::v1::Pod,
    meta::v1::{FieldsV1, ManagedFieldsEntry},
};

/// Together these limit the memory to about 1 MiB.
const TEMPLATES_MAX: usize = 32;
const POD_BYTES_MAX: usize = 16 << 10;
/// Nobody owns the name and the namespace, and no default depends on them.
const TEMPLATE: Mask = Except(&[(1, Except(&[(1, Nothing), (3, Nothing)]))]);

/// A pod as it was sent, without its name and namespace.
#[derive(PartialEq)]
pub(super) struct Template(Vec<u8>);

impl Template {
    /// `None` for other kinds, for large pods, and after a change of the pod.
    pub fn of(draft: &Draft) -> Option<Self> {
        draft.object().as_kind::<Pod>()?;
        let sent = draft.sent().filter(|sent| sent.len() <= POD_BYTES_MAX)?;
        Some(Self(protobuf_field::select(sent, TEMPLATE)))
    }
}

/// The field sets of recently created pods, newest first.
#[derive(Default)]
pub(super) struct ReplicaOwners(Mutex<VecDeque<(Template, FieldsV1)>>);

impl ReplicaOwners {
    pub fn get(&self, template: &Template, writer: &Writer<'_>) -> Option<ManagedFieldsEntry> {
        let fields = self.0.lock().iter().find(|(known, _)| known == template)?.1.clone();
        Some(ManagedFieldsEntry {
            manager: writer.manager.to_owned(),
            operation: "Update".to_owned(),
            api_version: writer.api_version.to_owned(),
            time: Some(writer.now),
            fields_type: "FieldsV1".to_owned(),
            fields_v1: Some(fields),
            subresource: writer.subresource.to_owned(),
        })
    }

    pub fn insert(&self, template: Template, fields: FieldsV1) {
        let mut recent = self.0.lock();
        recent.truncate(TEMPLATES_MAX - 1);
        recent.push_front((template, fields));
    }
}
