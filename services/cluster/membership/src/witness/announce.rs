//! A witness that no leader contacts tells the masters where it is: its address may have changed.

use std::{convert::Infallible, net::SocketAddr, time::Duration};

use anyhow::{Result, anyhow};
use api_client::Backoff;
use forestay_data_dir::witness_files::Files;
use forestay_machine::{calls::status_text, local_machine::LocalMachine};
use futures::future::join_all;
use process_runtime::tls::{self, ClientTls};
use proto::forestay::cluster::v1::{AnnounceWitnessRequest, WitnessSettings, cluster_client::ClusterClient};
use raft_store::witness::Witness;
use tokio::time::{Instant, sleep, timeout};
use tracing::{debug, info, warn};

use crate::addresses::reconnect;

const CHECK_INTERVAL: Duration = Duration::from_secs(3);
const RETRY_DELAY_MAX: Duration = Duration::from_secs(30);
/// Without a leader for so long, it warns.
const SILENCE_MAX: Duration = Duration::from_secs(30);

pub async fn run(local: &LocalMachine, files: &Files, voter: &Witness) -> Infallible {
    let mut backoff = Backoff::new(CHECK_INTERVAL, RETRY_DELAY_MAX);
    let (started, mut has_warned) = (Instant::now(), false);
    let (mut last, mut due) = (None, started);
    loop {
        sleep(CHECK_INTERVAL).await;
        if voter.has_heard_leader(CHECK_INTERVAL) {
            if std::mem::take(&mut has_warned) {
                info!("a leader is contacting this witness again");
            }
            last = None;
            continue;
        }
        if !has_warned && started.elapsed() > SILENCE_MAX && !voter.has_heard_leader(SILENCE_MAX) {
            has_warned = true;
            warn!(
                "no leader is contacting this witness: the masters are down, cannot reach it, or no longer use it; run `stay doctor` for details. If the masters have moved, run `forestay reconnect` here"
            );
        }
        let WitnessSettings { mut masters, api_authorities, .. } = files.settings().unwrap_or_default();
        let given = reconnect::saved(files.folder());
        masters.extend(given.iter().map(|(host, port)| format!("https://{}", tls::authority(host, *port))));
        let address = SocketAddr::new(local.advertise_address(), local.store_peer_port);
        if last.replace((address, masters.clone())) != last {
            backoff.reset();
        } else if Instant::now() < due {
            continue;
        }
        let state = voter.state();
        let request = AnnounceWitnessRequest {
            cluster_id: state.cluster_id,
            member_id: state.member_id,
            address: address.to_string(),
        };
        let answers = join_all(masters.iter().map(|master| announce(master, &api_authorities, request.clone()))).await;
        debug!(%address, ?masters, ?answers, "announced this witness");
        due = Instant::now() + backoff.wait();
    }
}

async fn announce(master: &str, authorities: &str, request: AnnounceWitnessRequest) -> Result<()> {
    let channel = tls::channel(&[master.to_owned()], &ClientTls { ca_pem: authorities.to_owned(), identity: None })?;
    let answer = timeout(CHECK_INTERVAL, ClusterClient::new(channel).announce_witness(request)).await?;
    answer.map(drop).map_err(|status| anyhow!("{}", status_text(&status)))
}
