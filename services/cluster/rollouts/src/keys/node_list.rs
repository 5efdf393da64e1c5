//! `forestay keys nodes`: lists the machines that hold node certificates.

use std::{collections::BTreeSet, time::Duration};

use anyhow::{Context, Result, anyhow};
use api_client::{Client, Selection};
use forestay_machine::{calls::status_text, local_machine::LocalMachine};
use forestay_pki::certificates::Holder;
use jiff::Timestamp;
use proto::{
    Kind,
    forestay::cluster::v1::{JoinedNode, ListJoinedNodesRequest, cluster_client::ClusterClient},
    k8s::core::v1::Node,
};

const TIMEOUT: Duration = Duration::from_secs(30);

pub async fn run(local: &LocalMachine) -> Result<String> {
    let channel = local.channel_as(&Holder::Admin).context("run this command on a master")?;
    let listing = async {
        let joined = ClusterClient::new(channel.clone()).list_joined_nodes(ListJoinedNodesRequest {}).await;
        let joined = joined.map_err(|status| anyhow!("cannot list the joined nodes: {}", status_text(&status)))?;
        let (nodes, _) = Client::from_channel(channel).list::<Node>("", Selection::default()).await?;
        Ok(table(joined.into_inner().nodes, nodes.iter().map(|node| node.meta().name.as_str()).collect()))
    };
    tokio::time::timeout(TIMEOUT, listing).await.context("the master is not responding")?
}

fn table(joined: Vec<JoinedNode>, mut registered: BTreeSet<&str>) -> String {
    let mut rows = Vec::new();
    for JoinedNode { name, address, token_id, expires, has_untrusted_ca } in joined {
        let status = match (registered.remove(name.as_str()), has_untrusted_ca) {
            (_, true) => "missed a CA rotation",
            (true, false) => "registered",
            (false, false) => "no Node object",
        };
        let token = if token_id.is_empty() { "-".to_owned() } else { token_id };
        let expires = Timestamp::from_second(expires).unwrap_or_default().to_string();
        rows.push([name, address, token, expires, status.to_owned()]);
    }
    rows.extend(
        registered.into_iter().map(|name| [name, "-", "-", "-", "no certificate on record"].map(str::to_owned)),
    );
    rows.sort();
    crate::table::table(["NAME", "ADDRESS", "TOKEN", "EXPIRES", "STATUS"], rows)
}
