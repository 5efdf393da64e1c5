//! The application's client. It writes numbered records to Secrets and to the database's volume, and keeps the ledgers.

use std::{
    collections::{BTreeMap, BTreeSet},
    net::Ipv4Addr,
    path::PathBuf,
    sync::Arc,
    time::{Duration, Instant},
};

use anyhow::{Context, Result, anyhow, bail};
use api_client::{Client, Config, Selection};
use futures::future::join_all;
use proto::k8s::{core::v1::Secret, meta::v1::ObjectMeta};
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::TcpStream,
    sync::Mutex,
    time::{MissedTickBehavior, timeout},
};

use super::ledger::Ledger;

pub const REQUEST_TIMEOUT: Duration = Duration::from_secs(3);
const WRITE_INTERVAL: Duration = Duration::from_secs(1);

/// How to reach one master as its administrator.
#[derive(Clone)]
pub struct ApiServer {
    pub kubeconfig: PathBuf,
    pub address: Ipv4Addr,
}

impl ApiServer {
    /// Reads the kubeconfig each time, because rotations and restores replace it.
    pub fn client(&self) -> Result<Client> {
        let servers = vec![format!("https://{}:6443", self.address)];
        Ok(Client::from_channel(Config { servers, ..Config::from_kubeconfig(&self.kubeconfig)? }.channel()?))
    }
}

#[derive(Default)]
pub struct Application {
    /// The first master, while it has power.
    pub api: Option<ApiServer>,
    /// The machines that have power.
    pub machines: BTreeMap<&'static str, Ipv4Addr>,
    pub objects: Ledger,
    pub volume: Ledger,
    last_number: u32,
}

/// Writes during all procedures. Holding the lock pauses it.
pub async fn write_continuously(application: Arc<Mutex<Application>>) {
    let mut ticks = tokio::time::interval(WRITE_INTERVAL);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    loop {
        ticks.tick().await;
        let mut application = application.lock().await;
        // A write that fails or times out is not acknowledged.
        _ = timeout(WRITE_INTERVAL / 3, application.write_to_volume()).await;
        _ = timeout(WRITE_INTERVAL / 3, application.write_object()).await;
    }
}

impl Application {
    pub fn next_number(&mut self) -> u32 {
        self.last_number += 1;
        self.last_number
    }

    fn client(&self) -> Result<Client> {
        self.api.as_ref().context("the first master is powered off")?.client()
    }

    pub async fn write_object(&mut self) -> Result<()> {
        let number = self.next_number();
        let metadata = ObjectMeta { name: format!("record-{number}"), namespace: "shop".into(), ..Default::default() };
        let data = [("number".to_owned(), number.to_string().into())].into();
        let secret = Secret { metadata: Some(metadata), data, ..Secret::default() };
        timeout(REQUEST_TIMEOUT, self.client()?.create(&secret)).await??;
        self.objects.acknowledge(number, Instant::now());
        Ok(())
    }

    pub async fn read_objects(&self) -> Result<BTreeSet<u32>> {
        let (secrets, _) = timeout(REQUEST_TIMEOUT, self.client()?.list("shop", Selection::default())).await??;
        let number = |secret: &Secret| std::str::from_utf8(secret.data.get("number")?).ok()?.parse().ok();
        Ok(secrets.iter().filter_map(number).collect())
    }

    /// Returns the machine that runs the database, and all records in its volume.
    pub async fn write_to_volume(&mut self) -> Result<(&'static str, BTreeSet<u32>)> {
        let number = self.next_number();
        let requests = self.machines.iter().map(|(name, address)| async move {
            Some((*name, timeout(REQUEST_TIMEOUT, store(*address, number)).await.ok()?.ok()?))
        });
        let mut responses: Vec<_> = join_all(requests).await.into_iter().flatten().collect();
        if responses.len() != 1 {
            bail!("{} instances of the database accept writes", responses.len());
        }
        self.volume.acknowledge(number, Instant::now());
        Ok(responses.remove(0))
    }
}

async fn store(address: Ipv4Addr, number: u32) -> Result<BTreeSet<u32>> {
    let (mut stream, mut response) = (TcpStream::connect((address, 8080)).await?, String::new());
    stream.write_all(format!("GET /cgi-bin/records?{number} HTTP/1.0\r\n\r\n").as_bytes()).await?;
    stream.read_to_string(&mut response).await?;
    let records = response.strip_suffix("stored\n").ok_or_else(|| anyhow!("{response}"))?;
    Ok(records.lines().filter_map(|line| line.parse().ok()).collect())
}
