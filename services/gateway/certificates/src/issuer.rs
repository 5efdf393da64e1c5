//! Carries out one step for one host.

use std::{
    net::SocketAddr,
    sync::{
        Arc,
        atomic::{AtomicI64, Ordering::Relaxed},
    },
    time::Duration,
};

use api_client::{Backoff, Client};
use bytes::Bytes;
use gateway_table::managed::{LOCAL_CA_NAME, NAMESPACE, Record, Wanted, secret_name};
use http::{Request, header};
use http_client::{Route, Trust};
use proto::k8s::{core::v1::Secret, meta::v1::DeleteOptions};
use time::OffsetDateTime;
use tokio::{
    sync::{Mutex, Semaphore, watch},
    time::{sleep, timeout},
};
use tracing::{info, warn};

use crate::{
    acme::{self, Options, Transport},
    error::Error,
    local_ca,
    plan::{self, Step},
    renewal, secrets,
};

const CONCURRENCY: usize = 4;
const PROPAGATION_TIMEOUT: Duration = Duration::from_secs(15);

pub struct Issuer {
    pub options: Options,
    pub client: Client,
    wanted: watch::Receiver<Option<Wanted>>,
    /// Separate, so that a slow ACME server does not delay private names.
    orders: Semaphore,
    writes: Semaphore,
    /// Keeps concurrent orders from registering several accounts.
    account: Mutex<()>,
}

pub fn now() -> i64 {
    OffsetDateTime::now_utc().unix_timestamp()
}

impl Issuer {
    pub fn new(options: Options, client: Client, wanted: watch::Receiver<Option<Wanted>>) -> Self {
        Self {
            options,
            client,
            wanted,
            orders: Semaphore::new(CONCURRENCY),
            writes: Semaphore::new(CONCURRENCY),
            account: Mutex::new(()),
        }
    }

    /// Does nothing if the host's record is no longer `planned`.
    pub async fn execute(&self, host: &str, planned: Record, step: Step) -> Result<(), Error> {
        let queue = if matches!(step, Step::Order | Step::CheckRenewal) { &self.orders } else { &self.writes };
        let _permit = queue.acquire().await;
        let secret = secrets::load(&self.client, &secret_name(host)).await?;
        let is_wanted = self.wanted.borrow().as_ref().is_some_and(|wanted| wanted.hosts.contains_key(host));
        if secrets::record(&secret) != planned || is_wanted == (step == Step::Delete) {
            return Ok(());
        }
        let record = Record { host: host.to_owned(), ..planned };
        match step {
            Step::WaitUntil(_) => Ok(()),
            Step::Report(error) => self.store(secret, Record { error: error.to_owned(), ..record }).await,
            Step::Order => self.order(secret, record).await,
            Step::CheckRenewal => Box::pin(self.check_renewal(secret, record)).await,
            Step::Delete => {
                self.client.delete::<Secret>(NAMESPACE, &secret_name(host), DeleteOptions::default()).await?;
                Ok(())
            }
            Step::SignLocally => {
                let ca = self.client.get(NAMESPACE, LOCAL_CA_NAME).await?;
                match local_ca::sign(&ca, host, OffsetDateTime::now_utc()) {
                    Ok(signed) => self.store(secret, signed).await,
                    Err(error) => {
                        self.store(secret, Record { error: error.to_string(), ..record }).await.and(Err(error))
                    }
                }
            }
        }
    }

    async fn store(&self, secret: Secret, record: Record) -> Result<(), Error> {
        secrets::store(&self.client, secret, record.into_data().collect()).await?;
        Ok(())
    }

    /// Retries for a few minutes, because a lost certificate still counts toward the CA's limits.
    async fn overwrite(&self, record: &Record) -> Result<(), Error> {
        let mut backoff = Backoff::new(Duration::from_millis(200), Duration::from_secs(30));
        loop {
            let result = match secrets::load(&self.client, &secret_name(&record.host)).await {
                Ok(secret) => self.store(secret, record.clone()).await,
                Err(error) => Err(error.into()),
            };
            if result.is_ok() || backoff.failures() >= 15 {
                return result;
            }
            sleep(backoff.wait()).await;
        }
    }

    async fn check_renewal(&self, secret: Secret, record: Record) -> Result<(), Error> {
        let checked = match Transport::new(&self.options, Arc::default()).await {
            Ok(transport) => renewal::check(&transport, &record).await,
            Err(error) => Err(error),
        };
        let (suggested_renewal, delay) = checked.unwrap_or_else(|error| {
            warn!(host = record.host, %error, "cannot get renewal information; the renewal time is unchanged");
            (record.suggested_renewal, renewal::CHECK_INTERVAL)
        });
        self.store(secret, Record { suggested_renewal, next_check: now() + delay, ..record }).await
    }

    async fn order(&self, secret: Secret, mut record: Record) -> Result<(), Error> {
        // The attempt is stored first, so that a crash loop backs off too.
        let directory = &self.options.directory;
        record.attempts = if record.attempted_issuer == *directory { record.attempts + 1 } else { 1 };
        record.attempted_issuer.clone_from(directory);
        record.next_attempt = now() + plan::backoff(record.attempts);
        record.error.clear();
        record.key_authorization.clear();
        self.store(secret, record.clone()).await?;

        let retry_after = Arc::new(AtomicI64::new(0));
        match Box::pin(self.obtain(&record, retry_after.clone())).await {
            Ok(obtained) => {
                info!(host = record.host, "obtained a certificate");
                record = Record { issuer: directory.clone(), issued: now(), ..obtained };
            }
            Err(error) => {
                // The CA quotes the responses of whichever server the name points to.
                record.error = error.to_string().chars().filter(|c| !c.is_control()).take(1000).collect();
                record.next_attempt = now() + plan::backoff(record.attempts).max(retry_after.load(Relaxed));
                if record.chain_pem.is_empty() && matches!(error, Error::Validation(_)) {
                    let name = secret_name(&record.host);
                    record.error = format!("{}; to retry now, delete the Secret {NAMESPACE}/{name}", record.error);
                }
                warn!(host = record.host, error = record.error, "cannot obtain a certificate");
            }
        }
        self.overwrite(&record).await
    }

    async fn obtain(&self, record: &Record, retry_after: Arc<AtomicI64>) -> Result<Record, Error> {
        let transport = Transport::new(&self.options, retry_after).await?;
        let account = self.account.lock().await;
        let mut order =
            acme::place_order(&self.client, &self.options, transport, &record.host, renewal::replaced(record)).await?;
        drop(account);
        acme::authorize(&mut order, |key_authorization| self.publish(Record { key_authorization, ..record.clone() }))
            .await?;
        acme::finalize(&mut order, &record.host).await
    }

    /// Stores a challenge and waits for the proxies. A master may be unable to reach them, so a timeout is not an error.
    async fn publish(&self, record: Record) -> Result<(), Error> {
        self.overwrite(&record).await?;
        let options = http_client::Options { route: Route::Direct, ..http_client::Options::new(Trust::Anyone) };
        let client = http_client::Client::new(options)?;
        let addresses = self.wanted.borrow().as_ref().map(|wanted| wanted.addresses.clone()).unwrap_or_default();
        let propagation = async {
            for address in addresses {
                while !serves_challenge(&client, address, &record).await {
                    sleep(Duration::from_millis(200)).await;
                }
            }
        };
        let _ = timeout(PROPAGATION_TIMEOUT, propagation).await;
        Ok(())
    }
}

async fn serves_challenge(client: &http_client::Client, address: SocketAddr, record: &Record) -> bool {
    let token = record.key_authorization.split('.').next().unwrap_or_default();
    let request = Request::get(format!("http://{address}/.well-known/acme-challenge/{token}"));
    let Ok(request) = request.header(header::HOST, &record.host).body(Bytes::new()) else { return false };
    client.fetch(request, 1024).await.is_ok_and(|response| *response.body() == record.key_authorization)
}
