//! Converts the flags into the options of each cluster feature.

use std::{net::IpAddr, path::Path, sync::Arc};

use anyhow::Result;
use forestay_backup::{options::BackupOptions, restore::RestoredMaster};
use forestay_data_dir::store::STORE_REQUEST_BYTES_MAX;
use forestay_machine::{local_machine::LocalMachine, node_name};
use forestay_membership::{
    addresses::{detect::ClusterRanges, follow::OwnAddress},
    join::options::NodeOptions,
    witness,
};
use forestay_migration::ImportedFlags;
use kubelet::eviction::headroom;

use crate::{
    own_keys::make_certificates,
    settings::{RuntimeChoice, Settings},
};

impl Settings {
    /// Fixes the node name for the life of this process.
    ///
    /// # Errors
    /// Returns an error if the data directory belongs to another name, or a kubelet could not register the name.
    pub fn settle_name_of_node(&mut self) -> Result<()> {
        if self.node_name.is_none() && node_name::saved_name(&self.directories()).is_none() {
            self.node_name = self.other_layout().as_ref().map(node_name::of);
        }
        node_name::settle(&self.directories(), &mut self.node_name)?;
        match self.runtime {
            RuntimeChoice::None => Ok(()),
            _ => node_name::check_for_kubelet(&self.directories(), &self.node_name()),
        }
    }

    /// Detects the advertised address, unless a flag pins it.
    pub fn settle_address(&mut self) -> OwnAddress {
        let mut local = self.local();
        let own = OwnAddress::settle(&mut local, &self.cluster_ranges());
        self.detected_address = local.detected_address;
        own
    }

    pub fn cluster_ranges(&self) -> ClusterRanges {
        let pool = [self.load_balancer_addresses.as_slice(), self.previous_load_balancer_addresses.as_slice()].concat();
        ClusterRanges {
            service_cidr: self.service_cidr,
            pod_cidr: self.pod_cidr,
            virtual_address: self.addresses.virtual_address,
            is_for_load_balancers: Box::new(move |ip| pool.iter().any(|range| range.contains(ip))),
        }
    }

    pub fn node_options(&self) -> NodeOptions {
        NodeOptions {
            local: self.local(),
            behind_nat: self.remote.behind_nat,
            has_kubelet: self.runtime != RuntimeChoice::None,
        }
    }

    pub fn witness_flags(&self) -> Vec<String> {
        witness::settings::flags(&self.cluster_flags(), self.store_election_timeout)
    }

    /// Options of a store with a single member.
    pub fn store_options(&self) -> raft_store::Options {
        let defaults = raft_store::Options::default();
        raft_store::Options {
            machine_version_max: self.machine_version_max.unwrap_or(defaults.machine_version_max),
            finalize_upgrade_after: self.finalize_upgrade_after,
            name: self.node_name(),
            data_dir: self.directories().store(),
            engine: raft_store::Engine::RocksDb,
            request_bytes_max: STORE_REQUEST_BYTES_MAX,
            txn_ops_max: apiserver::storage::staging::OPERATIONS_MAX,
            ..defaults
        }
    }

    pub fn backup_options(&self) -> BackupOptions {
        let (kubelet, settings) = (self.kubelet.clone(), self.clone());
        BackupOptions {
            local: self.local(),
            flags: self.backups.clone(),
            eviction_headroom: Arc::new(move |capacity| Ok(headroom::bytes(&kubelet.eviction()?.thresholds, capacity))),
            cluster_flags: Arc::new(move |data_dir| settings.cluster_flags_in(data_dir)),
        }
    }

    /// The cluster-wide flags of the master in `data_dir`, one per line.
    ///
    /// # Errors
    /// Returns an error if its saved flags cannot be read.
    pub fn cluster_flags_in(&self, data_dir: &Path) -> Result<String> {
        let mut settings = Self { data_dir: data_dir.to_owned(), ..self.clone() };
        settings.load_cluster_flags()?;
        Ok(settings.cluster_flags_text())
    }

    /// # Errors
    /// Returns an error if this build cannot parse the backup's `cluster_flags`.
    pub fn restored_master(&self, local: &LocalMachine, cluster_flags: &str) -> Result<RestoredMaster> {
        let mut settings =
            Self { data_dir: local.data_dir.clone(), node_name: local.node_name.clone(), ..self.clone() };
        settings.apply_cluster_flags(cluster_flags.lines())?;
        Ok(RestoredMaster {
            local: settings.local(),
            flags_with_missing_files: settings.flags_with_missing_files(),
            prepare_start: Box::new(move || make_certificates(&settings).map(|()| settings.store_options())),
        })
    }
}

impl ImportedFlags for Settings {
    fn local(&self) -> LocalMachine {
        Settings::local(self)
    }

    fn adopt_names(&mut self, api_names: Vec<String>, domain: Option<String>) -> String {
        self.addresses.tls_san.extend(api_names);
        self.cluster_domain = domain.unwrap_or_else(|| self.cluster_domain.clone());
        self.cluster_domain.clone()
    }

    fn adopt_flags(&mut self, flags: &[String]) -> Result<()> {
        self.apply_cluster_flags(flags.iter().map(String::as_str))
    }

    fn finish(&mut self, dns: Vec<IpAddr>) -> Result<String> {
        if self.cluster_dns.is_empty() {
            self.cluster_dns = dns;
        }
        self.check(&[]).map(|()| self.cluster_flags_text())
    }
}

#[cfg(test)]
mod tests {
    use crate::settings::tests::settings;

    #[test]
    fn supervised_masters_get_every_flag_and_nodes_none() {
        let line = "--backup-interval=2h --backup-dir=/b --backup-keep=2 --backup-keep-daily=1 --backup-free-percent=3 \
                    --backup-claims --backup-s3=s3://b --s3-endpoint=http://127.0.0.1:1 --s3-region=r \
                    --s3-instance-metadata=http://127.0.0.1:1 --s3-virtual-hosted --s3-retry-timeout=7s \
                    --s3-credentials-file=/c --s3-ca-file=/a --backup-claims-timeout=5m --backup-key-file=/k";
        let given = settings(&line.split(' ').collect::<Vec<_>>());
        let flags = given.backups.to_flags(&given.data_dir);
        let passed = settings(&flags.iter().map(String::as_str).collect::<Vec<_>>());
        assert_eq!(format!("{:?}", passed.backups), format!("{:?}", given.backups));
        assert_eq!(given.cluster_flags(), settings(&[]).cluster_flags());
    }

    #[test]
    fn backup_headroom_follows_the_eviction_thresholds() {
        let headroom = |flags: &[&str]| (settings(flags).backup_options().eviction_headroom)(1 << 40).unwrap();
        assert!((1..=6 << 30).contains(&headroom(&[])));
        assert!(headroom(&["--eviction-hard=nodefs.available<1Pi"]) > 1 << 50);
    }
}
