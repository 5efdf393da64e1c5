//! What etcd keeps in which bucket of its database.

use std::io;

use bytes::{Buf, BufMut};
use prost::Message;

use super::damaged;

/// By revision: a `KeyValue`.
pub const KEYS: &str = "key";
/// By id: a [`Lease`].
pub const LEASES: &str = "lease";
pub const USERS: &str = "authUsers";
pub const ROLES: &str = "authRoles";
/// Its keys are `AlarmMember`s.
pub const ALARMS: &str = "alarm";

pub const META: &str = "meta";
/// The index of the last log entry that is applied.
pub const CONSISTENT_INDEX: &str = "consistent_index";
pub const FINISHED_COMPACTION: &str = "finishedCompactRev";
pub const SCHEDULED_COMPACTION: &str = "scheduledCompactRev";
/// Since etcd 3.6.
pub const STORAGE_VERSION: &str = "storageVersion";

pub const AUTH: &str = "auth";
pub const AUTH_ENABLED: &str = "authEnabled";
pub const AUTH_REVISION: &str = "authRevision";

pub const CLUSTER: &str = "cluster";
pub const CLUSTER_VERSION: &str = "clusterVersion";

/// A restored cluster has new members.
pub const MEMBERS: [&str; 2] = ["members", "members_removed"];

pub fn is_bucket(name: &[u8]) -> bool {
    let known = [KEYS, LEASES, USERS, ROLES, ALARMS, META, AUTH, CLUSTER].into_iter().chain(MEMBERS);
    known.map(str::as_bytes).any(|known| known == name)
}

#[derive(Message)]
pub struct Lease {
    #[prost(int64, tag = "1")]
    pub id: i64,
    #[prost(int64, tag = "2")]
    pub ttl: i64,
    #[prost(int64, tag = "3")]
    pub remaining_ttl: i64,
}

/// A key of [`KEYS`], and the value of a compaction.
#[derive(Clone, Copy, Default)]
pub struct Revision {
    pub main: i64,
    pub sub: u32,
    pub is_deletion: bool,
}

impl Revision {
    pub fn parse(bytes: &[u8]) -> io::Result<Revision> {
        let parse = |mut rest: &[u8]| {
            let (main, separator, sub) = (rest.try_get_i64().ok()?, rest.try_get_u8().ok()?, rest.try_get_u64().ok()?);
            // Room for any bump.
            let is_valid = (0..i64::MAX / 2).contains(&main) && separator == b'_' && matches!(rest, b"" | b"t");
            is_valid.then_some(Revision { main, sub: sub.try_into().ok()?, is_deletion: !rest.is_empty() })
        };
        parse(bytes).ok_or_else(|| {
            damaged(format_args!("{} is not a valid revision", hex::encode(&bytes[..bytes.len().min(18)])))
        })
    }

    pub fn to_bytes(self) -> Vec<u8> {
        let mut bytes = Vec::with_capacity(18);
        bytes.put_i64(self.main);
        bytes.put_u8(b'_');
        bytes.put_u64(self.sub.into());
        bytes.extend(self.is_deletion.then_some(b't'));
        bytes
    }
}
