//! The flags of backups. Each master has its own: only `--volume-copies` is cluster-wide.

use std::{
    fmt,
    path::{Path, PathBuf},
    str::FromStr,
    time::Duration,
};

use anyhow::{Result, bail, ensure};
use clap::Args;
use forestay_machine::path_flag::absolute;
use http_client::Url;
use jiff::Timestamp;
use user_time::duration;

/// The folder of scheduled backups in the data directory, which `forestay reset` leaves.
pub const DEFAULT_FOLDER: &str = "backups";

#[derive(Clone, Debug, Args)]
#[command(next_help_heading = "Backups")]
pub struct ScheduleFlags {
    /// Interval between scheduled backups on this master; 0s disables them. A backup is skipped if nothing has changed
    #[arg(long, value_name = "DURATION", default_value = "1h", value_parser = interval)]
    pub backup_interval: Duration,

    /// Directory for scheduled backups, preferably on another disk [default: backups, in the data directory]
    #[arg(long, value_name = "FOLDER", value_parser = absolute())]
    pub backup_dir: Option<PathBuf>,

    /// Number of recent scheduled backups to keep
    #[arg(long, value_name = "N", default_value_t = 6, value_parser = clap::value_parser!(u16).range(1..))]
    pub backup_keep: u16,

    /// Number of additional daily backups to keep
    #[arg(long, value_name = "N", default_value_t = 7)]
    pub backup_keep_daily: u16,

    /// Percentage of disk space that scheduled backups and backups with claims must leave free [default: the eviction
    /// threshold plus a margin: 20, but at most 6Gi]
    #[arg(long, value_name = "PERCENT", value_parser = clap::value_parser!(u8).range(..=100))]
    pub backup_free_percent: Option<u8>,

    /// Also back up the data in built-in volumes on all nodes
    #[arg(long)]
    pub backup_claims: bool,

    /// Time limit for copying all claims into one backup, shared among namespaces [default: --backup-interval, but at
    /// least 10m; 24h for `forestay backup`]
    #[arg(long, value_name = "DURATION", value_parser = time_limit)]
    pub backup_claims_timeout: Option<Duration>,

    /// On each master without --backup-claims, keep one copy of the other machines' built-in volumes, renewed at every
    /// --backup-interval [default: true for a new cluster of `up` or `master`, which saves the value; otherwise false]
    #[arg(long, value_name = "BOOL")]
    pub volume_copies: Option<bool>,

    /// Upload an encrypted copy of each scheduled backup to s3://BUCKET or s3://BUCKET/PREFIX
    #[arg(long, value_name = "URL")]
    pub backup_s3: Option<S3Path>,

    #[command(flatten)]
    pub s3: S3Flags,
}

#[derive(Clone, Debug, Args)]
pub struct S3Flags {
    /// URL of the S3 server [default: $AWS_ENDPOINT_URL]
    #[arg(long, value_name = "URL")]
    pub s3_endpoint: Option<String>,

    /// Region of the bucket [default: $AWS_REGION, or us-east-1]
    #[arg(long, value_name = "NAME")]
    pub s3_region: Option<String>,

    /// S3 credentials file, in the same format as ~/.aws/credentials. The default profile is used [default:
    /// $AWS_ACCESS_KEY_ID, $AWS_SECRET_ACCESS_KEY and $AWS_SESSION_TOKEN]
    #[arg(long, value_name = "PATH", value_parser = absolute())]
    pub s3_credentials_file: Option<PathBuf>,

    /// Use the instance's role, with credentials from this IMDSv2 service, such as http://169.254.169.254 on EC2
    #[arg(long, value_name = "URL", value_parser = metadata_service)]
    pub s3_instance_metadata: Option<Url>,

    /// Put the bucket in the host name (BUCKET.HOST) instead of the path
    #[arg(long)]
    pub s3_virtual_hosted: bool,

    /// How long to retry a request to S3 after a transient failure
    #[arg(long, value_name = "DURATION", default_value = "2m", value_parser = interval)]
    pub s3_retry_timeout: Duration,

    /// CA file for verifying the S3 server [default: the system's CAs]
    #[arg(long, value_name = "PATH", value_parser = absolute())]
    pub s3_ca_file: Option<PathBuf>,

    /// File containing the encryption key for S3 backups (32 random bytes, base64-encoded). Keep a copy elsewhere
    /// [default: the key in $FORESTAY_BACKUP_KEY]
    #[arg(long, value_name = "PATH", value_parser = absolute())]
    pub backup_key_file: Option<PathBuf>,
}

/// The flags of `forestay backup`.
#[derive(Clone, Debug, Args)]
pub struct BackupFlags {
    /// Backup destination: a new directory or s3://BUCKET/PREFIX. The backup contains secret keys
    #[arg(long, value_name = "FOLDER")]
    pub to: Location,
}

/// The flags of `forestay backups`.
#[derive(Clone, Debug, Args)]
pub struct ListFlags {
    /// Location of the backups to list: a directory or s3://BUCKET/PREFIX [default: --backup-dir]
    #[arg(long, value_name = "FOLDER")]
    pub from: Option<Location>,

    /// Instead of listing backups, stop retaining the last copy of this lost volume, so that its files are deleted as
    /// backups expire
    #[arg(long, value_name = "UID")]
    pub give_up_volume: Option<String>,
}

/// The flags of `forestay restore`.
#[derive(Clone, Debug, Args)]
pub struct RestoreFlags {
    /// Backup to restore: a directory or s3://BUCKET/PREFIX/NAME. With --to-time, specify the directory or prefix that
    /// contains the backups [default: --backup-dir]
    #[arg(long, value_name = "FOLDER", required_unless_present = "to_time")]
    pub from: Option<Location>,

    /// Use the newest backup taken at or before this time, such as 2027-03-01T14:00Z, 14:00 (local time), 90m (ago), or
    /// `now`
    #[arg(long, value_name = "TIME", value_parser = time, allow_hyphen_values = true)]
    pub to_time: Option<Timestamp>,

    /// Test the backup by restoring it to a temporary directory in --data-dir, starting the store there, and reading
    /// all its data. With --claims, only verify the copies and show what restoring them would lose
    #[arg(long)]
    pub dry_run: bool,

    /// Restore in place on a stopped master. Its current state is saved in backups/replaced under --data-dir; pods and volumes are
    /// not touched
    #[arg(long, conflicts_with = "claims")]
    pub replace: bool,

    /// Confirm that these other masters are powered off or stopped, and not merely unreachable from this machine
    #[arg(long, value_name = "NAME,...", value_delimiter = ',', conflicts_with_all = ["claims", "dry_run"])]
    pub powered_off: Vec<String>,

    /// Restore only the data of these claims (or `all`) into the running cluster
    #[arg(long, value_name = "NAMESPACE/NAME,...", value_delimiter = ',')]
    pub claims: Vec<String>,

    /// With --claims, replace a claim's existing files
    #[arg(long, requires = "claims")]
    pub overwrite: bool,

    /// With --claims, move the claims of a lost node to this node
    #[arg(long, value_name = "NODE", requires = "claims")]
    pub to_node: Option<String>,

    /// With one claim in --claims, restore the copy of this volume. Use this if the claim has had several volumes
    #[arg(long, value_name = "UID", requires = "claims")]
    pub volume: Option<String>,
}

/// The flags of `forestay extract`.
#[derive(Clone, Debug, Args)]
pub struct ExtractFlags {
    /// Objects to print, such as secret/db
    #[arg(value_name = "TYPE/NAME", required = true)]
    pub objects: Vec<String>,

    /// Namespace of the objects
    #[arg(short, long, default_value = "default")]
    pub namespace: String,

    /// Backup to read: a directory or s3://BUCKET/PREFIX/NAME. With --to-time, specify the directory or prefix that
    /// contains the backups [default: --backup-dir]
    #[arg(long, value_name = "FOLDER", required_unless_present = "to_time")]
    pub from: Option<Location>,

    /// Use the newest backup taken at or before this time, such as 2027-03-01T14:00Z, 14:00 (local time), 90m (ago), or
    /// `now`
    #[arg(long, value_name = "TIME", value_parser = time, allow_hyphen_values = true)]
    pub to_time: Option<Timestamp>,
}

impl ScheduleFlags {
    pub fn folder(&self, data_dir: &Path) -> PathBuf {
        self.backup_dir.clone().unwrap_or_else(|| data_dir.join(DEFAULT_FOLDER))
    }

    /// # Errors
    /// Where a reset would delete the backups or their key, or the folder is a URL.
    pub fn check(&self, data_dir: &Path) -> Result<()> {
        let folder = self.folder(data_dir);
        ensure!(
            !folder.starts_with(data_dir) || folder.starts_with(data_dir.join(DEFAULT_FOLDER)),
            "--backup-dir {} is inside the data directory and would be deleted by `forestay reset`: choose another directory, or omit the flag",
            folder.display()
        );
        if self.backup_claims_timeout.is_some() && !self.backup_claims {
            tracing::warn!("--backup-claims-timeout has no effect without --backup-claims");
        }
        ensure!(
            !folder.iter().any(|part| part == "s3:"),
            "--backup-dir must be a directory: use --backup-s3 for an s3:// URL"
        );
        if let Some(key) = self.s3.backup_key_file.as_ref().filter(|key| key.starts_with(data_dir)) {
            bail!(
                "--backup-key-file {} is in the data directory, where `forestay reset` would delete it: move the file elsewhere, because a restore requires it",
                key.display()
            );
        }
        Ok(())
    }

    /// For the masters of `up --masters`, which share the folder of its `data_dir`.
    pub fn to_flags(&self, data_dir: &Path) -> Vec<String> {
        let path = |path: &Option<PathBuf>| path.as_ref().map(|path| path.display().to_string());
        let values = [
            ("backup-interval", Some(format!("{}s", self.backup_interval.as_secs()))),
            ("backup-dir", path(&Some(self.folder(data_dir)))),
            ("backup-keep", Some(self.backup_keep.to_string())),
            ("backup-keep-daily", Some(self.backup_keep_daily.to_string())),
            ("backup-free-percent", self.backup_free_percent.map(|percent| percent.to_string())),
            ("backup-claims-timeout", self.backup_claims_timeout.map(|time| format!("{}s", time.as_secs()))),
            ("backup-s3", self.backup_s3.as_ref().map(S3Path::to_string)),
            ("s3-endpoint", self.s3.s3_endpoint.clone()),
            ("s3-region", self.s3.s3_region.clone()),
            ("s3-credentials-file", path(&self.s3.s3_credentials_file)),
            ("s3-instance-metadata", self.s3.s3_instance_metadata.as_ref().map(Url::to_string)),
            ("s3-retry-timeout", Some(format!("{}s", self.s3.s3_retry_timeout.as_secs()))),
            ("s3-ca-file", path(&self.s3.s3_ca_file)),
            ("backup-key-file", path(&self.s3.backup_key_file)),
        ];
        let flags = values.into_iter().filter_map(|(name, value)| Some(format!("--{name}={}", value?)));
        let flags = flags.chain(self.s3.s3_virtual_hosted.then(|| "--s3-virtual-hosted".to_owned()));
        flags.chain(self.backup_claims.then(|| "--backup-claims".to_owned())).collect()
    }
}

fn metadata_service(text: &str) -> Result<Url, &'static str> {
    let is_origin = |url: &Url| url.scheme() == "http" && url.as_str() == url.origin().ascii_serialization() + "/";
    Url::parse(text).ok().filter(is_origin).ok_or("use http://HOST or http://HOST:PORT")
}

/// Where a backup is, or several.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Location {
    Folder(PathBuf),
    S3(S3Path),
}

/// An object or a prefix in a bucket.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct S3Path {
    pub bucket: String,
    /// Without a slash at either end.
    pub key: String,
}

impl S3Path {
    #[must_use]
    pub fn join(&self, name: &str) -> Self {
        let key = if self.key.is_empty() { name.to_owned() } else { format!("{}/{name}", self.key) };
        Self { bucket: self.bucket.clone(), key }
    }
}

#[derive(Debug, thiserror::Error)]
pub enum LocationError {
    #[error("use s3://BUCKET or s3://BUCKET/PREFIX, containing only letters, digits, '-', '.' and '_'")]
    NotS3,
    #[error(transparent)]
    Path(#[from] user_files::lookalike::SettingError),
    #[error(transparent)]
    Io(#[from] std::io::Error),
}

impl FromStr for S3Path {
    type Err = LocationError;

    fn from_str(text: &str) -> Result<Self, LocationError> {
        let is_plain = |part: &str| {
            !matches!(part, "" | "." | "..") && part.chars().all(|it| it.is_ascii_alphanumeric() || "-._".contains(it))
        };
        let path = text.trim_end_matches('/').strip_prefix("s3://").filter(|path| path.split('/').all(is_plain));
        let path = path.ok_or(LocationError::NotS3)?;
        let (bucket, key) = path.split_once('/').unwrap_or((path, ""));
        Ok(Self { bucket: bucket.to_owned(), key: key.to_owned() })
    }
}

impl FromStr for Location {
    type Err = LocationError;

    fn from_str(text: &str) -> Result<Self, LocationError> {
        if text.contains("://") {
            return text.parse().map(Self::S3);
        }
        Ok(Self::Folder(std::path::absolute(user_files::path::parse(text)?)?))
    }
}

impl fmt::Display for S3Path {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(out, "s3://{}/{}", self.bucket, self.key)
    }
}

impl fmt::Display for Location {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Folder(path) => write!(out, "{}", path.display()),
            Self::S3(path) => write!(out, "{path}"),
        }
    }
}

/// Backups are named by their second.
fn interval(text: &str) -> Result<Duration, String> {
    let length = duration::parse(text).map_err(|error| error.to_string())?;
    if length.subsec_nanos() == 0 { Ok(length) } else { Err("must be a whole number of seconds".to_owned()) }
}

fn time_limit(text: &str) -> Result<Duration, String> {
    Some(interval(text)?).filter(|length| !length.is_zero()).ok_or_else(|| "must be at least 1s".to_owned())
}

fn time(text: &str) -> Result<Timestamp, user_time::time::Error> {
    // An empty machine may not know the time yet.
    if user_time::time::is_now(text) {
        return Ok(Timestamp::MAX);
    }
    user_time::time::parse(text, Timestamp::now(), user_time::zone::local())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::options::tests::options;

    #[test]
    fn bad_places_and_times_are_refused() {
        for text in ["s3://", "s3://b/../c", "s3://b//c", "s3://b/c?d", "ftp://b", ""] {
            assert!(text.parse::<Location>().is_err(), "{text}");
        }
        assert!(time("2027-03-01T14:00Z").is_ok() && time("2027-03-01 14:00 CST").is_err() && interval("5ms").is_err());
        let is_safe = |flag: &str| options(&[flag]).flags.check(Path::new("/d")).is_ok();
        assert!(is_safe("--backup-dir=/d/backups") && is_safe("--backup-dir=/d2") && !is_safe("--backup-dir=/d/b"));
        assert!(
            is_safe("--backup-key-file=/k") && !is_safe("--backup-key-file=/d/k") && !is_safe("--backup-dir=s3://b")
        );
    }

    #[test]
    fn fuzz_places_and_times() {
        fuzzing::fuzz(
            &["s3://b/p/q", "2027-03-01T14:00Z", "1h30m"],
            &["/", "..", "?", "%2f", "+25:00", "é"],
            |bytes| {
                let text = String::from_utf8_lossy(bytes);
                let path = text
                    .parse::<S3Path>()
                    .inspect(|path| assert_eq!(path.to_string().parse::<S3Path>().unwrap(), *path));
                path.is_ok() || time(&text).is_ok() || interval(&text).is_ok()
            },
        );
    }

    #[test]
    fn to_time_accepts_ages_and_the_times_of_the_history() {
        assert_eq!(time("now"), Ok(Timestamp::MAX));
        assert!(time("2020-01-31 09:30:15").unwrap() < time("90m").unwrap());
    }
}
