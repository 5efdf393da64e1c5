//! The flags of single commands. [`Settings`] has those that all roles share.

use clap::{Args, Subcommand, ValueEnum};
use forestay_membership::join::{options::JoinFlags, token::MachineKind};
use jiff::SignedDuration;

use crate::settings::Settings;

/// The shared flags, followed by those that a feature defines for its command.
#[derive(Clone, Debug, Args)]
pub struct WithSettings<F: Args> {
    #[command(flatten)]
    pub settings: Settings,
    #[command(flatten)]
    pub flags: F,
}

/// The flags of `forestay up`.
#[derive(Clone, Debug, Args)]
pub struct UpFlags {
    #[command(flatten)]
    pub settings: Settings,

    /// Number of masters, each in its own process. With 1 master and no --nodes, one process runs everything
    #[arg(long, value_name = "N", default_value_t = 1)]
    pub masters: usize,

    /// Number of nodes, each in its own process [default: 1]
    #[arg(long, value_name = "N")]
    pub nodes: Option<usize>,

    #[command(flatten)]
    pub joining: JoinFlags,
}

/// The flags of `forestay master`.
#[derive(Clone, Debug, Args)]
pub struct MasterFlags {
    #[command(flatten)]
    pub settings: Settings,

    /// Create a new cluster and print the join commands for other machines. Ignored if the cluster exists
    #[arg(long, conflicts_with = "join")]
    pub init: bool,

    #[command(flatten)]
    pub joining: JoinFlags,

    /// Join the first master's store at this URL; `up` has created the certificates
    #[arg(long = "beside", value_name = "URL", hide = true, conflicts_with_all = ["init", "join"])]
    pub peer_store: Option<String>,

    #[command(flatten)]
    pub supervision: SupervisionFlags,
}

/// The flags of `forestay node`.
#[derive(Clone, Debug, Args)]
pub struct NodeFlags {
    #[command(flatten)]
    pub settings: Settings,
    #[command(flatten)]
    pub joining: JoinFlags,
    #[command(flatten)]
    pub supervision: SupervisionFlags,
}

/// The flags of `forestay witness`.
#[derive(Clone, Debug, Args)]
pub struct WitnessFlags {
    #[command(flatten)]
    pub settings: Settings,
    #[command(flatten)]
    pub joining: JoinFlags,
}

/// Whether a parent process supervises this one.
#[derive(Clone, Copy, Debug, Args)]
pub struct SupervisionFlags {
    /// Set by `up` for its child processes: the parent holds the lock, issues the certificates, and keeps standard
    /// input open while it runs
    #[arg(long, hide = true)]
    pub supervised: bool,
}

/// The flags of `forestay token`.
#[derive(Clone, Debug, Args)]
pub struct TokenFlags {
    #[command(subcommand)]
    pub action: TokenAction,
}

#[derive(Clone, Debug, Subcommand)]
pub enum TokenAction {
    /// Create a token and print it
    Create {
        #[command(flatten)]
        settings: Settings,

        /// Role of the machines that can join with this token
        #[arg(long = "for", value_enum, value_name = "PART", default_value_t = JoinAs::Node)]
        kind: JoinAs,

        /// Lifetime of the token, such as 90m; 0s means no expiration [default: 24h for a node, otherwise 2h]
        #[arg(long, value_name = "DURATION", value_parser = user_time::duration::signed)]
        ttl: Option<SignedDuration>,

        /// Description to show in the token list
        #[arg(long, value_name = "TEXT", default_value = "")]
        description: String,

        /// Print the full command to run on the new machine
        #[arg(long)]
        print_join_command: bool,
    },
    /// List the tokens, without their secrets
    List {
        #[command(flatten)]
        settings: Settings,
    },
    /// Delete tokens, so that machines can no longer join with them
    Delete {
        #[command(flatten)]
        settings: Settings,

        /// Tokens to delete, each given as an ID or a full token
        #[arg(value_name = "ID", required = true)]
        ids: Vec<String>,
    },
}

/// What a token is created for.
#[derive(Clone, Copy, Debug, ValueEnum)]
pub enum JoinAs {
    /// Runs pods
    Node,
    /// Runs the store and the control plane; receives the cluster's CA keys
    Master,
    /// Both master and node, with `forestay up`
    Machine,
    /// Adds a third vote to two masters; receives neither data nor keys
    Witness,
}

impl JoinAs {
    /// The kind of token, and the command that uses it.
    pub fn token_and_command(self) -> (MachineKind, &'static str) {
        match self {
            Self::Node => (MachineKind::Node, "node"),
            Self::Master => (MachineKind::Master, "master"),
            Self::Machine => (MachineKind::Master, "up"),
            Self::Witness => (MachineKind::Witness, "witness"),
        }
    }
}

/// The flags of `forestay reset`.
#[derive(Clone, Debug, Args)]
pub struct ResetFlags {
    #[command(flatten)]
    pub settings: Settings,

    /// Reset even if this may be the last copy of the cluster's data, the other masters would lose their quorum, or the
    /// runtime is not responding and containers would be left behind
    #[arg(long)]
    pub force: bool,

    /// Only remove containers, the pod network and Service rules. The machine stays in its cluster and can be started
    /// again
    #[arg(long)]
    pub keep_data: bool,
    /// Only remove this machine's witness. A node on the same machine can keep running
    #[arg(long, conflicts_with = "keep_data")]
    pub witness: bool,

    /// Only remove this machine's master, after saving its state in backups/replaced under --data-dir. A node on the
    /// same machine can keep running
    #[arg(long, conflicts_with_all = ["keep_data", "witness"])]
    pub master_only: bool,

    /// Also delete the files of this machine's PersistentVolumes, which are kept by default
    #[arg(long, conflicts_with_all = ["keep_data", "witness", "master_only"])]
    pub delete_volumes: bool,
}

/// The flags of `forestay recover`.
#[derive(Clone, Debug, Args)]
pub struct RecoverFlags {
    #[command(flatten)]
    pub settings: Settings,

    /// Confirm that these other masters are powered off or stopped, and not merely unreachable from this machine
    #[arg(long, value_name = "NAME,...", value_delimiter = ',')]
    pub powered_off: Vec<String>,

    /// Recover even if other masters are responding, the witness is unreachable, or the cluster was recovered
    /// elsewhere. The other masters stop serving, and writes that exist only on them are excluded
    #[arg(long)]
    pub force: bool,
}

/// The flags of `forestay members`.
#[derive(Clone, Debug, Args)]
pub struct MembersFlags {
    #[command(flatten)]
    pub settings: Settings,

    /// Address of the master to query, in the same format as `master --join` [default: this machine's master]
    #[arg(long, value_name = "ADDRESS")]
    pub at: Option<String>,

    /// Permanently remove the named master or witness from the cluster
    #[arg(long, value_name = "NAME")]
    pub remove: Option<String>,
}
