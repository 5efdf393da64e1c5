//! A store of 8 GiB: its memory while it grows, and a new member that is filled from it under load.

use std::time::{Duration, Instant};

use anyhow::ensure;
use proto::etcdserverpb::{PutRequest, RangeRequest, RequestOp, TxnRequest, kv_client::KvClient, request_op::Request};
use rand::Rng;
use tonic::Code;

use crate::{
    Scale,
    cluster::Cluster,
    load::{self, Kind},
    results::Latencies,
};

const VALUE_BYTES: usize = 8 << 10;
/// The rest of a value is zeros, so that it can be compressed as objects can.
const RANDOM_BYTES: usize = VALUE_BYTES / 4;
const KEYS_PER_GIB: usize = (1 << 30) / VALUE_BYTES;
const KEYS_PER_TRANSACTION: usize = 16;
const WRITERS: usize = 8;
/// Of the load while the new member is filled.
const CLIENTS: usize = 16;
const FILL_TIMEOUT: Duration = Duration::from_secs(900);

pub async fn large(cluster: &mut Cluster, scale: Scale, record: &mut impl FnMut(String, f64)) -> anyhow::Result<()> {
    let (mut keys, began) = (0, Instant::now());
    for gib in [1, 2, 4, 8] {
        let wanted = scale.count(gib * KEYS_PER_GIB);
        keys += write(cluster, wanted - keys).await?;
        record(format!("{} MiB stored: RSS MiB", (wanted * VALUE_BYTES) >> 20), cluster.rss_mib());
    }
    record("all stored: MiB per s".into(), ((keys * VALUE_BYTES) >> 20) as f64 / began.elapsed().as_secs_f64());
    record("all stored: disk MiB".into(), cluster.disk_mib());
    let before = load::run(cluster, Kind::Put, CLIENTS, scale.duration(Duration::from_secs(5))).await?;
    record("all stored: puts per s".into(), before.latencies.count() as f64 / before.seconds);

    let (began, mut latencies, mut rss_mib) = (Instant::now(), Latencies::default(), 0.0_f64);
    let learner = cluster.add_learner().await?;
    while !cluster.promote(learner).await? {
        ensure!(began.elapsed() < FILL_TIMEOUT, "the new member has not caught up within {FILL_TIMEOUT:?}");
        latencies.extend(load::run(cluster, Kind::Put, CLIENTS, Duration::from_secs(1)).await?.latencies);
        rss_mib = rss_mib.max(cluster.rss_mib());
    }
    let seconds = began.elapsed().as_secs_f64();
    record("new member: s until it votes".into(), seconds);
    record("new member: puts per s meanwhile".into(), latencies.count() as f64 / seconds);
    record("new member: their p99 ms".into(), latencies.percentile_ms(990));
    record("new member: RSS MiB meanwhile".into(), rss_mib);

    cluster.wait_until_ready(learner).await?;
    let all = RangeRequest { key: "large/".into(), range_end: "large0".into(), count_only: true, ..Default::default() };
    let found = KvClient::new(cluster.channel(learner)?).range(all).await?.into_inner().count;
    ensure!(usize::try_from(found) == Ok(keys), "the new member has {found} of {keys} keys");
    Ok(())
}

/// Creates about so many keys, in random order. Returns how many.
async fn write(cluster: &Cluster, keys: usize) -> anyhow::Result<usize> {
    let (channels, transactions) = (cluster.channels().await?, keys / WRITERS / KEYS_PER_TRANSACTION);
    let writer = |number: usize| {
        let mut kv = KvClient::new(channels[number % channels.len()].clone());
        async move {
            for _ in 0..transactions {
                let success = std::iter::repeat_with(new_key).take(KEYS_PER_TRANSACTION).collect();
                let request = TxnRequest { success, ..TxnRequest::default() };
                while let Err(status) = kv.txn(request.clone()).await {
                    // The same keys again do no harm.
                    ensure!(matches!(status.code(), Code::ResourceExhausted | Code::Unavailable), status);
                    ensure!(!status.message().contains("space"), status);
                    eprintln!("a write is repeated: {}", status.message());
                    tokio::time::sleep(Duration::from_millis(100)).await;
                }
            }
            Ok(())
        }
    };
    load::run_concurrently(WRITERS, writer).await?;
    Ok(transactions * WRITERS * KEYS_PER_TRANSACTION)
}

fn new_key() -> RequestOp {
    let mut value = vec![0; VALUE_BYTES];
    rand::rng().fill_bytes(&mut value[..RANDOM_BYTES]);
    let key = format!("large/{:032x}", rand::random::<u128>());
    let put = PutRequest { key: key.into(), value: value.into(), ..PutRequest::default() };
    RequestOp { request: Some(Request::RequestPut(put)) }
}
