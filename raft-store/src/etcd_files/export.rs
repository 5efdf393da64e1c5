//! Writes a state as a snapshot of etcd: its database, followed by the SHA-256.

use std::{
    fs::File,
    io::{self, BufWriter, Seek, Write},
};

use digest_io::IoWrapper;
use prost::Message;
use proto::{forestay::raft::v1::Position, mvccpb::KeyValue};
use sha2::{Digest, Sha256};

use super::{
    bolt_writer::BoltWriter,
    schema::{self, Lease, Revision},
};
use crate::{
    engine::View,
    state_machine::{
        self, auth,
        history::{self, KeyChange},
    },
};

/// `file` must be empty and readable. Returns the revision.
pub fn export(view: &dyn View, position: &Position, file: &mut File) -> io::Result<i64> {
    let mut bolt = BoltWriter::new(BufWriter::with_capacity(1 << 20, &mut *file))?;
    write_keys(&mut bolt, view, position)?;
    for (id, record) in state_machine::leases(view)? {
        let lease = Lease { id, ttl: record.ttl_seconds, remaining_ttl: record.remaining_seconds };
        bolt.put(&id.to_be_bytes(), lease.encode_to_vec())?;
    }
    bolt.end_bucket(schema::LEASES)?;
    write_auth(&mut bolt, view, position)?;
    // Without a storage version, which etcd 3.4 and 3.5 do not know and 3.6 adds.
    if position.compacted_revision > 0 {
        let compacted = Revision { main: position.compacted_revision, ..Revision::default() };
        bolt.put(schema::FINISHED_COMPACTION.as_bytes(), compacted.to_bytes())?;
        bolt.put(schema::SCHEDULED_COMPACTION.as_bytes(), compacted.to_bytes())?;
    }
    bolt.end_bucket(schema::META)?;
    [schema::ALARMS, schema::CLUSTER]
        .into_iter()
        .chain(schema::MEMBERS)
        .try_for_each(|empty| bolt.end_bucket(empty))?;
    bolt.finish()?;

    let mut hasher = IoWrapper(Sha256::new());
    file.rewind()?;
    io::copy(file, &mut hasher)?;
    file.write_all(&hasher.0.finalize())?;
    Ok(position.revision)
}

fn write_keys(bolt: &mut BoltWriter<impl Write + Seek>, view: &dyn View, position: &Position) -> io::Result<()> {
    let mut last = 1;
    history::visit(view, position, &mut |KeyChange { kv, sub, deleted }| {
        last = kv.mod_revision;
        let stored = if deleted { KeyValue { key: kv.key, ..KeyValue::default() } } else { kv };
        bolt.put(&Revision { main: last, sub, is_deletion: deleted }.to_bytes(), stored.encode_to_vec())
    })?;
    // etcd takes its revision from the last row. `etcdutl --bump-revision` writes such an empty one, too.
    if last < position.revision {
        bolt.put(&Revision { main: position.revision, ..Revision::default() }.to_bytes(), Vec::new())?;
    }
    bolt.end_bucket(schema::KEYS)
}

fn write_auth(bolt: &mut BoltWriter<impl Write + Seek>, view: &dyn View, position: &Position) -> io::Result<()> {
    auth::users(view)?.iter().try_for_each(|user| bolt.put(&user.name, user.encode_to_vec()))?;
    bolt.end_bucket(schema::USERS)?;
    auth::roles(view)?.iter().try_for_each(|role| bolt.put(&role.name, role.encode_to_vec()))?;
    bolt.end_bucket(schema::ROLES)?;
    let state = auth::state(position);
    bolt.put(schema::AUTH_ENABLED.as_bytes(), vec![state.is_enabled.into()])?;
    bolt.put(schema::AUTH_REVISION.as_bytes(), (state.changes + 1).to_be_bytes().into())?;
    bolt.end_bucket(schema::AUTH)
}
