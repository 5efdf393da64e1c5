//! Several operators run, and one works: the holder of a Lease.

use std::time::{Duration, Instant};

use k8s_openapi::{
    api::coordination::v1::{Lease, LeaseSpec},
    apimachinery::pkg::apis::meta::v1::MicroTime,
    jiff::Timestamp,
};
use kube::{
    Api, Error,
    api::{ObjectMeta, PostParams},
};
use tokio::time::{sleep, timeout};

pub struct Election {
    pub leases: Api<Lease>,
    /// The name of the lease.
    pub name: String,
    /// This candidate.
    pub identity: String,
    /// How long a holder that says nothing keeps the lease.
    pub duration: Duration,
}

/// A lease as this process last saw it change. Its clock is the only one that counts.
struct Seen {
    version: Option<String>,
    at: Instant,
}

impl Election {
    /// Waits until this candidate holds the lease.
    pub async fn win(&self) {
        let mut seen = Seen { version: None, at: Instant::now() };
        while !self.try_to_claim(&mut seen).await {
            sleep(self.duration / 5).await;
        }
    }

    /// Renews the lease, and returns when it could not for so long that another may soon take it.
    pub async fn hold(&self) {
        let mut seen = Seen { version: None, at: Instant::now() };
        let mut renewed = Instant::now();
        while renewed.elapsed() < self.duration * 2 / 3 {
            sleep(self.duration / 5).await;
            let began = Instant::now();
            if self.try_to_claim(&mut seen).await {
                renewed = began;
            }
        }
    }

    async fn try_to_claim(&self, seen: &mut Seen) -> bool {
        match timeout(self.duration / 5, self.claim(seen)).await {
            Ok(Ok(is_held)) => is_held,
            Ok(Err(error)) => {
                eprintln!("lease {}: {error}", self.name);
                false
            }
            Err(_) => {
                eprintln!("lease {}: no answer from the API server", self.name);
                false
            }
        }
    }

    /// Takes or renews the lease, unless another holds it.
    async fn claim(&self, seen: &mut Seen) -> kube::Result<bool> {
        let Some(mut lease) = self.leases.get_opt(&self.name).await? else {
            let metadata = ObjectMeta { name: Some(self.name.clone()), ..ObjectMeta::default() };
            let lease = Lease { metadata, spec: Some(self.term(None)) };
            return is_written(self.leases.create(&PostParams::default(), &lease).await);
        };
        if seen.version != lease.metadata.resource_version {
            *seen = Seen { version: lease.metadata.resource_version.clone(), at: Instant::now() };
        }
        let before = lease.spec.take();
        let holder = before.as_ref().and_then(|spec| spec.holder_identity.as_ref());
        if holder.is_some_and(|holder| *holder != self.identity) && seen.at.elapsed() < self.duration {
            return Ok(false);
        }
        lease.spec = Some(self.term(before));
        is_written(self.leases.replace(&self.name, &PostParams::default(), &lease).await)
    }

    fn term(&self, before: Option<LeaseSpec>) -> LeaseSpec {
        let now = MicroTime(Timestamp::now());
        let before = before.unwrap_or_default();
        let is_ours = before.holder_identity.as_ref() == Some(&self.identity);
        LeaseSpec {
            holder_identity: Some(self.identity.clone()),
            lease_duration_seconds: i32::try_from(self.duration.as_secs()).ok(),
            acquire_time: before.acquire_time.filter(|_| is_ours).or_else(|| Some(now.clone())),
            renew_time: Some(now),
            lease_transitions: Some(before.lease_transitions.unwrap_or(0) + i32::from(!is_ours)),
            ..LeaseSpec::default()
        }
    }
}

/// Another candidate that was faster is no error.
fn is_written(answer: kube::Result<Lease>) -> kube::Result<bool> {
    match answer {
        Ok(_) => Ok(true),
        Err(Error::Api(status)) if status.code == 409 => Ok(false),
        Err(error) => Err(error),
    }
}
