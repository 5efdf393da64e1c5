//! Options of cluster features that depend on the state of this process.

use std::sync::Arc;

use anyhow::Result;
use apiserver::storage::EncryptedStore;
use forestay_backup::options::BackupOptions;
use forestay_config::{
    config_file,
    own_keys::{make_certificates, write_kubeconfig},
    roles::Role,
    settings::Settings,
};
use forestay_data_dir::store::InProcessStore;
use forestay_machine::local_machine::Live;
use forestay_membership::{
    addresses::follow::{OwnAddress, ProcessKind},
    cluster_service::ServiceOptions,
    join::options::NodeOptions,
    witness::on_master::WitnessOptions,
};
use forestay_rollouts::{
    keys::master::KeyOptions,
    upgrade::{AgentOptions, Finalization},
};
use futures::future::BoxFuture;
use tokio::task::JoinSet;

use super::ProcessContext;

impl ProcessContext {
    /// Evaluates `read` with the latest settings at each call.
    pub(crate) fn live<T>(&self, read: impl Fn(&Settings) -> T + Send + Sync + 'static) -> Live<T> {
        let current = self.current.subscribe();
        Arc::new(move || {
            // Release the lock before `read`, which may do I/O.
            let settings = current.borrow().clone();
            read(&settings)
        })
    }

    /// Completes when the result of `read` differs from its result at the time of this call.
    pub(super) fn until_changed<T: PartialEq + Send + 'static>(
        &self,
        read: fn(&Settings) -> T,
    ) -> BoxFuture<'static, ()> {
        let mut current = self.current.subscribe();
        let known = read(&current.borrow_and_update());
        Box::pin(async move {
            while current.changed().await.is_ok() {
                if read(&current.borrow_and_update()) != known {
                    return;
                }
            }
            std::future::pending().await
        })
    }

    pub(crate) fn follow_address(&self, own: OwnAddress, kind: ProcessKind) -> JoinSet<()> {
        own.follow(self.live(|settings| (settings.local(), settings.cluster_ranges())), kind)
    }

    pub(crate) fn node_options(&self) -> NodeOptions {
        NodeOptions { local: self.local(), ..self.settings.node_options() }
    }

    pub(crate) fn backup_options(&self) -> BackupOptions {
        let latest = self.live(Settings::clone);
        BackupOptions {
            local: self.local(),
            cluster_flags: Arc::new(move |data_dir| latest().cluster_flags_in(data_dir)),
            ..self.settings.backup_options()
        }
    }

    pub(crate) fn witness_options(&self) -> WitnessOptions {
        WitnessOptions {
            local: self.local(),
            certificate_lifetime: self.settings.certificate_lifetime(),
            flags: self.live(Settings::witness_flags),
            keyring_changes: self.keyring_changes.clone(),
            announced_witness: self.announced_witness.clone(),
        }
    }

    pub(super) fn service_options(&self) -> ServiceOptions {
        let (local, context) = (self.local(), self.clone());
        ServiceOptions {
            check_restart: Arc::new(move || check_restart(&context)),
            operation: Arc::new(move || Box::pin(forestay_rollouts::master::operation_status(local.clone()))),
            certificate_lifetime: self.settings.certificate_lifetime(),
            cluster_flags: self.live(Settings::cluster_flags),
            api_addresses: self.live(|settings| settings.addresses.clone()),
            witness: self.witness_options(),
        }
    }

    pub(super) fn key_options(&self) -> KeyOptions {
        let context = self.clone();
        KeyOptions {
            secrets_encryption: self.settings.keys.secrets_encryption,
            encryption_provider_config: self.settings.requests.encryption_provider_config.clone(),
            issue_certificates: Arc::new(move || follow_keyring(&context)),
            keyring_changes: self.keyring_changes.clone(),
        }
    }

    pub(crate) fn agent_options(&self, roles: &[Role]) -> AgentOptions {
        let (context, settings) = (self.clone(), &self.settings);
        AgentOptions {
            flags: settings.upgrades.clone(),
            finalization: Finalization {
                version_max: settings.machine_version_max,
                after: settings.finalize_upgrade_after,
            },
            has_kubelet: roles.contains(&Role::Kubelet),
            proxy_health_port: roles.contains(&Role::Proxy).then_some(settings.ports.proxy_health_port),
            check_restart: Arc::new(move || check_restart(&context)),
        }
    }
}

/// Replaces the certificates of this master that do not fit its keyring any more.
fn follow_keyring(context: &ProcessContext) -> Result<()> {
    let settings = context.latest();
    if context.is_supervised {
        // The parent process follows with the nodes and the kubeconfig.
        return Ok(context.certificates().keep_or_issue_all(
            &settings.server_names(),
            &[],
            settings.certificate_lifetime(),
        )?);
    }
    make_certificates(&settings)?;
    // The first one says that the API is ready.
    if settings.directories().admin_kubeconfig().exists() { write_kubeconfig(&context.settings) } else { Ok(()) }
}

/// # Errors
/// Where a file that is read at a start has been damaged since. The previous build would not start either.
fn check_restart(context: &ProcessContext) -> Result<()> {
    config_file::check_again()?;
    let settings = context.latest();
    settings.check(&[])?;
    if let Some(store) = context.store.clone() {
        settings.authentication.options(&settings.cluster_domain, "")?;
        settings.authentication.authorization_modes()?;
        settings.requests.check_audit_files()?;
        EncryptedStore::new(Arc::new(InProcessStore(store)), settings.requests.encryption_provider_config.clone())?;
    }
    Ok(())
}
