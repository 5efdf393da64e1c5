//! Finds out which roles have data in a directory.

use std::path::Path;

use forestay_config::service_flags::Service;
use forestay_data_dir::{master_state::has_store, witness_files::Files};
use process_runtime::ports_and_paths::Directories;

/// Whether `service` has created or joined a cluster with this `--data-dir`.
pub fn is_member(service: Service, data_dir: &Path) -> bool {
    match service {
        Service::Up | Service::Master => has_store(data_dir),
        Service::Node => Directories::below(data_dir).known_masters().exists(),
        Service::Witness => Files::in_data_dir(data_dir).has_joined(),
    }
}

/// The roles with data in a machine's data directory. `up` counts as a master.
pub fn members(data_dir: &Path) -> Vec<Service> {
    let node = Directories::below(data_dir).node_beside_master().root;
    let places = [(Service::Master, data_dir), (Service::Node, node.as_path()), (Service::Witness, data_dir)];
    places.into_iter().filter(|(service, path)| is_member(*service, path)).map(|(service, _)| service).collect()
}
