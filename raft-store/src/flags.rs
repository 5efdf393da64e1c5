//! Command-line flags and environment variables, named as in etcd.

use std::{
    ffi::OsString,
    net::ToSocketAddrs,
    path::{Path, PathBuf},
    str::FromStr,
    sync::Arc,
    time::Duration,
};

use crate::{config_file, environment, subcommands::StoreCommand};
use anyhow::{Context, anyhow, bail, ensure};
use clap::{Command, CommandFactory, FromArgMatches, Parser, ValueEnum};
use process_runtime::tls;
use raft_store::{
    AutoCompaction, Bootstrap, Cluster, Options, PeerTls, Peering, QUOTA_BYTES, REQUEST_BYTES_MAX, ServerConfig,
};
use user_time::duration;

const HELP: manual::Help = manual::Help {
    groups: &[],
    common_flags: "name data-dir listen-client-urls advertise-client-urls listen-peer-urls initial-advertise-peer-urls \
                   initial-cluster initial-cluster-state config-file cert-file key-file trusted-ca-file log-level",
};

/// An etcd-compatible key-value store
#[derive(Parser, Debug)]
#[command(version, args_override_self = true, args_conflicts_with_subcommands = true)]
pub struct Flags {
    #[command(subcommand)]
    pub subcommand: Option<StoreCommand>,
    /// Path to an etcd YAML configuration file. If set, other flags and environment variables are ignored, as in etcd
    #[arg(long, env = "ETCD_CONFIG_FILE")]
    config_file: Option<PathBuf>,
    /// What was set, and has no effect.
    #[arg(skip)]
    ignored: Vec<String>,
    /// Name of this member
    #[arg(long, env = "ETCD_NAME", default_value = "default")]
    pub name: String,
    /// Data directory of this member; defaults to <name>.etcd
    #[arg(long, env = "ETCD_DATA_DIR")]
    data_dir: Option<PathBuf>,
    /// URLs to listen on for client traffic
    #[arg(long, env = "ETCD_LISTEN_CLIENT_URLS", default_value = "http://localhost:2379")]
    pub listen_client_urls: Urls,
    /// URLs to advertise to clients; defaults to the listen URLs
    #[arg(long, env = "ETCD_ADVERTISE_CLIENT_URLS")]
    advertise_client_urls: Option<Urls>,
    /// Additional URLs that serve only health checks and metrics; over HTTP, anyone can access them
    #[arg(long, env = "ETCD_LISTEN_METRICS_URLS", default_value = "")]
    pub listen_metrics_urls: Urls,
    /// URLs to listen on for peer traffic; defaults to the advertised peer URLs
    #[arg(long, env = "ETCD_LISTEN_PEER_URLS")]
    listen_peer_urls: Option<Urls>,
    /// Peer URLs to advertise to other members
    #[arg(long, env = "ETCD_INITIAL_ADVERTISE_PEER_URLS", default_value = "http://localhost:2380")]
    initial_advertise_peer_urls: Urls,
    /// Initial cluster members, such as n1=http://10.0.0.1:2380,n2=http://10.0.0.2:2380; must be the same on all
    /// members. Defaults to a single-member cluster
    #[arg(long, env = "ETCD_INITIAL_CLUSTER")]
    initial_cluster: Option<String>,
    /// Whether a member without data creates a new cluster with the other members or joins an existing one
    #[arg(long, env = "ETCD_INITIAL_CLUSTER_STATE", value_enum, default_value = "new")]
    initial_cluster_state: State,
    /// Token that distinguishes clusters whose members have the same URLs
    #[arg(long, env = "ETCD_INITIAL_CLUSTER_TOKEN", default_value = "etcd-cluster")]
    initial_cluster_token: String,
    /// Maximum request size in bytes
    #[arg(long, env = "ETCD_MAX_REQUEST_BYTES")]
    max_request_bytes: Option<usize>,
    /// Maximum number of operations in a transaction
    #[arg(long, env = "ETCD_MAX_TXN_OPS")]
    max_txn_ops: Option<usize>,
    /// Serve the API as JSON over HTTP at /v3/, for clients without gRPC
    #[arg(
        long,
        env = "ETCD_ENABLE_GRPC_GATEWAY",
        default_value_t = true,
        action = clap::ArgAction::Set,
        num_args = 0..=1,
        require_equals = true,
        default_missing_value = "true",
        value_parser = parse_bool
    )]
    enable_grpc_gateway: bool,
    /// Use the common name of a client's certificate as the user name. Certificates are required whenever --trusted-ca-file
    /// is set
    #[arg(
        long,
        env = "ETCD_CLIENT_CERT_AUTH",
        default_value_t = false,
        action = clap::ArgAction::Set,
        num_args = 0..=1,
        require_equals = true,
        default_missing_value = "true",
        value_parser = parse_bool
    )]
    client_cert_auth: bool,
    /// Accepted for compatibility with etcd; peer certificates are always required over HTTPS
    #[arg(
        long = "peer-client-cert-auth",
        env = "ETCD_PEER_CLIENT_CERT_AUTH",
        default_value_t = true,
        action = clap::ArgAction::Set,
        num_args = 0..=1,
        require_equals = true,
        default_missing_value = "true",
        value_parser = parse_bool
    )]
    _peer_client_cert_auth: bool,
    /// Accepted for compatibility with etcd; tokens are always random strings, never JWTs
    #[arg(long, env = "ETCD_AUTH_TOKEN", default_value = "simple")]
    auth_token: String,
    /// Number of seconds before an unused token expires; 0 means 300
    #[arg(long, env = "ETCD_AUTH_TOKEN_TTL", default_value_t = 300)]
    auth_token_ttl: u64,
    /// bcrypt cost for new passwords, from 4 to 31
    #[arg(long, env = "ETCD_BCRYPT_COST", default_value_t = 10)]
    bcrypt_cost: u32,
    /// Server certificate, in PEM format
    #[arg(long, env = "ETCD_CERT_FILE", requires = "key_file")]
    cert_file: Option<PathBuf>,
    /// Private key for the server certificate, in PEM format
    #[arg(long, env = "ETCD_KEY_FILE", requires = "cert_file")]
    key_file: Option<PathBuf>,
    /// CA certificate for verifying clients, in PEM format. Without it, HTTPS clients must authenticate with a password
    #[arg(long, env = "ETCD_TRUSTED_CA_FILE", requires = "cert_file")]
    trusted_ca_file: Option<PathBuf>,
    /// Server and client certificate for connections between members, in PEM format
    #[arg(long, env = "ETCD_PEER_CERT_FILE", requires = "peer_key_file", requires = "peer_trusted_ca_file")]
    peer_cert_file: Option<PathBuf>,
    /// Private key for the peer certificate, in PEM format
    #[arg(long, env = "ETCD_PEER_KEY_FILE", requires = "peer_cert_file")]
    peer_key_file: Option<PathBuf>,
    /// CA certificate for verifying other members, in PEM format
    #[arg(long, env = "ETCD_PEER_TRUSTED_CA_FILE", requires = "peer_cert_file")]
    peer_trusted_ca_file: Option<PathBuf>,
    /// Heartbeat interval in milliseconds; may differ between members
    #[arg(long, env = "ETCD_HEARTBEAT_INTERVAL")]
    heartbeat_interval: Option<u64>,
    /// Election timeout in milliseconds; must be the same on all members
    #[arg(long, env = "ETCD_ELECTION_TIMEOUT")]
    election_timeout: Option<u64>,
    /// Number of log entries between snapshots
    #[arg(long, env = "ETCD_SNAPSHOT_COUNT")]
    snapshot_count: Option<u64>,
    /// Number of log entries to keep for slow followers after a snapshot
    #[arg(long, alias = "experimental-snapshot-catchup-entries", env = "ETCD_SNAPSHOT_CATCHUP_ENTRIES")]
    snapshot_catchup_entries: Option<u64>,
    /// Storage quota in bytes, including history; 0 means 8 GiB, and a negative value means no quota. Must be the same
    /// on all members
    #[arg(long, env = "ETCD_QUOTA_BACKEND_BYTES", default_value_t = 0, allow_negative_numbers = true)]
    quota_backend_bytes: i64,
    /// Whether automatic compaction retains history by age (periodic) or by number of revisions (revision)
    #[arg(long, env = "ETCD_AUTO_COMPACTION_MODE", value_enum, default_value = "periodic")]
    auto_compaction_mode: CompactionMode,
    /// Amount of history to retain; 0 disables automatic compaction. In periodic mode, specify a number of hours or a
    /// duration such as 30m. In revision mode, specify a number of revisions
    #[arg(long, env = "ETCD_AUTO_COMPACTION_RETENTION", default_value = "0")]
    auto_compaction_retention: String,
    /// Interval at which the leader compares all members' data to detect corruption, such as 30m; 0 disables the check
    #[arg(long, alias = "experimental-corrupt-check-time", env = "ETCD_CORRUPT_CHECK_TIME", default_value = "1h")]
    corrupt_check_time: String,
    /// Check this member's data against that of the other members after startup
    #[arg(
        long,
        alias = "experimental-initial-corrupt-check",
        env = "ETCD_INITIAL_CORRUPT_CHECK",
        default_value_t = true,
        action = clap::ArgAction::Set,
        num_args = 0..=1,
        require_equals = true,
        default_missing_value = "true",
        value_parser = parse_bool
    )]
    initial_corrupt_check: bool,
    /// Maximum state machine version. To allow a downgrade, keep it below the latest version that the installed builds
    /// support
    #[arg(long, env = "RAFT_STORE_MACHINE_VERSION_MAX")]
    machine_version_max: Option<u32>,
    /// Delay before upgrading to a newer state machine version once all members support it, such as 24h; 0
    /// means immediately. Until the upgrade, you can downgrade to the previous build
    #[arg(long, env = "RAFT_STORE_FINALIZE_UPGRADE_AFTER", default_value = "24h")]
    finalize_upgrade_after: String,
    /// Interval between progress notifications on idle watches, such as 10m
    #[arg(
        long,
        alias = "experimental-watch-progress-notify-interval",
        env = "ETCD_WATCH_PROGRESS_NOTIFY_INTERVAL",
        default_value = "10m"
    )]
    watch_progress_notify_interval: String,
    /// etcd feature gates to set, such as InitialCorruptCheck=true; other gates are accepted but ignored
    #[arg(long, env = "ETCD_FEATURE_GATES", default_value = "")]
    feature_gates: String,
    /// Minimum log level
    #[arg(
        long,
        env = "ETCD_LOG_LEVEL",
        default_value = "info",
        value_parser = ["debug", "info", "warn", "error", "dpanic", "panic", "fatal"]
    )]
    log_level: String,
    /// Accepted for compatibility with etcd; has no effect
    #[arg(long = "logger", env = "ETCD_LOGGER", default_value = "zap", value_parser = ["zap", "capnslog"])]
    _logger: String,
    /// Accepted for compatibility with etcd; logs are written to standard error
    #[arg(long = "log-outputs", env = "ETCD_LOG_OUTPUTS", default_value = "default", value_parser = ["default", "stderr"])]
    _log_outputs: String,
    /// Accepted for compatibility with etcd; a membership change that would cause quorum loss is always rejected
    #[arg(
        long = "strict-reconfig-check",
        env = "ETCD_STRICT_RECONFIG_CHECK",
        default_value_t = true,
        action = clap::ArgAction::Set,
        num_args = 0..=1,
        require_equals = true,
        default_missing_value = "true",
        value_parser = parse_bool
    )]
    _strict_reconfig_check: bool,
    /// Increase log verbosity; may be repeated
    #[arg(short, long, action = clap::ArgAction::Count)]
    verbose: u8,
}

/// The feature gates of etcd 3.6 and 3.7.
const GATES: [&str; 10] = [
    INITIAL_CORRUPT_CHECK,
    "AllAlpha",
    "AllBeta",
    "CompactHashCheck",
    "FastLeaseKeepAlive",
    "LeaseCheckpoint",
    "LeaseCheckpointPersist",
    "SetMemberLocalAddr",
    "StopGRPCServiceOnDefrag",
    "TxnModeWriteWithSharedBuffer",
];
const INITIAL_CORRUPT_CHECK: &str = "InitialCorruptCheck";

/// Environment variables that had other names up to etcd 3.5.
const EARLIER_VARIABLES: [(&str, &str); 4] = [
    ("corrupt_check_time", "ETCD_EXPERIMENTAL_CORRUPT_CHECK_TIME"),
    ("initial_corrupt_check", "ETCD_EXPERIMENTAL_INITIAL_CORRUPT_CHECK"),
    ("snapshot_catchup_entries", "ETCD_EXPERIMENTAL_SNAPSHOT_CATCHUP_ENTRIES"),
    ("watch_progress_notify_interval", "ETCD_EXPERIMENTAL_WATCH_PROGRESS_NOTIFY_INTERVAL"),
];

/// The command line, with the environment variable of each flag if it is set.
fn command(is_set: impl Fn(&str) -> bool) -> Command {
    Flags::command().mut_args(|arg| {
        let Some(variable) = arg.get_env().and_then(|variable| variable.to_str()) else { return arg };
        if is_set(variable) {
            return arg;
        }
        let earlier =
            EARLIER_VARIABLES.iter().find(|(flag, earlier)| *flag == arg.get_id().as_str() && is_set(earlier));
        arg.env(earlier.map(|(_, variable)| *variable))
    })
}

fn is_set(variable: &str) -> bool {
    std::env::var_os(variable).is_some_and(|value| !value.is_empty())
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum State {
    New,
    Existing,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum CompactionMode {
    Periodic,
    Revision,
}

/// Comma-separated URLs. A repeated flag replaces the earlier values, as in etcd.
#[derive(Clone, Debug)]
pub struct Urls(pub Vec<String>);

impl FromStr for Urls {
    type Err = std::convert::Infallible;

    fn from_str(text: &str) -> Result<Urls, Self::Err> {
        Ok(Urls(text.split(',').map(str::trim).filter(|url| !url.is_empty()).map(str::to_owned).collect()))
    }
}

/// A listen address.
pub struct Address {
    pub host: String,
    pub secure: bool,
}

impl Flags {
    /// Parses this process' flags and exits if they are invalid. As in etcd, an empty variable counts as not set.
    ///
    /// # Errors
    /// The configuration file is invalid, or etcd would behave differently with a setting that has no flag here.
    pub fn of_process() -> anyhow::Result<Flags> {
        let words: Vec<OsString> = std::env::args_os().collect();
        let grammar = HELP.grammar_for(&words, || command(is_set)).unwrap_or_else(|| command(is_set));
        let mut flags = Flags::read(grammar, words.into_iter()).unwrap_or_else(|error| error.exit());
        if flags.subcommand.is_some() {
            return Ok(flags);
        }
        let text = |text: OsString| text.to_string_lossy().into_owned();
        let variables = std::env::vars_os().map(|(name, value)| (text(name), text(value)));
        if let Some(path) = &flags.config_file {
            let place = || format!("--config-file {}", path.display());
            let mut flags = Flags::of_file(&user_files::text::read(path).with_context(place)?).with_context(place)?;
            flags.ignored.extend(config_file::overridden(std::env::args_os().map(text), variables));
            return Ok(flags);
        }
        let command = Flags::command();
        let own = command.get_arguments().filter_map(|flag| flag.get_env()?.to_str());
        let known: Vec<&str> = own.chain(EARLIER_VARIABLES.iter().map(|(_, variable)| *variable)).collect();
        flags.ignored = environment::without_effect(&known, variables)?;
        Ok(flags)
    }

    fn of_file(text: &str) -> anyhow::Result<Flags> {
        // etcd's file has no place for this store's own settings.
        let command = command(|variable| variable.starts_with("RAFT_STORE_") && is_set(variable));
        let config_file::Settings { flags, ignored, case_sensitive_data_dir } =
            config_file::read(text, |name| is_flag(&command, name))?;
        let line = ["raft-store".to_owned()].into_iter().chain(flags).map(OsString::from);
        // Without the usage of the command line.
        let reason =
            |error: clap::Error| error.to_string().split("\n\n").next().unwrap_or_default().replacen("error: ", "", 1);
        let flags = Flags { ignored, ..Flags::read(command, line).map_err(|error| anyhow!(reason(error)))? };
        if let Some(former) = case_sensitive_data_dir {
            let has_store = |directory: &Path| directory.join(raft_store::engine::IDENTITY).exists();
            ensure!(
                !has_store(Path::new(&former)) || has_store(&flags.data_dir()),
                "an earlier version ignored configuration keys containing uppercase letters and stored its data in {former}, not in {}: set `data-dir`, in lowercase, to the directory you want to use",
                flags.data_dir().display()
            );
        }
        Ok(flags)
    }

    fn data_dir(&self) -> PathBuf {
        self.data_dir.clone().unwrap_or_else(|| PathBuf::from(format!("{}.etcd", self.name)))
    }

    fn read(command: Command, line: impl Iterator<Item = OsString>) -> Result<Flags, clap::Error> {
        let line: Vec<OsString> = line.map(|word| with_two_dashes(&command, word)).collect();
        let matches = command.try_get_matches_from(line)?;
        check_paths(matches.subcommand().map_or(&matches, |(_, inner)| inner))?;
        Flags::from_arg_matches(&matches)
    }

    pub fn log(&self) {
        match (self.verbose, self.log_level.as_str()) {
            (0, "dpanic" | "panic" | "fatal") => process_runtime::telemetry::init_at("error"),
            (0, level) => process_runtime::telemetry::init_at(level),
            (more, _) => process_runtime::telemetry::init(more),
        }
        if !self.ignored.is_empty() {
            tracing::warn!(settings = self.ignored.join(" "), "ignoring settings that have no effect on this store");
        }
    }

    /// # Errors
    /// A flag is invalid or contradicts another one.
    pub fn options(&self) -> anyhow::Result<Options> {
        let advertised = self.advertise_client_urls.as_ref().unwrap_or(&self.listen_client_urls);
        let mut options = Options {
            name: self.name.clone(),
            data_dir: self.data_dir(),
            advertise_client_urls: advertised.0.clone(),
            advertise_peer_urls: self.initial_advertise_peer_urls.0.clone(),
            bootstrap: self.bootstrap()?,
            peering: self.peering()?,
            quota_bytes: match self.quota_backend_bytes {
                0 => Some(QUOTA_BYTES),
                bytes => u64::try_from(bytes).ok(),
            },
            auto_compaction: self.auto_compaction()?,
            corrupt_check_time: parse_interval(&self.corrupt_check_time, "--corrupt-check-time")?,
            finalize_upgrade_after: parse_interval(&self.finalize_upgrade_after, "--finalize-upgrade-after")?
                .unwrap_or_default(),
            initial_corrupt_check: self.feature_gate(INITIAL_CORRUPT_CHECK)?.unwrap_or(self.initial_corrupt_check),
            ..Options::default()
        };
        if let Some(idle) = parse_interval(&self.watch_progress_notify_interval, "--watch-progress-notify-interval")? {
            options.watch_progress_idle = idle;
        }
        self.set_authentication(&mut options);
        options.request_bytes_max = self.max_request_bytes.unwrap_or(options.request_bytes_max);
        ensure!(
            options.request_bytes_max <= REQUEST_BYTES_MAX,
            "--max-request-bytes is {}, but the maximum is {REQUEST_BYTES_MAX}: use a smaller value",
            options.request_bytes_max
        );
        options.grpc_gateway = self.enable_grpc_gateway;
        options.txn_ops_max = self.max_txn_ops.unwrap_or(options.txn_ops_max);
        if let Some(version) = self.machine_version_max {
            ensure!(
                version <= options.machine_version_max,
                "--machine-version-max is {version}, but this build supports versions up to {}",
                options.machine_version_max
            );
            options.machine_version_max = version;
        }
        let timing = &mut options.timing;
        if let Some(election) = self.election_timeout {
            // A member campaigns after `election_max` plus a time between `election_min` and `election_max`: as in
            // etcd, after one to two election timeouts.
            timing.election_max = Duration::from_millis(election);
            timing.election_min = timing.election_max / 2;
            // A short timeout shortens the default interval.
            timing.heartbeat = timing.heartbeat.min(Duration::from_millis((election / 5).max(60)));
        }
        if let Some(heartbeat) = self.heartbeat_interval {
            timing.heartbeat = Duration::from_millis(heartbeat);
        }
        ensure!(
            3 * timing.heartbeat <= timing.election_max,
            "--election-timeout is {} ms and --heartbeat-interval is {} ms: the election timeout must be at least three heartbeat intervals",
            timing.election_max.as_millis(),
            timing.heartbeat.as_millis()
        );
        timing.snapshot_entries = self.snapshot_count.unwrap_or(timing.snapshot_entries);
        timing.log_kept = self.snapshot_catchup_entries.unwrap_or(timing.log_kept);
        Ok(options)
    }

    /// As in etcd, a value out of range gives the default.
    fn set_authentication(&self, options: &mut Options) {
        options.certificates_name_users = self.client_cert_auth;
        if self.auth_token_ttl > 0 {
            options.auth_token_ttl = Duration::from_secs(self.auth_token_ttl);
        }
        if (4..=31).contains(&self.bcrypt_cost) {
            options.bcrypt_cost = self.bcrypt_cost;
        } else {
            tracing::warn!(cost = self.bcrypt_cost, "ignoring --bcrypt-cost: use a number from 4 to 31");
        }
        if self.auth_token != "simple" {
            tracing::warn!("ignoring --auth-token: only simple tokens are supported, not JWTs");
        }
    }

    fn auto_compaction(&self) -> anyhow::Result<Option<AutoCompaction>> {
        let retention = self.auto_compaction_retention.as_str();
        let number = retention.parse::<u64>();
        let rule = match (self.auto_compaction_mode, number) {
            (_, Ok(0)) => return Ok(None),
            (CompactionMode::Revision, Ok(revisions)) => AutoCompaction::Revision(i64::try_from(revisions)?),
            (CompactionMode::Revision, Err(_)) => bail!(
                "--auto-compaction-retention is {retention:?}, but --auto-compaction-mode is revision: specify the number of revisions to keep"
            ),
            (CompactionMode::Periodic, Ok(hours)) => {
                AutoCompaction::Periodic(Duration::from_secs(hours.saturating_mul(3_600)))
            }
            (CompactionMode::Periodic, Err(_)) => {
                let period = duration::parse(retention).with_context(|| {
                    format!("invalid --auto-compaction-retention value {retention:?}: use a duration such as 30m or 1h30m, or a number of hours")
                })?;
                AutoCompaction::Periodic(period)
            }
        };
        Ok(Some(rule).filter(|rule| *rule != AutoCompaction::Periodic(Duration::ZERO)))
    }

    fn bootstrap(&self) -> anyhow::Result<Bootstrap> {
        let Some(members) = &self.initial_cluster else {
            ensure!(
                self.initial_cluster_state == State::New,
                "--initial-cluster-state is existing, but --initial-cluster is missing: list the members of the cluster to join"
            );
            return Ok(Bootstrap::SingleMember);
        };
        let cluster = Cluster::parse(members, &self.initial_cluster_token)?;
        Ok(match self.initial_cluster_state {
            State::New => Bootstrap::NewCluster(cluster),
            State::Existing => Bootstrap::JoinExisting(cluster),
        })
    }

    /// Without --initial-cluster and --listen-peer-urls this member stays the only one.
    fn peering(&self) -> anyhow::Result<Option<Peering>> {
        if self.initial_cluster.is_none() && self.listen_peer_urls.is_none() {
            return Ok(None);
        }
        let listen_urls = self.listen_peer_urls.as_ref().unwrap_or(&self.initial_advertise_peer_urls).0.clone();
        let tls = match &self.peer_cert_file {
            None => None,
            Some(_) => Some(PeerTls {
                identity: identity([
                    (&self.peer_cert_file, "--peer-cert-file"),
                    (&self.peer_key_file, "--peer-key-file"),
                ])?,
                authority_pem: read(&self.peer_trusted_ca_file, "--peer-trusted-ca-file")?,
            }),
        };
        Ok(Some(Peering { listen_urls, tls }))
    }

    /// The value of a feature gate, if it is set.
    ///
    /// # Errors
    /// A gate is malformed or unknown.
    fn feature_gate(&self, wanted: &str) -> anyhow::Result<Option<bool>> {
        let mut found = None;
        for gate in self.feature_gates.split(',').map(str::trim).filter(|gate| !gate.is_empty()) {
            let set = gate.split_once('=').and_then(|(name, is_on)| Some((name, parse_bool(is_on).ok()?)));
            let (name, is_on) = set.with_context(|| {
                format!("--feature-gates contains an invalid entry {gate:?}: use <name>=true or <name>=false")
            })?;
            ensure!(
                GATES.contains(&name),
                "--feature-gates contains an unknown gate {name:?}; valid gates are {}",
                GATES.join(", ")
            );
            if name == wanted {
                found = Some(is_on);
            }
        }
        Ok(found)
    }

    /// # Errors
    /// A file is missing or has other contents.
    pub fn client_tls(&self) -> anyhow::Result<Arc<ServerConfig>> {
        let identity = identity([(&self.cert_file, "--cert-file"), (&self.key_file, "--key-file")])?;
        let protocols = ["h2", "http/1.1"];
        let config = if self.trusted_ca_file.is_some() || self.client_cert_auth {
            let clients = read(&self.trusted_ca_file, "--trusted-ca-file")?;
            tls::server_config(&identity, &clients, tls::ClientAuth::Required, &protocols)
        } else {
            tracing::info!("without --trusted-ca-file, HTTPS clients are served only while authentication is enabled");
            tls::server_config_without_client_auth(&identity, &protocols)
        };
        config.context("cannot read the TLS certificates")
    }
}

impl Address {
    /// An address for clients.
    ///
    /// # Errors
    /// The URL is invalid, or would allow access without authentication.
    pub fn of_clients(url: &str) -> anyhow::Result<Address> {
        let address = Address::parse(url, "--listen-client-urls")?;
        let is_loopback =
            |host: &str| host.to_socket_addrs().is_ok_and(|mut found| found.all(|address| address.ip().is_loopback()));
        ensure!(
            address.secure || is_loopback(&address.host),
            "--listen-client-urls {url:?} would allow access without authentication: use https with --cert-file and --key-file, or a loopback address"
        );
        Ok(address)
    }

    /// An address for health and metrics.
    ///
    /// # Errors
    /// The URL is invalid.
    pub fn of_metrics(url: &str) -> anyhow::Result<Address> {
        Address::parse(url, "--listen-metrics-urls")
    }

    fn parse(url: &str, flag: &str) -> anyhow::Result<Address> {
        let (scheme, host) = url
            .split_once("://")
            .with_context(|| format!("{flag} {url:?} has no scheme: use http://{url} or https://{url}"))?;
        let secure = match scheme {
            "http" => false,
            "https" => true,
            other => bail!("{flag} {url:?} uses the unsupported scheme {other:?}: use http or https"),
        };
        Ok(Address { host: host.trim_end_matches('/').to_owned(), secure })
    }
}

/// Accepts flags with one dash, as etcd does.
fn with_two_dashes(command: &Command, word: OsString) -> OsString {
    let name = word.to_str().and_then(|word| word.strip_prefix('-')).and_then(|name| name.split('=').next());
    let lacks_one = name.is_some_and(|name| is_flag(command, name));
    if lacks_one { OsString::from_iter(["-".as_ref(), word.as_os_str()]) } else { word }
}

fn is_flag(command: &Command, name: &str) -> bool {
    command.get_arguments().any(|flag| {
        let others = flag.get_all_aliases().unwrap_or_default();
        flag.get_long().into_iter().chain(others).any(|flag| flag == name)
    })
}

/// Rejects paths that the shell has not expanded, as in `--data-dir=~/x`.
fn check_paths(matches: &clap::ArgMatches) -> Result<(), clap::Error> {
    for path in matches.ids().filter_map(|id| matches.try_get_one::<PathBuf>(id.as_str()).ok()?) {
        if let Err(why) = user_files::path::parse(&path.to_string_lossy()) {
            return Err(clap::Error::raw(
                clap::error::ErrorKind::ValueValidation,
                format!("invalid path {path:?}: {why}\n"),
            ));
        }
    }
    Ok(())
}

/// Parses a boolean in any form that Go accepts.
fn parse_bool(text: &str) -> Result<bool, String> {
    match text {
        "1" | "t" | "T" | "true" | "TRUE" | "True" => Ok(true),
        "0" | "f" | "F" | "false" | "FALSE" | "False" => Ok(false),
        _ => Err("use true or false".to_owned()),
    }
}

fn read(path: &Option<PathBuf>, flag: &str) -> anyhow::Result<String> {
    let path = required_path(path, flag)?;
    std::fs::read_to_string(path).with_context(|| format!("cannot read the {flag} file {}", path.display()))
}

/// Reads a certificate and its key. As in etcd, renewed files are used for new connections.
fn identity([certificate, key]: [(&Option<PathBuf>, &str); 2]) -> anyhow::Result<tls::Identity> {
    let read = tls::Identity::read(required_path(certificate.0, certificate.1)?, required_path(key.0, key.1)?);
    read.with_context(|| format!("use {} and {}", certificate.1, key.1))
}

fn required_path<'flag>(path: &'flag Option<PathBuf>, flag: &str) -> anyhow::Result<&'flag PathBuf> {
    path.as_ref().with_context(|| format!("an HTTPS address requires {flag}"))
}

/// Parses an interval; `None` for 0.
fn parse_interval(text: &str, flag: &str) -> anyhow::Result<Option<Duration>> {
    let period = duration::parse(text)
        .with_context(|| format!("invalid {flag} value {text:?}: use 0 or a duration such as 30m or 1h30m"))?;
    Ok(Some(period).filter(|period| !period.is_zero()))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn options(flags: &[&str]) -> anyhow::Result<Options> {
        let line = [&["raft-store"], flags].concat().into_iter().map(OsString::from);
        Flags::read(Flags::command(), line)?.options()
    }

    #[test]
    fn short_help_of_every_command_fits_on_a_screen() {
        assert_eq!(HELP.problems(Flags::command()), Vec::<String>::new());
    }

    #[test]
    fn the_flag_reference_is_current() {
        expect_test::expect_file!["../../docs/reference/flags-raft-store.md"]
            .assert_eq(&manual::flag_reference(&Flags::command()));
    }

    #[test]
    fn help_shows_only_the_flags_of_the_command() {
        for (command, own) in [("restore", "--skip-hash-check"), ("repair", "--yes")] {
            let help =
                Flags::command().try_get_matches_from(["raft-store", command, "--help"]).unwrap_err().to_string();
            assert!(help.contains(own) && !help.contains("--listen-client-urls"), "{help}");
        }
    }

    #[test]
    fn command_lines_of_the_release_keep_working() {
        compatibility::commands::check(Flags::command(), compatibility::commands::released::RAFT_STORE);
    }

    #[test]
    fn durations_are_read_as_etcd_reads_them() {
        let millis = |text: &str| duration::parse(text).ok().map(|duration| duration.as_millis());
        assert_eq!(millis("1h30m"), Some(5_400_000));
        assert_eq!(millis("1.5s"), Some(1_500));
        assert_eq!(millis("300ms"), Some(300));
        assert_eq!(millis("9999999h"), Some(9_223_372_036_000));
        for odd in ["", "-9999999h", "1", "h", "-1h"] {
            assert_eq!(millis(odd), None, "{odd:?}");
        }
    }

    #[test]
    fn retention_means_hours_durations_or_revisions() {
        let rule = |mode: &str, retention: &str| {
            options(&["--auto-compaction-mode", mode, "--auto-compaction-retention", retention])
                .map(|options| options.auto_compaction)
        };
        assert_eq!(rule("periodic", "0").unwrap(), None);
        assert_eq!(rule("periodic", "0s").unwrap(), None);
        assert_eq!(rule("periodic", "2").unwrap(), Some(AutoCompaction::Periodic(Duration::from_secs(7_200))));
        assert_eq!(rule("periodic", "5m").unwrap(), Some(AutoCompaction::Periodic(Duration::from_secs(300))));
        assert_eq!(rule("periodic", "1d").unwrap(), rule("periodic", "24").unwrap());
        assert_eq!(rule("revision", "1000").unwrap(), Some(AutoCompaction::Revision(1_000)));
        assert!(rule("revision", "5m").unwrap_err().to_string().contains("specify the number of revisions"));
        assert!(rule("periodic", "soon").unwrap_err().to_string().contains("use a duration such as 30m"));
        assert!(rule("daily", "1").is_err());
    }

    #[test]
    fn a_quota_of_zero_is_the_default_and_a_negative_one_is_none() {
        let quota = |bytes: &str| options(&[&format!("--quota-backend-bytes={bytes}")]).unwrap().quota_bytes;
        assert_eq!((quota("0"), quota("-1"), quota("5000")), (Some(QUOTA_BYTES), None, Some(5_000)));
    }

    #[test]
    fn of_a_flag_that_comes_twice_the_last_counts() {
        let flags = ["--advertise-client-urls=http://a:1,http://b:1", "--advertise-client-urls=http://c:1,http://d:1"];
        assert_eq!(options(&flags).unwrap().advertise_client_urls, ["http://c:1", "http://d:1"]);
    }

    #[test]
    fn the_flags_of_an_etcd_unit_file_are_taken() {
        let unit = [
            "--name=n1",
            "--data-dir=/var/lib/etcd",
            "--client-cert-auth=true",
            "--peer-client-cert-auth",
            "--experimental-initial-corrupt-check=true",
            "--max-request-bytes=33554432",
            "--max-txn-ops=1000",
            "--snapshot-count=10000",
            "--strict-reconfig-check",
            "--logger=zap",
            "--log-level=warn",
            "--log-outputs=stderr",
            "--experimental-watch-progress-notify-interval=5s",
        ];
        let options = options(&unit).unwrap();
        assert_eq!((options.request_bytes_max, options.txn_ops_max), (33_554_432, 1_000));
        assert_eq!(options.watch_progress_idle, Duration::from_secs(5));
        assert!(options.initial_corrupt_check);
    }

    #[test]
    fn flags_are_written_as_go_reads_them() {
        let options = options(&["-name=n1", "-data-dir", "/data", "-client-cert-auth=True", "-strict-reconfig-check"]);
        let options = options.unwrap();
        assert_eq!((options.name.as_str(), options.data_dir.to_str()), ("n1", Some("/data")));
        assert_eq!((parse_bool("T"), parse_bool("0")), (Ok(true), Ok(false)));
        let refused = self::options(&["--peer-client-cert-auth=yes"]).unwrap_err().to_string();
        assert!(refused.contains("use true or false"), "{refused}");
    }

    #[test]
    fn variables_of_etcd_3_5_are_read_where_todays_are_not_set() {
        let variable = |set: &[&str]| {
            let command = command(|variable| set.contains(&variable));
            let flag = command.get_arguments().find(|flag| flag.get_long() == Some("corrupt-check-time")).unwrap();
            flag.get_env().map(|variable| variable.to_str().unwrap().to_owned())
        };
        let (today, earlier) = ("ETCD_CORRUPT_CHECK_TIME", "ETCD_EXPERIMENTAL_CORRUPT_CHECK_TIME");
        assert_eq!(variable(&[earlier]).as_deref(), Some(earlier));
        assert_eq!(variable(&[earlier, today]).as_deref(), Some(today));
        assert_eq!(variable(&[]), None);
        let flags = Flags::command();
        let is_flag = |id| flags.get_arguments().any(|flag| flag.get_id() == id);
        assert!(EARLIER_VARIABLES.iter().all(|(id, _)| is_flag(*id)));
    }

    #[test]
    fn each_flag_has_the_variable_that_etcd_gives_it() {
        for flag in Flags::command().get_arguments().filter(|flag| flag.get_env().is_some()) {
            let name = flag.get_long().unwrap();
            let is_own = ["machine-version-max", "finalize-upgrade-after"].contains(&name);
            let prefix = if is_own { "RAFT_STORE" } else { "ETCD" };
            let expected = format!("{prefix}_{}", name.to_uppercase().replace('-', "_"));
            assert_eq!(flag.get_env(), Some(expected.as_ref()), "--{name}");
        }
    }

    #[test]
    fn feature_gates_are_those_of_etcd() {
        let checks = |gates: &str| options(&["--feature-gates", gates]).map(|options| options.initial_corrupt_check);
        assert!(checks("LeaseCheckpoint=true").unwrap());
        assert!(!checks("CompactHashCheck=true,InitialCorruptCheck=false").unwrap());
        let refused = |gates: &str| checks(gates).unwrap_err().to_string();
        assert!(refused("Nonsense=true").contains("valid gates are InitialCorruptCheck, AllAlpha"));
        assert!(refused("InitialCorruptCheck").contains("use <name>=true"));
    }

    #[test]
    fn only_what_tells_of_health_listens_to_everybody() {
        let host =
            |address: anyhow::Result<Address>| address.map(|address| address.host).map_err(|error| error.to_string());
        assert_eq!(host(Address::of_metrics("http://0.0.0.0:2381/")).unwrap(), "0.0.0.0:2381");
        assert!(host(Address::of_clients("http://0.0.0.0:2379")).unwrap_err().contains("without authentication"));
        assert!(host(Address::of_metrics("0.0.0.0:2381")).unwrap_err().contains("--listen-metrics-urls"));
    }

    #[test]
    fn certificates_name_users_only_where_that_is_asked_for() {
        let names = |flags: &[&str]| options(flags).unwrap().certificates_name_users;
        assert_eq!(
            [names(&[]), names(&["--client-cert-auth=false"]), names(&["--client-cert-auth"])],
            [false, false, true]
        );
    }

    #[test]
    fn a_configuration_file_gives_what_its_flags_would() {
        let file = "name: n1\nmax-txn-ops: 9\nexperimental-corrupt-check-time: 60000000000\nenable-pprof: true\n";
        let flags = Flags::of_file(file).unwrap();
        let options = flags.options().unwrap();
        assert_eq!((options.name.as_str(), options.txn_ops_max), ("n1", 9));
        assert_eq!(
            (options.corrupt_check_time, flags.ignored),
            (Some(Duration::from_secs(60)), vec!["enable-pprof".to_owned()])
        );
        let refused = Flags::of_file("max-txn-ops: many").unwrap_err().to_string();
        assert!(
            refused.starts_with("invalid value 'many' for '--max-txn-ops") && !refused.contains("help"),
            "{refused}"
        );
    }

    #[test]
    fn an_unknown_flag_is_an_error_that_names_it() {
        let error = options(&["--enable-v2"]).unwrap_err().to_string();
        assert!(error.contains("unexpected argument '--enable-v2'"), "{error}");
    }

    #[test]
    fn unexpanded_data_directory_is_rejected() {
        assert!(Flags::of_file("data-dir: ~/x").unwrap_err().to_string().contains("not expanded"));
    }

    #[test]
    fn key_with_capitals_does_not_abandon_an_existing_store() {
        let directory = tempfile::tempdir().unwrap();
        let file = format!("name: {0}/old\nData-Dir: {0}/new", directory.path().display());
        assert_eq!(Flags::of_file(&file).unwrap().data_dir(), directory.path().join("new"));
        let identity = directory.path().join("old.etcd").join(raft_store::engine::IDENTITY);
        std::fs::create_dir_all(identity.parent().unwrap()).unwrap();
        std::fs::write(identity, "").unwrap();
        assert!(Flags::of_file(&file).unwrap_err().to_string().contains("old.etcd"));
    }
}
