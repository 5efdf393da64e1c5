//! Removes the pod network from a machine.

use super::{Config, Error, firewall, veth, wireguard};

/// Removes all interfaces, routes and rules of the pod network, and disables IP forwarding if the kubelet had enabled
/// it.
///
/// # Errors
/// The kernel refuses.
pub async fn clean_up(config: &Config) -> Result<(), Error> {
    wireguard::clean_up().await?;
    veth::clean_up(config).await?;
    for pods in config.cluster_cidr.iter() {
        firewall::remove(pods).await?;
    }
    Ok(())
}
