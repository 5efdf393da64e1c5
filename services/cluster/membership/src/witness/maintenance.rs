//! The gRPC service `forestay.cluster.v1.WitnessMaintenance` of a witness.

use std::{
    sync::Arc,
    time::{Duration, Instant},
};

use forestay_data_dir::witness_files::Files;
use process_runtime::tls;
use proto::forestay::cluster::v1::{
    ConfigureWitnessResponse, DescribeWitnessRequest, DescribeWitnessResponse, RenewWitnessResponse,
    WitnessCredentials, WitnessSettings, witness_maintenance_server::WitnessMaintenance,
};
use raft_store::{consensus::Timing, witness::Witness};
use tokio::{
    sync::{Mutex, watch},
    task::spawn_blocking,
};
use tonic::{Request, Response, Status};
use tracing::info;

use crate::addresses::reconnect;

/// Whoever polls the cluster's status must not wear out the disk.
const DISK_CHECK_INTERVAL: Duration = Duration::from_secs(60);

pub struct Maintenance<T> {
    files: Files,
    voter: Witness,
    /// Locked while it is replaced, with its file.
    current: Arc<Mutex<watch::Sender<Arc<T>>>>,
    /// Applies the cluster's flags to the configuration `T` of this process.
    apply: fn(&T, &WitnessSettings) -> anyhow::Result<T>,
    election_timeout: fn(&T) -> Duration,
    /// Each renewal replaces it, so that one which a master began earlier fails, and brings back no older authorities.
    next_key: Arc<Mutex<tls::Request>>,
    disk_passed: Mutex<Option<Instant>>,
}

impl<T> Maintenance<T> {
    pub fn new(
        files: Files,
        voter: Witness,
        current: watch::Sender<Arc<T>>,
        apply: fn(&T, &WitnessSettings) -> anyhow::Result<T>,
        election_timeout: fn(&T) -> Duration,
    ) -> anyhow::Result<Self> {
        Ok(Self {
            files,
            voter,
            current: Arc::new(Mutex::new(current)),
            apply,
            election_timeout,
            next_key: Arc::new(Mutex::new(tls::Request::create()?)),
            disk_passed: Mutex::default(),
        })
    }

    async fn check_disk(&self) -> std::io::Result<()> {
        let mut passed = self.disk_passed.lock().await;
        if passed.is_none_or(|at| at.elapsed() > DISK_CHECK_INTERVAL) {
            self.voter.check_disk().await?;
            *passed = Some(Instant::now());
        }
        Ok(())
    }
}

fn failed(error: impl std::fmt::Display) -> Status {
    Status::failed_precondition(format!("{error:#}"))
}

#[tonic::async_trait]
impl<T: Send + Sync + 'static> WitnessMaintenance for Maintenance<T> {
    async fn describe(
        &self,
        request: Request<DescribeWitnessRequest>,
    ) -> Result<Response<DescribeWitnessResponse>, Status> {
        let disk_error = if request.get_ref().check_disk { self.check_disk().await.err() } else { None };
        let next_key = self.next_key.lock().await;
        let credentials = WitnessCredentials {
            certificate: self.files.identity().map_err(failed)?.cert_pem,
            authorities: self.files.authorities().map_err(failed)?,
        };
        Ok(Response::new(DescribeWitnessResponse {
            version: env!("CARGO_PKG_VERSION").to_owned(),
            state: Some(self.voter.state()),
            has_leader: self.voter.has_live_leader(),
            disk_error: disk_error.map(|error| error.to_string()).unwrap_or_default(),
            credentials: Some(credentials),
            signing_request: next_key.request_pem.clone(),
            // The masters replace a file that is damaged.
            settings: self.files.settings().ok(),
        }))
    }

    async fn configure(&self, request: Request<WitnessSettings>) -> Result<Response<ConfigureWitnessResponse>, Status> {
        let (files, voter, current) = (self.files.clone(), self.voter.clone(), self.current.clone().lock_owned().await);
        let (apply, election_timeout) = (self.apply, self.election_timeout);
        let saving = spawn_blocking(move || {
            let known = request.get_ref();
            let changed = apply(&current.borrow(), known)?;
            files.save_settings(known)?;
            reconnect::forget(files.folder());
            voter.set_timing(&Timing::with_election_timeout(election_timeout(&changed)));
            current.send_replace(changed.into());
            info!(flags = ?known.flags, masters = ?known.masters, "applied the cluster's settings");
            anyhow::Ok(())
        });
        saving.await.map_err(failed)?.map_err(failed)?;
        Ok(Response::new(ConfigureWitnessResponse {}))
    }

    async fn renew(&self, request: Request<WitnessCredentials>) -> Result<Response<RenewWitnessResponse>, Status> {
        let (files, mut next_key) = (self.files.clone(), self.next_key.clone().lock_owned().await);
        let saving = spawn_blocking(move || {
            files.save(request.get_ref(), &next_key)?;
            *next_key = tls::Request::create()?;
            anyhow::Ok(())
        });
        saving.await.map_err(failed)?.map_err(failed)?;
        info!("certificate renewed");
        Ok(Response::new(RenewWitnessResponse {}))
    }
}
