//! When and where each volume was last copied. Masters keep this record in the ConfigMap `kube-system/last-backup`.
//!
//! The key `copies.METHOD.MASTER` has the schedule's interval in seconds, and then one line of tab-separated fields for each copy.
//! The key `skipped.MASTER` has a line `UID REASON` for each volume that the master could not copy.

use std::{cmp::Reverse, collections::BTreeMap, fmt, time::Duration};

use api_client::Client;
use jiff::Timestamp;
use proto::k8s::core::v1::ConfigMap;
use shell_command::{Command, command};

/// Namespace and name of the ConfigMap.
pub const RECORD: (&str, &str) = ("kube-system", "last-backup");
const READ_TIMEOUT: Duration = Duration::from_secs(5);
/// These limits keep the record below the size limit of a ConfigMap.
const LIST_BYTES_MAX: usize = 150 << 10;
const RECORD_BYTES_MAX: usize = 600 << 10;

type Record = BTreeMap<String, String>;

/// What made a copy.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Method {
    /// The setting `volume-copies`.
    Peer,
    Scheduled,
    /// The upload of a scheduled backup to S3.
    Uploaded,
    Manual,
}

/// The location of a copy, relative to the data directory of the master that made it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Storage {
    SameDisk,
    OtherDisk,
    /// S3 or a network file system.
    Remote,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RecordedCopy {
    /// The uid of the PersistentVolume.
    pub volume: String,
    pub claim: String,
    pub time: Timestamp,
    pub method: Method,
    pub master: String,
    pub storage: Storage,
    /// The value for `forestay restore --from`.
    pub path: String,
}

#[derive(Clone, Debug)]
pub struct Schedule {
    pub method: Method,
    pub master: String,
    pub interval: Duration,
}

#[derive(Clone, Debug, Default)]
pub struct Copies {
    /// Newest first.
    pub all: Vec<RecordedCopy>,
    pub schedules: Vec<Schedule>,
    /// By volume uid: a master that could not copy the volume, and why.
    pub skipped: BTreeMap<String, (String, String)>,
}

impl Method {
    const ALL: [Self; 4] = [Self::Peer, Self::Scheduled, Self::Uploaded, Self::Manual];

    fn key_prefix(self) -> &'static str {
        match self {
            Self::Peer => "copies.peer.",
            Self::Scheduled => "copies.scheduled.",
            Self::Uploaded => "copies.uploaded.",
            Self::Manual => "copies.manual.",
        }
    }
}

impl Storage {
    const ALL: [Self; 3] = [Self::SameDisk, Self::OtherDisk, Self::Remote];

    fn name(self) -> &'static str {
        match self {
            Self::SameDisk => "same-disk",
            Self::OtherDisk => "other-disk",
            Self::Remote => "remote",
        }
    }
}

impl Copies {
    /// Returns no copies if the record cannot be read.
    pub async fn read(client: &Client) -> Self {
        match tokio::time::timeout(READ_TIMEOUT, client.get::<ConfigMap>(RECORD.0, RECORD.1)).await {
            Ok(Ok(record)) => Self::parse(&record.data),
            _ => Self::default(),
        }
    }

    /// Ignores lines that this version cannot read.
    pub fn parse(record: &Record) -> Self {
        let mut copies = Self::default();
        for (key, value) in record {
            if let Some(master) = key.strip_prefix("skipped.") {
                for (volume, reason) in value.lines().filter_map(|line| line.split_once(' ')) {
                    copies.skipped.insert(volume.to_owned(), (master.to_owned(), reason.to_owned()));
                }
            }
            for method in Method::ALL {
                let Some(master) = key.strip_prefix(method.key_prefix()) else { continue };
                let mut lines = value.lines();
                if let Some(Ok(seconds @ 1..)) = lines.next().map(str::parse::<u64>) {
                    let interval = Duration::from_secs(seconds);
                    copies.schedules.push(Schedule { method, master: master.to_owned(), interval });
                }
                copies.all.extend(lines.filter_map(|line| RecordedCopy::parse(method, master, line)));
            }
        }
        copies.all.sort_by_key(|copy| Reverse(copy.time));
        copies
    }

    /// The copies of the volume with this uid, newest first.
    pub fn of(&self, volume: &str) -> Vec<&RecordedCopy> {
        self.all.iter().filter(|copy| copy.volume == volume).collect()
    }
}

impl Schedule {
    /// Replaces the list of this method and master. An interval of zero means that the copies are not renewed. If the record
    /// is full, the last copies are omitted.
    pub fn write(&self, record: &mut Record, copies: &[RecordedCopy]) {
        let key = format!("{}{}", self.method.key_prefix(), self.master);
        record.remove(&key);
        if copies.is_empty() && self.interval.is_zero() {
            return;
        }
        let used: usize = record.values().map(String::len).sum();
        let bytes_max = RECORD_BYTES_MAX.saturating_sub(used).min(LIST_BYTES_MAX);
        let mut value = self.interval.as_secs().to_string();
        for RecordedCopy { volume, claim, time, storage, path, .. } in copies {
            let line =
                format!("\n{volume}\t{claim}\t{time}\t{}\t{}", storage.name(), path.replace(char::is_control, "?"));
            if value.len() + line.len() > bytes_max {
                break;
            }
            value += &line;
        }
        record.insert(key, value);
    }
}

impl RecordedCopy {
    fn parse(method: Method, master: &str, line: &str) -> Option<Self> {
        let fields: Vec<&str> = line.split('\t').collect();
        let [volume, claim, time, storage, path, ..] = fields[..] else { return None };
        Some(Self {
            volume: volume.to_owned(),
            claim: claim.to_owned(),
            time: time.parse().ok()?,
            method,
            master: master.to_owned(),
            storage: Storage::ALL.into_iter().find(|known| known.name() == storage)?,
            path: path.to_owned(),
        })
    }

    /// The command that restores this copy when it is run on [`Self::master`].
    pub fn restore_command(&self) -> Command {
        // A scheduled backup can also have inherited an earlier volume of the claim.
        let volume = match self.method {
            Method::Scheduled | Method::Uploaded => command!("--volume {}", self.volume),
            Method::Peer | Method::Manual => Command::default(),
        };
        command!("forestay restore --from {} {} --claims {}", self.path, volume, self.claim)
    }
}

impl fmt::Display for RecordedCopy {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(out, "{} on {} in {}", self.time, self.master, self.path)
    }
}

/// How long before `now` a copy was made, such as "5 minutes ago".
pub fn age(time: Timestamp, now: Timestamp) -> String {
    match now.duration_since(time).as_secs().max(0) {
        seconds @ ..120 => format!("{seconds} s ago"),
        seconds @ 120..7200 => format!("{} minutes ago", seconds / 60),
        seconds @ 7200..172_800 => format!("{} hours ago", seconds / 3600),
        seconds => format!("{} days ago", seconds / 86_400),
    }
}

#[cfg(test)]
pub(crate) mod tests {
    use super::*;

    pub fn copy(method: Method, master: &str) -> RecordedCopy {
        RecordedCopy {
            volume: "uid".into(),
            claim: "shop/db".into(),
            time: Timestamp::UNIX_EPOCH,
            method,
            master: master.into(),
            storage: Storage::SameDisk,
            path: "/my backup".into(),
        }
    }

    #[test]
    fn record_is_read_back_and_stays_within_its_limit() {
        let mut record = Record::new();
        for master in ["a.example", "b", "c", "d", "e"] {
            let schedule = Schedule { method: Method::Peer, master: master.into(), interval: Duration::from_secs(9) };
            schedule.write(&mut record, &vec![copy(Method::Peer, master); 5000]);
        }
        assert!(record.values().map(String::len).sum::<usize>() <= RECORD_BYTES_MAX + 1);
        let copies = Copies::parse(&record);
        assert_eq!(copies.all[0], copy(Method::Peer, "a.example"));
        assert_eq!(copies.schedules.len(), 5);
    }
}
