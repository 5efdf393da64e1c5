//! Flags for nodes in other networks than the masters'.

use clap::{ArgAction, Args};

#[derive(Clone, Debug, Args)]
#[command(next_help_heading = "Remote nodes")]
pub struct RemoteNodeFlags {
    /// Use this flag if other machines cannot connect to this node. Masters reach its kubelet through tunnels that the
    /// node opens. Its pods can reach pods on other nodes only with --wireguard
    #[arg(long)]
    pub behind_nat: bool,

    /// Encrypt traffic between pods on different nodes with the kernel's WireGuard, on UDP port 51845. Set this on the first master;
    /// the other machines inherit it
    #[arg(long, value_name = "BOOL", default_value_t = false, action = ArgAction::Set, num_args = 0..=1, default_missing_value = "true")]
    pub wireguard: bool,
}
