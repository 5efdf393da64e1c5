//! Fills an empty state from a snapshot of etcd, or from the data directory of a stopped one.

use std::{
    fs::{File, TryLockError},
    io::{self, Read},
    os::unix::fs::FileExt,
    path::Path,
};

use anyhow::{Context, bail, ensure};
use bytes::Bytes;
use digest_io::IoWrapper;
use prost::Message;
use proto::{
    authpb::{Role, User},
    etcdserverpb::{AlarmMember, AlarmType, CompactionRequest},
    forestay::raft::v1::{AuthState, Command, LeaseRecord, Position, command::Action},
    mvccpb::KeyValue,
};
use sha2::{Digest, Sha256};

use super::{
    bolt::{self, Bolt},
    damaged, decode, replay,
    schema::{self, Lease, Revision},
    wal,
};
use crate::{
    engine::{Checksum, Durability, Engine, Overlay},
    state_machine::{
        self, MACHINE_VERSION_WITH_AUTH, auth,
        history::{self, KeyChange},
        layout,
    },
};

const DATABASE: &str = "member/snap/db";
const LOG: &str = "member/wal";
/// The newest version of etcd whose files are known.
const VERSION_MAX: (u32, u32) = (3, 6);
/// A snapshot is a multiple of 512 bytes, and its SHA-256.
const CHECKSUM_BYTES: u64 = 32;
const BATCH_BYTES: usize = 1 << 20;

/// Whether this is a directory, or begins like etcd's database.
pub fn is_of_etcd(path: &Path) -> bool {
    let mut magic = [0; 4];
    let read = File::open(path).and_then(|file| file.read_exact_at(&mut magic, bolt::HEADER as u64));
    path.is_dir() || (read.is_ok() && magic == bolt::MAGIC.to_le_bytes())
}

/// Returns a SHA-256 of all that was read. `source` is not changed.
///
/// # Errors
/// It is damaged, in use, or of a newer etcd.
pub fn import(source: &Path, checksum: Checksum, state: &dyn Engine) -> anyhow::Result<[u8; 32]> {
    let is_dir = source.is_dir();
    let file = if is_dir { open_stopped(source)? } else { File::open(source)? };
    let (len, mut hasher) = hash(&file, if is_dir { Checksum::Skipped } else { checksum })?;
    let mut bolt = Bolt::open(&file, len)?;
    let meta = Rows(bolt.rows(schema::META)?);
    check_version(&mut bolt, &meta)?;
    let mut loader = Loader { state, position: state_machine::initial_position() };
    loader.position.machine_version = MACHINE_VERSION_WITH_AUTH;
    loader.load_alarms(&mut bolt)?;
    loader.load_keys(&mut bolt)?;
    loader.load_compaction(&meta)?;
    loader.load_leases(&mut bolt)?;
    loader.load_auth(&mut bolt)?;
    if is_dir {
        // etcd answers its clients up to 100 ms before it writes its database.
        let applied = meta.number(schema::CONSISTENT_INDEX)?;
        let entries = wal::entries_after(&source.join(LOG), applied).with_context(|| format!("cannot read {LOG}"))?;
        for entry in &entries {
            hasher.update(entry.encode_length_delimited_to_vec());
            let applied = loader.write(|rows, position| replay::apply(rows, position, entry));
            applied.with_context(|| format!("cannot apply entry {} of {LOG}", entry.index))?;
        }
        tracing::info!(entries = entries.len(), "applied entries that existed only in etcd's WAL");
    }
    let corrupt = loader.position.alarms.iter().find(|alarm| alarm.alarm() == AlarmType::Corrupt);
    if let Some(AlarmMember { member_id, .. }) = corrupt.filter(|_| checksum == Checksum::Required) {
        bail!(
            "etcd has raised a CORRUPT alarm for member {member_id:x}: use data from a healthy member, and add --skip-hash-check"
        );
    }
    loader.finish()?;
    Ok(hasher.finalize().into())
}

/// No etcd can start in the directory while the file is open.
fn open_stopped(dir: &Path) -> anyhow::Result<File> {
    let file = File::open(dir.join(DATABASE));
    let file = file.with_context(|| format!("cannot open {DATABASE} (the source must be etcd's --data-dir)"))?;
    match file.try_lock_shared() {
        Err(TryLockError::WouldBlock) => bail!("etcd is using this directory: stop etcd, or restore from a snapshot"),
        locked => locked.map(|()| file).context("cannot lock the database"),
    }
}

/// The length of the database, and its hash so far.
fn hash(file: &File, checksum: Checksum) -> anyhow::Result<(u64, Sha256)> {
    let file_len = file.metadata()?.len();
    let has_checksum = file_len % 512 == CHECKSUM_BYTES;
    let (len, mut hasher) = (file_len - if has_checksum { CHECKSUM_BYTES } else { 0 }, IoWrapper(Sha256::new()));
    io::copy(&mut file.take(len), &mut hasher)?;
    if checksum == Checksum::Required {
        ensure!(
            has_checksum,
            "the file has no trailing SHA-256 checksum: it is truncated or is a copy of {DATABASE}. Restore the whole data directory, which also contains the latest writes, or add --skip-hash-check"
        );
        let mut announced = [0; CHECKSUM_BYTES as usize];
        file.read_exact_at(&mut announced, len)?;
        ensure!(announced[..] == hasher.0.clone().finalize()[..], "SHA-256 checksum mismatch: the file is corrupt");
    }
    Ok((len, hasher.0))
}

fn check_version(bolt: &mut Bolt<&File>, meta: &Rows) -> anyhow::Result<()> {
    let (cluster, (major, minor)) = (Rows(bolt.rows(schema::CLUSTER)?), VERSION_MAX);
    let remedy = format!(
        "this build can read only data written by etcd versions up to {major}.{minor}: downgrade etcd first, or use a newer build"
    );
    let versions = [meta.get(schema::STORAGE_VERSION), cluster.get(schema::CLUSTER_VERSION)];
    for version in versions.into_iter().flatten().filter(|version| !version.is_empty()) {
        let version = String::from_utf8_lossy(version);
        let mut numbers = version.split('.').map(|number| number.parse::<u32>().ok());
        let found = numbers.next().flatten().zip(numbers.next().flatten());
        ensure!(
            found.is_some_and(|found| found <= VERSION_MAX),
            "the data was written by etcd {version:?}, but {remedy}"
        );
    }
    if let Some(unknown) = bolt.bucket_names().find(|name| !schema::is_bucket(name)) {
        bail!("the database contains an unknown bucket \"{}\", and {remedy}", unknown.escape_ascii());
    }
    let has_keys = bolt.bucket_names().any(|name| name == schema::KEYS.as_bytes());
    ensure!(has_keys, "the file is not an etcd database: it does not contain the bucket \"{}\"", schema::KEYS);
    Ok(())
}

/// Those of a small bucket.
struct Rows(Vec<(Bytes, Bytes)>);

impl Rows {
    fn get(&self, key: &str) -> Option<&[u8]> {
        self.0.iter().find(|(own, _)| own == key).map(|(_, value)| &value[..])
    }

    /// 0 if it is missing.
    fn number(&self, key: &str) -> io::Result<u64> {
        let number = self.get(key).map_or(Ok([0; 8]), <[u8; 8]>::try_from).ok().map(u64::from_be_bytes);
        number.filter(|number| *number < u64::MAX / 2).ok_or_else(|| damaged(format_args!("{key} is not a number")))
    }
}

struct Loader<'a> {
    state: &'a dyn Engine,
    position: Position,
}

impl Loader<'_> {
    fn write(&mut self, change: impl FnOnce(&mut Overlay<'_>, &mut Position) -> io::Result<()>) -> io::Result<()> {
        let mut rows = Overlay::new(self.state, 0);
        change(&mut rows, &mut self.position)?;
        self.state.write(rows.into_batch(), Durability::Buffered)
    }

    /// They decide what becomes of the log's entries. The restored cluster has none.
    fn load_alarms(&mut self, bolt: &mut Bolt<&File>) -> io::Result<()> {
        for (alarm, _) in bolt.rows(schema::ALARMS)? {
            self.position.alarms.push(decode("an alarm", alarm)?);
        }
        Ok(())
    }

    fn load_keys(&mut self, bolt: &mut Bolt<&File>) -> io::Result<()> {
        let (mut batch, mut bytes, mut last) = (Vec::new(), 0, 1);
        let mut load = |batch: Vec<KeyChange>| {
            self.write(|rows, position| batch.iter().try_for_each(|change| history::load(rows, position, change)))
        };
        bolt.visit(schema::KEYS, &mut |key, value| {
            bytes += key.len() + value.len();
            let revision = Revision::parse(&key)?;
            last = revision.main;
            batch.extend(change_of(revision, value)?);
            if bytes >= BATCH_BYTES {
                bytes = 0;
                load(std::mem::take(&mut batch))?;
            }
            Ok(())
        })?;
        load(batch)?;
        self.position.revision = last;
        Ok(())
    }

    /// One that is only scheduled counts: clients were told of it. The member deletes the old versions when it runs.
    fn load_compaction(&mut self, meta: &Rows) -> io::Result<()> {
        for stored in
            [schema::FINISHED_COMPACTION, schema::SCHEDULED_COMPACTION].into_iter().filter_map(|key| meta.get(key))
        {
            let revision = Revision::parse(stored)?.main;
            // The last changes may have been deletions, which it has removed.
            self.position.revision = self.position.revision.max(revision);
            let action = Some(Action::Compact(CompactionRequest { revision, physical: false }));
            self.write(|rows, position| state_machine::apply(rows, position, Command { action }, None).map(drop))?;
        }
        Ok(())
    }

    fn load_leases(&mut self, bolt: &mut Bolt<&File>) -> io::Result<()> {
        self.write(|rows, _| {
            bolt.visit(schema::LEASES, &mut |_, lease| {
                let Lease { id, ttl, remaining_ttl } = decode("a lease", lease)?;
                if !(0..=state_machine::MAX_LEASE_TTL).contains(&ttl) {
                    return Err(damaged(format_args!("lease {id:x} has an out-of-range TTL of {ttl} seconds")));
                }
                let record = LeaseRecord { ttl_seconds: ttl, remaining_seconds: remaining_ttl };
                rows.put(layout::lease_key(id), record.encode_to_vec().into());
                Ok(())
            })
        })
    }

    fn load_auth(&mut self, bolt: &mut Bolt<&File>) -> io::Result<()> {
        let settings = Rows(bolt.rows(schema::AUTH)?);
        let is_enabled = settings.get(schema::AUTH_ENABLED) == Some(&[1]);
        let changes = settings.number(schema::AUTH_REVISION)?.saturating_sub(1);
        self.position.auth = Some(AuthState { is_enabled, changes, last_token: 0 });
        self.write(|rows, _| {
            for (name, user) in bolt.rows(schema::USERS)? {
                rows.put(layout::user_key(&name), decode::<User>("a user", user)?.encode_to_vec().into());
            }
            for (name, role) in bolt.rows(schema::ROLES)? {
                rows.put(layout::role_key(&name), decode::<Role>("a role", role)?.encode_to_vec().into());
            }
            Ok(())
        })
    }

    /// Without users and roles, the state gets the version that older builds run too.
    fn finish(mut self) -> io::Result<()> {
        self.write(|rows, position| {
            if !auth::state(position).is_enabled && auth::users(rows)?.is_empty() && auth::roles(rows)?.is_empty() {
                (position.machine_version, position.auth) = (MACHINE_VERSION_WITH_AUTH - 1, None);
            }
            rows.put(layout::POSITION.into(), position.encode_to_vec().into());
            Ok(())
        })
    }
}

/// `None` for the empty row that `etcdutl --bump-revision` writes.
fn change_of(Revision { main, sub, is_deletion }: Revision, value: Bytes) -> io::Result<Option<KeyChange>> {
    if value.is_empty() {
        return Ok(None);
    }
    let mut kv: KeyValue = decode("a key", value)?;
    if is_deletion {
        kv = KeyValue { key: kv.key, mod_revision: main, ..KeyValue::default() };
    }
    let is_sound = is_deletion || ((1..=main).contains(&kv.create_revision) && (1..i64::MAX / 2).contains(&kv.version));
    if kv.key.is_empty() || kv.mod_revision != main || !is_sound {
        return Err(damaged(format_args!("the key at revision {main} is stored under a different revision")));
    }
    Ok(Some(KeyChange { kv, sub, deleted: is_deletion }))
}
