//! Says which flags have no effect because this machine belongs to a cluster already.

use forestay_machine::local_machine::LocalMachine;
use tracing::warn;

use super::options::JoinFlags;

const WAYS_ON: &str =
    "if the masters have moved, run `forestay reconnect ADDRESS`; to join another cluster, run `forestay reset` first";

/// For a master that has a store.
pub fn on_master(local: &LocalMachine, init: bool, flags: &JoinFlags) {
    let data = local.data_dir.display();
    if init {
        warn!(%data, "ignoring --init: this master already has a cluster; run `forestay reset` to delete it");
    }
    if let Some(given) = given(flags) {
        warn!(%data, "ignoring {given}: this master already has a cluster; {WAYS_ON}");
    }
}

/// For a node that has certificates.
pub(super) fn on_node(flags: &JoinFlags) {
    let unless = if flags.join.is_some() { " unless the masters reject this node's certificate" } else { "" };
    if let Some(given) = given(flags) {
        warn!("ignoring {given}{unless}: this node has already joined; {WAYS_ON}");
    }
}

fn given(flags: &JoinFlags) -> Option<String> {
    let join = flags.join.iter().map(|address| format!("--join {address}"));
    let given: Vec<String> = join.chain(flags.token.iter().map(|_| "--token".to_owned())).collect();
    (!given.is_empty()).then(|| given.join(" and "))
}
