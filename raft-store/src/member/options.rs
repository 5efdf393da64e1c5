//! Options of a member.

use std::{path::PathBuf, time::Duration};

use super::{AutoCompaction, Cluster, Peering};
use crate::{consensus::Timing, engine::Tuning, state_machine, watch::BufferLimits};

/// The storage engine.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Engine {
    #[default]
    RocksDb,
    /// Lost when the process ends.
    Memory,
}

/// How a member without data starts. One with data continues.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum Bootstrap {
    /// As the only member of a new cluster, with random ids.
    #[default]
    SingleMember,
    /// As an initial member of a new cluster. Each member is started with the same list.
    NewCluster(Cluster),
    /// As a new member of an existing cluster. It was added before, and finds the others by these URLs.
    JoinExisting(Cluster),
}

/// Larger than etcd's default of 2 GiB, since RocksDB does not map its data into memory.
pub const QUOTA_BYTES: u64 = 8 << 30;

/// Long enough to test a new build by day and by night.
const FINALIZE_UPGRADE_AFTER: Duration = Duration::from_secs(24 * 3600);

/// Upper bound for `request_bytes_max`: members forward a request in one message.
pub const REQUEST_BYTES_MAX: usize = 32 << 20;

/// All options have defaults. A process sets at least `name` and `data_dir`.
#[derive(Clone, Debug)]
pub struct Options {
    pub name: String,
    pub data_dir: PathBuf,
    pub engine: Engine,
    /// Returned in member lists.
    pub advertise_client_urls: Vec<String>,
    pub advertise_peer_urls: Vec<String>,
    pub bootstrap: Bootstrap,
    /// Further peer URLs, besides those in `bootstrap`, to rebuild a corrupt state from.
    pub other_peer_urls: Vec<String>,
    /// None for a member that stays the only one.
    pub peering: Option<Peering>,
    pub timing: Timing,
    pub state_tuning: Tuning,
    pub watch_buffer: BufferLimits,
    /// Maximum request size; etcd's default.
    pub request_bytes_max: usize,
    /// Maximum operations of a transaction; etcd's default.
    pub txn_ops_max: usize,
    /// Maximum number of concurrent range reads; others wait.
    pub wide_reads_max: usize,
    /// Memory limit for the responses to range reads. A single response may exceed it. Short reads have the same amount
    /// in addition.
    pub range_bytes_max: u64,
    /// Serve the API as JSON over HTTP, too.
    pub grpc_gateway: bool,
    /// Storage quota; `None` is unlimited. The leader's value counts.
    pub quota_bytes: Option<u64>,
    /// How often an idle watch with progress notifications gets one.
    pub watch_progress_idle: Duration,
    /// Runs on the leader.
    pub auto_compaction: Option<AutoCompaction>,
    /// Interval of the corruption check.
    pub corrupt_check_time: Option<Duration>,
    /// Compare this member with the others after the start.
    pub initial_corrupt_check: bool,
    /// Newest state machine version to use. A lower value allows a downgrade.
    pub machine_version_max: u32,
    /// Delay between all members supporting a newer state machine version and the upgrade. Until then a downgrade is
    /// possible.
    pub finalize_upgrade_after: Duration,
    /// How long a token may go unused.
    pub auth_token_ttl: Duration,
    /// For the hashes of new passwords, from 4 to 31.
    pub bcrypt_cost: u32,
    /// A client without a token is the user with the common name of its certificate.
    pub certificates_name_users: bool,
}

impl Default for Options {
    fn default() -> Options {
        Options {
            name: "default".to_owned(),
            data_dir: PathBuf::from("default.etcd"),
            engine: Engine::RocksDb,
            advertise_client_urls: vec!["http://localhost:2379".to_owned()],
            advertise_peer_urls: vec!["http://localhost:2380".to_owned()],
            bootstrap: Bootstrap::SingleMember,
            other_peer_urls: Vec::new(),
            peering: None,
            timing: Timing::default(),
            state_tuning: Tuning::state(),
            watch_buffer: BufferLimits::default(),
            request_bytes_max: 3 << 19,
            txn_ops_max: 128,
            wide_reads_max: 8,
            range_bytes_max: 256 << 20,
            grpc_gateway: true,
            quota_bytes: Some(QUOTA_BYTES),
            watch_progress_idle: Duration::from_secs(600),
            auto_compaction: None,
            corrupt_check_time: Some(Duration::from_secs(3_600)),
            initial_corrupt_check: true,
            machine_version_max: state_machine::MACHINE_VERSION,
            finalize_upgrade_after: FINALIZE_UPGRADE_AFTER,
            auth_token_ttl: Duration::from_secs(300),
            bcrypt_cost: crate::password::DEFAULT_COST,
            certificates_name_users: false,
        }
    }
}
