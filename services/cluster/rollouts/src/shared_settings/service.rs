//! The gRPC service `forestay.cluster.v1.Configuration` of one master.

use std::{net::IpAddr, sync::Arc};

use apiserver_auth::revocation::NODE_USER;
use forestay_machine::local_machine::LocalMachine;
use forestay_membership::{address_flags::unicast_address, addresses::virtual_address};
use forestay_operations::{
    Error,
    store_records::{Changes, Records},
};
use forestay_pki::callers::administrator;
use futures::{StreamExt, stream::BoxStream};
use process_runtime::grpc::ConnectInfo;
use proto::forestay::cluster::v1::{
    self as wire,
    configuration_server::{Configuration, ConfigurationServer},
};
use tokio::sync::watch;
use tonic::{Request, Response, Status};
use tracing::info;

use super::{
    Machine, previous_addresses,
    values::{self, SharedFlags},
};
use crate::{
    master,
    plans::settings::{self as plan, CHANGED, Changed, NODE_REPORTS, Report, SettingsChange},
};

const REQUEST_BYTES_MAX: usize = 64 << 10;
/// What is kept of a node's report.
const PROBLEM_CHARACTERS_MAX: usize = 1000;

pub struct ConfigurationService<F> {
    local: LocalMachine,
    current: watch::Receiver<Arc<F>>,
}

pub fn server<F: SharedFlags>(
    local: LocalMachine,
    current: watch::Receiver<Arc<F>>,
) -> ConfigurationServer<ConfigurationService<F>> {
    ConfigurationServer::new(ConfigurationService { local, current }).max_decoding_message_size(REQUEST_BYTES_MAX)
}

impl<F: SharedFlags> ConfigurationService<F> {
    fn records(&self) -> Result<Records, Status> {
        let store = self.local.store.clone().map(Records);
        store.ok_or_else(|| {
            Status::unimplemented("the roles run as separate processes: change the flags of each process")
        })
    }

    /// This master's settings once it has taken the changes.
    fn settings_with(&self, changed: &Changed) -> Result<F, Status> {
        let running = self.current.borrow().clone();
        running.applied(&changed.values).map_err(invalid)
    }
}

/// Returns the name of the node whose certificate the connection has.
fn node<T>(request: &Request<T>) -> Result<String, Status> {
    let peer = request.extensions().get::<ConnectInfo>().and_then(|info| info.peer.as_ref());
    let name = peer.and_then(|peer| peer.common_name.strip_prefix(NODE_USER));
    name.map(str::to_owned).ok_or_else(|| Status::permission_denied("only nodes may make this request"))
}

fn invalid(error: anyhow::Error) -> Status {
    Status::invalid_argument(format!("{error:#}"))
}

fn describe<F: SharedFlags>(settings: &F, changed: &Changed) -> Vec<wire::SharedSetting> {
    let present = settings.values();
    let setting = |name: &str| wire::SharedSetting {
        name: name.to_owned(),
        value: present.get(name).cloned().unwrap_or_else(|| F::default_of(name)),
        effect: values::effect(name).into(),
        changed: changed.values.contains_key(name),
    };
    settings.names().into_iter().map(setting).collect()
}

/// The state of a stream: without a watch before its first message.
type Watching = (Records, Option<Changes>);

async fn next_message((records, changes): Watching) -> Result<Option<(wire::ChangedSettings, Watching)>, Status> {
    let changes = match changes {
        Some(mut changes) => {
            changes.changed().await?;
            changes
        }
        None => records.watch(CHANGED).await?,
    };
    let (Changed { generation, values }, _) = records.get::<Changed>(CHANGED).await?;
    Ok(Some((wire::ChangedSettings { generation, values }, (records, Some(changes)))))
}

#[tonic::async_trait]
impl<F: SharedFlags> Configuration for ConfigurationService<F> {
    async fn list_settings(
        &self,
        request: Request<wire::ListSettingsRequest>,
    ) -> Result<Response<wire::ListSettingsResponse>, Status> {
        administrator(&request)?;
        let view = master::engine(&self.local, &self.records()?.0).view().await?;
        let changed = plan::changed(&view)?;
        let settings = describe(&self.settings_with(&changed)?, &changed);
        Ok(Response::new(wire::ListSettingsResponse { settings, pending: plan::pending(&view) }))
    }

    async fn change_settings(
        &self,
        request: Request<wire::ChangeSettingsRequest>,
    ) -> Result<Response<wire::ChangeSettingsResponse>, Status> {
        let (user, engine) = (administrator(&request)?, master::engine(&self.local, &self.records()?.0));
        let changes = F::normalized(request.into_inner().values);
        let running = self.current.borrow().clone();
        running.check_request(&changes).map_err(invalid)?;
        let new_addresses: Vec<IpAddr> = ["virtual-address", "previous-virtual-addresses"]
            .into_iter()
            .filter_map(|name| changes.get(name))
            .flat_map(|value| value.split(','))
            .filter_map(|address| unicast_address(address).ok())
            .collect();
        loop {
            let view = engine.admit(&SettingsChange).await?;
            let mut changed = plan::changed(&view)?;
            let (before, mut changes) = (self.settings_with(&changed)?, changes.clone());
            let after = before.applied(&changes).map_err(invalid)?;
            previous_addresses::retain(&before.values(), &after.values(), &mut changes);
            // Also for the same values: machines that did not start with them try again.
            changed.generation += 1;
            changed.values.extend(changes.clone());
            let wanted = self.settings_with(&changed)?;
            wanted.check_start(Machine::Master).map_err(invalid)?;
            for &address in &new_addresses {
                virtual_address::check_is_free(&self.local, address).await.map_err(invalid)?;
            }
            match engine.start(&view, &SettingsChange, None, plan::first_step(&changed)).await {
                Err(Error::Conflict) => continue,
                started => started?,
            }
            info!(user, ?changes, "changed the cluster's settings");
            let mut settings = describe(&wanted, &changed);
            settings.retain(|setting| previous_addresses::is_reported(&setting.name, &changes));
            return Ok(Response::new(wire::ChangeSettingsResponse { settings }));
        }
    }

    type WatchSettingsStream = BoxStream<'static, Result<wire::ChangedSettings, Status>>;

    async fn watch_settings(
        &self,
        request: Request<wire::WatchSettingsRequest>,
    ) -> Result<Response<Self::WatchSettingsStream>, Status> {
        node(&request).or_else(|_| administrator(&request))?;
        Ok(Response::new(futures::stream::try_unfold((self.records()?, None), next_message).boxed()))
    }

    async fn report_settings(
        &self,
        request: Request<wire::ReportSettingsRequest>,
    ) -> Result<Response<wire::ReportSettingsResponse>, Status> {
        let (key, records) = (format!("{NODE_REPORTS}{}", node(&request)?), self.records()?);
        let wire::ReportSettingsRequest { generation, problem } = request.into_inner();
        // It is printed on an administrator's terminal.
        let reason: String = problem.replace(char::is_control, " ").chars().take(PROBLEM_CHARACTERS_MAX).collect();
        let report =
            if reason.is_empty() { Report::default() } else { Report { generation, reason, has_refused: true } };
        records.set(&key, &report).await?;
        Ok(Response::new(wire::ReportSettingsResponse {}))
    }

    async fn list_manifest_folders(
        &self,
        request: Request<wire::ListManifestFoldersRequest>,
    ) -> Result<Response<wire::ListManifestFoldersResponse>, Status> {
        administrator(&request)?;
        let records = self.records()?;
        Ok(Response::new(wire::ListManifestFoldersResponse { folders: forestay_manifests::folders(&records).await? }))
    }
}
